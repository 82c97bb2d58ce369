/** A fake node that dispatches work, and a worker on it. */

import { isUtf8 } from 'node:buffer';

import { Client, Worker } from 'bosingak';

import { fake, recorder, until } from './support.mjs';

let counter = 0;

/** Lets `performance.now()` jump, as if that much time had passed. Returns the function that does so. */
export function clock(t) {
  const real = performance.now.bind(performance);
  let skipped = 0;
  performance.now = () => real() + skipped;
  t.after(() => delete performance.now);
  return (ms) => void (skipped += ms);
}

/**
 * Starts the node. `give` queues a delivery, `lost` has the ids whose renewals fail, and `outcomes` has the accepted
 * ones. A function in `node.on`, named for a verb, can return another response.
 */
export async function workNode(t) {
  const node = { queue: [], lost: new Set(), outcomes: [], on: {} };
  const usual = {
    async poll({ max }) {
      if (node.queue.length === 0) await new Promise((resolve) => setTimeout(resolve, 10));
      return { deliveries: node.queue.splice(0, max) };
    },
    extend: ({ leases }) => ({
      extended: leases.filter(({ id }) => !node.lost.has(id)),
      lost: leases.filter(({ id }) => node.lost.has(id)),
    }),
    complete({ outcomes }) {
      node.outcomes.push(...outcomes);
      return { results: outcomes.map(() => ({ verdict: 'OUTCOME_VERDICT_ACCEPTED' })) };
    },
  };
  const server = await fake(t, async ({ verb, body }) => (await node.on[verb]?.(body)) ?? usual[verb](body));
  return Object.assign(node, server, {
    give(id, { epoch = '1', payload = '', ...fields } = {}) {
      const token = { epoch, term: '1', counter: String(++counter) };
      const fixed = { topic: 'jobs', generation: '1', attempt: 1, partition: 0, lease: '86400s', labels: {} };
      const bytes = Buffer.from(payload);
      const content = { payload: bytes.toString('base64'), payloadText: isUtf8(bytes) ? bytes.toString() : undefined };
      node.queue.push({ ...fixed, id, token, ...content, ...fields });
    },
    outcome: (id) => until(() => node.outcomes.find((one) => one.id === id)),
    bodies: (verb) => server.requests.filter((one) => one.verb === verb).map(({ body }) => body),
    /** Waits for two more requests with this verb, so that the worker has acted on the first. */
    async rounds(verb) {
      const before = node.bodies(verb).length;
      await until(() => node.bodies(verb).length >= before + 2);
    },
  });
}

/** Starts a node, and a worker with a handler for the topic `jobs`. `log` has the worker's messages. */
export async function working(t, handler, { topic = 'jobs', client = {}, ...options } = {}) {
  let worker;
  // The hooks run in this order, so the node still takes the last reports.
  t.after(() => worker.stop());
  const [node, logger] = [await workNode(t), recorder()];
  worker = new Worker(new Client({ addresses: [node.address], logger, ...client }), options);
  worker.handle(topic, handler).start();
  return { node, worker, log: logger.lines };
}

/** Returns a handler that runs until `release` is called or the test ends. Create it before the worker. */
export function holding(t) {
  const started = [];
  let release;
  const released = new Promise((resolve) => (release = resolve));
  t.after(() => release());
  const handler = (delivery) => started.push(delivery) && released;
  return { handler, started, release };
}
