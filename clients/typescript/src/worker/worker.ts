/** The worker: its handlers and its life cycle. */

import { AsyncResource } from 'node:async_hooks';
import { hostname } from 'node:os';
import { types } from 'node:util';

import type { Calls } from '../calls.js';
import * as check from '../checks.js';
import type { Client } from '../client.js';
import { invalid } from '../errors.js';
import type { Duration } from '../models.js';
import { type Topic, topicName } from '../topic.js';
import { Delivery } from './delivery.js';
import type { Lease } from './lease.js';
import { stopOnSignals } from './process-signals.js';
import { Session, type Settings } from './session.js';

/** The context of the import. A worker must inherit neither that of the code that starts it, nor that of a job. */
const CLEAN = new AsyncResource('bosingak');

const OPTIONS = {
  /** Shown in receipts. The default is the host name and the process id. */
  name: check.matching(/^\P{Surrogate}{1,128}$/u, '1 to 128 characters'),
  /** How many handlers run at once: 1 to 1,000. The default is 16. */
  concurrency: check.whole(1, 1000),
  /** The most jobs that the worker holds beyond `concurrency`: 0 to 1,000, the default. */
  prefetch: check.whole(0, 1000),
  /** How long handlers may continue after a stop. The default is `1h`, and null is unlimited. */
  drainTimeout: (field: string, time: Duration | null) => (time === null ? Infinity : check.milliseconds(field, time)),
};
export type WorkerOptions = check.Given<typeof OPTIONS>;

/** Its return value is ignored, but a promise is awaited. */
export type Handler<Payload = unknown, Output = unknown> = (delivery: Delivery<Payload, Output>) => unknown;

/**
 * Runs a handler for each delivery of its topics, at least once. A handler that returns completes the trigger, and one
 * that throws causes a retry; see also `Retry`, `Snooze` and `GiveUp`. The worker outlasts any outage.
 */
export class Worker {
  readonly #calls: Calls;
  readonly #settings: Omit<Settings, 'topics' | 'handle'>;
  readonly #handlers = new Map<string, { handler: Handler; schema: Topic['schema'] }>();
  #session: Session | undefined;

  constructor(client: Client, options: WorkerOptions = {}) {
    this.#calls = client?.calls ?? check.reject('client', 'a Client', client);
    const { drainTimeout: drainTimeoutMs = 3_600_000, ...set } = check.fields(OPTIONS, options);
    this.#settings = { name: `${hostname()}-${process.pid}`, concurrency: 16, prefetch: 1000, drainTimeoutMs, ...set };
  }

  /** @internal */
  get calls(): Calls {
    return this.#calls;
  }

  /** @internal */
  get topics(): string[] {
    return [...this.#handlers.keys()];
  }

  /** Sets the handler of a topic, before the worker starts. A worker has up to 64 topics. */
  handle<Payload, Output>(topic: Topic<unknown, Output, Payload> | string, handler: Handler<Payload, Output>): this {
    const [name, schema] = [topicName('topic', topic), typeof topic === 'string' ? undefined : topic.schema];
    if (typeof handler !== 'function') check.reject('handler', 'a function', handler);
    if (this.#session) throw new Error('handlers are added before the worker starts');
    if (this.#handlers.has(name)) throw invalid('topic', `expected one handler for ${name}, got a second`);
    if (this.#handlers.size === 64) throw invalid('topic', 'expected at most 64 for one worker');
    this.#handlers.set(name, { handler: handler as Handler, schema });
    return this;
  }

  /** Works until `stop` is called, or SIGTERM or SIGINT arrives. A second signal interrupts the handlers. */
  async run(): Promise<void> {
    this.start();
    await stopOnSignals(this.#session as Session);
    await this.join();
  }

  /** Starts working in the background, and installs no signal handlers. A worker starts once. */
  start(): void {
    if (this.#session) throw new Error('the worker was started before');
    if (this.#handlers.size === 0) throw new Error('the worker has no handler; add one with worker.handle');
    const handle = (lease: Lease) => isolated(() => this.#handle(lease));
    const settings = { ...this.#settings, topics: this.topics, handle };
    this.#session = isolated(() => new Session(this.#calls, settings));
  }

  /** Starts no more jobs, and waits until the running ones are reported. A handler must not await it. */
  async stop(): Promise<void> {
    isolated(() => this.#session?.stop());
    await this.#session?.ended;
  }

  /** Waits until the worker has ended. Throws if its key or a topic was rejected, or if too many handlers hang. */
  async join(): Promise<void> {
    const error = await this.#session?.ended;
    if (error) throw error;
  }

  async #handle(lease: Lease): Promise<void> {
    const [delivery, { topic }] = [new Delivery(lease), lease.polled];
    const { handler, schema } = this.#handlers.get(topic) ?? check.reject('topic', 'one with a handler', topic);
    await this.#calls.intercept('handle', delivery, async () => {
      if (schema) await delivery.validate(schema);
      if (types.isGeneratorObject(await handler(delivery))) throw new TypeError('a generator cannot be a handler');
      if (lease.loss) throw lease.lostError();
    });
  }
}

/** Runs `work` in a context of its own, so that nothing in an `AsyncLocalStorage` passes from one job to another. */
function isolated<T>(work: () => T): T {
  return CLEAN.runInAsyncScope(() => new AsyncResource('bosingak')).runInAsyncScope(work);
}
