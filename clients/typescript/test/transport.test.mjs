/** Retries, cancellation and connections, with responses that a real cluster rarely gives. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { promisify } from 'node:util';

import * as bosingak from 'bosingak';

import { fake, HANG_UP, problem, raw, recorder, until } from './support.mjs';
import { clock } from './work.mjs';

const NEVER = new Promise(() => {});
const JSON_TYPE = { 'content-type': 'application/json' };

/** Returns a client, and the requests of a node that gives these responses and then repeats the last. */
async function scripted(t, responses, options) {
  const node = await fake(t, () => (responses.length > 1 ? responses.shift() : responses[0]));
  return [new bosingak.Client({ addresses: node.address, logger: recorder(), ...options }), node.requests];
}

test('a rejection has its class, and is not retried', async (t) => {
  for (const [response, name] of [
    [problem(403, 'PERMISSION_DENIED'), 'PermissionDeniedError'],
    [problem(429, 'QUOTA_EXCEEDED'), 'QuotaExceededError'],
    [problem(409, 'FROM_A_LATER_RELEASE'), 'ConflictError'],
    [problem(500, 'INTERNAL'), 'BosingakError'],
    [raw(200, '<html>', { 'content-type': 'text/html' }), 'ConfigurationError'],
    [raw(200, '{"cut', JSON_TYPE), 'ConfigurationError'],
    [raw(200, 'null', JSON_TYPE), 'ConfigurationError'],
    [raw(200, '"ok"', JSON_TYPE), 'ConfigurationError'],
    [raw(307, '{}', { ...JSON_TYPE, location: '/elsewhere' }), 'ConfigurationError'],
  ]) {
    const [client, requests] = await scripted(t, [response]);
    await assert.rejects(client.get('a'), (error) => error instanceof bosingak[name] && error.name === name);
    assert.equal(requests.length, 1);
  }
});

test('all tries carry one id, whatever has failed', async (t) => {
  const cut = (response) => response.writeHead(200, JSON_TYPE).write('{', () => response.destroy());
  const limited = problem(429, 'QUOTA_EXCEEDED', { retryAfter: '0.010s' });
  const [client, requests] = await scripted(t, [cut, raw(502, 'Bad Gateway'), limited, { receipt: { attempt: 1 } }]);
  assert.deepEqual(await client.cancel('a'), { attempt: 1 });
  assert.deepEqual([requests.length, new Set(requests.map(({ headers }) => headers['idempotency-key'])).size], [4, 1]);
});

test('an unavailable error has the id, and shows whether the outcome is unknown', async (t) => {
  const tooLong = problem(503, 'NO_LEADER', { retryAfter: '3600s' });
  for (const responses of [[tooLong], [HANG_UP, tooLong]]) {
    const outcomeUnknown = responses.length > 1;
    const [client, requests] = await scripted(t, responses);
    const error = await client.schedule('t', { after: '1s' }).catch((error) => error);
    assert.deepEqual([error.name, error.outcomeUnknown], ['UnavailableError', outcomeUnknown]);
    assert.equal(error.requestId, requests[0].body.id);
  }
});

test('a node that is none, or lacks the call, is passed over', async (t) => {
  const responses = [raw(404, 'nginx'), problem(404, 'NO_SUCH_CALL'), { id: 'a' }];
  const nodes = await Promise.all(responses.map((response) => fake(t, () => response)));
  t.mock.method(Math, 'random', () => 0);
  const client = new bosingak.Client({ addresses: nodes.map((node) => node.address).join(', ') });
  assert.deepEqual([await client.get('a'), await client.get('a')], [{ id: 'a' }, { id: 'a' }]);
  assert.deepEqual(nodes.map((node) => node.requests.length), [1, 1, 2]);
});

test('a node that lacks a partition is left only if another one has it', async (t) => {
  const responses = [problem(503, 'NO_QUORUM', { retryAfter: '3600s' }), problem(503, 'NO_QUORUM')];
  const nodes = [await fake(t, () => responses.shift()), await fake(t, () => ({}))];
  t.mock.method(Math, 'random', () => 0);
  const client = new bosingak.Client({ addresses: nodes.map((node) => node.address) });
  await assert.rejects(client.get('a'), { reason: 'NO_QUORUM' });
  await client.get('a');
  await client.get('a');
  assert.deepEqual(nodes.map((node) => node.requests.length), [2, 2]);
});

test('one timeout replaces all idle connections', async (t) => {
  let dropped = [];
  const node = await fake(t, ({ socket }) => (dropped.includes(socket) ? NEVER : {}));
  const client = new bosingak.Client({ addresses: node.address, timeout: '2s' });
  await Promise.all(['a', 'b', 'c'].map((id) => client.get(id)));
  dropped = node.requests.map(({ socket }) => socket);
  assert.deepEqual(await client.get('a'), {});
});

test('a node that is down does not hide the reason of another', async (t) => {
  const [full, down, skip] = [await fake(t, () => problem(503, 'DISK_LOW')), await fake(t, () => ({})), clock(t)];
  down.close();
  // The first use picks the first node. The second is the jitter after its answer, and the third ends the timeout.
  const random = t.mock.method(Math, 'random', () => 0);
  random.mock.mockImplementationOnce(() => skip(3_600_000) ?? 0, 2);
  const client = new bosingak.Client({ addresses: [full.address, down.address], timeout: '1h' });
  await assert.rejects(client.get('a'), { reason: 'DISK_LOW', outcomeUnknown: false });
  assert.equal(full.requests.length, 1);
});

test('a raw POST is repeated after an unknown outcome only with a request id', async (t) => {
  const [client, requests] = await scripted(t, [HANG_UP, HANG_UP, { state: 'STATE_RAW' }]);
  await assert.rejects(client.call('POST', '/v1/clock/advance'), { outcomeUnknown: true });
  assert.deepEqual(await client.call('POST', 'topics/a/pause', {}, { requestId: 'r' }), { state: 'STATE_RAW' });
  const inNamespace = '/v1/namespaces/default/topics/a/pause';
  assert.deepEqual(requests.map(({ path }) => path), ['/v1/clock/advance', inNamespace, inNamespace]);
});

test('unknown fields and enum values are kept', async (t) => {
  const [client] = await scripted(t, [{ state: 'TRIGGER_STATE_ON_HOLD', priority: 'PRIORITY_UNSPECIFIED', new: [{}] }]);
  assert.deepEqual(await client.get('a'), { state: 'on_hold', new: [{}] });
});

const CALLS = [
  (client, signal) => client.schedule('t', { after: '1s', signal }),
  (client, signal) => client.scheduleMany([{ topic: 't', after: '1s' }], { signal }),
  (client, signal) => client.debounce('t', { id: 'a', quiet: '1s', signal }),
  (client, signal) => client.transact([{ cancel: { id: 'a' } }], { signal }),
  (client, signal) => client.reschedule('a', { after: '1s', signal }),
  (client, signal) => client.list({ signal }).next(),
  (client, signal) => client.call('GET', 'a', undefined, { signal }),
  (client, signal) => client.series.put('a', 't', { every: '1m', signal }),
  (client, signal) => client.series.delete('a', { signal }),
  (client, signal) => client.deadLetters.drop('a', { signal }),
  ...['get', 'wait', 'cancel', 'closeChildren'].map((name) => (client, signal) => client[name]('a', { signal })),
];

for (const [when, response] of [
  ['a request', NEVER],
  ['a pause', problem(503, 'NO_LEADER', { retryAfter: '3600s' })],
]) {
  test(`one signal cancels every kind of call during ${when}, and before it`, async (t) => {
    const [client, requests] = await scripted(t, [response], { timeout: '24h' });
    const [controller, reason] = [new AbortController(), new Error('enough')];
    const start = () => CALLS.map((call) => assert.rejects(call(client, controller.signal), reason));
    const ends = start();
    await until(() => requests.length >= CALLS.length);
    // Node.js warns of more than ten.
    assert.equal(getEventListeners(controller.signal, 'abort').length, 1);
    controller.abort(reason);
    await Promise.all(ends);
    const sent = requests.length;
    await Promise.all(start());
    assert.equal(requests.length, sent);
    if (response === NEVER) await until(() => requests.every(({ socket }) => socket.destroyed));
  });
}

test('a call that has ended leaves no listener on its signal', async (t) => {
  const [[client], { signal }] = [await scripted(t, [problem(503, 'NO_LEADER'), {}]), new AbortController()];
  await client.get('a', { signal });
  await until(() => getEventListeners(signal, 'abort').length === 0);
});

test('a wait longer than any timer outlasts failures, and logs them once', async (t) => {
  const [failure, logger] = [problem(500, 'INTERNAL'), recorder()];
  const responses = [failure, failure, { trigger: {} }, { ended: true, trigger: { id: 'a' } }];
  const [client] = await scripted(t, responses, { logger });
  assert.deepEqual(await client.wait('a', { timeout: '1000d' }), { id: 'a' });
  assert.equal(logger.lines.length, 1);
});

test('interceptors nest in order, and give their trace context to triggers that have none', async (t) => {
  const seen = [];
  const interceptors = ['outer', 'inner'].map((name) => ({
    name,
    call(call, proceed) {
      seen.push(`${this.name} ${call.operation} ${call.topic}`);
      call.traceparent = name;
      return proceed();
    },
  }));
  const [client, requests] = await scripted(t, [{}], { interceptors: [...interceptors, {}] });
  await client.schedule('t', { after: '1s' });
  await client.schedule('t', { after: '1s', traceparent: 'own' });
  await client.cancel('a');
  assert.deepEqual(seen.slice(2, 5), ['outer schedule t', 'inner schedule t', 'outer cancel undefined']);
  assert.deepEqual(requests.map(({ body }) => body.traceparent), ['inner', 'own', undefined]);
});

test('a burst of calls shares 64 connections, and its wait is no timeout while the node answers', async (t) => {
  const skip = clock(t);
  const node = await fake(t, () => skip(1000) ?? {});
  const client = new bosingak.Client({ addresses: node.address, timeout: '5m' });
  await Promise.all(Array.from({ length: 1000 }, () => client.get('a')));
  // A call that takes a second passes its turn on.
  assert.ok(new Set(node.requests.map(({ socket }) => socket)).size < 500);
});

test('the calls behind 64 that hang can be cancelled, or else fail unsent at their timeout', async (t) => {
  const skip = clock(t);
  const node = await fake(t, () => NEVER);
  const client = new bosingak.Client({ addresses: node.address, timeout: '1h' });
  const [all, one] = [new AbortController(), new AbortController()];
  const hanging = Promise.allSettled(Array.from({ length: 64 }, () => client.get('a', { signal: all.signal })));
  const [cancelled, late] = [client.get('b', { signal: one.signal }), client.cancel('c', { requestId: 'r' })];
  one.abort();
  await assert.rejects(cancelled, { name: 'AbortError' });
  skip(3_600_000);
  await assert.rejects(late, { name: 'UnavailableError', message: /not sent/, outcomeUnknown: false, requestId: 'r' });
  all.abort();
  await hanging;
});

test('up to 64 idle connections are reused', async (t) => {
  const node = await fake(t, () => until(() => node.requests.length >= 70).then(() => ({ ended: true })));
  const client = new bosingak.Client({ addresses: node.address });
  const open = () => new Set(node.requests.map(({ socket }) => socket).filter((socket) => !socket.destroyed)).size;
  await Promise.all(Array.from({ length: 70 }, () => client.wait('a')));
  await until(() => open() === 64);
  await client.get('a');
  assert.equal(open(), 64);
});

test('an idle client lets the process end, and ignores proxy variables', async (t) => {
  const node = await fake(t, () => ({}));
  const proxy = await fake(t, () => ({}));
  const script = `new (require('bosingak').Client)({ timeout: '24h' }).get('a').then(() => setImmediate(() => {
    console.error(process.getActiveResourcesInfo().filter((kind) => /TCP|Timeout/.test(kind)));
  }))`;
  const env = { BOSINGAK_ADDRESS: node.address, http_proxy: `http://${proxy.address}`, NODE_USE_ENV_PROXY: '1' };
  const { stderr } = await promisify(execFile)(process.execPath, ['--no-warnings', '-e', script], { env });
  assert.deepEqual([stderr, node.requests.length, proxy.requests.length], ['[]\n', 1, 0]);
});
