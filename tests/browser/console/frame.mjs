// What the scripts add to all screens: forms that outlive a node, refreshes, and the end of a sign-in.

import assert from 'node:assert/strict';

import { all, api, button, check, inspect, link, proxy, schedule, secretOf, shows, signIn, until, urlOf } from './support.mjs';

// Opens a screen on a clock that stands still. `refreshed` runs one refresh after another until a condition holds.
async function stepped(screen) {
  const page = await signIn('operator', 'header');
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 60_000);
  await page.goto(urlOf(screen));
  await page.evaluate(() => document.addEventListener('refreshed', () => (globalThis.isRefreshed = true)));
  const step = async () => {
    await page.evaluate(() => (globalThis.isRefreshed = false));
    await page.clock.runFor(2000);
    await until('a refresh', () => page.evaluate(() => globalThis.isRefreshed));
  };
  const refreshed = (what, holds) => until(what, async () => (await holds()) || step());
  const isHeld = () => refreshed('the notice', async () => /held back/.test(await page.textContent('#live-status')));
  return { page, refreshed, isHeld };
}

await check('a form whose answer is lost stays, and is repeated unchanged', async () => {
  await schedule('lost.send', 2, { at: '2033-01-01T00:00:00Z' });
  const { base, posts, faults } = await proxy();
  const page = await signIn('operator', 'bulk?topic=lost.send&action=later&by=30m', { base });
  await page.getByLabel('Reason').fill('a lost answer');
  posts.length = 0;
  faults.push('cut', 502, 504);
  await button(page, 'Shift 2 triggers').click();
  for (const sent of [1, 2, 3]) {
    await until('the answer', async () => posts.length === sent && (await page.locator('[aria-busy]').count()) === 0);
    await shows(page, '#notice', 'The outcome is unknown');
    assert.equal(await page.getByLabel('Reason').inputValue(), 'a lost answer');
    assert(await page.getByLabel('Reason').isDisabled());
    if (sent === 1) await inspect(page, 'en-answer-lost');
    await button(page, 'Send again').click();
  }
  await shows(page, '#notice', 'Shifted 2 triggers.');
  assert.deepEqual(posts, Array(4).fill(posts[0]));
  const dues = (await all('triggers?topic=lost.send', 'triggers')).map((trigger) => trigger.due);
  assert.deepEqual(dues, Array(2).fill('2033-01-01T00:30:00Z'));
});

await check('a refresh keeps what is typed, checked, focused or pointed at, and Live is remembered', async () => {
  const add = (id, day) => api('POST', 'triggers', { id, topic: 'held.send', when: { at: `2033-01-0${day}T00:00:00Z` } });
  await Promise.all([add('live-b', 2), add('live-c', 3)]);
  const { page, refreshed, isHeld } = await stepped('triggers?topic=held.send');
  const rowsAre = (...ids) => refreshed(ids, async () => String(await page.locator('tbody td:nth-child(2)').allInnerTexts()) === String(ids));
  const box = (id) => page.locator('tr', { hasText: id }).getByRole('checkbox');

  await page.getByText('More filters').click();
  await page.getByLabel('Label', { exact: true }).fill('half typed');
  await box('live-c').check();
  await link(page, 'live-b').hover();
  await add('live-a', 1);
  await isHeld();
  await rowsAre('live-b', 'live-c');
  await page.mouse.move(0, 0);
  await rowsAre('live-a', 'live-b', 'live-c');
  assert.deepEqual(await Promise.all(['live-a', 'live-b', 'live-c'].map((id) => box(id).isChecked())), [false, false, true]);
  assert(await box('live-c').evaluate((node) => node === document.activeElement));
  assert(await page.getByLabel('Label', { exact: true }).isVisible());
  assert.equal(await page.getByLabel('Label', { exact: true }).inputValue(), 'half typed');

  await link(page, 'live-a').focus();
  await api('POST', 'triggers/live-a/cancel', {});
  await isHeld();
  assert.equal(await page.evaluate(() => document.activeElement.textContent), 'live-a');
  await page.getByLabel('Select all on this page').focus();
  await rowsAre('live-b', 'live-c');
  await page.keyboard.press('Space');
  assert(await box('live-b').isChecked());

  await page.getByLabel('Live', { exact: true }).uncheck();
  await page.goto(urlOf('tonight'));
  assert(!(await page.getByLabel('Live', { exact: true }).isChecked()));
});

await check('a parked pointer holds a refresh back only for a while, and does not click what has replaced its link', async () => {
  const add = (id, day) => api('POST', 'triggers', { id, topic: 'parked.send', when: { at: `2033-01-0${day}T00:00:00Z` } });
  await add('parked-b', 2);
  const { page, refreshed, isHeld } = await stepped('triggers?topic=parked.send');
  await link(page, 'parked-b').hover();
  await add('parked-a', 1);
  await isHeld();
  await refreshed('the new row', () => link(page, 'parked-a').isVisible());
  await page.evaluate(() => addEventListener('click', (event) => (globalThis.wasIgnored = event.defaultPrevented)));
  const click = () => page.mouse.down().then(() => page.mouse.up());
  await click();
  assert.equal(await page.evaluate(() => globalThis.wasIgnored), true);
  await click();
  await shows(page, 'h1', 'parked-a');
});

await check('a tab is emptied when its sign-in expires, even if no node answers', async () => {
  const { page } = await stepped('gift?id=coffee-used');
  await page.route('**/console/**', (route) => route.fulfill({ status: 502, contentType: 'text/html', body: '<h1>No node</h1>' }));
  await page.clock.fastForward('11:58:00');
  await shows(page, 'h1', 'coffee-used');
  await page.clock.fastForward('03:00');
  await shows(page, 'h1', 'No node');
});

await check('a sign-out empties the other tabs, and Back shows the next person nothing', async () => {
  const page = await signIn('support');
  const other = await page.context().newPage();
  await other.goto(urlOf('customers'));
  for (const tab of [other, page]) {
    await tab.getByLabel('Find a customer').fill('010-3333-4444');
    await button(tab, 'Search').click();
    await link(tab, 'coffee-jiwoo').waitFor();
  }
  await link(page, 'coffee-jiwoo').click();
  await shows(page, 'h1', 'coffee-jiwoo');
  await button(page, 'Sign out').click();
  for (const tab of [other, page]) await button(tab, 'Sign in').waitFor();
  await page.fill('[name=id]', 'agent');
  await page.fill('[name=secret]', secretOf('agent'));
  await button(page, 'Sign in').click();
  await page.getByLabel('Find a customer').waitFor();
  for (const _ of ['sign-in', 'gift', 'search']) await page.goBack();
  assert.equal(await page.getByLabel('Find a customer').inputValue(), '');
  for (const tab of [other, page]) {
    assert.doesNotMatch(await tab.evaluate(() => JSON.stringify([history.state, sessionStorage, localStorage])), /3333-4444/);
  }
});
