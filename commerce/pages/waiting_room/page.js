// The waiting room. It polls the user's place, enters when the turn has come, and then opens the seller's page.

/* global TEXTS */

/**
 * @typedef {{ state: string, position: number, mayEnter: boolean, waitSeconds: number, pollAfterMs: number,
 *   endsAt: string, free: number, held: number, saleClosed: boolean, rejoins: number, saleTitle?: string,
 *   saleOpensAt?: string, availability?: string }} LinePlace
 * @typedef {{ token: string, pollAt: number, firstPosition: number, place?: LinePlace, hasMissed?: boolean,
 *   hasLeft?: boolean }} SavedState
 */

const CALL_TIMEOUT_MS = 10_000;
const BACKOFF_MAX_MS = 10_000;
// The shortest poll interval in states that rarely change. The server's interval considers only the position.
/** @type {Record<string, number>} */
const SLOW_POLL_MS = { active: 5_000, soldOut: 10_000, offSale: 10_000, closed: 20_000 };
const FINAL_STATES = ['completed', 'expired', 'left', 'invalid', 'rejected'];
const BAD_LINK_REASONS = ['UNAUTHENTICATED', 'NOT_FOUND', 'INVALID_FIELD'];

const CIRCLE = 'M12 2a10 10 0 1 0 0 20 10 10 0 0 0 0-20z';
/** @type {Record<string, string>} */
const ICONS = {
  loading: 'M12 2a10 10 0 1 0 10 10',
  turn: 'M14 3h5a2 2 0 0 1 2 2v14a2 2 0 0 1-2 2h-5M3 12h12m-5-5 5 5-5 5',
  active: 'm4 13 5 5L20 7',
  completed: `${CIRCLE}m-4 10.5 3 3 5-6`,
  expired: `${CIRCLE}m0 5v5l3 2`,
  left: 'M10 3H5a2 2 0 0 0-2 2v14a2 2 0 0 0 2 2h5M9 12h12m-5-5 5 5-5 5',
  closed: 'M5 11h14v10H5zm3 0V7a4 4 0 0 1 8 0v4',
  soldOut: `${CIRCLE}M5 5l14 14`,
  offline: 'M21 12a9 9 0 1 1-3-6.7L21 8m0-5v5h-5',
  other: `${CIRCLE}m0 5v6m0 4h.01`,
};

const { seller, returnUrl = '', rejected } = document.body.dataset;
// A proxy may add a prefix to the path /wait/NAMESPACE/SALE.
const [, prefix, namespace, sale] = location.pathname.match(/^(.*)\/[^/]+\/([^/]+)\/([^/]+)\/?$/) ?? [];
const lineUrl = `${location.origin}${prefix}/v1/namespaces/${namespace}/sales/${sale}/line`;
const storageKey = `bosingak line ${namespace} ${sale}`;

/** @type {SavedState} The state that survives a reload. */
let saved = { token: '', pollAt: 0, firstPosition: 1 };
let language = document.documentElement.lang;
let isInvalid = false;
let isConfirming = false;
let hasLeaveFailed = false;
// Only a user who has waited here is forwarded. Otherwise a seller's page that links back would cause a loop.
let hasWaited = false;
let failures = 0;
// The server's clock minus this device's clock.
let clockOffsetMs = 0;
let timer = 0;
let pending = Promise.resolve();

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @type {(name: string, value?: number | string) => string} */
const say = (name, value) => TEXTS[name][language].replace('{0}', value?.toLocaleString(language) ?? '');

// Returns false if the browser does not allow storage.
function save() {
  try {
    sessionStorage.setItem(storageKey, JSON.stringify(saved));
    return true;
  } catch {
    return false;
  }
}

// Moves the token out of the address, so that a shared link does not give away the place.
function restore() {
  try {
    saved = JSON.parse(sessionStorage.getItem(storageKey) ?? 'null') ?? saved;
  } catch {
    // Without storage, the token stays in the address.
  }
  const token = new URLSearchParams(location.hash.slice(1)).get('token');
  if (token !== null && token !== saved.token) saved = { token, pollAt: 0, firstPosition: 1 };
  if (save()) history.replaceState(null, '', location.origin + location.pathname + location.search);
  isInvalid = !/^[\w.-]{1,256}$/.test(saved.token);
  // A stored place is shown only if it is still far from the entrance.
  if (!saved.place?.position) Object.assign(saved, { place: undefined, pollAt: 0 });
}

function state() {
  const { place } = saved;
  if (rejected === 'true') return 'rejected';
  if (isInvalid) return 'invalid';
  if (!place) return failures > 1 ? 'offline' : 'loading';
  if (place.state === 'PLACE_STATE_COMPLETED') return 'completed';
  if (place.state === 'PLACE_STATE_EXPIRED') return saved.hasLeft ? 'left' : 'expired';
  if (place.saleClosed) return 'closed';
  if (place.state === 'PLACE_STATE_ACTIVE') return 'active';
  if (!place.free && !place.held) return place.availability === 'AVAILABILITY_SOLD_OUT' ? 'soldOut' : 'offSale';
  return place.mayEnter ? 'turn' : 'waiting';
}

/** Makes a call that returns the place, and stores the place. @param {string} method @param {string} path */
async function call(method, path) {
  const abort = new AbortController();
  const timeout = setTimeout(() => abort.abort(), CALL_TIMEOUT_MS);
  const body = method === 'POST' ? '{}' : undefined;
  const headers = { 'line-token': saved.token, ...(body && { 'content-type': 'application/json' }) };
  try {
    // A redirect would take the token elsewhere.
    const response = await fetch(lineUrl + path, { method, headers, body, cache: 'no-store', redirect: 'error', signal: abort.signal });
    // The error page of a proxy is not JSON, and has no reason.
    const answer = await response.json().catch(() => ({}));
    if (!response.ok || !answer.state) {
      const retryAfterMs = 1000 * (Number(response.headers.get('retry-after')) || 0);
      throw Object.assign(new Error(`status ${response.status}`), { reason: answer.reason, retryAfterMs });
    }
    // The header has whole seconds, so a smaller difference is noise.
    const offsetMs = Date.parse(response.headers.get('date') ?? '') + 500 - Date.now();
    if (Math.abs(offsetMs - clockOffsetMs) > 2000) clockOffsetMs = offsetMs;
    saved.hasMissed = answer.position > 0 && (saved.hasMissed || saved.place?.mayEnter);
    saved.firstPosition = Math.max(saved.firstPosition, answer.position);
    saved.place = answer;
    if (answer.state === 'PLACE_STATE_WAITING') hasWaited = true;
  } finally {
    clearTimeout(timeout);
  }
}

async function poll() {
  await call('GET', saved.place ? `?seen=${saved.place.position}` : '');
  // The time to order starts on entry, so a hidden page does not enter. A user who comes late gets priority.
  if (!document.hidden) await enter();
}

async function enter() {
  if (state() !== 'turn') return;
  render();
  await call('POST', '/enter');
}

async function leave() {
  hasLeaveFailed = true;
  await call('POST', '/leave');
  saved.hasLeft = true;
  hasLeaveFailed = isConfirming = false;
}

/**
 * Runs actions one at a time, so that an old response never overwrites a newer one. Then schedules the next poll.
 * @param {() => Promise<void>} action
 */
function run(action) {
  pending = pending.then(async () => {
    clearTimeout(timer);
    let pauseMs = 0;
    try {
      await action();
      failures = 0;
    } catch (error) {
      const { reason = '', retryAfterMs = 0 } = /** @type {{ reason?: string, retryAfterMs?: number }} */ (error);
      isInvalid = BAD_LINK_REASONS.includes(reason);
      failures += 1;
      const backoffMs = Math.min(BACKOFF_MAX_MS, 500 * 2 ** failures);
      pauseMs = Math.max(backoffMs, retryAfterMs) * (1 + Math.random() / 2);
    }
    saved.pollAt = Date.now() + Math.max(pauseMs, saved.place?.pollAfterMs ?? 0, SLOW_POLL_MS[state()] ?? 0);
    save();
    proceed();
  });
}

function proceed() {
  render();
  if (state() === 'active' && hasWaited && returnUrl) {
    hasWaited = false;
    location.replace(returnUrl);
  }
  // A timer truncates its delay to 32 bits, so a large negative one can become weeks. The upper bound matters only if
  // the device's clock was set back.
  const delayMs = Math.max(0, Math.min(saved.pollAt - Date.now(), 60_000));
  if (!FINAL_STATES.includes(state())) timer = setTimeout(() => run(poll), delayMs);
}

/** @param {number} seconds */
function waitText(seconds) {
  if (seconds < 60) return say('underMinute');
  if (seconds < 100 * 60) return say('minutes', Math.round(seconds / 60));
  if (seconds < 48 * 3600) return say('hours', Math.round(seconds / 3600));
  return say('days', Math.round(seconds / 86_400));
}

/**
 * Screen readers announce every write to a live region, so equal text is not written again.
 * @param {Element} node @param {string} text
 */
function write(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** @param {string} id @param {string | false} text */
function writeOrHide(id, text) {
  byId(id).hidden = !text;
  write(byId(id), text || '');
}

function renderCountdown() {
  if (!saved.place || state() !== 'active') return;
  const seconds = Math.max(0, Math.floor((Date.parse(saved.place.endsAt) - Date.now() - clockOffsetMs) / 1000));
  const parts = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60, seconds % 60].slice(seconds < 3600 ? 1 : 0);
  write(byId('countdown'), parts.map((part, at) => String(part).padStart(at ? 2 : 1, '0')).join(':'));
}

/** @param {LinePlace} place */
function renderQueue({ position, waitSeconds, free }) {
  const shown = Math.max(1, position);
  write(byId('position'), shown.toLocaleString(language));
  byId('position').classList.toggle('long', shown >= 1_000_000);
  byId('progress').style.width = `${100 * (1 - shown / (saved.firstPosition + 1))}%`;
  write(byId('wait'), waitText(waitSeconds));
  write(byId('stock'), free.toLocaleString(language));
}

/** Shows the sale's title, and its opening in the device's time zone. @param {LinePlace | undefined} place */
function renderSale(place) {
  const opens = place?.saleOpensAt && place.state === 'PLACE_STATE_WAITING' && new Date(place.saleOpensAt).toLocaleString(language, {
    month: 'long', day: 'numeric', weekday: 'short', hour: 'numeric', minute: '2-digit', timeZoneName: 'short',
  });
  writeOrHide('saleTitle', place?.saleTitle ?? '');
  writeOrHide('opens', opens ? say('opens', opens) : '');
  byId('sale').hidden = !place?.saleTitle && !opens;
}

/** @param {string} current */
function note(current) {
  if (current === 'active') return !returnUrl && say('returnYourself');
  if (current !== 'waiting') return '';
  if (saved.hasMissed) return say('missed');
  if (saved.place?.rejoins && saved.place.free) return say('rejoined');
  return saved.place?.free === 0 && say('allHeld', saved.place.held);
}

function render() {
  const current = state();
  const isFinal = FINAL_STATES.includes(current);
  const isTroubled = failures > 1 && Boolean(saved.place) && !isFinal;
  const mayLeave = ['waiting', 'soldOut', 'offSale'].includes(current);
  const heading = current === 'waiting' ? say('positionTitle', saved.place?.position || 1) : say(current);
  document.title = `${heading} · ${seller || say('room')}`;
  document.documentElement.lang = language;
  Object.assign(document.body.dataset, { state: current, live: !isTroubled });
  for (const node of document.querySelectorAll('[data-text]')) write(node, say(node.getAttribute('data-text') ?? ''));
  write(byId('seller'), seller || say('room'));
  writeOrHide('language', say('otherLanguage'));
  byId('language').lang = language === 'ko' ? 'en' : 'ko';
  byId('icon').children[0].setAttribute('d', ICONS[current] ?? ICONS.other);
  renderSale(saved.place);
  write(byId('title'), say(current));
  write(byId('lead'), say(`${current}Lead`));

  byId('queue').hidden = byId('tips').hidden = current !== 'waiting';
  if (saved.place) renderQueue(saved.place);
  byId('stay').hidden = current !== 'active';
  renderCountdown();
  writeOrHide('note', note(current));
  writeOrHide('trouble', hasLeaveFailed && mayLeave ? say('leaveFailed') : isTroubled && say('reconnecting'));

  byId('enter').hidden = current !== 'turn';
  const link = current === 'active' ? say('proceed') : (isFinal || current === 'closed') && say('back');
  writeOrHide('go', returnUrl && link);
  byId('go').setAttribute('href', returnUrl);
  byId('leave').hidden = !mayLeave || isConfirming;
  byId('confirm').hidden = !mayLeave || !isConfirming;
}

/** @param {boolean} isAsking */
function askToLeave(isAsking) {
  isConfirming = isAsking;
  hasLeaveFailed = false;
  render();
  byId(isAsking ? 'keep' : 'leave').focus();
}

byId('language').onclick = () => {
  language = byId('language').lang;
  const url = new URL(location.href);
  url.searchParams.set('lang', language);
  history.replaceState(null, '', url);
  render();
};
byId('enter').onclick = () => run(enter);
byId('leave').onclick = () => askToLeave(true);
byId('keep').onclick = () => askToLeave(false);
byId('leaveNow').onclick = () => run(leave);
// Browsers delay the timers of a hidden page.
document.addEventListener('visibilitychange', () => {
  if (document.hidden || FINAL_STATES.includes(state())) return;
  if (state() === 'turn') run(enter);
  else if (Date.now() >= saved.pollAt) run(poll);
});
// A link that differs only in its token does not load the page again.
window.addEventListener('hashchange', () => location.reload());
setInterval(renderCountdown, 250);

restore();
hasWaited = Boolean(saved.place);
proceed();
