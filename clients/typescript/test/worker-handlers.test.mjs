/** What a handler receives, and the outcome of each way in which it can end. */

import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { cpSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import test from 'node:test';
import { runInNewContext } from 'node:vm';

import { Client, GiveUp, Retry, Snooze, topic, Worker } from 'bosingak';
import { z } from 'zod';

import { folder, until } from './support.mjs';
import { working } from './work.mjs';

const fail = () => assert.fail('a trap was set off');
const group = (...errors) => new AggregateError(errors, 'several');
const wrapped = (cause) => new Error('outer', { cause });

/** Runs one job for each error, which its handler throws. Returns the outcomes and the log. */
async function outcomesOf(t, errors, options) {
  const { node, log } = await working(t, ({ id }) => throwing(errors[id]), options);
  errors.forEach((_, place) => node.give(String(place)));
  return { outcomes: await Promise.all(errors.map((_, place) => node.outcome(String(place)))), log };
}

function throwing(error) {
  throw error;
}

test('a failure of any shape is a retry with a readable text, and frees its place', async (t) => {
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const endless = () => Object.defineProperty({ name: 'Error', message: 'again' }, 'cause', { get: endless });
  const cyclic = new Error('round');
  cyclic.cause = group(cyclic);
  const cases = [
    [undefined, /^undefined$/],
    [null, /^null$/],
    ['', /without a readable text/],
    ['text', /^text$/],
    [7n, /^7n$/],
    [Symbol('odd'), /odd/],
    [{ status: 503 }, /status: 503/],
    [Object.create(null), /null prototype/],
    [{ message: 'plain', errors: 'none', stack: 5 }, /^plain$/],
    [Object.assign(new Error('named'), { name: Symbol() }), /named/],
    [runInNewContext('new RangeError("other realm")'), /^RangeError: other realm$/],
    [new Proxy({}, { get: fail, has: fail, getPrototypeOf: fail, ownKeys: fail }), /without a readable text/],
    [revoked.proxy, /without a readable text/],
    [{ then: fail }, /then/],
    [endless(), /^Error: again; caused by Error: again/],
    [cyclic, /^Error: round; caused by AggregateError: several$/],
    [new AggregateError(new Array(200_000).fill(0).map((_, n) => n)), /^AggregateError; caused by 0/],
    [new Error(`\0\ud800${'🔔'.repeat(9999)}`, { cause: 'root' }), /^Error: \?\?🔔+\??; caused by root$/u],
  ];
  const { outcomes, log } = await outcomesOf(t, cases.map(([error]) => error), { concurrency: 1, prefetch: 0 });
  for (const [place, { retry }] of outcomes.entries()) {
    assert.match(retry.error, cases[place][1]);
    assert.ok(retry.error.length <= 1024 && retry.error.isWellFormed());
    assert.ok(log.some((line) => line.includes(`attempt 1 of ${place} failed: ${retry.error}`)));
  }
  assert.match(log.find((line) => line.includes('other realm')), /\n +at /);
});

test('the strongest signal decides, and its delay is always valid', async (t) => {
  const [snooze, retry] = [Snooze, Retry].map((type) => (after) => new type('busy', { after }));
  const retried = (retryAfter, atLeast, error = 'busy') => ({ retry: { error, retryAfter, atLeast } });
  const snoozed = (after, reason = 'busy') => ({ snooze: { reason, after } });
  const cases = [
    [retry('1m30s'), retried('90.000s', false)],
    [retry('9w'), retried('5443200.000s', false)],
    [retry('-5s'), retried('0.000s', true)],
    [retry(5000), retried('0.000s', true)],
    [new Retry('busy', { atLeast: ' 120' }), retried('120.000s', true)],
    [new Retry('busy', { atLeast: null }), retried('0.000s', true)],
    [new Retry('busy', { after: '1s', atLeast: '2s' }), retried('2.000s', false)],
    [Object.defineProperty(retry('1s'), 'after', { get: fail }), retried('0.000s', true)],
    [snooze('0s'), snoozed('0.001s')],
    [snooze('soon'), snoozed('1.000s')],
    [wrapped(wrapped(snooze('2s'))), snoozed('2.000s')],
    [new Snooze('busy', { after: '2s', cause: new GiveUp('no') }), snoozed('2.000s', 'busy; caused by no')],
    [group(snooze('2s'), snooze('3s')), snoozed('3.000s', 'busy; also busy')],
    [group(snooze('2s'), new Error('broken')), retried('2.000s', true, 'busy; also Error: broken')],
    [group(snooze('9s'), retry('1s'), wrapped(retry('2s'))), retried('2.000s', false, 'busy; also busy; also busy')],
    [new Retry('busy', { atLeast: 'Fri, 31 Dec 9999 23:59:59 GMT' }), retried('3153600000.000s', true)],
    [group(retry('1s'), new GiveUp('no')), { fail: { error: 'no; also busy' } }],
  ];
  const { outcomes, log } = await outcomesOf(t, cases.map(([error]) => error));
  for (const [place, outcome] of outcomes.entries()) assert.deepEqual(outcome, { ...outcome, ...cases[place][1] });
  const ignored = log.flatMap((line) => /of (\d+) has a delay that is ignored/.exec(line)?.[1] ?? []);
  assert.deepEqual(ignored, ['3', '9']);
});

test('the signals and the client of another copy of the package work', async (t) => {
  const copy = folder();
  cpSync(new URL('../dist', import.meta.url), join(copy, 'dist'), { recursive: true });
  symlinkSync(new URL('../node_modules', import.meta.url), join(copy, 'node_modules'));
  const other = createRequire(import.meta.url)(join(copy, 'dist/index.js'));
  assert.notEqual(other.Retry, Retry);
  class Subclass extends other.GiveUp {}
  const errors = [new other.Retry('a', { after: '5s' }), new other.Snooze('b', { after: '6s' }), new Subclass('c')];
  const [a, b, c] = (await outcomesOf(t, errors)).outcomes;
  assert.deepEqual([a.retry.retryAfter, b.snooze.after, c.fail.error], ['5.000s', '6.000s', 'c']);
  assert.doesNotThrow(() => new Worker(new other.Client({ addresses: ['127.0.0.1:1'] })));
});

test('a generator fails, because its code would never run', async (t) => {
  const { node } = await working(t, async function* () {});
  node.give('a');
  assert.match((await node.outcome('a')).retry.error, /generator/);
});

test('a logger or an interceptor that throws affects no other job', async (t) => {
  const handle = (delivery, proceed) => (delivery.id === 'a' ? fail() : proceed());
  const logger = { warn: async () => fail(), error: fail };
  const { node } = await working(t, ({ id }) => id === 'b' && throwing(new Retry()), {
    client: { logger, interceptors: [{ handle }] },
  });
  for (const id of 'abc') node.give(id);
  const [a, b, c] = await Promise.all([...'abc'].map(node.outcome));
  assert.ok(a.retry && b.retry && c.success);
});

test('a copy of a delivery has its bytes and dates, and a change to its token does not reach the report', async (t) => {
  let seen;
  const { node } = await working(t, (delivery) => {
    const { payload, due, created } = structuredClone(delivery);
    seen = [[...payload], due.getTime(), created.getTime()];
    delivery.token.epoch = 1n;
  });
  node.give('a', { payload: Buffer.from([0, 255]), due: '1970-01-01T00:00:02Z', created: '1970-01-01T00:00:01Z' });
  const { success, token } = await node.outcome('a');
  assert.deepEqual([seen, success, token.epoch], [[[0, 255], 2000, 1000], {}, '1']);
});

test('a payload that cannot be decoded is retried, and is not logged', async (t) => {
  const { node, log } = await working(t, (delivery) => (delivery.id === 'text' ? delivery.text() : delivery.json()));
  const payloads = { cut: '{"secret":', empty: '', bytes: Buffer.from([34, 255, 34]), text: Buffer.from([255]) };
  for (const [id, payload] of Object.entries({ ...payloads, good: 'null' })) node.give(id, { payload });
  for (const id of Object.keys(payloads)) assert.match((await node.outcome(id)).retry.error, /is not (JSON|UTF)/);
  assert.ok((await node.outcome('good')).success);
  assert.doesNotMatch(log.join(), /secret/);
});

test('a handler can catch an unreadable payload as a GiveUp, and give up itself', async (t) => {
  const { node } = await working(t, (delivery) => {
    try {
      delivery.json();
    } catch (cause) {
      if (cause instanceof GiveUp) throw new (delivery.id === 'own' ? GiveUp : Error)('outer', { cause });
    }
  });
  for (const id of ['own', 'wrapped']) node.give(id);
  assert.ok((await node.outcome('own')).fail);
  assert.ok((await node.outcome('wrapped')).retry);
});

test('a schema checks and converts the payload before the handler', async (t) => {
  const schema = z.object({ to: z.array(z.string().trim()) }).refine(async ({ to }) => to.length > 0);
  const seen = [];
  const { node } = await working(t, (delivery) => seen.push(delivery.json()), { topic: topic('jobs', schema) });
  node.give('good', { payload: '{"to":[" kim "]}' });
  node.give('bad', { payload: '{"to":["kim",7]}' });
  assert.ok((await node.outcome('good')).success);
  assert.match((await node.outcome('bad')).retry.error, /^the payload is invalid: to\.1: .*string/);
  assert.deepEqual(seen, [{ to: ['kim'] }]);
});

test('a schema that throws causes a retry', async (t) => {
  for (const schema of [{ '~standard': { validate: fail } }, z.number().refine(async () => fail())]) {
    const { node } = await working(t, () => {}, { topic: topic('jobs', schema) });
    node.give('a', { payload: '1' });
    assert.match((await node.outcome('a')).retry.error, /trap/);
  }
});

test('any Standard Schema converts and rejects payloads, and new fields of a delivery hide no method', async (t) => {
  const validate = (value) => (value ? { value: -value } : { issues: [{ message: 'zero', path: [{ key: 'n' }] }] });
  const handler = (delivery) => delivery.progress(1) ?? delivery.setJsonOutput(delivery.json());
  const { node } = await working(t, handler, { topic: topic('jobs', { '~standard': { validate } }) });
  node.give('good', { payload: '1', progress: {}, signal: 'new' });
  node.give('bad', { payload: '0' });
  assert.deepEqual((await node.outcome('good')).success, { output: btoa('-1') });
  assert.equal((await node.outcome('bad')).retry.error, 'the payload is invalid: n: zero');
});

test('a job inherits the context of neither the code that starts the worker nor another job', async (t) => {
  const [storage, seen] = [new AsyncLocalStorage(), []];
  const handler = ({ id }) => seen.push(storage.getStore()) && storage.enterWith(id);
  const { node } = await storage.run('starter', () => working(t, handler, { concurrency: 1 }));
  for (const id of 'abcdefgh') node.give(id);
  await until(() => node.outcomes.length === 8);
  assert.deepEqual(new Set(seen), new Set([undefined]));
});

test('wrong use of a worker is rejected, with the name of the field', () => {
  const client = new Client({ addresses: ['127.0.0.1:1'] });
  const options = [{ concurrency: 0 }, { prefetch: 1.5 }, { drainTimeout: 30 }, { name: '' }, { concurency: 4 }];
  for (const one of options) assert.throws(() => new Worker(client, one), RegExp(`: ${Object.keys(one)}: expected`));
  assert.throws(() => new Worker({}), /client: expected a Client/);
  const worker = new Worker(client, { drainTimeout: null });
  assert.throws(() => worker.start(), /no handler/);
  assert.throws(() => worker.handle('a b', fail), /topic: expected/);
  assert.throws(() => worker.handle('a'), /handler: expected a function/);
  assert.throws(() => worker.handle('a', fail).handle('a', fail), /topic: expected one handler for a/);
  for (let count = 1; count < 64; count++) worker.handle(`t${count}`, fail);
  assert.throws(() => worker.handle('more', fail), /topic: expected at most 64/);
});
