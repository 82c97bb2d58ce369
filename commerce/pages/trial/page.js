// The trial page. It plays two roles: the user's browser, which has only a line token, and the business's server,
// which joins, orders and pays. In production, the second role needs an API key and never runs in a browser.

import { TEXTS } from './texts.js';

// A larger hall is shown one block at a time: it may have 100,000 seats.
const SEATS_SHOWN_MAX = 2000;
// The smallest target that WCAG 2.5.8 allows.
const SEAT_PX_MIN = 24;

const query = new URLSearchParams(location.search);
const language = (query.get('lang') ?? navigator.language).startsWith('ko') ? 'ko' : 'en';
const say = (name, ...values) => TEXTS[name][language].replace(/\{(\d)\}/g, (_, at) => values[at]);
const won = (amount) => say('won', amount.toLocaleString(language));
const until = (moment) => say('until', new Date(moment).toLocaleTimeString(language));
const newId = () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(36);
const [main, problem] = ['main', '#problem'].map((selector) => document.querySelector(selector));

// The state that survives a reload: sale, user, token, seen, item, block, seats, zoomed, order, quote.
let me = JSON.parse(sessionStorage.getItem('trial') ?? '{}');
let timer;
let turn = Promise.resolve();
let shown = '';
let planWidth = Infinity;
let zoomCentre;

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
const box = (kind, ...children) => element('div', { class: kind }, ...children);
const card = (...children) => box('card', ...children);
const button = (id, onclick, more = {}, ...values) => element('button', { id, onclick, ...more }, say(id, ...values));
const seatList = (seats) => seats.flatMap((seat, at) => [at > 0 && ', ', element('span', {}, seat)]);
const FIRST = { class: 'first' };

// Each row has the name of a text, a value and an optional class.
function facts(...rows) {
  const row = ([name, value, kind = '']) => box(kind, element('dt', {}, say(name)), element('dd', { id: `fact-${name}` }, value));
  return element('dl', {}, rows.filter(Boolean).map(row));
}

// Names a show, with its date in the time zone of the venue.
function heading(title, { id, name, startsAt, startsAtLocal }) {
  const day = { year: 'numeric', month: 'short', day: 'numeric', weekday: 'short' };
  const format = { ...day, hour: 'numeric', minute: '2-digit', timeZone: startsAtLocal?.timeZone ?? 'Asia/Seoul' };
  const date = startsAt && text(new Date(startsAt).toLocaleString(language, format), 'date');
  return box('show', element('h2', {}, title || name || id), title && text(name || id), date);
}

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
  const hall = main.querySelector('.plan');
  hall?.scrollTo(scrollLeft, scrollTop);
  if (hall && zoomCentre) {
    hall.scrollTo(zoomCentre.x * hall.scrollWidth - hall.clientWidth / 2, zoomCentre.y * hall.scrollHeight - hall.clientHeight / 2);
  }
  zoomCentre = undefined;
  tick();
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
    choice('sale', sales.map(({ id, title }) => [id, title ? `${id} · ${title}` : id]), query.get('sale')),
    element('label', {}, say('user'), element('input', { id: 'user', value: me.user, maxlength: 64, autocapitalize: 'none' })),
    button('join', join, FIRST),
  ];
  if (!sales.some((sale) => sale.line)) form.push(button('sample', sample));
  show('title', text(say('lead'), 'soft'), sales.length ? card(form) : button('sample', sample, FIRST));
}

async function sample() {
  const inDays = (days) => new Date(Date.now() + days * 86_400_000).toISOString();
  const startsAt = `${inDays(30).slice(0, 10)}T19:30:00+09:00`;
  const seats = [{ section: 'A', rows: 12, seatsPerRow: 24 }];
  const items = [{ id: 'evening', name: say('sampleItem'), priceWon: 55_000, userLimit: 6, seats, startsAt, cancelTerms: { feeWon: 4000 } }];
  const sale = { title: say('sampleName'), opensAt: inDays(-1), closesAt: startsAt, line: { activeMax: 2 }, items };
  await call('PUT', '/sales/sample-concert', sale);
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
  const position = box('card centred', text(say('position')), text(place.position.toLocaleString(language), 'large'), text(say('wait', minutes)));
  show('waiting', position, text(say('left', place.free, place.held)), text(say('stay'), 'soft'), button('leave', leave, { class: 'quiet' }));
  return place.pollAfterMs;
}

async function choose() {
  const { title, items } = await ofSale('GET', '');
  const item = items.find(({ id }) => id === me.item) ?? items[0];
  const map = item.seats.length ? await ofSale('GET', `/items/${item.id}/seats`) : undefined;
  const place = async () => {
    // Keep the id until a response arrives, so that a retry does not place a second order.
    me.nextOrder ??= `order-${newId()}`;
    const body = { id: me.nextOrder, itemId: item.id, userId: me.user, seats: me.seats };
    const answer = await ofSale('POST', '/orders', body).catch((error) => {
      if (error.reason !== 'ALREADY_EXISTS') throw error;
    });
    me.order = me.nextOrder;
    // The countdown must not depend on this device's clock.
    if (answer && !answer.replayed) me.clockOffset = Date.parse(answer.order.placed) - Date.now();
  };
  const onchange = (id) => Object.assign(me, { item: id, block: 0, seats: [] });
  const render = () => {
    const hall = map && plan(item, map);
    const units = map ? me.seats.length : 1;
    const summary = card(
      heading(title, item),
      items.length > 1 && choice('item', items.map(({ id, name }) => [id, name || id]), item.id, { onchange }),
      facts(['price', won(item.priceWon)], map && ['seats', me.seats.length ? seatList(me.seats) : say('upTo', limitOf(item))]),
      button('order', place, { ...FIRST, disabled: !units || item.availability !== 'AVAILABILITY_ON_SALE' }, units, won(units * item.priceWon)),
      button('leave', leave, { class: 'quiet' }),
    );
    const obstacle = { NOT_OPEN: 'NOT_OPEN', OFF_SALE: 'CLOSED', BEGUN: 'CLOSED', CLOSED: 'CLOSED' }[item.availability.replace('AVAILABILITY_', '')];
    const status = [obstacle ? say(obstacle) : say('left', item.free, item.held), me.endsAt && until(me.endsAt)].filter(Boolean).join(' · ');
    show('choose', text(status, 'soft'), box(map ? 'split' : '', hall, summary));
  };
  render();
  // The form of the seat map depends on its width, which is known only after it has been rendered.
  if (measurePlan()) render();
  return 1000;
}

const limitOf = (item) => Math.min(item.userLimit, 10);

// Returns whether the width of the seat map has changed.
function measurePlan() {
  const before = planWidth;
  planWidth = main.querySelector('.plan')?.clientWidth ?? before;
  return planWidth !== before;
}

// Renders the hall at the width of the screen. If that makes the seats too small to hit, a tap zooms in first.
function plan(item, { blocks, seats, availability }) {
  const unoccupied = availability === 'AVAILABILITY_ON_SALE' ? 'free' : 'unavailable';
  const nameOf = (...parts) => parts.filter(Boolean).join('-');
  const isWhole = seats.length <= SEATS_SHOWN_MAX;
  const visible = isWhole ? blocks : [blocks[me.block] ?? blocks[0]];
  const lengthOf = (block) => (block.rows ? block.seatsPerRow : Math.min(block.seatsPerRow, 10));
  // The row numbers take one more column.
  const columns = Math.max(...visible.map(lengthOf)) + 1;
  const isTight = planWidth / columns < SEAT_PX_MIN;
  const isOverview = isTight && !me.zoomed;
  let at = blocks.slice(0, blocks.indexOf(visible[0])).reduce((sum, one) => sum + (one.rows || 1) * one.seatsPerRow, 0);

  const seat = (row, number) => {
    const [name, state] = [nameOf(row, number), { '.': unoccupied, h: 'held', s: 'sold' }[seats[at++]]];
    const others = () => me.seats.filter((one) => one !== name);
    if (state !== 'free' && me.seats.includes(name)) {
      me.seats = others();
      problem.textContent = say('SEAT_TAKEN');
    }
    const isChosen = me.seats.includes(name);
    const look = { id: `seat-${name}`, class: `seat ${isChosen ? 'chosen' : state}` };
    if (isOverview) return element('span', look);
    const onclick = () => {
      if (!me.seats.includes(name) && me.seats.length >= limitOf(item)) problem.textContent = say('LIMIT_REACHED');
      else me.seats = me.seats.includes(name) ? others() : [...me.seats, name];
    };
    const aria = { 'aria-label': `${name}, ${say(state)}`, 'aria-pressed': String(isChosen) };
    return element('button', { ...look, disabled: state !== 'free', onclick, ...aria }, String(number));
  };
  const rowsOf = (block) => {
    const length = lengthOf(block);
    return Array.from({ length: block.rows || Math.ceil(block.seatsPerRow / length) }, (_, index) => {
      const [row, first] = block.rows ? [block.firstRow + index, 1] : ['', index * length + 1];
      const count = Math.min(length, block.seatsPerRow - first + 1);
      const all = Array.from({ length: count }, (_, offset) => seat(nameOf(block.section, row), first + offset));
      return box('row', element('b', {}, String(row)), all);
    });
  };
  const rows = visible.flatMap((block, index) => {
    const isNewSection = block.section && block.section !== visible[index - 1]?.section;
    return [isNewSection && text(say('sectionName', block.section), 'section'), ...rowsOf(block)];
  });
  const mode = isOverview ? 'overview' : isTight ? 'zoomed' : 'fitted';
  const hall = box(`plan ${mode}`, box('hall', text(say('stage'), 'stage'), rows));
  hall.style.setProperty('--columns', columns);
  hall.style.setProperty('--rows', rows.filter(Boolean).length);
  if (isOverview) {
    hall.onclick = ({ clientX, clientY }) => {
      const { left, top, width, height } = hall.getBoundingClientRect();
      step(() => zoomTo((clientX - left) / width, (clientY - top) / height));
    };
  }
  const sections = blocks.map((one, index) => [index, nameOf(one.section, one.firstRow > 1 && one.firstRow) || '1']);
  const key = (state) => element('span', {}, element('i', { class: `seat ${state}` }), say(state));
  return card(
    !isWhole && blocks.length > 1 && choice('section', sections, me.block, { onchange: (index) => (me.block = Number(index)) }),
    hall,
    box('legend', ['free', 'chosen', 'held', 'sold'].map(key)),
    isTight && element('button', { id: 'zoom', onclick: () => (isOverview ? zoomTo(0.5, 0) : (me.zoomed = false)) }, say(isOverview ? 'zoomIn' : 'zoomOut')),
  );
}

// The arguments are fractions of the hall's width and height.
function zoomTo(x, y) {
  me.zoomed = true;
  zoomCentre = { x, y };
}

async function order() {
  const path = `/orders/${me.order}`;
  const [current, { title, items }] = await Promise.all([ofSale('GET', path), ofSale('GET', '')]);
  const { state, seats, priceWon, refundWon, expiresAt, vouchers } = current;
  const item = items.find(({ id }) => id === current.itemId);
  const about = () => [heading(title, item), seats.length > 0 && facts(['seats', seatList(seats)])];
  const quote = async () => (me.quote = await ofSale('POST', `${path}/cancel/quote`, {}));
  const [cancel, again] = [button('cancel', quote, { class: 'quiet' }), button('again', forget)];
  if (state === 'ORDER_STATE_FAILED') return show('failed', text(say('released'), 'soft'), again);
  if (!['ORDER_STATE_PENDING', 'ORDER_STATE_COMPLETED'].includes(state)) {
    return show('cancelled', card(...about(), facts(['refund', won(refundWon), 'total'])), again);
  }
  if (me.quote) return confirmCancel(current, about(), path, quote);
  if (state === 'ORDER_STATE_COMPLETED') {
    const valid = vouchers.filter((one) => one.state !== 'VOUCHER_STATE_REVOKED');
    const tickets = await Promise.all(valid.map((voucher) => ticket(title, item, voucher)));
    return show('done', text(say('atGate'), 'soft'), box(tickets.length > 1 ? 'tickets' : '', tickets), box('actions', again, cancel));
  }
  const wallet = `/wallets/${encodeURIComponent(me.user)}`;
  const { balanceWon } = await call('GET', wallet);
  const charge = () => call('POST', `${wallet}/charge`, { chargeId: newId(), amountWon: priceWon - balanceWon });
  const pay = () => ofSale('POST', `${path}/pay`, { provider: 'wallet', amountWon: priceWon });
  show(
    'pay',
    box('hold', say('hold'), element('b', { id: 'countdown', role: 'timer', 'data-ends': expiresAt })),
    card(...about(), facts(['balance', won(balanceWon)], ['total', won(priceWon), 'total'])),
    balanceWon < priceWon ? button('charge', charge, FIRST, won(priceWon - balanceWon)) : button('payNow', pay, FIRST),
    cancel,
  );
  return 1000;
}

function tick() {
  const node = document.getElementById('countdown');
  if (!node) return;
  const seconds = Math.max(0, Math.floor((Date.parse(node.dataset.ends) - Date.now() - (me.clockOffset ?? 0)) / 1000));
  node.textContent = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`;
  node.classList.toggle('urgent', seconds < 60);
}

function confirmCancel(current, about, path, quote) {
  const { refundWon, feeWon } = me.quote;
  // The server rejects the cancellation if the refund is no longer the one that the user has seen.
  const cancel = () =>
    ofSale('POST', `${path}/cancel`, { expectedRefundWon: refundWon }).catch(async (error) => {
      if (error.reason === 'REFUND_CHANGED') await quote();
      throw error;
    });
  const paid = ['paid', won(current.state === 'ORDER_STATE_COMPLETED' ? current.priceWon : 0)];
  const refunded = current.refundWon > 0 && ['refunded', won(current.refundWon)];
  const sums = facts(paid, refunded, ['fee', won(feeWon)], ['refund', won(refundWon), 'total']);
  const confirm = button(refundWon ? 'cancelAndRefund' : 'cancelNow', cancel, { class: 'danger' }, won(refundWon));
  // The button may appear under the second tap of a double tap on "Cancel the order".
  const onclick = confirm.onclick;
  confirm.onclick = (event) => event.detail > 1 || onclick();
  show('confirm', text(say('final'), 'soft'), card(...about, sums), confirm, button('keep', () => delete me.quote));
}

async function ticket(title, item, { seat, code }) {
  // The code is a secret, so it goes into the body and not into a URL.
  const response = await fetch('/try/qr', { method: 'POST', body: code, signal: AbortSignal.timeout(15_000) });
  const { size, path } = await response.json();
  const [qr, modules] = ['svg', 'path'].map((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));
  Object.entries({ viewBox: `0 0 ${size} ${size}`, role: 'img', 'aria-label': say('qr') }).forEach((pair) => qr.setAttribute(...pair));
  modules.setAttribute('d', path);
  qr.append(modules);
  const stub = box('stub', qr, text(code.match(/.{1,4}/g).join(' '), 'code'));
  return box('ticket', box('face', heading(title, item), seat && box('', text(say('seats'), 'small'), text(seat, 'large'))), stub);
}

const other = language === 'ko' ? 'en' : 'ko';
query.set('lang', other);
Object.assign(document.getElementById('language'), { href: `?${query}`, lang: other, textContent: { en: 'English', ko: '한국어' }[other] });
document.documentElement.lang = language;
document.title = `${say('title')} · Bosingak`;
setInterval(tick, 250);
window.addEventListener('resize', () => measurePlan() && step());
step();
