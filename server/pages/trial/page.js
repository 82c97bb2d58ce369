// The trial page. It plays two roles: the user's browser, which has only a line token, and the business's server,
// which joins, orders and pays. In production, the second role needs an API key and never runs in a browser.

import { TEXTS } from './texts.js';

const query = new URLSearchParams(location.search);
const language = (query.get('lang') ?? navigator.language).startsWith('ko') ? 'ko' : 'en';
const say = (name, ...values) => TEXTS[name][language].replace(/\{(\d)\}/g, (_, at) => values[at]);
const won = (amount) => say('won', amount.toLocaleString(language));
const until = (moment) => say('until', new Date(moment).toLocaleTimeString(language));
const newId = () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(36);
const [main, problem] = ['main', '#problem'].map((selector) => document.querySelector(selector));

// The state that survives a reload: sale, user, token, seen, item, block, seats, order.
let me = JSON.parse(sessionStorage.getItem('trial') ?? '{}');
let timer;
let turn = Promise.resolve();
let shown = '';

async function call(method, path, body, token) {
  const headers = { ...(body && { 'content-type': 'application/json' }), ...(token && { 'line-token': token }) };
  const request = { method, headers, body: body && JSON.stringify(body), signal: AbortSignal.timeout(15_000) };
  const response = await fetch(`/v1/namespaces/default${path}`, request);
  const answer = await response.json();
  if (!response.ok) throw Object.assign(new Error(answer.detail), answer);
  return answer;
}

const ofSale = (method, path, body, token) => call(method, `/sales/${me.sale}${path}`, body, token);

function complain(error) {
  const name = error.errors?.[0]?.field === 'userId' ? 'badUser' : (error.reason ?? 'offline');
  problem.textContent = name in TEXTS ? say(name) : error.message;
}

// Runs actions one at a time, so that an old response never overwrites a newer one. Then renders the current state.
function step(action) {
  turn = turn.then(async () => {
    clearTimeout(timer);
    if (action) {
      problem.textContent = '';
      await Promise.resolve().then(action).catch(complain);
    }
    let pause = 1000;
    try {
      pause = await look();
      if (!action && problem.textContent === say('offline')) problem.textContent = '';
    } catch (error) {
      // A cluster without --data forgets everything when it is restarted.
      if (me.sale && [401, 404].includes(error.status)) forget();
      else if (error.status !== 429) complain(error);
    }
    sessionStorage.setItem('trial', JSON.stringify(me));
    if (pause) timer = setTimeout(step, pause);
  });
}

function forget() {
  me = { user: me.user };
}

function element(tag, attributes, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    // The second click of a double click does nothing, because its button is gone by then.
    if (name.startsWith('on')) node[name] = () => step(() => document.getElementById(node.id) && value(node.value));
    else if (value !== false) node.setAttribute(name, value);
  }
  node.append(...children.flat().filter(Boolean));
  return node;
}

const text = (content, kind = '') => element('p', { class: kind }, content);
const card = (...children) => element('div', { class: 'card' }, ...children);
const button = (id, onclick, more = {}, ...values) => element('button', { id, onclick, ...more }, say(id, ...values));
const FIRST = { class: 'first' };

function choice(id, options, chosen, more = {}) {
  const all = options.map(([value, name]) => element('option', { value, selected: value === chosen }, name));
  return element('label', {}, say(id), element('select', { id, ...more }, all));
}

// Renders only if the content has changed, and keeps the focus and the scroll position of the seat map.
function show(title, ...children) {
  const next = element('div', {}, element('h1', { id: title, tabindex: -1 }, say(title)), ...children);
  if (next.innerHTML === shown) return;
  shown = next.innerHTML;
  const focused = document.activeElement.id;
  const { scrollLeft = 0, scrollTop = 0 } = main.querySelector('.plan') ?? {};
  main.replaceChildren(...next.children);
  main.querySelector('.plan')?.scrollTo(scrollLeft, scrollTop);
  (document.getElementById(focused) ?? main.firstChild).focus({ preventScroll: true });
}

// Renders the user's current step, and returns the milliseconds until the next poll, if one is needed.
async function look() {
  if (!me.sale) return start();
  if (me.order) return order();
  if (me.token && (!me.endsAt || Date.now() >= me.pollAt)) {
    let place = await ofSale('GET', me.seen === undefined ? '/line' : `/line?seen=${me.seen}`, undefined, me.token);
    if (place.mayEnter) place = await ofSale('POST', '/line/enter', {}, me.token);
    Object.assign(me, { seen: place.position, endsAt: place.endsAt, pollAt: Date.now() + place.pollAfterMs });
    if (place.saleClosed) return show('CLOSED', button('again', forget));
    if (place.state === 'PLACE_STATE_WAITING') return waiting(place);
    if (place.state !== 'PLACE_STATE_ACTIVE') return show('expired', button('again', forget));
  }
  return choose();
}

async function start() {
  const sales = (await call('GET', '/sales?pageSize=1000')).sales.filter((sale) => sale.state !== 'SALE_STATE_CLOSED');
  me.user ??= `guest-${newId().slice(-4)}`;
  const form = [
    choice('sale', sales.map(({ id }) => [id, id]), query.get('sale')),
    element('label', {}, say('user'), element('input', { id: 'user', value: me.user, maxlength: 64, autocapitalize: 'none' })),
    button('join', join, FIRST),
  ];
  if (!sales.some((sale) => sale.line)) form.push(button('sample', sample));
  show('title', text(say('lead'), 'soft'), sales.length ? form : button('sample', sample, FIRST));
}

async function sample() {
  const inDays = (days) => new Date(Date.now() + days * 86_400_000);
  const seats = [{ section: 'A', rows: 5, seatsPerRow: 5 }];
  const items = [{ id: 'evening', name: say('sampleName'), priceWon: 55_000, userLimit: 4, seats }];
  await call('PUT', '/sales/sample-concert', { opensAt: inDays(-1), closesAt: inDays(365), line: { activeMax: 2 }, items });
}

async function join() {
  const [sale, user] = ['sale', 'user'].map((id) => document.getElementById(id).value.trim());
  const { line } = await call('GET', `/sales/${sale}`);
  const { token } = line ? await call('POST', `/sales/${sale}/line/join`, { userId: user }) : {};
  me = { sale, user, token, seats: [], block: 0 };
}

async function leave() {
  if (me.token) await ofSale('POST', '/line/leave', {}, me.token);
  forget();
}

function waiting(place) {
  const minutes = Math.max(1, Math.ceil(place.waitSeconds / 60)).toLocaleString(language);
  const position = card(text(say('position')), text(place.position.toLocaleString(language), 'large'), text(say('wait', minutes)));
  show('waiting', position, text(say('left', place.free, place.held)), text(say('stay'), 'soft'), button('leave', leave));
  return place.pollAfterMs;
}

async function choose() {
  const { items } = await ofSale('GET', '');
  const item = items.find(({ id }) => id === me.item) ?? items[0];
  const seats = item.seats.length ? plan(item, await ofSale('GET', `/items/${item.id}/seats`)) : [];
  const units = item.seats.length ? me.seats.length : 1;
  const place = async () => {
    // Keep the id until a response arrives, so that a retry does not place a second order.
    me.nextOrder ??= `order-${newId()}`;
    await ofSale('POST', '/orders', { id: me.nextOrder, itemId: item.id, userId: me.user, seats: me.seats }).catch((error) => {
      if (error.reason !== 'ALREADY_EXISTS') throw error;
    });
    me.order = me.nextOrder;
  };
  const onchange = (id) => Object.assign(me, { item: id, block: 0, seats: [] });
  show(
    'choose',
    text([say('left', item.free, item.held), me.endsAt && until(me.endsAt)].filter(Boolean).join(' · '), 'soft'),
    choice('item', items.map(({ id, name }) => [id, name || id]), item.id, { onchange }),
    seats,
    button('order', place, { ...FIRST, disabled: !units }, units, won(units * item.priceWon)),
    button('leave', leave),
  );
  return 1000;
}

// Renders one block at a time: a hall may have 100,000 seats.
function plan(item, { blocks, seats }) {
  const block = blocks[me.block] ?? blocks[0];
  const limit = Math.min(item.userLimit, 10);
  const nameOf = (...parts) => parts.filter(Boolean).join('-');
  let at = blocks.slice(0, blocks.indexOf(block)).reduce((sum, one) => sum + (one.rows || 1) * one.seatsPerRow, 0);
  const seat = (row, number) => {
    const [name, state] = [nameOf(row, number), { '.': 'free', h: 'held', s: 'sold' }[seats[at++]]];
    const others = () => me.seats.filter((one) => one !== name);
    if (state !== 'free' && me.seats.includes(name)) {
      me.seats = others();
      problem.textContent = say('SEAT_TAKEN');
    }
    const onclick = () => (me.seats = me.seats.includes(name) ? others() : [...me.seats, name].slice(-limit));
    const aria = { 'aria-label': `${name}, ${say(state)}`, 'aria-pressed': String(me.seats.includes(name)) };
    return element('button', { id: `seat-${name}`, class: state, disabled: state !== 'free', onclick, ...aria }, String(number));
  };
  const rows = Array.from({ length: block.rows || 1 }, (_, index) => {
    const row = nameOf(block.section, block.firstRow + index);
    const buttons = Array.from({ length: block.seatsPerRow }, (_, number) => seat(row, number + 1));
    return element('div', { class: block.rows ? 'row' : 'row plain' }, block.rows && element('span', {}, row), buttons);
  });
  const sections = blocks.map((one, index) => [index, nameOf(one.section, one.firstRow > 1 && one.firstRow) || '1']);
  return [
    blocks.length > 1 && choice('section', sections, me.block, { onchange: (index) => (me.block = Number(index)) }),
    card(text(say('stage'), 'stage'), element('div', { class: 'plan' }, rows)),
    text(say('legend', limit), 'soft'),
  ];
}

async function order() {
  const path = `/orders/${me.order}`;
  const { state, seats, itemId, priceWon, refundWon, expiresAt, vouchers } = await ofSale('GET', path);
  const [cancel, again] = [button('cancel', () => ofSale('POST', `${path}/cancel`, {})), button('again', forget)];
  if (state === 'ORDER_STATE_FAILED') return show('failed', again);
  if (state === 'ORDER_STATE_COMPLETED') {
    const ticket = ({ seat, code }) => card(text(seat || itemId, 'large'), text(code.match(/.{1,4}/g).join(' '), 'code'));
    return show('done', vouchers.filter((one) => one.state !== 'VOUCHER_STATE_REVOKED').map(ticket), again, cancel);
  }
  if (state !== 'ORDER_STATE_PENDING') return show('cancelled', text(say('refund', won(refundWon))), again);
  const wallet = `/wallets/${encodeURIComponent(me.user)}`;
  const { balanceWon } = await call('GET', wallet);
  const charge = () => call('POST', `${wallet}/charge`, { chargeId: newId(), amountWon: priceWon - balanceWon });
  const pay = () => ofSale('POST', `${path}/pay`, { provider: 'wallet', amountWon: priceWon });
  show(
    'pay',
    card(text(seats.join(', ') || itemId), text(won(priceWon), 'large'), text(until(expiresAt), 'soft')),
    text(say('balance', won(balanceWon))),
    balanceWon < priceWon ? button('charge', charge, FIRST, won(priceWon - balanceWon)) : button('payNow', pay, FIRST),
    cancel,
  );
  return 1000;
}

const other = language === 'ko' ? 'en' : 'ko';
query.set('lang', other);
Object.assign(document.getElementById('language'), { href: `?${query}`, lang: other, textContent: { en: 'English', ko: '한국어' }[other] });
document.documentElement.lang = language;
document.title = `${say('title')} · Bosingak`;
step();
