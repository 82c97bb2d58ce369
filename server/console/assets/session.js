// @ts-check
// Loads pages, and removes all that a person saw or typed when their sign-in ends.

const CHECK_MS = 30_000;
const TIMEOUT_MS = 8000;

/** An id of the sign-in, which is empty on the sign-in page. */
const session = document.body.dataset.session ?? '';
const expiry = Date.now() + 1000 * Number(document.body.dataset.expiresIn || Infinity);
/** Clusters behind one proxy differ in their folder. */
const folder = new URL('.', location.href).pathname;

/**
 * Empties the page at once, because the next one may be slow or never arrive.
 * @param {string} url
 */
function leave(url) {
  document.body.replaceChildren();
  location.replace(url);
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
 */
export async function load(url) {
  try {
    const response = await fetch(url, { headers: { 'console-refresh': '1' }, signal: AbortSignal.timeout(TIMEOUT_MS) });
    const page = await pageOf(response);
    if (!response.redirected && (page?.body.dataset.session ?? session) === session) {
      return page && { page, isError: !response.ok };
    }
    leave('./');
  } catch {
    // The caller shows that there is no answer.
  }
  return null;
}

function check() {
  if (Date.now() >= expiry) leave('./');
  else if (session) load('header');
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
  document.addEventListener('visibilitychange', () => document.hidden || check());
  // The back-forward cache would show the page to the next person as it was left.
  addEventListener('pagehide', ({ persisted }) => persisted && document.body.replaceChildren());
  addEventListener('pageshow', ({ persisted }) => persisted && location.reload());
}
