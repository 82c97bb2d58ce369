/** `bosingak/testing`, and the manual's examples of a test and of a database transaction. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

import { Client, Retry, UnreadablePayload, Worker } from 'bosingak';
import { makeDelivery, startNode } from 'bosingak/testing';

import { postgresql } from './postgresql.mjs';
import { recorder } from './support.mjs';

const START = new Date('2031-01-01T00:00:00Z');
const hour = (date) => date && Math.floor((date - START) / 3_600_000);

function example(guide, language) {
  const page = readFileSync(new URL(`../../../docs/guides/${guide}.md`, import.meta.url), 'utf8');
  return page.split('```').find((block) => block.startsWith(`${language}\n`)).slice(language.length);
}

function runExample(guide, env) {
  const options = { cwd: new URL('.', import.meta.url), env, stdio: ['ignore', process.stderr, process.stderr] };
  return spawn(process.execPath, ['--input-type=module', '--eval', example(guide, 'js')], options);
}

test("the guide's tests pass", async () => {
  const { BOSINGAKD, PATH } = process.env;
  assert.deepEqual(await once(runExample('testing', { BOSINGAKD, PATH }), 'close'), [0, null]);
});

test('jobs run at their virtual times, and a stop restores the environment', async (t) => {
  process.env.BOSINGAK_ACCESS = 'production.access';
  const before = { ...process.env };
  const node = await startNode({ start: START });
  t.after(() => node.stop());
  const client = new Client({ logger: recorder() });
  const runs = [];
  const worker = new Worker(client).handle('step', async ({ id, attempt, requestedDue }) => {
    runs.push([id, hour(await node.now()), hour(requestedDue)]);
    if (id !== 'first' || attempt > 1) return;
    await client.schedule('step', { id: 'after-{first}', dependsOn: 'first' });
    throw new Retry('busy', { after: '2h' });
  });
  await client.schedule('step', { id: 'first', after: '1h' });
  await node.start(worker);
  await node.advance(new Date('2031-01-02T00:00:00Z'));
  assert.deepEqual(runs, [['first', 1, undefined], ['first', 3, undefined], ['after-{first}', 3, 1]]);
  await node.stop();
  assert.deepEqual({ ...process.env }, before);
});

test("a test's worker keeps its namespace, and leaves the jobs of its client's own cluster alone", async (t) => {
  const own = await startNode();
  let node;
  t.after(async () => {
    await node?.stop();
    await own.stop();
  });
  const client = new Client({ addresses: own.address, namespace: 'shop' });
  await client.schedule('mail', { id: 'real', after: '0s' });

  node = await startNode();
  const runs = [];
  await node.start(new Worker(client).handle('mail', ({ id }) => runs.push(id)));
  await client.schedule('mail', { id: 'attached', after: '1h' });
  await new Client({ namespace: 'shop' }).schedule('mail', { id: 'new', after: '2h' });
  await node.advance('1d');
  await node.stop();

  assert.deepEqual(runs, ['attached', 'new']);
  assert.equal((await client.get('real')).delivered, false);
});

test('only clients without an explicit address follow the running node', async (t) => {
  const ofShell = await startNode();
  let node;
  t.after(async () => {
    await node?.stop();
    await ofShell.stop();
  });
  const implicit = new Client({ namespace: 'shop' });
  const explicit = new Client({ addresses: ofShell.address, namespace: 'shop' });
  const idsOf = async (client) => {
    const ids = [];
    for await (const { id } of client.list({ topic: 'mail' })) ids.push(id);
    return ids.sort();
  };

  node = await startNode();
  await implicit.schedule('mail', { id: 'during', after: '1h' });
  await implicit.schedule('other', { after: '1h' });
  await explicit.schedule('mail', { id: 'explicit', after: '1h' });
  assert.deepEqual(await idsOf(implicit), ['during']);
  await node.stop();

  await implicit.schedule('mail', { id: 'after', after: '1h' });
  assert.deepEqual(await idsOf(explicit), ['after', 'explicit']);
});

test('a node that exits is an error', async () => {
  await assert.rejects(startNode({ start: new Date('9500-01-01') }), /has exited/);
});

test('a made delivery behaves like a real one', () => {
  const delivery = makeDelivery({ id: 'a', payload: '안녕', due: START });
  delivery.checkLease();
  assert.deepEqual([delivery.text(), delivery.due, delivery.signal.aborted], ['안녕', START, false]);
  assert.throws(() => delivery.json(), UnreadablePayload);
  assert.throws(() => delivery.json(), { name: 'UnreadablePayload' });
});

const skip = process.env.BOSINGAK_DATABASES === 'skip';

test('the recipe for node-postgres schedules exactly the committed rows', { skip }, async (t) => {
  let worker;
  // The hooks run in this order, so the worker ends before its servers.
  t.after(() => worker?.kill('SIGKILL'));
  const { db, variables } = await postgresql(t);
  const node = await startNode();
  t.after(() => node.stop());
  const insert = 'INSERT INTO pending_job (topic, payload)';
  await db.query(example('database-transactions', 'sql'));
  await db.query(`${insert} VALUES ('no topic', '0'), ('mail', to_jsonb(repeat('x', 70000)))`);
  await db.query(`${insert} SELECT 'mail', to_jsonb(n) FROM generate_series(0, 599) n`);
  await db.query(`BEGIN; ${insert} VALUES ('mail', '-1'); ROLLBACK`);
  // While this table refers to the rows, the handler fails between sending and deleting them.
  await db.query('CREATE TABLE held (id uuid REFERENCES pending_job); INSERT INTO held SELECT id FROM pending_job');
  const scheduled = async () => {
    const numbers = [];
    for await (const trigger of node.client.list({ topic: 'mail' })) numbers.push(trigger.json());
    return numbers.sort((a, b) => a - b);
  };

  worker = runExample('database-transactions', { ...variables, BOSINGAK_ADDRESS: node.address });
  await node.waitForWorker('send-pending');
  await node.advance('2s');
  assert.equal((await scheduled()).length, 498);
  await db.query('DROP TABLE held');
  await node.advance('10s');

  assert.deepEqual(await scheduled(), Array.from({ length: 600 }, (_, n) => n));
  const { rows } = await db.query('SELECT error FROM pending_job ORDER BY error');
  assert.deepEqual(rows.map(({ error }) => error.split(':')[0]), ['json', 'topic']);
});
