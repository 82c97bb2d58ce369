// @ts-check
// Loads pages, and removes all that a person saw or typed when their sign-in ends.

const CHECK_MS = 30_000;
const TIMEOUT_MS = 8000;
const INPUT_REPORT_MS = 10_000;

/** An id of the sign-in, which is empty on the sign-in page. */
const session = document.body.dataset.session ?? '';
const hasIdleTimeout = 'hasIdleTimeout' in document.body.dataset;
const expiryOf = (/** @type {Document} */ page) => Date.now() + 1000 * Number(page.body.dataset.expiresIn || Infinity);
let expiry = expiryOf(document);
let inputReportedAt = Date.now();
/** Clusters behind one proxy differ in their folder. */
const folder = new URL('.', location.href).pathname;

/** Empties the page at once, because the next one may be slow or never arrive. */
function leave() {
  document.body.replaceChildren();
  // The node's expiry is earlier than ours by the duration of a request. After a sign-out, the page is forgotten.
  const hasExpired = Date.now() + TIMEOUT_MS >= expiry;
  const next = location.pathname.slice(folder.length) + location.search;
  location.replace(hasExpired ? `sign-in?expired=yes&next=${encodeURIComponent(next)}` : './');
}

/**
 * Returns the page in a response, or null if it comes from a proxy.
 * @param {Response} response
 */
export async function pageOf(response) {
  const page = new DOMParser().parseFromString(await response.text(), 'text/html');
  return page.getElementById('content') ? page : null;
}

/**
 * Returns the page at `url` and whether it is an error page, or null without an answer. Leaves if the sign-in has ended.
 * @param {string} url
 * @param {'timer' | 'input'} cause Only input restarts the idle time.
 */
export async function load(url, cause = 'timer') {
  try {
    const response = await fetch(url, { headers: { 'console-refresh': cause }, signal: AbortSignal.timeout(TIMEOUT_MS) });
    const page = await pageOf(response);
    if (!response.redirected && (page?.body.dataset.session ?? session) === session) {
      if (page) expiry = expiryOf(page);
      return page && { page, isError: !response.ok };
    }
    leave();
  } catch {
    // The caller shows that there is no answer.
  }
  return null;
}

async function check() {
  // Input in another tab may have restarted the idle time, which only a node knows.
  if (session && (hasIdleTimeout || Date.now() < expiry)) await load('header');
  if (Date.now() >= expiry) leave();
}

function reportInput() {
  if (!session || !hasIdleTimeout || Date.now() - inputReportedAt < INPUT_REPORT_MS) return;
  inputReportedAt = Date.now();
  load('header', 'input');
}

/**
 * Returns the texts that this tab has stored during this sign-in.
 * @returns {Record<string, string>}
 */
export function remembered() {
  const stored = JSON.parse(sessionStorage.getItem(folder) ?? '{}');
  return stored.session === session ? stored.texts : {};
}

/** @param {Record<string, string>} texts */
export function remember(texts) {
  sessionStorage.setItem(folder, JSON.stringify({ session, texts }));
}

export function watchSession() {
  remember(remembered());
  const tabs = new BroadcastChannel(folder);
  tabs.addEventListener('message', ({ data }) => data !== session && check());
  tabs.postMessage(session);
  setInterval(check, CHECK_MS);
  for (const name of ['keydown', 'input', 'pointerdown', 'wheel']) addEventListener(name, reportInput, { passive: true });
  document.addEventListener('visibilitychange', () => document.hidden || check());
  // The back-forward cache would show the page to the next person as it was left.
  addEventListener('pagehide', ({ persisted }) => persisted && document.body.replaceChildren());
  addEventListener('pageshow', ({ persisted }) => persisted && location.reload());
}
