// The pages of triggers with links, and closing a parent.

import assert from 'node:assert/strict';

import { PHONE, api, button, byKeyboard, check, figure, inspect, link, shows, signIn, until, urlOf, work } from './support.mjs';

const pathOf = (id) => `triggers/${encodeURIComponent(id)}`;
const screenOf = (id) => `trigger?id=${encodeURIComponent(id)}`;

await check('the pages of links are accessible, and lead to the dead letter that blocks', async () => {
  const items = [
    { id: '{c9}-report', topic: 'links.report', children: {} },
    { id: '{c9}-export', topic: 'links.export', parent: '{c9}-report' },
    { id: '{c9}-charge', topic: 'links.charge', parent: '{c9}-report', concurrency: { key: 'c9', strict: true } },
    { id: '{c9}-pack', topic: 'links.ship', parent: '{c9}-report', concurrency: { key: 'c9' } },
    { id: '{c9}-ship', topic: 'links.ship', parent: '{c9}-report', dependsOn: ['{c9}-export', '{c9}-pack'] },
    { id: '{c9}-copy', topic: 'links.copy', parent: '{c9}-report' },
  ];
  for (const item of items) await api('POST', 'triggers', item);
  await until('the export', () => work('links.export', { success: { outputText: '{"rows":42,"note":"<b>"}' } }));
  await until('the charge', () => work('links.charge', { fail: { error: 'card declined' } }));
  const { deliveries } = await api('POST', 'work/poll', { executor: 'test', topics: ['links.copy'], max: 1, wait: '10s' });
  const { id, generation, attempt, token, partition } = deliveries[0];
  const progress = { done: 40, total: 100, message: 'copying' };
  await api('POST', 'work/extend', { executor: 'test', leases: [{ id, generation, attempt, token, progress }] });

  const screens = [...items.map((item) => screenOf(item.id)), 'triggers?blocked=yes', 'attention', 'dead-letters', 'tonight'];
  for (const [locale, options] of [['en', {}], ['ko', { ...PHONE, colorScheme: 'dark' }]]) {
    const page = await signIn('operator', 'header', { locale, ...options });
    for (const screen of screens) {
      await page.goto(urlOf(screen));
      assert.equal(await page.locator('[data-failed]').count(), 0, screen);
      await inspect(page, `${locale}-links-${screen}`);
    }
  }
  const page = await signIn('operator', screenOf('{c9}-copy'));
  assert.equal(await page.getByRole('progressbar', { name: '40 / 100 · copying' }).evaluate((bar) => bar.position), 0.4);
  await api('POST', 'work/complete', { executor: 'test', outcomes: [{ id, generation, attempt, token, partition, success: {} }] });
  await page.goto(urlOf(screenOf('{c9}-ship')));
  await byKeyboard(page, link(page, 'Open {c9}-charge'));
  await shows(page, '#error', 'card declined');
});

await check('a parent is closed by keyboard', async () => {
  const page = await signIn('operator', screenOf('{c9}-report'));
  await figure(page, 'Pending', 2);
  await link(page, 'Pending 2').click();
  await shows(page, 'tbody', '{c9}-ship');
  assert.equal(await page.locator('tbody tr').count(), 2);
  await page.goBack();
  await byKeyboard(page, link(page, 'Close'));
  await byKeyboard(page, button(page, 'Close parent'));
  await shows(page, '#notice', 'The parent is closed.');
  assert.equal((await api('GET', pathOf('{c9}-report'))).childCounts.closed, true);
});
