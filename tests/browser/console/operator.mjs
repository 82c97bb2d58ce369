// Tonight, Triggers and Attention.

import assert from 'node:assert/strict';

import {
  PHONE, all, api, audit, button, byKeyboard, check, inspect, link, nodes, schedule, setup, shows, signIn, until, urlOf, work,
} from './support.mjs';

await check('the verdict names a missing executor and a rate that is too low', async () => {
  await schedule('coupon.issue', 6000, { at: setup.cluster.midnight });
  await api('PATCH', 'topics/coupon.issue', { limits: { ratePerSecond: 10 } });
  await api('PUT', 'topics/coupon.issue/target', { target: '60s' });
  const page = await signIn('operator');
  await shows(page, '.clock', '23:55');
  await shows(page, '#day .peak', '00:00 · 6,000');
  await shows(page, '#verdict li', /coupon.issue expects 6,000 triggers, and has no executor/);
  await shows(page, '#verdict li', /coupon.issue is limited to 10 a second.*at least 9 minutes/);
  await inspect(page, 'en-not-ready');
  await link(page, 'Change rate').click();
  await page.getByLabel('Triggers a second').fill('0');
  await button(page, 'Save').click();
  await shows(page, '#notice', 'no rate limit');
  // No executor has shown its speed yet, so doubts remain.
  await until('the verdict', async () => (await work('coupon.issue')) === 0 && /^Uncertain/.test(await page.innerText('#verdict')));
});

await check('a pause by keyboard is seen by others, audited once, and holds the work', async () => {
  await api('PATCH', 'topics/push.send', {});
  const reader = await signIn('reader', 'settings', { base: nodes[2] });
  const page = await signIn('operator', '', PHONE);
  await byKeyboard(page, link(page, 'Pause push.send'));
  await byKeyboard(page, page.getByLabel('Reason'), '상품 오류');
  await shows(reader, '#pauses', 'Topic push.send · 상품 오류 · operator');
  assert.equal(await reader.locator('#pauses a').count(), 0);
  assert.deepEqual((await audit()).filter((entry) => entry.reason === '상품 오류').map((entry) => entry.keyId), ['operator']);
  await schedule('push.send', 1, { after: '0s' });
  assert.equal(await work('push.send'), 0);
  await page.goto(urlOf('trigger?id=push.send-0'));
  await shows(page, 'section .notice', /It is waiting.*상품 오류/s);
  await inspect(page, 'en-paused');
  await byKeyboard(page, link(page, 'Resume'));
  await byKeyboard(page, button(page, 'Resume topic push.send'));
  await until('the delivery', async () => (await work('push.send')) === 1);
  await reader.locator('#pauses .notice').waitFor({ state: 'detached' });
});

await check('a shift moves exactly the previewed triggers, once', async () => {
  const { sendAt } = await api('GET', 'gifts/birthday-1');
  const after = (minutes) => new Date(Date.parse(sendAt) + minutes * 60_000);
  const typed = (minutes) => after(minutes + 9 * 60).toISOString().slice(0, 16).replace('T', ' ');
  await schedule('mail.send', 1200, { at: sendAt });
  const page = await signIn('operator', 'bulk');
  await page.getByLabel('Due from').fill(typed(0));
  await page.getByLabel('Due before').fill(typed(60));
  await page.getByLabel('Action').selectOption('later');
  await page.getByLabel('Shift by').fill('30분');
  await button(page, 'Preview').click();
  await shows(page, '#result', '3 triggers of gifts');
  await page.getByLabel('Shift by').fill('30m');
  assert.equal(await page.locator('#result form').count(), 0);
  await button(page, 'Preview').click();
  await page.getByLabel('Reason').waitFor();
  await api('POST', 'triggers', { id: 'newer', topic: 'mail.send', when: { at: sendAt } });
  await page.getByLabel('Reason').fill('the mail is not ready');
  // A double click, as a slow connection delivers it: the same form twice.
  const form = await page.locator('#result form').evaluate((node) => Object.fromEntries(new FormData(node)));
  await Promise.all([page.request.post(urlOf('bulk'), { form, maxRedirects: 0, headers: { 'accept-language': 'en' } }), button(page, 'Shift 1,200 triggers').dblclick()]);
  await shows(page, '#notice', 'Shifted 1,200 triggers.');
  const dues = (await all('triggers?topic=mail.send', 'triggers')).map((trigger) => Date.parse(trigger.due));
  assert.deepEqual([0, 30].map((minutes) => dues.filter((due) => due === +after(minutes)).length), [1, 1200]);
  assert.equal((await api('GET', 'gifts/birthday-1')).sendAt, sendAt);
  assert.equal((await audit()).filter((entry) => entry.reason === 'the mail is not ready').length, 1);
});

await check('a cancellation that comes after midnight covers the fired work, as a skip does', async () => {
  await schedule('late.send', 3, { after: '0s' });
  await until('the firing', async () => (await all('triggers?topic=late.send&state=fired', 'triggers')).length === 3);
  const page = await signIn('operator', 'pause?topic=late.send');
  await page.getByLabel('Reason').fill('too late');
  await button(page, 'Pause topic late.send').click();
  await shows(page, '#pauses', 'too late');
  await page.goto(urlOf('bulk?topic=late.send&action=cancel'));
  await shows(page, '#result', 'This changes 3 triggers');
  await page.goto(urlOf('bulk?topic=late.send&action=skip'));
  await page.getByLabel('Reason').fill('wrong coupon');
  await button(page, 'Skip 3 triggers').click();
  await shows(page, '#notice', 'Skipped 3 triggers.');
  await api('POST', 'topics/late.send/resume', {});
  await link(page, 'Attention').click();
  await link(page, 'Drop all late.send').click();
  await page.getByLabel('Reason').fill('wrong coupon');
  await button(page, 'Drop 3 triggers').click();
  await shows(page, '#notice', 'Dropped 3 triggers.');
});

await check('the dead letters of one topic are requeued together, and one is dropped', async () => {
  const dead = async (topic) => Number((await api('GET', `topics/${topic}`)).counts.deadLettered ?? 0);
  await schedule('sms.send', 2500, { after: '0s' });
  await until('the dead letters', async () => (await work('sms.send', { fail: { error: 'no balance' } })) === 0 && (await dead('sms.send')) === 2500);
  const page = await signIn('operator', 'attention');
  await link(page, 'Requeue all sms.send').click();
  await page.getByLabel('Reason').fill('topped up');
  await button(page, 'Requeue 2,500 triggers').click();
  await shows(page, '#notice', 'Requeued 2,500 triggers.');
  assert.deepEqual([await dead('sms.send'), await dead('partner.webhook')], [0, 4]);
  await until('the second attempts', async () => (await work('sms.send')) === 0);
  await page.goto(urlOf('dead-letters?topic=partner.webhook'));
  await page.getByRole('checkbox', { name: 'partner-webhook-0005' }).check();
  await byKeyboard(page, button(page, 'Drop'));
  await page.getByLabel('Reason').fill('the partner has left');
  await inspect(page, 'en-selected');
  await button(page, 'Drop 1 trigger').click();
  await shows(page, '#notice', 'Dropped 1 trigger.');
  assert.equal(await dead('partner.webhook'), 3);
});

await check('ids and payloads stay text, and a trigger can be moved and cancelled', async () => {
  const [id, payloadText] = ['a-{b}/c+d%', '{"n":9007199254740993,"t":"<b>x</b>"}'];
  await api('POST', 'triggers', { id, topic: 'odd', when: { after: '30d' }, payloadText });
  const page = await signIn('operator', 'triggers?topic=odd');
  await link(page, id).click();
  assert.equal((await page.textContent('.json')).replaceAll(' ', ''), payloadText);
  await link(page, 'Move trigger').click();
  await page.getByLabel('New time').fill('2030년 3월 1일 오후 3시');
  await button(page, 'Continue').click();
  await shows(page, '.facts', 'Friday 2030-03-01 15:00 (Asia/Seoul)');
  await button(page, 'Move trigger').click();
  await link(page, 'Cancel trigger').click();
  await button(page, 'Cancel trigger').click();
  await shows(page, '#notice', 'cancelled');
  const { state, due } = await api('GET', `triggers/${encodeURIComponent(id)}`);
  assert.deepEqual([state, due], ['TRIGGER_STATE_CANCELLED', '2030-03-01T06:00:00Z']);
});

await check('a list and the page of a trigger follow its state, and a checked row stays checked', async () => {
  await schedule('live.send', 3, { after: '1h' });
  const [list, page] = [await signIn('operator', 'triggers?topic=live.send'), await signIn('operator', 'trigger?id=live.send-0')];
  await list.getByRole('checkbox', { name: 'live.send-2' }).check();
  await api('POST', 'triggers/live.send-0/run-now', {});
  await until('the delivery', () => work('live.send'));
  await shows(page, '.facts', 'Completed');
  assert.equal(await link(page, 'Cancel trigger').count(), 0);
  await button(list, 'Cancel').click();
  await button(list, 'Cancel 1 trigger').click();
  await shows(list, '#notice', 'Cancelled 1 trigger.');
  await api('POST', 'triggers', { id: 'live.send-new', topic: 'live.send', when: { after: '1m' } });
  await list.mouse.move(0, 0);
  await shows(list, 'tbody tr:first-child', 'live.send-new');
  assert.equal((await api('GET', 'triggers/live.send-2')).state, 'TRIGGER_STATE_CANCELLED');
});

await check('a series is paused and resumed', async () => {
  const page = await signIn('operator', 'series');
  for (const [action, state] of [['Pause', 'PAUSED'], ['Resume', 'ACTIVE']]) {
    await link(page, `${action} daily-report`).click();
    await button(page, `${action} daily-report`).click();
    await shows(page, '#notice', `${action}d daily-report`);
    assert.equal((await api('GET', 'series/daily-report')).status.state, `SERIES_STATE_${state}`);
  }
});
