/** How `scheduleMany` cuts and retries its batches. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';

import { BatchError, Client } from 'bosingak';

import { fake, HANG_UP, problem } from './support.mjs';

const item = (id, more) => ({ topic: 't', id, after: '1h', ...more });
const accept = ({ id }) => ({ response: { id } });
const busy = (more) => ({ problem: { status: 503, reason: 'NO_LEADER', ...more } });

/** Returns the results, any error, and the ids in each request. `respond` gets a request's items and its number. */
async function run(t, items, respond = (sent) => sent.map(accept), timeout = '10s') {
  const node = await fake(t, ({ body }) => {
    const answer = respond(body.items, node.requests.length - 1);
    return Array.isArray(answer) ? { results: answer } : answer;
  });
  const outcome = await new Client({ addresses: node.address, timeout }).scheduleMany(items).then(
    (results) => ({ results }),
    (error) => ({ results: error.results, error }),
  );
  return { ...outcome, sent: node.requests.map(({ body }) => body.items.map(({ id }) => id)) };
}

test('items are cut by count and by bytes', async (t) => {
  const sizes = async (length, payload) => {
    const { sent } = await run(t, Array.from({ length }, (_, n) => item(`i${n}`, { payload })).values());
    return sent.map((ids) => ids.length);
  };
  assert.deepEqual(await sizes(0), []);
  assert.deepEqual(await sizes(2001), [1000, 1000, 1]);
  assert.deepEqual(await sizes(23, new Uint8Array(65_536)), [11, 11, 1]);
});

test('only undecided items are sent again, before later ones of their ids and tags', async (t) => {
  const items = ['a{1}', 'b', 'a{1}', 'c{1}', 'd'].map((id) => item(id));
  const respond = (sent, call) => sent.map((one) => (call === 0 && one.id === 'a{1}' ? busy() : accept(one)));
  const { results, sent, error } = await run(t, items, respond);
  assert.deepEqual(sent, [['a{1}', 'b', 'd'], ['a{1}'], ['a{1}', 'c{1}']]);
  assert.deepEqual([results.map(({ id }) => id), error], [items.map(({ id }) => id), undefined]);
});

test('after an outage, each item shows whether it may be stored', async (t) => {
  const items = [item('a'), item('a', { ifExists: 'replace', requestId: 'r' })];
  const { results } = await run(t, items, (_, call) => (call === 0 ? HANG_UP : [busy({ retryAfter: '3600s' })]));
  const shown = results.map(({ name, outcomeUnknown, requestId }) => [name, outcomeUnknown, requestId]);
  assert.deepEqual(shown, [['UnavailableError', true, 'a'], ['UnavailableError', false, 'r']]);
});

test('one failed item is an error with all results, which prints only the first failure', async (t) => {
  const { error } = await run(t, [item('stored'), item('b', { topic: 'no topic' }), item('c')]);
  assert.ok(error instanceof BatchError);
  assert.deepEqual(error.results.map((one) => one.id ?? one.name), ['stored', 'InvalidError', 'c']);
  assert.equal(error.cause, error.results[1]);
  assert.equal(error.message, `1 of 3 items failed, first item 1: ${error.cause.message}`);
  assert.doesNotMatch(inspect(error), /stored/);
});

test('one wait for the rate quota does not count towards the timeout', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const overdrawn = (calls) => (sent, call) => {
    // One millisecond of the timeout is left at the first response.
    now += call === 0 ? 9999 : 20;
    return call < calls ? [busy({ status: 429, reason: 'QUOTA_EXCEEDED', retryAfter: '0.060s' })] : sent.map(accept);
  };
  assert.equal((await run(t, [item('a')], overdrawn(1))).results[0].id, 'a');
  assert.equal((await run(t, [item('a')], overdrawn(2))).results[0].name, 'UnavailableError');
});

test('a forbidden topic fails alone, and a wrong key fails all items in one call', async (t) => {
  const items = [item('a'), item('b', { topic: 'secret' }), item('c', { topic: 'secret' }), item('d')];
  const forbid = (sent) => (sent.some(({ topic }) => topic === 'secret') ? problem(403, 'DENIED') : sent.map(accept));
  assert.deepEqual((await run(t, items, forbid)).results.map((one) => one.id ?? one.status), ['a', 403, 403, 'd']);
  const { results, sent } = await run(t, items, () => problem(401, 'UNAUTHENTICATED'));
  assert.deepEqual([results.map(({ status }) => status), sent.length], [[401, 401, 401, 401], 1]);
});
