/** Support for tests: a real node with a virtual clock, and deliveries for direct calls of handlers. */

import { isUtf8 } from 'node:buffer';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import http from 'node:http';

import * as check from './checks.js';
import { Client } from './client.js';
import { ConfigurationError, safely } from './errors.js';
import type { Duration } from './models.js';
import { pause, performance } from './time.js';
import { topicName, type TopicOrName } from './topic.js';
import { testNodes } from './transport.js';
import { Delivery } from './worker/delivery.js';
import { Lease } from './worker/lease.js';
import type { Worker } from './worker/worker.js';

const SERVER_PACKAGE = `bosingak-server-${process.platform}-${process.arch}`;
const CONNECT_MS = 30_000;

/** A node of `startNode`. Its clock stands still until the test advances it. */
export class DevNode {
  readonly client: Client;
  readonly address: string;
  readonly #cleanup: (() => unknown)[];

  /** @internal */
  constructor(address: string, kill: () => unknown) {
    this.address = address;
    this.client = this.#connect();
    const { transport } = this.client.calls;
    testNodes.push(transport);
    this.#cleanup = [kill, () => testNodes.splice(testNodes.indexOf(transport), 1)];
    const variables = { BOSINGAK_ADDRESS: address, BOSINGAK_ACCESS: '', BOSINGAK_API_KEY_FILE: '' };
    for (const [name, value] of Object.entries(variables)) {
      const before = process.env[name];
      this.#cleanup.push(() => (before === undefined ? delete process.env[name] : (process.env[name] = before)));
      process.env[name] = value;
    }
  }

  /** Sends the calls of an existing client, or of a worker's client, to this node until the node stops. */
  attach(client: Client | Worker): void {
    const original = client.calls.transport;
    client.calls.transport = this.#connect(original.namespace).calls.transport;
    this.#cleanup.push(() => (client.calls.transport = original));
  }

  /** Attaches the worker's client, starts the worker, and waits for its first poll. It stops with the node. */
  async start(worker: Worker): Promise<void> {
    this.attach(worker);
    worker.start();
    this.#cleanup.push(() => worker.stop());
    for (const topic of worker.topics) await this.waitForWorker(topic, worker.calls.transport.namespace);
  }

  /** Waits until a worker polls the topic. Before that, the clock does not wait for the topic's jobs. */
  async waitForWorker(topic: TopicOrName, namespace?: string): Promise<void> {
    const name = topicName('topic', topic);
    const client = this.#connect(namespace);
    const deadline = performance.now() + CONNECT_MS;
    const activity = () => client.call<{ executors: unknown[] }>('GET', `topics/${name}/activity`);
    while ((await activity()).executors.length === 0) {
      if (performance.now() > deadline) throw new Error(`no worker polls the topic ${name} at ${this.address}`);
      await pause(10);
    }
  }

  /** Moves the clock by a duration or to a time, and returns when the workers have handled all that is due. */
  async advance(target: Duration | Date = '0s'): Promise<void> {
    const isTime = typeof target === 'object';
    const body = isTime ? { to: check.moment('target', target) } : { by: check.duration('target', target) };
    await this.client.call('POST', '/v1/clock/advance', body);
  }

  /** Returns the time of the virtual clock. A handler gets the time at which an advance has stopped for it. */
  async now(): Promise<Date> {
    const request = http.get(`http://${this.address}/problems/NOT_FOUND`);
    const [response] = (await once(request, 'response')) as [http.IncomingMessage];
    return new Date(Number(response.resume().headers['bosingak-time']));
  }

  /** Stops the workers of `start` and then the node, which deletes its data. */
  async stop(): Promise<void> {
    for (const step of this.#cleanup.splice(0).reverse()) await step();
  }

  #connect(namespace?: string): Client {
    // One try of a call gets half of the timeout, so an advance may take two minutes.
    return new Client({ addresses: this.address, namespace, timeout: '4m' });
  }
}

/**
 * Starts an empty node whose clock begins at `start`, or now. Until it stops, every client without an explicit address
 * calls it, also one that was created earlier.
 */
export async function startNode(options: { start?: Date } = {}): Promise<DevNode> {
  const { start } = check.fields({ start: check.moment }, options);
  const program = process.env.BOSINGAKD || safely(() => require.resolve(`${SERVER_PACKAGE}/bosingakd`)) || 'bosingakd';
  const flags = ['dev', '--nodes=1', '--port=0', '--clock=virtual', '--set=cluster.partitions=1'];
  if (start) flags.push('--clock-start', start);
  const child = spawn(program, flags, { stdio: ['ignore', 'pipe', 'inherit'] });
  const kill = () => child.kill();
  process.on('exit', kill);
  const closed = new Promise((resolve) => child.on('close', resolve)).then(() => process.off('exit', kill));
  const address = await new Promise<string>((resolve, reject) => {
    const fail = (message: string) => reject(new ConfigurationError(message));
    child.on('error', ({ message }) => fail(`${message}; install ${SERVER_PACKAGE}, or set BOSINGAKD to its path`));
    child.on('close', () => fail(`${program} has exited; its reason is on standard error`));
    let output = '';
    child.stdout.on('data', (chunk) => {
      const found = /serves: client (\S+) /.exec((output += chunk))?.[1];
      if (found) resolve(found);
    });
  });
  return new DevNode(address, () => kill() && closed);
}

type DeliveryFields = Partial<Omit<Delivery, 'json' | 'payload' | 'signal'>>;
const leases = new WeakMap<object, Lease>();

/** Returns a first attempt that is due now. It takes `payload` or `json`, and any field of `Delivery`. */
export function makeDelivery<Payload = unknown, Output = unknown>(
  given: DeliveryFields & { json?: Payload; payload?: string | Uint8Array } = {},
): Delivery<Payload, Output> {
  const { id = 'test', json, payload: content = '', ...fields } = given;
  const payload = json === undefined ? check.bytes('payload', content) : check.json('json', json);
  const bytes = Buffer.from(payload, 'base64');
  const now = new Date().toISOString();
  const polled = {
    id, payload, payloadText: isUtf8(bytes) ? bytes.toString() : undefined, idempotencyKey: `default/${id}/1`,
    topic: 'test', due: now, created: now, generation: '1', attempt: 1, labels: {}, shardKey: '', traceparent: '',
    token: { epoch: '1', term: '1', counter: '1' }, partition: 0, lease: 'Infinity', runAlone: false,
  };
  const lease = new Lease(polled);
  const delivery = Object.assign(new Delivery<Payload, Output>(lease), fields);
  leases.set(delivery, lease);
  return delivery;
}

/** Returns the output that a handler has set on a delivery of `makeDelivery`. */
export function outputOf(delivery: Delivery): Buffer {
  return Buffer.from(leases.get(delivery)?.outputBase64 ?? '', 'base64');
}
