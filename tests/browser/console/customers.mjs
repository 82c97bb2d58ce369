// Customers: search, resend and refunds. The Rust test then checks the provider's ledger.

import assert from 'node:assert/strict';

import { PHONE, api, audit, button, byKeyboard, check, inspect, link, setup, shows, signIn, until, urlOf } from './support.mjs';

const hasNumber = (text) => /3333\D{0,3}4444/.test(text);

await check('a phone number finds its gifts by keyboard, and a link is resent three times', async () => {
  const page = await signIn('support', '', PHONE);
  const urls = [];
  page.on('request', (sent) => urls.push(sent.url()));
  const search = page.getByLabel('Find a customer');
  for (const phone of ['010-3333-4444', '+82 10 3333 4444']) {
    await byKeyboard(page, search, '010-9999-9999');
    await shows(page, '#result', 'No gift was found');
    await byKeyboard(page, search, phone);
    await link(page, 'coffee-used').waitFor();
    assert.deepEqual(await page.locator('#result a').allInnerTexts(), ['coffee-jiwoo', 'coffee-used']);
    await shows(page, '#result', '이*** · ***44');
  }
  await shows(page, 'main', 'search by user id');
  await inspect(page, 'en-found');
  await byKeyboard(page, link(page, 'coffee-jiwoo'));
  await shows(page, 'h1', 'Gift coffee-jiwoo');
  await page.goBack();
  await byKeyboard(page, link(page, 'coffee-jiwoo'));
  await shows(page, 'h1', 'Gift coffee-jiwoo');
  assert(!hasNumber(await page.content()) && !/이지우|\/g\//.test(await page.content()));

  const messages = async () => {
    const inbox = await (await fetch(`${setup.fakes}/messages`)).json();
    return (inbox.messages ?? inbox).filter((message) => JSON.stringify(message).includes(setup.link)).length;
  };
  const before = await messages();
  for (const count of [1, 2, 3, 4]) {
    await byKeyboard(page, link(page, 'Resend link'));
    await byKeyboard(page, button(page, 'Resend link'));
    await shows(page, '#notice', count < 4 ? 'being sent again' : 'three times in 24 hours');
    await until('the message', async () => (await messages()) === before + Math.min(count, 3));
  }
  await page.goto(urlOf('gift?id=coffee-jiwoo'));
  await byKeyboard(page, button(page, 'Show personal data (audited)'));
  await shows(page, '.facts', '이지우 · +821033334444');
  const entries = (await audit()).filter((entry) => entry.keyId === 'support');
  const count = (method) => entries.filter((entry) => entry.method === method).length;
  assert.deepEqual([count('SearchCustomers'), count('RevealGift'), count('ResendGift')], [5, 1, 4]);
  assert(!hasNumber(JSON.stringify([entries, urls])));
});

await check('a key with denials finds customers, but neither reveals their data nor ignores the terms', async () => {
  const page = await signIn('agent');
  await page.getByLabel('Find a customer').fill('010-3333-4444');
  await button(page, 'Search').click();
  await link(page, 'coffee-jiwoo').click();
  await shows(page, '.facts', '이*** · ***44');
  await link(page, 'Resend link').waitFor();
  assert.equal(await button(page, 'Show personal data (audited)').or(link(page, 'Refund 4,500 won')).count(), 0);

  // The page offers no form that reveals the gift, so the form that signs out lends its token.
  await page.locator('form[action^=sign-out]').evaluate((form) => {
    form.setAttribute('action', 'gift');
    form.append(Object.assign(document.createElement('input'), { name: 'id', value: 'coffee-jiwoo' }));
    form.submit();
  });
  await shows(page, 'body', 'cannot show or change personal data');
  assert(!hasNumber(await page.content()));

  await page.goto(urlOf('order-cancel?sale=concert&id=tickets-1&quote=yes&in_full=yes'));
  await shows(page, '#result', 'cannot refund beyond the terms');
  assert.equal(await page.getByLabel('Ignore the terms').count(), 0);
});

await check('support refunds an accepted gift and one of two tickets', async () => {
  const page = await signIn('support', 'gift?id=coffee-used');
  await shows(page, '.facts', 'Used');
  assert.equal(await page.getByRole('link', { name: 'Refund' }).count(), 0);
  await page.goto(urlOf('gift?id=coffee-jiwoo'));
  await link(page, 'Refund 4,500 won').click();
  await page.getByLabel('Reason').fill('sent by mistake');
  await button(page, 'Refund 4,500 won').click();
  await shows(page, '#notice', 'refund has begun');

  const { code } = (await api('GET', 'sales/concert/orders/tickets-1')).vouchers[0];
  for (const text of ['jiwoo', 'concert=tickets-1', code.toLowerCase()]) {
    await page.goto(urlOf('customers'));
    await page.getByLabel('Find a customer').fill(text);
    await button(page, 'Search').click();
    await link(page, 'concert=tickets-1').click();
    await shows(page, 'h1', 'Order concert=tickets-1');
  }
  assert(!(await page.content()).includes(code));
  await link(page, 'Cancel order').click();
  assert(await page.getByLabel('A-3-11').isChecked(), 'the voucher of the searched code is selected');
  await page.getByLabel('A-3-11').uncheck();
  await page.getByLabel('A-3-12').check();
  await button(page, 'Preview refund').click();
  await page.getByLabel('Reason').fill('cannot come');
  await button(page, 'Cancel 1 unit and refund 49,500 won').click();
  await shows(page, 'tr', /Revoked.*A-3-12/);
  await shows(page, 'tr', /Valid.*A-3-11/);
  await until('the refund', async () => (await api('GET', 'payments/concert=tickets-1')).refundedWon === 49_500);
  await shows(page, '.facts', 'Partly refunded');
  await page.goBack();
  await shows(page, '#result', 'already cancelled');
  assert.deepEqual((await audit()).filter((entry) => entry.keyId === 'support' && entry.reason).map((entry) => entry.reason), ['sent by mistake', 'cannot come']);
});

await check('support passes a ticket to another user', async () => {
  const page = await signIn('support', 'order?sale=concert&id=tickets-1');
  await link(page, 'Reissue or pass on').click();
  await page.getByLabel('User id of the new holder').fill('no one');
  await page.getByLabel('Reason').fill('a present');
  await button(page, 'Reissue').click();
  await shows(page, 'form', 'without spaces');
  await page.getByLabel('User id of the new holder').fill('friend');
  await button(page, 'Reissue').click();
  await shows(page, 'tr', /Valid.*A-3-11.*friend/);
  const [{ voucher }] = (await api('GET', 'vouchers?userId=friend')).vouchers;
  assert.equal(voucher.seat, 'A-3-11');
  assert(!(await page.content()).includes(voucher.code));

  await page.goto(urlOf('customers'));
  await page.getByLabel('Find a customer').fill('friend');
  await button(page, 'Search').click();
  await link(page, 'concert=tickets-1').waitFor();
});

await check('a reserved gift is cancelled, and an operator retries its rejected refund', async () => {
  const failure = { provider: 'toss', mode: 'fail', status: 400, code: 'REFUND_REJECTED', call: 'cancel', next: 1 };
  assert((await fetch(`${setup.fakes}/switches`, { method: 'POST', body: JSON.stringify(failure) })).ok);
  const page = await signIn('operator', 'gift?id=birthday-3');
  await link(page, 'Cancel and refund 4,500 won').click();
  await page.getByLabel('Reason').fill('wrong date');
  await button(page, 'Cancel and refund 4,500 won').click();
  await shows(page, '#notice', 'refund has begun');
  const refundIs = (state) => until(state, async () => (await api('GET', 'payments/birthday-3')).refund === `REFUND_STATE_${state}`);
  await refundIs('FAILED');
  await link(page, 'Attention').click();
  await link(page, 'Settle birthday-3').click();
  await shows(page, '.facts', 'REFUND_REJECTED');
  await inspect(page, 'en-settle-refund');
  await button(page, 'Retry the refund').click();
  await shows(page, '#notice', 'recorded');
  await refundIs('DONE');
  await page.reload();
  await shows(page, 'main', 'No gift needs review');
});
