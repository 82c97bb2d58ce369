// Waits in the waiting room through every state, behind a proxy with a path prefix, while a node stops.
//
//     node waiting-room.mjs SHOP-URL NODE-URL NODE-URL NODE-URL
//
// server/tests/sale/waiting_room.rs describes the shop and the nodes. look.mjs lists the other requirements.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request as forward } from 'node:http';

import { accessible, complaints, done, fits, person, shoot } from './look.mjs';

const [shop, ...nodes] = process.argv.slice(2);
const [PHONE, NARROW, DESKTOP] = [{ width: 360, height: 740 }, { width: 320, height: 740 }, { width: 1280, height: 800 }];
const CHECKOUT = `${shop}/buy/seats?show=1&from=line`;

// The proxy passes on only the paths that docs/commerce/waiting-room.md lists.
const PUBLIC = /^\/queue(\/wait\/.*|\/v1\/namespaces\/[^/]+\/sales\/[^/]+\/line(\/enter|\/leave|\?.*)?)$/;
let upstream = nodes[0];
const proxy = createServer((request, response) => {
  const path = request.url.match(PUBLIC)?.[1];
  if (!path) return response.writeHead(404).end();
  const passed = forward(upstream + path, { method: request.method, headers: request.headers }, (answer) => {
    answer.pipe(response.writeHead(answer.statusCode, answer.headers));
  });
  passed.on('error', () => (response.headersSent ? response.destroy() : response.writeHead(502).end('<h1>Bad Gateway</h1>')));
  request.pipe(passed);
});
await once(proxy.listen(0, '127.0.0.1'), 'listening');
const room = `http://127.0.0.1:${proxy.address().port}/queue/wait/default`;

// Makes a call as the seller's server does, and retries it during an election.
async function call(method, path, body) {
  const headers = { 'content-type': 'application/json', authorization: 'Bearer operator.operator!' };
  for (const deadline = Date.now() + 20_000; ; ) {
    const response = await fetch(upstream + path, { method, headers, body: body && JSON.stringify(body) });
    const answer = await response.json();
    if (response.ok) return answer;
    assert(response.status >= 503 && Date.now() < deadline, `${path}: ${JSON.stringify(answer)}`);
  }
}

const SALES = '/v1/namespaces/default/sales';
const move = (sale, what, userId) => call('POST', `${SALES}/${sale}/line/${what}`, { userId });
const order = (userId) => call('POST', `${SALES}/tour/orders`, { id: `order-${userId}`, itemId: 'seat', userId });
const advance = (by) => call('POST', '/v1/clock/advance', { by });
const link = (sale, token, query = '') => `${room}/${sale}${query}#token=${token}`;

function open(sale, line, item, more) {
  const times = { opensAt: '2020-01-01T00:00:00Z', closesAt: '2099-01-01T00:00:00Z' };
  return call('PUT', `${SALES}/${sale}`, { ...times, ...more, line, items: [{ id: 'seat', ...item }] });
}

const { context, page } = await person({ locale: 'ko' });
await context.clock.install();
const requests = [];
page.on('request', (request) => requests.push(request));

// Records the page's polls by the page's clock.
const polls = [];
await context.exposeFunction('recordPoll', (poll) => polls.push(poll));
await context.addInitScript(() => {
  const original = fetch;
  globalThis.fetch = async (url, options) => {
    const at = Date.now();
    const response = await original(url, options);
    if (response.ok) globalThis.recordPoll({ at, url, ...(await response.clone().json()) });
    return response;
  };
});

// Runs the page's clock fast until a condition holds.
async function hurry(condition) {
  const ticker = setInterval(() => context.clock.fastForward(1000).catch(() => {}), 80);
  await condition.finally(() => clearInterval(ticker));
}

const reach = (state) => hurry(page.locator(`body[data-state=${state}]`).waitFor());
const nextPoll = () => hurry(page.waitForResponse((response) => response.url().includes('/line') && response.ok()));

function setHidden(value) {
  return page.evaluate((hidden) => {
    Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  }, value);
}

// These states differ from `invalid` only in their words, so the slow accessibility check skips them.
const SAME_LAYOUT = ['left', 'closed', 'completed', 'sold-out', 'off-sale', 'expired', 'offline', 'rejected'];

// Checks the current state in Korean by day, and in English by night.
async function look(name) {
  for (const [language, colorScheme] of [['ko', 'light'], ['en', 'dark']]) {
    await page.emulateMedia({ colorScheme });
    assert.equal(await page.getAttribute('html', 'lang'), language, name);
    const text = await page.innerText('main');
    assert.equal(/[가-힣]/.test(text), language === 'ko', text);
    assert.doesNotMatch(text, /undefined|NaN|false|\{/);
    if (!SAME_LAYOUT.includes(name)) await accessible(page, `${name} in ${language}`);
    for (const size of [NARROW, DESKTOP, PHONE]) {
      await page.setViewportSize(size);
      await fitsWithoutHidden(`${name} in ${language} at ${size.width} px`);
      if (size !== NARROW) await shoot(page, `waiting-room-${name}-${language}-${size.width}`);
    }
    await page.dispatchEvent('#language', 'click');
  }
}

// `fits` takes a hidden button for one that is too small, so it gets a view of the page without them.
function fitsWithoutHidden(name) {
  const evaluate = (measure) =>
    page.evaluate(`{
      const hidden = [...document.querySelectorAll('main [hidden]')].map((node) => [node, new Comment()]);
      for (const [node, mark] of hidden) node.replaceWith(mark);
      const found = (${measure})();
      for (const [node, mark] of hidden) mark.replaceWith(node);
      found;
    }`);
  return fits({ evaluate }, name);
}

// A long line. The page keeps to the server's poll interval, also across a reload.
await open('arena', { activeMax: 20 }, { stock: 4_812 });
// The fans who leave below must be at the front, so they join first.
for (const [first, length] of [[0, 40], [40, 107]]) {
  await Promise.all(Array.from({ length }, (_, number) => move('arena', 'join', `fan-${first + number}`)));
}
const { token: far } = await move('arena', 'join', 'jisoo');
const headers = (await page.goto(link('arena', far))).headers();
assert.match(headers['content-security-policy'], /^default-src 'none'; style-src 'sha256-\S+'; script-src 'sha256-\S+'; connect-src 'self';/);
assert.deepEqual([headers['referrer-policy'], headers['cache-control']], ['no-referrer', 'no-store']);
await reach('waiting');
assert.equal(page.url(), `${room}/arena`);
assert.deepEqual([await page.innerText('#position'), await page.innerText('#stock')], ['128', '4,812']);
assert.match(await page.innerText('#wait'), /^약 \d+분$/);
assert.equal(await page.title(), '대기 128번째 · 달빛 티켓');
await page.reload();
assert.equal(await page.innerText('#position'), '128');
for (let number = 0; number < 40; number += 1) await move('arena', 'leave', `fan-${number}`);
await hurry(page.locator('#position', { hasText: '88' }).waitFor());
assert(polls.length > 1 && polls[1].url.endsWith('?seen=128'), JSON.stringify(polls));
for (const [at, poll] of polls.slice(1).entries()) assert(poll.at - polls[at].at >= polls[at].pollAfterMs, JSON.stringify(polls));
await look('waiting');

// Leaving needs a confirmation.
await page.tap('#leave');
await look('leave');
await page.tap('#keep');
await page.tap('#leave');
assert.equal((await call('GET', `${SALES}/arena/line?userId=jisoo`)).state, 'PLACE_STATE_WAITING');
await page.tap('#leaveNow');
await reach('left');
await look('left');

// A link with another token replaces the stored one, even if only the fragment changes.
await page.goto(link('arena', (await move('arena', 'join', 'hana')).token, '?lang=ko'));
await reach('waiting');
await call('POST', `${SALES}/arena/close`, {});
await reach('closed');
await look('closed');

// Before the opening, the page names the sale and its time. The title stays text.
await open('winter', {}, { stock: 10 }, { title: '<b>2098</b>', opensAt: '2098-12-15T11:00:00Z' });
await page.goto(link('winter', (await move('winter', 'join', 'hana')).token));
await reach('waiting');
assert.equal(await page.innerText('#saleTitle'), '<b>2098</b>');
assert.match(await page.innerText('#opens'), /^12월 1\d일.* 판매 시작$/);
await look('before-opening');
await call('POST', `${SALES}/winter/open`, {});
await hurry(page.locator('#opens').waitFor({ state: 'hidden' }));

// The leader of the sale's partition stops, and the proxy keeps choosing it for a while.
await open('tour', { activeMax: 1 }, { stock: 2 });
const tokens = {};
for (const user of ['first', 'second', 'minji', 'third', 'last']) tokens[user] = (await move('tour', 'join', user)).token;
await move('tour', 'enter', 'first');
const minji = link('tour', tokens.minji, `?return=${encodeURIComponent(CHECKOUT)}`);
await page.goto(minji);
await reach('waiting');
const stopped = await (await fetch(`${shop}/stop-leader`, { method: 'POST' })).text();
const survivors = nodes.filter((node) => node !== stopped);
upstream = stopped;
await hurry(page.locator('#trouble').waitFor());
assert.equal(await page.innerText('#position'), '2');
await look('reconnecting');
[upstream] = survivors;
await move('tour', 'leave', 'first');
await move('tour', 'enter', 'second');
await hurry(page.locator('#position', { hasText: '1' }).waitFor());
assert(await page.isHidden('#trouble'));
// The other node serves the page again, and the token is no longer in the address.
upstream = survivors[1];
await page.reload();
await nextPoll();
assert.equal(await page.innerText('#position'), '1');

// A hidden page does not enter. Its user misses the turn, gets priority, and is then sent to the shop.
await setHidden(true);
await move('tour', 'leave', 'second');
await reach('turn');
await look('turn');
await advance('41s');
await move('tour', 'enter', 'third');
await setHidden(false);
await hurry(page.locator('#note', { hasText: '우선 입장' }).waitFor());
await look('missed');
await order('third');
await hurry(page.waitForURL(CHECKOUT));
assert.equal((await call('GET', `${SALES}/tour/line?userId=minji`)).state, 'PLACE_STATE_ACTIVE');

// A user who returns is not forwarded again. The countdown ignores the page's clock, which is minutes ahead by now.
await context.clock.fastForward('10:00');
await page.goto(minji);
await reach('active');
assert.match(await page.innerText('#countdown'), /^[3-5]:\d\d$/);
assert.equal(await page.getAttribute('#go', 'href'), CHECKOUT);
await look('active');
await order('minji');
await reach('completed');
await look('completed');

// Nothing is left for the last user, who therefore does not enter.
await page.goto(link('tour', tokens.last));
await reach('soldOut');
await look('sold-out');
assert.equal((await call('GET', `${SALES}/tour/line?userId=last`)).state, 'PLACE_STATE_WAITING');
await open('tour', { activeMax: 1 }, { stock: 2, onSale: false });
await call('POST', `${SALES}/tour/orders/order-third/cancel`, {});
await reach('offSale');
await look('off-sale');
await open('tour', { activeMax: 1 }, { stock: 2, onSale: true });
await hurry(page.waitForURL(`${shop}/buy`));
await advance('6m');
await page.goto(link('tour', tokens.last));
await reach('expired');
await look('expired');

// No connection from the start.
await page.route('**/line', (route) => route.abort());
await page.reload();
await reach('offline');
await look('offline');
await page.unroute('**/line');
await reach('expired');

// A token of another sale, a damaged token, no token, and an address that is not listed.
for (const url of [link('other', far), link('tour', '토큰'), `${room}/none/`]) {
  await page.goto(url);
  await reach('invalid');
}
await look('invalid');
const rejected = await page.goto(link('tour', tokens.last, `?return=${encodeURIComponent(`${shop}/buy/../out`)}`));
assert.equal(rejected.status(), 400);
await reach('rejected');
assert(await page.isHidden('#go'));
await look('rejected');

// The browser's language is the default, and no request has a token in its address, or a referrer.
const english = await person({ locale: 'en-GB' });
await english.page.goto(`${room}/tour`);
assert.equal(await english.page.innerText('h1'), 'This link does not work');
for (const request of requests) {
  assert(![far, ...Object.values(tokens)].some((token) => request.url().split('#')[0].includes(token)), request.url());
  assert(!request.headers().referer, request.url());
}

// With the browser's own timers, the first poll is made on any date. These two are half a cycle of 32 bits apart.
for (const start of [419 * 2 ** 32 - 2 ** 30, 419 * 2 ** 32 + 2 ** 30]) {
  const tab = await english.context.newPage();
  await tab.addInitScript(`Date.now = () => ${start} + Math.floor(performance.now())`);
  await tab.goto(link('tour', tokens.last));
  await tab.locator('body[data-state=expired]').waitFor();
}

assert.deepEqual(complaints, []);
await done();
proxy.close();
proxy.closeAllConnections();
console.log('every page, every check');
