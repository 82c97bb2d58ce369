// Sales and Import.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

import { all, api, audit, button, check, figure, inspect, link, range, request, shows, signIn, urlOf } from './support.mjs';

async function download(page, control) {
  const [file] = await Promise.all([page.waitForEvent('download'), control.click()]);
  return readFileSync(await file.path(), 'utf8').trimEnd().split('\r\n');
}

await check("a campaign's times are read in Seoul, and its id cannot be used twice", async () => {
  const page = await signIn('marketer', '', { timezoneId: 'America/Los_Angeles' });
  const create = async (stock, others) => {
    await page.goto(urlOf('campaign'));
    const typed = { id: 'spring', title: '봄맞이 쿠폰', stock, opens_at: '2030-03-01 12:00', closes_at: '2030-03-08 12:00', ...others };
    for (const [name, text] of Object.entries(typed)) await page.fill(`input[name=${name}]`, text);
    await button(page, 'Continue').click();
  };
  await create('100', { opens_at: 'soon' });
  await shows(page, '#field-opens_at-error', 'Enter a time');
  await create('100', { opens_at: '2020-01-01 12:00', closes_at: '2020-02-01 12:00' });
  await shows(page, '#field-closes_at-error', 'has passed');
  await create('100장');
  await shows(page, '.facts', 'Friday 2030-03-01 12:00 (Asia/Seoul), in ');
  await page.goBack();
  assert.equal(await page.getByLabel('Number of coupons').inputValue(), '100장');
  await button(page, 'Continue').click();
  await button(page, 'Create 100 coupons').click();
  await shows(page, '#notice', 'Created 100 coupons');
  const sale = await api('GET', 'sales/spring');
  assert.equal(sale.opensAt, '2030-03-01T03:00:00Z');
  await create('7');
  await shows(page, '#field-id-error', 'exists already');
  assert.equal(await page.inputValue('[name=stock]'), '7');
  await inspect(page, 'en-campaign-refused');
  assert.deepEqual(await api('GET', 'sales/spring'), sale);
});

await check('a sale is watched live, exported and changed', async () => {
  const page = await signIn('marketer', 'sale?id=spring');
  await link(page, 'Open now').click();
  await button(page, 'Open spring now').click();
  await shows(page, '#notice', 'is open');
  const order = (user) => request('POST', 'sales/spring/orders', { id: `order-${user}`, itemId: 'coupon', userId: `u${user}` });
  await Promise.all(range(150).map(order));
  await figure(page, 'Sold', '100');
  await shows(page, '#rejections tr', /Sold out50$/);
  await link(page, 'Download orders (CSV)').click();
  await page.fill('[name=reason]', 'settlement');
  await inspect(page, 'en-export');
  assert.equal((await download(page, button(page, 'Download'))).length, 1 + 100);
  assert.deepEqual((await audit()).filter((entry) => entry.method === 'ExportOrders').map((entry) => entry.reason), ['settlement']);
  await link(page, 'Back').click();

  const operator = await signIn('operator', 'sale?id=spring');
  await operator.clock.install();
  await operator.reload();
  const entries = (await audit()).length;
  await operator.fill('[name=stock-coupon]', '25');
  for (const _ of range(10)) {
    const [response] = await Promise.all([operator.waitForResponse(/sale\?ns=default&id=spring/), operator.clock.runFor(2000)]);
    await response.finished();
  }
  await operator.keyboard.type('0');
  assert.equal(await operator.inputValue('[name=stock-coupon]'), '250');
  assert.equal((await audit()).length, entries);

  // The marketer changes the sale first, so the operator's form is out of date.
  await page.fill('[name=stock-coupon]', '1,000');
  await button(page, 'Continue').click();
  await button(page, 'Change spring').click();
  await figure(page, 'Free', '900');
  await button(operator, 'Continue').click();
  await shows(operator, '#field-stock-coupon-error', 'meanwhile');
  const { title, items: [item] } = await api('GET', 'sales/spring');
  assert.deepEqual([title, item.stock, item.validDays], ['봄맞이 쿠폰', 1000, 30]);

  await link(page, 'Close now').click();
  await button(page, 'Close spring now').click();
  await shows(page, '#notice', 'is closed');
  assert.equal((await order(150)).ok, false);
});

await check('a spreadsheet is checked, imported once, cancelled as a campaign, and repeated', async () => {
  // 주문번호,발송일시,이름,전화번호 and 김보신, in CP949.
  const [header, name] = ['c1d6b9aeb9f8c8a32cb9dfbcdbc0cfbdc32cc0ccb8a72cc0fcc8adb9f8c8a3', 'b1e8bab8bdc5'].map((hex) => Buffer.from(hex, 'hex'));
  const file = (wrongRow) => {
    const phone = (row) => (row === wrongRow ? '010-12' : `010-8000-${String(row).padStart(4, '0')}`);
    const rows = range(1000).flatMap((index) => [`\r\nspring-${index},2030-03-01 09:30,`, name, `,${phone(index + 2)}`]);
    return { name: '명단.csv', mimeType: 'text/csv', buffer: Buffer.concat([header, ...rows.map((part) => Buffer.from(part))]) };
  };
  const imported = () => all('triggers?topic=campaign.sms&state=scheduled', 'triggers');
  const page = await signIn('marketer', 'import');
  const submit = async (wrongRow, topic = 'campaign.sms') => {
    await page.setInputFiles('[name=file]', file(wrongRow));
    await page.fill('[name=topic]', topic);
    await button(page, 'Check file').click();
  };
  await page.fill('[name=campaign]', 'spring');
  await submit(0, 'points.expire');
  await figure(page, 'Wrong', '1,000');
  await submit(17);
  await shows(page, '#result tr', /^17spring-15Wrong전화번호: expected a phone number/);
  await inspect(page, 'en-import-wrong');
  assert.equal(await button(page, 'Schedule 999 triggers').count(), 0);

  await submit(0);
  await shows(page, '#result', 'Friday 2030-03-01 09:30');
  await inspect(page, 'en-import-checked');
  await page.setInputFiles('[name=file]', file(3));
  await button(page, 'Schedule 1,000 triggers').click();
  await shows(page, '#field-file-error', 'changed since the check');
  assert.deepEqual(await imported(), []);
  await submit(0);
  await button(page, 'Schedule 1,000 triggers').click();
  await shows(page, '#result', 'Scheduled 1,000 triggers.');
  assert.equal((await download(page, link(page, 'Download result (CSV)'))).length, 1 + 1000);
  const triggers = await imported();
  assert.deepEqual([triggers.length, triggers[0].labels, JSON.parse(triggers[0].payloadText).name], [1000, { campaign: 'spring' }, '김보신']);
  const sha256 = createHash('sha256').update(file(0).buffer).digest('hex');
  const entries = (await audit()).filter((entry) => entry.method === 'Import' || entry.subject?.includes('campaign.sms'));
  assert.deepEqual(entries.map((entry) => entry.subject), [`namespace=default sha256=${sha256} new=1000 existing=0 wrong=0 campaign=spring`]);
  await page.fill('[name=campaign]', 'summer');
  await submit(0);
  await shows(page, '#result tr', 'another campaign (spring)');
  await page.fill('[name=campaign]', 'spring');
  await submit(0);
  await figure(page, 'Existing', '1,000');
  await figure(page, 'Ready', '0');

  await link(page, 'Cancel or shift this campaign').click();
  await button(page, 'Preview').click();
  await page.getByLabel('Reason').fill('wrong list');
  await button(page, 'Cancel 1,000 triggers').click();
  await shows(page, '#notice', 'Cancelled 1,000 triggers.');
  assert.deepEqual(await imported(), []);

  await page.goto(urlOf('import'));
  await page.fill('[name=campaign]', 'spring');
  await submit(0);
  await inspect(page, 'en-import-cancelled');
  await button(page, 'Schedule 1,000 triggers again').click();
  await shows(page, '#result', 'Scheduled 1,000 triggers.');
  assert.equal((await imported()).length, 1000);
});

await check('an Excel workbook is imported', async () => {
  const page = await signIn('marketer', 'import');
  await page.setInputFiles('[name=file]', fileURLToPath(new URL('../../e2e/tests/gift/lists/typed.xlsx', import.meta.url)));
  await page.fill('[name=campaign]', 'workbook');
  await page.fill('[name=topic]', 'campaign.mail');
  await button(page, 'Check file').click();
  await button(page, 'Schedule 2 triggers').click();
  await shows(page, '#result', 'Scheduled 2 triggers.');
  const dues = (await all('triggers?topic=campaign.mail', 'triggers')).map((trigger) => trigger.due);
  assert.deepEqual(dues.sort(), ['2033-02-14T06:30:00Z', '2033-03-20T00:00:00Z']);
});
