/** The calls that tests/conformance does not make, against a real node. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';

import * as bosingak from 'bosingak';

import { cluster, fake, HANG_UP, inState, raw, recorder } from './support.mjs';

const node = await cluster();
after(node.stop);
const client = new bosingak.Client({ addresses: node.address, logger: recorder() });
const TRACE = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01';
const YEAR = new Date().getFullYear() + 2;

function has(actual, expected) {
  assert.deepEqual(Object.fromEntries(Object.keys(expected).map((name) => [name, actual[name]])), expected);
}

async function idsOf(list) {
  const ids = [];
  for await (const { id } of list) ids.push(id);
  return ids.sort();
}

/** Returns a client whose first successful response is dropped. */
async function losingOne(t) {
  let hasLost = false;
  const proxy = await fake(t, async ({ method, path, headers, body }) => {
    const passed = Object.entries(headers).filter(([name]) => ['content-type', 'idempotency-key'].includes(name));
    const request = { method, headers: passed, body: JSON.stringify(body) };
    const answer = await fetch(`http://${node.address}${path}`, request);
    const response = raw(answer.status, await answer.text(), { 'content-type': answer.headers.get('content-type') });
    if (hasLost || !answer.ok) return response;
    hasLost = true;
    return HANG_UP;
  });
  return [new bosingak.Client({ addresses: proxy.address, logger: recorder() }), proxy.requests];
}

test('a trigger comes back as it was scheduled', async () => {
  const at = new Date(`${YEAR}-02-13T15:00:00.123Z`);
  const retry = { maxAttempts: 3, initialBackoff: '90s', maxBackoff: '600s', multiplierPercent: 150, jitterPercent: 5 };
  // These labels have the names of fields that are converted elsewhere.
  const labels = { due: 'soon', state: 'STATE_X', payload: '!' };
  const same = { id: 'whole', labels, shardKey: 'whole', priority: 'high', traceparent: TRACE };
  const options = { ...same, at, json: { name: '김보신🎁', at }, skipWhenLaterThan: '1h' };
  const made = await client.schedule('mail', { ...options, retry: { ...retry, initialBackoff: '1m 30s' } });
  has(made, { id: 'whole', due: at, state: 'scheduled', existed: false, replayed: false });
  const trigger = await client.get(made);
  has(trigger, { ...same, due: at, retry, generation: made.generation, late: { skipWhenLaterThan: '3600s' } });
  assert.deepEqual(trigger.json(), { name: '김보신🎁', at: at.toISOString() });
});

test('a part of a buffer, a local time and equal JSON are understood', async () => {
  const at = { dateTime: `${YEAR}-02-14T09:00`, timeZone: 'Asia/Seoul', policy: 'later' };
  const part = await client.schedule('mail', { at, payload: new Uint8Array([1, 255, 3]).subarray(1, 2) });
  has(part, { due: new Date(`${YEAR}-02-14T00:00Z`) });
  has(part.localTime, { timeZone: 'Asia/Seoul', policy: 'later' });
  assert.deepEqual([...(await client.get(part)).payload], [255]);
  await client.schedule('mail', { id: 'equal', at, json: { a: 1, b: { c: 2, d: 3 }, e: undefined } });
  has(await client.schedule('mail', { id: 'equal', at, json: { b: { d: 3, c: 2 }, a: 1 } }), { replayed: true });
});

test('every valid id works in every call', async () => {
  const printable = String.fromCharCode(...Array.from({ length: 94 }, (_, n) => 33 + n));
  for (const id of ['.', '..', '%2F', 'a/cancel', "$&$'", 'wait', '__proto__', printable]) {
    await client.schedule('odd', { id, after: '1h' });
    has(await client.get(id), { id });
    await client.reschedule(id, { after: '2h' });
    await client.cancel(id, { requestId: undefined });
    has(await client.wait(id), { id, state: 'cancelled' });
    await client.debounce('odd', { id: id.slice(0, 64), quiet: '1h' });
  }
  for (const id of ['.', '..', 'a/pause', '%2F']) {
    await client.series.put(id, 'odd', { every: '1h' });
    has(await client.series.pause(id), { id });
    await client.series.delete(id);
  }
});

test('an id that exists is kept, replaced or restarted, and a lost response changes nothing', async (t) => {
  await client.schedule('mail', { id: 'taken', after: '1h', payload: 'first' });
  has(await client.schedule('mail', { id: 'taken', after: '2h', ifExists: 'keep' }), { existed: true });
  const [losing] = await losingOne(t);
  const second = { id: 'taken', after: '2h', payload: 'b', ifExists: 'replace' };
  has(await losing.schedule('mail', second), { replayed: true });
  assert.equal((await client.get('taken')).text(), 'b');
  await client.cancel('taken');
  has(await client.schedule('mail', { id: 'taken', after: '1h', ifExists: 'restart' }), { state: 'scheduled' });
});

test('a debounced call whose response is lost counts once', async (t) => {
  const [losing] = await losingOne(t);
  await losing.debounce('index', { id: 'page', quiet: '1m', maxWait: '5m', json: 1 });
  const merged = await client.debounce('index', { id: 'page', quiet: '1m', json: 2 });
  assert.deepEqual([merged.calls, (await client.get(merged.triggerId)).json()], [2, 2]);
});

test('lists are filtered, and read page by page', async () => {
  const day = (n) => new Date(Date.UTC(YEAR, 0, n));
  const item = (n) => ({ topic: 'listed', id: `l${n}`, at: day(n), labels: { odd: `a=&${n % 2}` } });
  await client.scheduleMany([1, 2, 3, 4, 5].map(item));
  await client.cancel('l5');
  const listed = (filter) => idsOf(client.list({ topic: bosingak.topic('listed'), pageSize: 1, ...filter }));
  assert.deepEqual(await listed({ state: 'scheduled', labels: { odd: 'a=&1' }, blocked: false }), ['l1', 'l3']);
  assert.deepEqual(await listed({ state: ['scheduled', 'cancelled'], dueFrom: day(2), dueTo: day(4) }), ['l2', 'l3']);
  assert.deepEqual(await listed({ blocked: true }), []);
});

test('a linked trigger gets an id with the tag, and is due now', async () => {
  await client.schedule('step', { id: 'parent-{f}', children: { waitForDeadLetters: true } });
  const child = await client.schedule('step', { parent: 'parent-{f}', after: '1h', children: false });
  const next = await client.schedule('step', { dependsOn: child.id, concurrency: { key: 'f', limit: 2 } });
  assert.match(next.id, /^\{f\}-/);
  has(await client.get(next), { dependsOn: [child.id], concurrency: { key: 'f', limit: 2, strict: false } });
  has(await client.closeChildren('parent-{f}'), { closed: true, total: 1, pending: 1 });
  const free = await client.schedule('step', { dependsOn: [], ignoreFailedDependencies: true });
  await inState(client, free.id, 'fired');
});

test('fired work and dead letters are controlled', async () => {
  const fail = async (outcome) => {
    const poll = { executor: 'e', topics: ['dead'], max: 1, wait: '3s' };
    const { deliveries } = await client.call('POST', 'work/poll', poll);
    const [{ id, generation, attempt, partition, token }] = deliveries;
    const outcomes = [{ id, generation, attempt, partition, token, ...outcome }];
    await client.call('POST', 'work/complete', { executor: 'e', outcomes });
  };
  await client.schedule('dead', { id: 'dead', after: '1h' });
  await client.runNow('dead');
  await fail({ retry: { error: 'later', retryAfter: '1h' } });
  has(await client.retryNow('dead'), { outcome: 'retrying' });
  await fail({ fail: { error: 'never' } });
  assert.deepEqual(await idsOf(client.deadLetters.list({ topic: 'dead' })), ['dead']);
  await client.deadLetters.requeue('dead');
  await fail({ fail: { error: 'never' } });
  await client.deadLetters.drop('dead');
  assert.deepEqual(await idsOf(client.deadLetters.list()), []);
  await inState(client, (await client.schedule('idle', { id: 'idle', after: '0s' })).id, 'fired');
  has(await client.abort('idle'), { outcome: 'aborted', execution: 'never_delivered' });
});

test('a series comes back as it was put, and is paused, resumed and deleted', async () => {
  const settings = {
    ...{ cron: '0 0 9 * * *', cronDialect: 'spring', timeZone: 'Asia/Seoul', clockChange: 'earlier' },
    ...{ missed: 'all', overlap: 'buffer_one', calendars: ['kr-holidays'], dayOff: 'next' },
  };
  const work = { labels: { a: 'b' }, priority: 'low' };
  const put = await client.series.put('daily', 'settle', { ...settings, ...work, json: [1], traceparent: TRACE });
  has(await client.series.get('daily'), settings);
  has(put.trigger, { topic: 'settle', ...work });
  assert.deepEqual([put.trigger.json(), put.status.next.due.getUTCHours()], [[1], 0]);
  const stale = client.series.put('daily', 'settle', { every: '1h', expectedVersion: '99999999' });
  await assert.rejects(stale, bosingak.VersionMismatchError);
  assert.equal((await client.series.pause('daily')).status.state, 'paused');
  assert.equal((await client.series.resume('daily', { catchUp: true })).status.state, 'active');
  await client.series.put('rule', 'settle', { rrule: 'FREQ=DAILY', start: `${YEAR}-01-01T09:00`, timeZone: 'UTC' });
  assert.deepEqual(await idsOf(client.series.list({ pageSize: 1 })), ['daily', 'rule']);
  await client.series.delete('daily', { abortPending: true });
  await assert.rejects(client.series.get('daily'), bosingak.NotFoundError);
});

test('a transaction has a result for each kind of operation', async () => {
  await client.scheduleMany(['a', 'b', 'c'].map((name) => ({ topic: 'paid', id: `${name}{t}`, after: '1h' })));
  const operations = [
    { cancel: { id: 'a{t}' } },
    { reschedule: { id: 'b{t}', after: '2h' } },
    { runNow: { id: 'c{t}' } },
    { schedule: { topic: 'paid', id: 'd{t}', after: '1h' } },
  ];
  const { results } = await client.transact(operations, { traceparent: TRACE });
  assert.deepEqual(results.flatMap(Object.keys), ['cancel', 'reschedule', 'runNow', 'schedule']);
  has(await client.get('d{t}'), { traceparent: TRACE });
});

test('2,500 items of 2 KiB have a result each, despite an invalid topic and a dropped response', async (t) => {
  const [losing, requests] = await losingOne(t);
  const item = (_, n) => ({ topic: n === 1200 ? 'no topic' : 'many', after: '1h', payload: String(n).padEnd(2048) });
  const { results } = await losing.scheduleMany(Array.from({ length: 2500 }, item)).catch((error) => error);
  assert.deepEqual(results.flatMap((result, n) => (result instanceof Error ? [n] : [])), [1200]);
  assert.deepEqual([results.length, Object.keys(results[1200].fields)], [2500, ['topic']]);
  assert.deepEqual(requests[0].body, requests[1].body);
  let count = 0;
  for await (const trigger of client.list({ topic: 'many', pageSize: 1000 })) {
    assert.equal(results[Number(trigger.text())].id, trigger.id);
    count++;
  }
  assert.equal(count, 2499);
});

test('an item that only the node rejects fails alone, and items of one id apply in order', async () => {
  const version = (payload) => ({ topic: 'mail', id: 'twice', after: '1h', payload, ifExists: 'replace' });
  const tooMany = { topic: 'mail', dependsOn: Array.from({ length: 33 }, (_, n) => `{x}${n}`) };
  const noZone = { topic: 'mail', at: { dateTime: `${YEAR}-01-01T00:00`, timeZone: 'KST' } };
  const good = { topic: 'mail', after: '1h' };
  const items = [version('1'), tooMany, noZone, good, version('2')];
  const { results } = await client.scheduleMany(items).catch((error) => error);
  const kinds = results.map((result) => result.state ?? result.name);
  assert.deepEqual(kinds, ['scheduled', 'InvalidError', 'InvalidError', 'scheduled', 'scheduled']);
  assert.equal((await client.get('twice')).text(), '2');
});

test('history has failures and running jobs, and a search reports its progress and its gaps', async (t) => {
  const logger = { warn: t.mock.fn(), error: t.mock.fn() };
  const own = new bosingak.Client({ addresses: node.address, namespace: 'history', logger });
  const labels = { customer: '42' };
  for (const [topic, history] of [['kept', 'full'], ['erased', 'none']]) {
    await own.call('PATCH', `topics/${topic}`, { limits: { history } });
    await own.cancel((await own.schedule(topic, { id: topic, after: '1h', labels })).id);
  }
  let running;
  let retrying;
  const worker = new bosingak.Worker(own, { name: 'mailer' }).handle('kept', async ({ attempt }) => {
    if (attempt === 1) throw new bosingak.Retry('busy', { after: '1ms' });
    running = (await own.list({ running: true, newestFirst: true }).next()).value;
    retrying = await idsOf(own.list({ retrying: true }));
  });
  worker.start();
  t.after(() => worker.stop());
  await own.schedule('kept', { id: 'sent', after: '0s', labels, payload: 'hello' });
  has(await inState(own, 'sent', 'completed'), { labels: {}, history: undefined });

  const sent = await own.get('sent', { withHistory: true });
  assert.deepEqual([sent.labels, sent.text(), sent.history.kept], [labels, 'hello', 'full']);
  has(sent.history.failures[0], { number: 1, executor: 'mailer', error: 'busy' });
  has(running.history.running, { attempt: 2, executor: 'mailer' });
  assert.deepEqual(retrying, ['sent']);

  const onProgress = t.mock.fn();
  const search = own.list({ labels, withHistory: true, newestFirst: true, pageSize: 1, onProgress });
  for (const id of ['kept', 'sent']) has((await search.next()).value, { id });
  assert.ok(onProgress.mock.calls[0].arguments[0] instanceof Date);
  await assert.rejects(search.next(), { name: 'IncompleteListError', gaps: [{ topic: 'erased' }] });
  assert.deepEqual(await idsOf(own.list({ topic: 'kept', labels, withHistory: true })), ['kept', 'sent']);

  assert.deepEqual(await idsOf(own.list({ topic: 'kept', labels })), ['kept', 'sent']);
  assert.deepEqual(await idsOf(own.list({ topic: 'kept', labels, state: 'cancelled' })), ['kept']);
  await assert.rejects(idsOf(own.list({ topic: 'erased', labels, state: 'cancelled' })), /missing for erased$/);
});

test('a jitter of 0 is read as 0', async () => {
  const { id } = await client.schedule('steady', { after: '1h', retry: { jitterPercent: 0 } });
  assert.equal((await client.get(id)).retry.jitterPercent, 0);
});

test('a new leader or missing coverage is not an empty list', async (t) => {
  for (const [coverage, cause] of [[{ gaps: [], newLeader: true }, /new leader/], [undefined, /all topics/]]) {
    const { address } = await fake(t, () => ({ triggers: [], nextPageToken: '', coverage }));
    const own = new bosingak.Client({ addresses: address });
    const plain = idsOf(own.list({ withHistory: false, running: false, newestFirst: false }));
    // A node reports its coverage only if the filter implies history.
    if (coverage) await assert.rejects(plain, cause);
    else assert.deepEqual(await plain, []);
    await assert.rejects(idsOf(own.list({ running: true })), cause);
  }
});
