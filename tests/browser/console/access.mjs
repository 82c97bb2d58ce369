// Sign-in, roles and forged requests.

import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';

import { api, audit, button, check, link, nodes, proxy, request, secretOf, setup, shows, signIn, urlOf, visitor } from './support.mjs';

await check('sign-in and a pause work behind a proxy with a path prefix', async () => {
  const { base } = await proxy();
  const page = await signIn('operator', '', { base });
  await page.goto(`${base}/`);
  await link(page, 'Pause points.expire').click();
  await page.getByLabel('Reason').fill('behind a proxy');
  await button(page, 'Pause topic points.expire').click();
  await shows(page, '#pauses', 'behind a proxy');
  assert.equal(page.url(), `${base}/console/tonight?ns=default`);
  const cookies = await page.context().cookies();
  assert.deepEqual(cookies.map(({ path, httpOnly, sameSite }) => [path, httpOnly, sameSite]), Array(2).fill(['/ops/console', true, 'Lax']));
  assert(!JSON.stringify(cookies).includes(secretOf('operator')));
  await api('POST', 'topics/points.expire/resume', {});
  const overHttps = await fetch(`${base}/console/sign-in`, { headers: { 'x-forwarded-proto': 'https' } });
  assert.match(overHttps.headers.get('set-cookie'), /; Secure$/);
  await button(page, 'Sign out').click();
  await button(page, 'Sign in').waitFor();
  await page.goto(`${base}/console/tonight`);
  await button(page, 'Sign in').waitFor();
});

await check('a sign-in needs the secret, holds on every node, and ends with its key', async () => {
  const stranger = await visitor();
  for (const [id, secret, error] of [['leaver', 'wrong', 'secret is wrong'], ['service', secretOf('service'), 'cannot use']]) {
    await stranger.goto(urlOf('sign-in?next=//other.example'));
    await stranger.fill('[name=id]', id);
    await stranger.fill('[name=secret]', secret);
    await button(stranger, 'Sign in').click();
    await shows(stranger, '.error', error);
    assert(!(await stranger.content()).includes(`"${secret}"`));
  }
  const page = await signIn('leaver', 'sign-in?next=//other.example');
  await page.goto(urlOf('cluster', nodes[1]));
  await shows(page, '#nodes', 'As node 2 sees them');
  assert.equal((await audit()).filter((entry) => entry.method === 'SignIn' && entry.keyId === 'leaver').length, 1);
  const { keysFile } = setup.cluster;
  const rows = readFileSync(keysFile, 'utf8').split(/(?=\[\[keys\]\])/);
  writeFileSync(`${keysFile}.new`, rows.filter((row) => !row.includes('"leaver"')).join(''));
  renameSync(`${keysFile}.new`, keysFile);
  await button(page, 'Sign in').waitFor();
});

await check('a role cannot post the forms of another, and no other site can post any', async () => {
  const forms = {
    operator: ['pause', 'resume', 'rate', 'trigger-change', 'run-again', 'selected', 'series-change', 'series-run', 'settle'],
    marketer: ['bulk', 'campaign', 'sale-edit', 'sale-state', 'orders.csv', 'import'],
    support: ['customers', 'gift', 'gift-change', 'order-cancel', 'order-reissue'],
  };
  const fields = { topic: 'points.expire', id: 'welcome', reason: 'forged', action: 'cancel', to: 'closed' };
  const changes = async () => (await audit()).filter((entry) => entry.method !== 'SignIn');
  const before = await changes();
  const poster = async (role) => {
    const page = await signIn(role);
    const csrf = await page.locator('[name=csrf]').first().inputValue();
    return async (screen, form = { csrf }, headers = {}) =>
      (await page.request.post(urlOf(screen), { form: { ...fields, ...form, ...(form.csrf === true && { csrf }) }, headers })).status();
  };
  for (const role of ['reader', 'inspector', 'marketer', 'support']) {
    const post = await poster(role);
    for (const screen of Object.entries(forms).flatMap(([owner, screens]) => (owner === role ? [] : screens))) {
      assert.equal(await post(screen), 403, `${role} posts ${screen}`);
    }
  }
  const post = await poster('operator');
  assert.equal(await post('pause', {}), 403);
  assert.equal(await post('pause', { csrf: 'f'.repeat(64) }), 403);
  for (const site of ['cross-site', 'same-site']) assert.equal(await post('pause', { csrf: true }, { 'sec-fetch-site': site }), 403);
  assert.deepEqual(await changes(), before);
  // With a token and from the console itself, the form is read.
  assert.equal(await post('pause', { csrf: true, reason: '' }, { 'sec-fetch-site': 'same-origin' }), 400);
});

await check('the API limits marketers to their topics, and hides codes from support', async () => {
  const status = async (...call) => (await request(...call)).status;
  const trigger = { id: 'by-marketer', topic: 'campaign.api', when: { after: '100d' } };
  const foreign = { ...trigger, topic: 'points.expire' };
  assert.equal(await status('POST', 'triggers', trigger, 'marketer'), 201);
  assert.equal(await status('POST', 'triggers', foreign, 'marketer'), 403);
  assert.equal(await status('POST', 'batch/schedule', { items: [trigger, foreign] }, 'marketer'), 403);
  assert.equal(await status('POST', 'triggers', { ...trigger, id: 'points-expire-0001', ifExists: 'replace' }, 'marketer'), 403);
  assert.equal(await status('GET', 'triggers/points-expire-0001', undefined, 'marketer'), 403);
  const change = { action: 'cancel', filter: { labels: { source: 'app' } } };
  assert.equal(await status('POST', 'bulk/preview', { change }, 'marketer'), 403);
  const abort = { action: 'abort', filter: { topic: trigger.topic } };
  assert.equal(await status('POST', 'bulk/preview', { change: abort }, 'marketer'), 200);
  const path = 'sales/concert/orders/tickets-1';
  const { code } = (await api('GET', path)).vouchers[0];
  const hidden = [await api('GET', path, undefined, 'support'), await api('POST', 'vouchers/get', { code }, 'support')];
  assert(code.length === 16 && !JSON.stringify(hidden).includes(code));
});

await check('a key for one namespace sees neither the others nor the cluster', async () => {
  const page = await signIn('tenant');
  await shows(page, '.context', 'Namespace mall');
  await shows(page, '#verdict .title', /^Ready$/);
  assert.equal(await page.locator('#day, #late, nav [href^=cluster]').count(), 0);
  for (const screen of ['cluster', 'audit', 'triggers?ns=default', 'gift?ns=default&id=coffee-used']) {
    assert.equal((await page.goto(urlOf(screen))).status(), 403, screen);
  }
  await page.goto(urlOf('tonight?ns=default'));
  await shows(page, '#notice', 'limited to these namespaces: mall');
  assert(!(await page.content()).includes('points.expire'));
});
