// The ten questions that a team asks of the console, each within its number of clicks. Enter counts as a click.

import assert from 'node:assert/strict';

import { PHONE, api, check, finish, inspect, link, nodes, range, signIn, until, urlOf, work } from './support.mjs';

const LAPTOP = { viewport: { width: 1366, height: 768 } };
const ERROR = '메일 서버가 응답하지 않습니다 (HTTP 503): 잠시 뒤에 다시 시도해 주세요. 문제가 계속되면 담당자에게 문의하세요.\n\tat com.example.Mailer.send(Mailer.java:42)';
const LONG_ID = `invoice-${'0123456789'.repeat(11)}`;
const WORDS = {
  en: {
    notEnded: 'Not ended', retrying: 'Retrying', dead: 'Dead letters', deadLetter: 'Dead letter', requeueAll: 'Requeue all', reason: 'Reason',
    requeued: 'Requeued 3 triggers', triggers: 'Triggers', running: 'Running', series: 'Series', connected: 'Connected', retried: 'It is retried',
  },
  ko: {
    notEnded: '미완료', retrying: '재시도', dead: '데드 레터', deadLetter: '데드 레터', requeueAll: '모두 재처리', reason: '사유',
    requeued: '트리거 3개를 다시', triggers: '트리거', running: '실행 중', series: '시리즈', connected: '연결됨', retried: '재시도합니다',
  },
};

const schedule = (id, topic, after, labels) => api('POST', 'triggers', { id, topic, when: { after }, labels });

async function finishJobs(topic, count, outcome) {
  let left = count;
  await until(`${count} jobs of ${topic}`, async () => (left -= await work(topic, outcome)) === 0);
}

for (const number of range(12)) await schedule(`receipt-${number}`, 'receipt', '0s', { customer: '42', shop: '종로 본점' });
await finishJobs('receipt', 12);
await schedule('birthday-42', 'receipt', '30d', { customer: '42' });
await api('POST', '/v1/namespaces/outlet/triggers', { id: 'outlet-42', topic: 'receipt', when: { after: '0s' }, labels: { customer: '42' } });
for (const id of [...range(10).map((number) => `inv-${number}`), LONG_ID]) await schedule(id, 'invoice', '0s', { customer: '7', order: id });
await finishJobs('invoice', 11, { retry: { error: ERROR, retryAfter: '1h' } });

await api('PUT', 'series/settle-nightly', { cron: '30 2 * * *', timeZone: 'UTC', trigger: { topic: 'settle' } });
await api('POST', 'series/settle-nightly/pause', {});
const night = (daysAgo) => new Date(Date.now() - daysAgo * 86_400_000).toISOString().slice(0, 10);
for (const daysAgo of [7, 6, 5, 4, 3, 2, 1]) {
  await api('POST', 'series/settle-nightly/backfill', { name: 'week', fromTime: `${night(daysAgo)}T02:00`, toTime: `${night(daysAgo)}T03:00` });
  await finishJobs('settle', 1, daysAgo % 2 === 0 ? { fail: { error: 'deadlock found' } } : undefined);
}

await api('PATCH', 'topics/export', { limits: { lease: '1h' } });
await schedule('export-1', 'export', '0s');
const poll = () => api('POST', 'work/poll', { executor: 'api-x2k4p', topics: ['export'], max: 1, wait: '1s' });
await until('the export', async () => (await poll()).deliveries?.length === 1);
let isPolling = true;
const worker = (async () => {
  while (isPolling) await poll();
})();

for (const [locale, words] of Object.entries(WORDS)) {
  const topic = `hook-${locale}`;
  for (const number of range(3)) await schedule(`${topic}-${number}`, topic, '0s');
  await finishJobs(topic, 3, { fail: { error: 'order 81234567 timed out' } });

  const type = (text) => async (page) => {
    await page.getByRole('searchbox').fill(text);
    await page.keyboard.press('Enter');
  };
  const click = (selector, text) => (page) => page.locator(selector).filter({ hasText: text }).first().click();
  const requeue = async (page) => {
    await page.getByLabel(words.reason).fill('the partner is back');
    await page.keyboard.press('Enter');
  };
  const openDeadLetters = click('.figures a', words.dead);
  // Each has its most clicks, its clicks, and the parts of the page with their texts.
  const questions = {
    'what happened to this job': [1, [type('inv-7')], [['#error pre', 'Mailer.java:42'], ['#why', words.retried], ['#timeline', /\d (ms|s)|\d초/]]],
    'what was sent to customer 42': [1, [type('customer=42')], [['tbody tr:first-child', 'receipt-11']]],
    'what will they still get': [2, [type('customer=42'), click('.tabs a', words.notEnded)], [['tbody', 'birthday-42']]],
    'and in our other namespace': [3, [type('customer=42'), click('.menu summary', ''), click('.menu a', 'outlet')], [['tbody', 'outlet-42']]],
    'what is being retried and why': [1, [click('.figures a', words.retrying)], [['tbody tr', /inv-7.*1×.*HTTP 503/], ['.tabs [aria-current]', '11']]],
    'what failed for good by cause': [1, [openDeadLetters], [['tbody tr', `order * timed out${topic}3`], ['tbody tr', 'deadlock foundsettle3']]],
    'what runs now and where': [2, [click('nav a', words.triggers), click('.tabs a', words.running)], [['tbody tr', /export-1.*api-x2k4p/]]],
    'did the nightly job work all week': [2, [click('nav a', words.series), click('tbody a', 'settle-nightly')], [
      ['tbody', new RegExp(`(${words.deadLetter}.*deadlock found.*){3}`)], ['tbody tr:nth-child(7)', night(7)]]],
    'is my worker connected': [1, [click('#topics a', 'export')], [['#executors tr', new RegExp(`api-x2k4p${words.connected}`)]]],
    'how do I requeue those': [3, [openDeadLetters, click(`tr:has-text("${topic}") .button`, words.requeueAll), requeue], [['#notice', words.requeued]]],
  };
  for (const [number, [question, [clicksMax, clicks, answers]]] of Object.entries(questions).entries()) {
    await check(`${question}, in ${locale}`, async () => {
      assert(clicks.length <= clicksMax);
      const key = question.includes('requeue') ? 'operator' : 'inspector';
      const page = await signIn(key, '', { locale, base: nodes[number % nodes.length], ...LAPTOP });
      for (const step of clicks) {
        await step(page);
        await page.waitForLoadState();
      }
      for (const [selector, text] of answers) await page.locator(selector).filter({ hasText: text }).first().waitFor();
      await inspect(page, `${locale}-laptop-${question}`);
    });
  }

  await check(`ten rows fit on a laptop, and the screens on a phone, in ${locale}`, async () => {
    const lists = ['triggers?state=RETRYING', 'triggers?label=customer%3D7&state=UNSPECIFIED&order=newest'];
    const laptop = await signIn('operator', 'header', { locale, ...LAPTOP });
    for (const list of lists) {
      await laptop.goto(urlOf(list));
      await inspect(laptop, `${locale}-laptop-${list}`);
      const { y, height } = await laptop.locator('tbody tr').nth(9).boundingBox();
      assert(y + height <= LAPTOP.viewport.height, `the tenth row of ${list} ends at ${y + height}`);
      assert.equal(await laptop.locator('.scroll').evaluate((box) => box.scrollWidth - box.clientWidth), 0);
    }
    const phone = await signIn('inspector', 'header', { locale, ...PHONE });
    for (const screen of [...lists, `trigger?id=${LONG_ID}`, 'dead-letters', 'series-results?id=settle-nightly', 'search?q=nothing']) {
      await phone.goto(urlOf(screen));
      await inspect(phone, `${locale}-phone-${screen}`);
    }
    await phone.locator('.menu summary').click();
    await link(phone, 'outlet').waitFor();
    await inspect(phone, `${locale}-phone-menu`);
  });
}

isPolling = false;
await worker;
await finish();
