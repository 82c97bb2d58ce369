/** Polls, renewals and reports, against a fake node. */

import assert from 'node:assert/strict';
import test from 'node:test';

import { Client, LeaseLost, PermissionDeniedError, UnavailableError, Worker } from 'bosingak';

import { Poller } from '../dist/worker/poller.js';
import { Prefetch } from '../dist/worker/prefetch.js';
import { HANG_UP, problem, raw, recorder, until } from './support.mjs';
import { clock, holding, working, workNode } from './work.mjs';

const ids = (count) => Array.from({ length: count }, (_, place) => String(place));

test('the prefetch count follows run times, sizes and the backlog', () => {
  const count = (runTimeMs, bytes, received = 8) => {
    const prefetch = new Prefetch();
    prefetch.polled(received, received, received * bytes, 500);
    for (let ended = 0; ended < 1000; ended++) prefetch.handlerEnded(runTimeMs, 4);
    prefetch.polled(8, received, received * bytes, 500);
    return prefetch.count;
  };
  assert.deepEqual([count(0, 0), count(9, 0), count(150, 0), count(0, 120_000), count(0, 0, 3)], [500, 44, 0, 8, 3]);
});

test('large payloads and outputs limit the prefetch', async (t) => {
  const large = 'eHh4'.repeat(30_000);
  for (const fields of [{ payload: large }, { dependencies: [{ id: 'earlier', output: large }] }]) {
    const { node } = await working(t, () => {}, { concurrency: 4 });
    for (const id of ids(60)) node.give(id, fields);
    await until(() => node.outcomes.length === 60);
    assert.ok(node.bodies('poll').every(({ max }) => max <= 4 + 8));
  }
});

test('fast jobs share polls and reports, and polls continue during a report up to the limit', async (t) => {
  const [report, started] = [holding(t), []];
  const { node } = await working(t, ({ id }) => started.push(id), { concurrency: 4, prefetch: 200 });
  node.on.complete = report.handler;
  for (const id of ids(400)) node.give(id);
  await until(() => node.queue.length === 400 - 204);
  await node.rounds('extend');
  assert.deepEqual([node.queue.length, report.started.length], [400 - 204, 1]);
  report.release();
  await until(() => node.outcomes.length === 400);
  assert.deepEqual(started, ids(400).filter((id) => started.includes(id)));
  assert.equal(node.bodies('poll')[0].max, 4);
  assert.ok(node.bodies('poll').some(({ max }) => max > 8) && node.bodies('complete').length < 100);
});

test('jobs that wait behind a slow one are released', async (t) => {
  const slow = holding(t);
  const { node } = await working(t, (delivery) => delivery.id === 'slow' && slow.handler(delivery), { concurrency: 1 });
  node.on.poll = ({ max }) => {
    if (max === 1) return node.give('fast');
    for (const id of ['slow', 'behind']) node.give(id);
    node.on.poll = undefined;
  };
  assert.deepEqual((await node.outcome('behind')).release, {});
  assert.equal(slow.started.length, 1);
});

test('jobs are released when handlers before them have blocked the loop for a quarter of a lease', async (t) => {
  const skip = clock(t);
  const { node } = await working(t, () => skip(10_000));
  for (const id of 'abc') node.give(id, { lease: '30s' });
  const outcomes = await Promise.all([...'abc'].map(node.outcome));
  assert.deepEqual(outcomes.map((one) => Object.keys(one).at(-1)), ['success', 'release', 'release']);
});

test('a lost lease signals the handler, and its return then is a failure', async (t) => {
  const { handler, started, release } = holding(t);
  const { node } = await working(t, handler);
  node.give('a');
  const delivery = await until(() => started[0]);
  const { signal } = delivery;
  delivery.checkLease();
  node.lost.add('a');
  await until(() => signal.aborted);
  assert.ok(signal.reason instanceof LeaseLost);
  assert.throws(() => delivery.checkLease(), LeaseLost);
  release();
  assert.match((await node.outcome('a')).retry.error, /^the lease of a was lost: the trigger was aborted/);
});

test('a new delivery waits for the earlier handler until that is abandoned, and delays no other job', async (t) => {
  const [skip, { handler, started }] = [clock(t), holding(t)];
  const { node, log } = await working(t, (delivery) => delivery.labels.hangs && handler(delivery));
  node.give('a', { labels: { hangs: 'yes' } });
  await until(() => started[0]);
  node.give('a', { attempt: 2 });
  node.give('b');
  await node.outcome('b');
  await node.rounds('extend');
  assert.ok(started[0].signal.aborted && node.outcomes.length === 1 && node.bodies('extend').at(-1).notStarted);
  skip(10_000);
  await until(() => node.outcomes.length === 3);
  assert.match(node.outcomes[1].retry.error, /delivered again/);
  assert.ok(node.outcomes[2].success);
  assert.match(log[0], /abandoning the handler of a/);
});

test('one job runs alone at a time, and a job that has run for ten minutes no longer delays it', async (t) => {
  const [skip, { handler, started }] = [clock(t), holding(t)];
  const { node } = await working(t, handler);
  node.give('hangs');
  await until(() => started[0]);
  for (const id of ['alone', 'second']) node.give(id, { runAlone: true, maxRunTime: '3600s' });
  assert.deepEqual((await node.outcome('second')).release, {});
  node.give('next');
  await node.rounds('extend');
  assert.equal(started.length, 1);
  skip(600_000);
  await until(() => started[1]);
  // The wait must not count towards the maximum run time, so exactly one renewal restarts that.
  started[1].progress(1);
  const renewals = () => node.bodies('extend').filter(({ leases }) => leases.some(({ progress }) => progress));
  await until(() => renewals().length >= 2);
  assert.deepEqual([renewals()[0].notStarted, renewals()[1].notStarted, started.length], [true, false, 2]);
  skip(600_000);
  await until(() => started[2]);
});

test('an offer starts only after its claim, and keeps its place until it is reported', async (t) => {
  const started = [];
  const reports = holding(t);
  const { node } = await working(t, ({ id }) => void started.push(id), { concurrency: 1 });
  node.on.complete = reports.handler;
  node.lost.add('lost');
  for (const id of ['lost', 'first', 'second']) node.give(id, { offer: true });
  await until(() => reports.started[0]);
  await node.rounds('extend');
  assert.deepEqual(started, ['first']);
});

test('a long outage keeps the first and the last lost polls, for a minute', async (t) => {
  const [skip, bodies] = [clock(t), []];
  const exchange = async ({ body }) => {
    bodies.push(body);
    throw Object.assign(new UnavailableError('down'), { outcomeUnknown: true });
  };
  // This jitter cancels the backoff.
  t.mock.method(Math, 'random', () => -1);
  const poller = new Poller({ transport: { exchange }, log: recorder() }, {}, new AbortController().signal);
  while (bodies.length < 21) await poller.poll(1);
  const sent = bodies.map(({ pollId }) => pollId);
  assert.deepEqual(bodies[20].lostPollIds, [...sent.slice(0, 8), ...sent.slice(12, 20)]);
  skip(60_000);
  await poller.poll(1);
  assert.deepEqual(bodies[21].lostPollIds, []);
});

test('too many abandoned handlers end the worker', async (t) => {
  const [skip, { handler, started }] = [clock(t), holding(t)];
  const { node, worker } = await working(t, handler, { concurrency: 100 });
  for (const round of [1, 2]) {
    for (const id of ids(100)) node.give(`${round}-${id}`, { maxRunTime: '60s' });
    await until(() => started.length === round * 100);
    skip(60_000);
    await until(() => started.every(({ signal }) => signal.aborted));
    skip(10_000);
  }
  await assert.rejects(worker.join(), /200 handlers hang/);
  assert.equal(node.outcomes.filter(({ retry }) => retry.error.includes('maximum run time')).length, 200);
});

test('a loop that was blocked for half a lease is logged once, with the running topics', async (t) => {
  const skip = clock(t);
  const { node, log } = await working(t, ({ id }) => {
    skip(Number(id));
    // The timer of the renewals must really become overdue.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 260);
  });
  for (const blockedMs of ['20000', '150000']) {
    node.give(blockedMs, { lease: '200s' });
    assert.ok((await node.outcome(blockedMs)).success);
  }
  assert.match(log.join('\n'), /^bosingak: the event loop was blocked for 15\d\.\d s, .* topics were: jobs$/);
});

test('an outage is logged at once, then every minute, and at its end', async (t) => {
  const skip = clock(t);
  const { node, log } = await working(t, () => {});
  await node.rounds('poll');
  const responses = [HANG_UP, raw(404, 'the page of a proxy'), problem(500, 'INTERNAL'), problem(503, 'NO_LEADER')];
  node.on.poll = () => {
    if (responses.length === 1) skip(60_000);
    return responses.shift();
  };
  node.give('a');
  await until(() => log.length >= 3);
  await node.outcome('a');
  assert.match(log.join('\n'), /^.* polls fail.*\n.* polls still fail.*\n.* has reached the cluster again$/);
});

test('a rejected poll ends the worker with that error, after its running jobs', async (t) => {
  const { handler, started, release } = holding(t);
  const { node, worker, log } = await working(t, handler);
  node.give('a');
  await until(() => started[0]);
  node.on.poll = () => problem(403, 'PERMISSION_DENIED');
  await until(() => log.some((line) => line.includes('the worker stops')));
  release();
  await assert.rejects(worker.join(), PermissionDeniedError);
  assert.ok(node.outcomes[0].success);
});

test('work of a lower epoch is released, and the worker returns to the other node', async (t) => {
  const [nodes, logger, started] = [[await workNode(t), await workNode(t)], recorder(), []];
  const worker = new Worker(new Client({ addresses: nodes.map(({ address }) => address), logger }));
  worker.handle('jobs', ({ id }) => started.push(id)).start();
  const current = await until(() => nodes.find(({ requests }) => requests.length > 0));
  const old = nodes.find((node) => node !== current);
  current.give('first', { epoch: '2' });
  await current.outcome('first');
  old.give('stale');
  current.on.poll = () => delete current.on.poll && HANG_UP;
  assert.deepEqual((await old.outcome('stale')).release, {});
  current.give('second', { epoch: '2' });
  await current.outcome('second');
  await worker.stop();
  assert.deepEqual(started, ['first', 'second']);
  assert.match(logger.lines.at(-1), new RegExp(`rejecting work from http://${old.address}: its cluster epoch 1`));
});

test('a report is repeated until it is decided, and a rejected outcome affects no others', async (t) => {
  const { handler, started, release } = holding(t);
  const { node, log } = await working(t, (delivery) => (delivery.setOutput('done'), handler(delivery)));
  const later = [{ error: { status: 503, reason: 'NO_LEADER' } }];
  const results = { later, late: [{ verdict: 'OUTCOME_VERDICT_SUPERSEDED' }] };
  const decided = {};
  node.on.complete = ({ outcomes }) => {
    if (outcomes.some(({ id, success }) => id === 'bad' || (id === 'output' && success))) return problem(400, 'BAD');
    for (const outcome of outcomes) if (!results[outcome.id]?.length) decided[outcome.id] = Object.keys(outcome).at(-1);
    return { results: outcomes.map(({ id }) => results[id]?.shift() ?? { verdict: 'OUTCOME_VERDICT_ACCEPTED' }) };
  };
  for (const id of ['good', 'bad', 'output', 'later', 'late']) node.give(id);
  await until(() => started.length === 5);
  release();
  await until(() => decided.later && decided.output && log.join().includes('outcome of bad was rejected'));
  assert.deepEqual(decided, { good: 'success', output: 'fail', later: 'success' });
  assert.ok(log.some((line) => line.includes('the outcome of late came too late')));
});

test('a thousand long errors, or leases with progress, fit into requests', async (t) => {
  const [{ handler, started, release }, text] = [holding(t), '\x01'.repeat(2000)];
  const failing = async (delivery) => {
    delivery.progress(NaN, -1, text);
    await handler(delivery);
    throw text;
  };
  const { node } = await working(t, failing, { concurrency: 1000 });
  for (const id of ids(1000)) node.give(id.padEnd(128, '"'));
  await until(() => started.length === 1000);
  await until(() => new Set(node.bodies('extend').flatMap(({ leases }) => leases.map(({ id }) => id))).size === 1000);
  assert.deepEqual(node.bodies('extend')[0].leases[0].progress, { done: 0, total: 0, message: text.slice(0, 200) });
  release();
  await until(() => node.outcomes.length === 1000);
});
