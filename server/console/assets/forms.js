// @ts-check
// Sends forms without leaving the page, so that the page and the request outlive a lost node.

import { stopLive } from './live.js';
import { morph } from './morph.js';
import { pageOf, remember, remembered } from './session.js';

/** After this time, a request that is still in flight may be sent again. */
const PATIENCE_MS = 60_000;
const PARTS = ['heading', 'content'];

/** @typedef {{ form: HTMLFormElement, body: FormData | URLSearchParams, isChange: boolean }} Sent */

/** The last request, until it has an answer. @type {Sent | null} */
let unanswered = null;
let isWaiting = false;
/** The form that a confirmation has replaced. @type {{ title: string, parts: (HTMLElement | null)[] } | null} */
let replaced = null;

export function focusResult() {
  /** @type {HTMLElement | null} */ (document.querySelector('[data-focus]'))?.focus();
}

/** @param {Node[]} nodes */
function showNotice(nodes) {
  const notice = document.getElementById('notice');
  notice?.replaceChildren(...nodes.map((node) => document.importNode(node, true)));
  notice?.focus();
}

function stopWaiting() {
  isWaiting = false;
  document.querySelectorAll('[aria-busy]').forEach((button) => button.removeAttribute('aria-busy'));
}

/**
 * Shows a notice from the layout, with the button that repeats the request.
 * @param {Sent} sent
 * @param {string} name
 */
function offerRepeat(sent, name) {
  stopWaiting();
  showNotice([/** @type {HTMLTemplateElement} */ (document.getElementById(name)).content]);
  if (name !== 'unknown' || sent.form.hasAttribute('data-in-place')) return;
  // The same request id must not be sent with other values.
  for (const field of sent.form.querySelectorAll('input, select, textarea, button')) field.setAttribute('disabled', '');
}

/**
 * Shows the page with which the node has answered a form.
 * @param {Sent} sent
 * @param {Document} page
 * @param {boolean} isError
 */
function showAnswer({ form }, page, isError) {
  if (isError && !page.querySelector('#content form')) {
    // An error page would replace the form and its input.
    showNotice([...(page.getElementById('notice')?.childNodes ?? [])]);
    for (const field of form.querySelectorAll('[disabled]')) field.removeAttribute('disabled');
    return;
  }
  stopLive();
  if (!isError && !form.hasAttribute('data-in-place')) {
    // A confirmation is a step in the history, so that Back returns to the form and its input.
    replaced = { title: document.title, parts: PARTS.map((id) => document.getElementById(id)) };
    if (!history.state?.isAnswer) {
      history.replaceState({ isForm: true }, '');
      history.pushState({ isAnswer: true }, '');
    }
  }
  document.title = page.title;
  for (const id of PARTS) {
    const [old, next] = [document.getElementById(id), page.getElementById(id)];
    if (old && next && form.hasAttribute('data-in-place')) morph(old, next);
    else if (next) old?.replaceWith(next);
  }
  document.querySelector('h1')?.focus();
  focusResult();
}

function returnToForm() {
  if (!history.state?.isForm || !replaced) return;
  document.title = replaced.title;
  for (const part of replaced.parts) if (part) document.getElementById(part.id)?.replaceWith(part);
  // A request without an answer keeps its notice, and the button that repeats it.
  if (unanswered) offerRepeat(unanswered, 'unknown');
  else showNotice([]);
  replaced = null;
}

/**
 * @param {Sent} sent
 * @param {Element | null} button
 */
async function send(sent, button) {
  [unanswered, isWaiting] = [sent, true];
  button?.setAttribute('aria-busy', 'true');
  const lost = () => unanswered === sent && offerRepeat(sent, sent.isChange ? 'unknown' : 'unanswered');
  const timer = setTimeout(lost, PATIENCE_MS);
  try {
    const options = { method: 'POST', body: sent.body, headers: { 'console-script': '1' } };
    const response = await fetch(sent.form.getAttribute('action') ?? '', options);
    // A proxy may redirect, for example to its own sign-in.
    const url = response.redirected ? response.url : response.headers.get('console-location');
    const page = url ? null : await pageOf(response);
    if (unanswered !== sent) return;
    if (url) {
      location.assign(url);
    } else if (page) {
      unanswered = null;
      stopWaiting();
      showAnswer(sent, page, !response.ok);
    } else if (response.status === 413) {
      offerRepeat(sent, 'too-large');
    } else {
      lost();
    }
  } catch {
    lost();
  } finally {
    clearTimeout(timer);
  }
}

/** @param {SubmitEvent} event */
function submit(event) {
  const [form, button] = [/** @type {HTMLFormElement} */ (event.target), event.submitter];
  // The browser itself sends the form of a download, and saves the file.
  if (form.getAttribute('method') !== 'post' || form.matches('[action$=".csv"]')) return;
  event.preventDefault();
  const data = new FormData(form, button);
  // A double click counts once, and a new search replaces the one in flight.
  if (isWaiting && unanswered?.form === form && !data.has('search')) return;
  if (data.has('search')) {
    // The history outlives a sign-in, so it holds only the key of the text.
    const entry = history.state?.entry ?? String(Math.random());
    history.replaceState({ entry }, '');
    remember({ ...remembered(), [entry]: String(data.get('search')) });
  }
  const isUpload = form.getAttribute('enctype') === 'multipart/form-data';
  const body = isUpload ? data : new URLSearchParams([...data].map(([name, value]) => [name, String(value)]));
  // A form that stays in place only reads, unless the button of its result sends it.
  const isChange = form.hasAttribute('data-in-place') ? !form.contains(button ?? form) : !form.matches('[action^=sign-]');
  send({ form, body, isChange }, button);
}

/** Makes each "Select all" show the state of its rows. */
function showSelections() {
  for (const all of /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll('[data-all]'))) {
    const [rows, checked] = ['', ':checked'].map((state) => all.form?.querySelectorAll(`.pick input${state}`).length);
    all.checked = checked === rows;
    all.indeterminate = Boolean(checked) && checked !== rows;
  }
}

/** @param {Event} event */
function edit({ target }) {
  const field = /** @type {HTMLInputElement} */ (target);
  if (field.form?.hasAttribute('data-selection')) {
    const rows = /** @type {NodeListOf<HTMLInputElement>} */ (field.form.querySelectorAll('.pick input'));
    if (field.hasAttribute('data-all')) rows.forEach((row) => (row.checked = field.checked));
    showSelections();
  } else if (field.form?.getAttribute('method') === 'get' && !unanswered) {
    // The button below a preview applies the previewed values, so it goes when they are edited.
    document.querySelector('#result form[method=post]')?.remove();
  }
}

export function handleForms() {
  document.addEventListener('submit', submit);
  document.addEventListener('input', edit);
  addEventListener('popstate', returnToForm);
  document.addEventListener('refreshed', showSelections);
  document.addEventListener('click', ({ target }) => {
    if (target instanceof Element && target.matches('[data-repeat]') && unanswered && !isWaiting) send(unanswered, target);
  });
  // A search text is never in the URL. The Back button repeats the search.
  const [search, text] = [document.getElementById('field-search'), remembered()[history.state?.entry]];
  if (search instanceof HTMLInputElement && text) {
    search.value = text;
    search.form?.requestSubmit();
  }
}
