// @ts-check
// Refreshes the live panels, and submits some forms without leaving the page. Every screen also works without it.

const REFRESH_MS = 2000;
const TIMEOUT_MS = 8000;

/** When each live panel last had an answer. @type {Map<string, number>} */
const answered = new Map();
const loaded = performance.now();
const toggle = /** @type {HTMLInputElement | null} */ (document.getElementById('refreshes'));

/**
 * Makes `old` look like `next`. Nodes that stay keep their focus, selection and typed text.
 * @param {ChildNode} old
 * @param {ChildNode} next
 */
function morph(old, next) {
  if (old.nodeName !== next.nodeName) {
    old.replaceWith(next);
  } else if (old instanceof Element && next instanceof Element) {
    for (const { name } of [...old.attributes]) {
      if (name !== 'open' && !next.hasAttribute(name)) old.removeAttribute(name);
    }
    for (const { name, value } of next.attributes) {
      if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    const [olds, nexts] = [[...old.childNodes], [...next.childNodes]];
    nexts.forEach((child, index) => (olds[index] ? morph(olds[index], child) : old.append(child)));
    olds.slice(nexts.length).forEach((child) => child.remove());
  } else if (old.nodeValue !== next.nodeValue) {
    old.nodeValue = next.nodeValue;
  }
}

/**
 * Returns the page at `url`, or null if the node did not send one. Reloads if the sign-in has ended.
 * @param {string} url
 * @param {RequestInit} options
 */
async function load(url, options) {
  try {
    const response = await fetch(url, options);
    if (response.redirected) location.reload();
    const page = new DOMParser().parseFromString(await response.text(), 'text/html');
    return !response.redirected && page.getElementById('content') ? page : null;
  } catch {
    return null;
  }
}

/**
 * Shows the age of a panel that has no new figures.
 * @param {Element} panel
 */
function showAge(panel) {
  const seconds = Math.round((performance.now() - (answered.get(panel.id) ?? loaded)) / 1000);
  const age = panel.querySelector('.stale') ?? panel.appendChild(document.createElement('p'));
  age.className = 'stale';
  age.textContent = document.body.dataset.stale?.replace('#', String(seconds)) ?? '';
}

async function refresh() {
  const url = document.body.dataset.refresh;
  if (url && toggle?.checked && !document.hidden) {
    const page = await load(url, { headers: { 'console-refresh': '1' }, signal: AbortSignal.timeout(TIMEOUT_MS) });
    // A page with an error has no refresh URL of its own.
    if (page?.querySelector('section[data-live]')) document.body.dataset.refresh = page.body.dataset.refresh;
    for (const panel of document.querySelectorAll('[data-live]')) {
      const next = page?.getElementById(panel.id);
      if (next && !next.hasAttribute('data-failed')) {
        morph(panel, next);
        answered.set(panel.id, performance.now());
      } else if (panel.id !== 'clock' && !panel.hasAttribute('data-failed')) {
        showAge(panel);
      }
    }
  }
  setTimeout(refresh, REFRESH_MS);
}

function focusResult() {
  /** @type {HTMLElement | null} */ (document.querySelector('[data-focus]'))?.focus();
}

document.addEventListener('submit', async (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  const button = event.submitter;
  button?.setAttribute('aria-busy', 'true');
  if (!form.hasAttribute('data-in-place')) return;
  event.preventDefault();
  const data = new FormData(form, button);
  if (data.has('search')) history.replaceState({ search: data.get('search') }, '');
  const isUpload = form.enctype === 'multipart/form-data';
  const body = isUpload ? data : new URLSearchParams([...data].map(([name, value]) => [name, String(value)]));
  const page = await load(form.getAttribute('action') ?? '', { method: 'POST', body });
  button?.removeAttribute('aria-busy');
  const [content, next] = [document.getElementById('content'), page?.getElementById('content')];
  if (content && next) {
    morph(content, next);
    focusResult();
  } else {
    const error = Object.assign(document.createElement('p'), { className: 'notice bad' });
    error.textContent = document.body.dataset.unsent ?? '';
    document.getElementById('notice')?.replaceChildren(error);
    document.getElementById('notice')?.focus();
  }
});

// The button below a preview applies the previewed values, so it goes when they are edited.
document.addEventListener('input', ({ target }) => {
  if (/** @type {HTMLInputElement} */ (target).form?.method === 'get') document.querySelector('#result form')?.remove();
});

// A search text is never in the URL. The Back button finds it in the tab's history, and repeats the search.
const search = /** @type {HTMLInputElement | null} */ (document.getElementById('field-search'));
if (search && history.state?.search) {
  search.value = history.state.search;
  search.form?.requestSubmit();
}

// The browser may show this page again as it was left.
addEventListener('pageshow', () => document.querySelector('[aria-busy]')?.removeAttribute('aria-busy'));
toggle?.parentElement?.removeAttribute('hidden');
focusResult();
setTimeout(refresh, REFRESH_MS);
