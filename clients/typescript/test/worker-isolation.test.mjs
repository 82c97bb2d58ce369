/** The reports of the occupancy, and jobs that run alone in the process, against a fake node. */

import assert from 'node:assert/strict';
import test from 'node:test';

import { HANG_UP, until } from './support.mjs';
import { clock, holding, working } from './work.mjs';

const [WANTED, DRAIN] = ['IDLE_DEMAND_WANTED', 'IDLE_DEMAND_DRAIN'];

/** Gives one of these jobs for each idle report. Returns the list of the reports. */
function demand(node, idleDemand, ...ids) {
  const reports = [];
  node.on.poll = async (body) => {
    if (!body.occupancy) {
      const deliveries = node.queue.splice(0, body.max);
      await new Promise((resolve) => setTimeout(resolve, 10));
      return { deliveries, idleDemand: ids[0] && body.reportsOccupancy && WANTED };
    }
    reports.push(body);
    const ordinary = node.queue.length;
    if (ids[0] && body.occupancy === 'OCCUPANCY_IDLE') node.give(ids.shift(), { runAlone: true, offer: true });
    return node.on.report?.() ?? { deliveries: node.queue.splice(ordinary), idleDemand: ids[0] && idleDemand };
  };
  return reports;
}

test('a job of another worker makes the process busy, for ten minutes', async (t) => {
  const [skip, long] = [clock(t), holding(t)];
  const [other, { node }] = [await working(t, long.handler), await working(t, () => {})];
  other.node.give('long');
  await until(() => long.started[0]);
  assert.ok(node.bodies('poll').every(({ occupancy }) => !occupancy));
  const reports = demand(node, WANTED, 'alone');
  assert.equal((await until(() => reports[0])).occupancy, 'OCCUPANCY_BUSY');
  node.give('ordinary');
  assert.ok((await node.outcome('ordinary')).success);
  skip(600_000);
  assert.ok((await node.outcome('alone')).success);
});

test('nothing starts while an idle report is unanswered', async (t) => {
  const [skip, poll, report] = [clock(t), holding(t), holding(t)];
  const [other, { node }] = [await working(t, () => {}), await working(t, () => {})];
  other.node.on.poll = poll.handler;
  await until(() => poll.started[0]);
  node.on.report = report.handler;
  const reports = demand(node, WANTED, 'alone');
  await until(() => reports[0]);
  other.node.give('ordinary');
  poll.release();
  assert.ok((await until(() => skip(250) ?? other.node.outcomes[0])).release);
});

for (const [idleDemand, order] of [[WANTED, ['a', 'ordinary', 'b']], [DRAIN, ['a', 'b', 'ordinary']]]) {
  test(`the order with ${idleDemand} is ${order}`, async (t) => {
    const { handler, started, release } = holding(t);
    const { node } = await working(t, handler);
    demand(node, idleDemand, 'a', 'b');
    await until(() => started[0]);
    await node.rounds('extend');
    node.give('ordinary');
    release();
    await until(() => started[2]);
    assert.deepEqual(started.map(({ id }) => id), order);
  });
}

test('two workers that drain take turns', async (t) => {
  const events = [];
  const handler = async () => {
    events.push('start');
    await new Promise((resolve) => setTimeout(resolve, 10));
    events.push('end');
  };
  for (const { node } of [await working(t, handler), await working(t, handler)]) demand(node, DRAIN, 'a', 'b');
  await until(() => events.length === 8);
  assert.equal(events.join(''), 'startend'.repeat(4));
});

test('a failure ends a drain, and pauses the reports', async (t) => {
  const [skip, { handler, started }] = [clock(t), holding(t)];
  const { node } = await working(t, handler);
  node.give('long');
  await until(() => started[0]);
  const reports = demand(node, DRAIN, 'alone');
  await until(() => reports[0]);
  node.on.report = () => HANG_UP;
  skip(1000);
  await until(() => reports[1] && node.bodies('poll').at(-1).lostPollIds.includes(reports[1].pollId));
  skip(1000);
  node.give('ordinary');
  await until(() => started[1]);
  await node.rounds('poll');
  assert.equal(reports.length, 2);
  skip(10_000);
  await until(() => reports[2]);
});
