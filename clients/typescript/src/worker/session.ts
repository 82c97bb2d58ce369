/** A worker from its start to its end. It has at most one call of each kind, or one round of renewals, in flight. */

import type { Calls } from '../calls.js';
import { clearInterval, performance, setImmediate, setInterval } from '../time.js';
import { Isolation } from './isolation.js';
import { GRACE_MS, Jobs } from './jobs.js';
import { Leases } from './leases.js';
import { Poller } from './poller.js';

/** A new leader waits 500 ms for workers to renew their leases. */
const TICK_MS = 250;
/** The worker stops with an error when it has this many more abandoned handlers than its concurrency. */
const ABANDONED_EXTRA_MAX = 100;
/** A node that hangs must not stop the work again and again, so reports of the occupancy pause after a failure. */
const OCCUPANCY_PAUSE_MS = 10_000;

export type Settings = Jobs['settings'] & { name: string; topics: string[]; drainTimeoutMs: number };

export class Session {
  /** Has the error that has ended the worker, if any. It is never rejected. */
  readonly ended: Promise<Error | undefined>;
  readonly #closed = new AbortController();
  readonly #ticks = setInterval(() => this.#tick(), TICK_MS);
  readonly #inFlight = new Set<string>();
  readonly #isolation: Isolation;
  readonly #jobs: Jobs;
  readonly #leases: Leases;
  readonly #poller: Poller;
  #error: Error | undefined;
  /** The times at which a stop signals the handlers, abandons them, and gives up their reports. */
  #interruptAt = Infinity;
  #abandonAt = Infinity;
  #giveUpAt = Infinity;
  #tickedAt = performance.now();
  #isStepDue = false;
  /** Set while jobs wait to run alone. */
  #demand: string | undefined;
  #occupancyFrom = 0;

  constructor(readonly calls: Calls, readonly settings: Settings) {
    const { signal } = this.#closed;
    this.#leases = new Leases(calls, settings.name, signal);
    const subscription = { executor: settings.name, topics: settings.topics, handlers: settings.concurrency };
    this.#poller = new Poller(calls, subscription, signal);
    this.#isolation = new Isolation(this.#leases, settings.concurrency, () => this.#changed());
    this.#jobs = new Jobs(settings, this.#leases, this.#isolation, calls.log, () => this.#changed());
    this.ended = new Promise((resolve) => (signal.onabort = () => resolve(this.#error)));
    this.#changed();
  }

  /** Starts no more jobs. After `drainMs` it signals the handlers, and after `graceMs` more it abandons them. */
  stop(drainMs = this.settings.drainTimeoutMs, graceMs = GRACE_MS, reportsMs = this.calls.transport.timeoutMs): void {
    this.#jobs.isStopping = true;
    this.#isolation.endReport();
    this.#interruptAt = Math.min(this.#interruptAt, performance.now() + drainMs);
    this.#abandonAt = Math.min(this.#abandonAt, this.#interruptAt + graceMs);
    // The end can come a tick late.
    this.#giveUpAt = Math.min(this.#giveUpAt, this.#abandonAt + reportsMs - TICK_MS);
    this.#changed();
  }

  /** Takes a step in the next turn of the event loop, so that the jobs that end in this one share their calls. */
  #changed(): void {
    if (!this.#isStepDue && !this.#closed.signal.aborted) setImmediate(() => this.#step());
    this.#isStepDue = true;
  }

  #step(): void {
    this.#jobs.advance();
    this.#isStepDue = false;
    this.#launch('claim', () => this.#leases.claim());
    this.#launch('report', () => this.#leases.report());
    if (!this.#jobs.isStopping) {
      this.#launch('poll', () => this.#poll());
      return this.#launch('occupancy', () => this.#reportOccupancy());
    }
    const [{ held }, now] = [this.#leases, performance.now()];
    const isIdle = this.#jobs.running.size === 0 && !this.#inFlight.has('poll') && !this.#inFlight.has('occupancy');
    if (isIdle) this.#giveUpAt = Math.min(this.#giveUpAt, now + this.calls.transport.timeoutMs);
    if (now < this.#giveUpAt && !(isIdle && held.size === 0)) return;
    const ids = [...held].map(({ name }) => name.id).join(', ');
    if (ids) this.calls.log.warn(`${held.size} outcomes were not reported, so their work comes again: ${ids}`);
    clearInterval(this.#ticks);
    this.#isolation.close();
    this.#closed.abort();
  }

  /** Starts `work`, unless the last one of its kind is still in flight. A failure stops the worker. */
  #launch(kind: string, work: () => Promise<void> | undefined): void {
    const launched = this.#inFlight.has(kind) ? undefined : work();
    if (!launched) return;
    this.#inFlight.add(kind);
    const fail = (error: Error) => {
      this.calls.log.error(`the worker stops: ${(this.#error = error).message}`);
      this.stop();
    };
    void launched.catch(fail).then(() => this.#inFlight.delete(kind) && this.#changed());
  }

  #poll(): Promise<void> | undefined {
    const [{ abandoned }, room] = [this.#jobs, this.#jobs.room()];
    if (abandoned >= this.settings.concurrency + ABANDONED_EXTRA_MAX) {
      return Promise.reject(new Error(`${abandoned} handlers hang after losing their leases; restart the process`));
    }
    if (room === 0) return undefined;
    return this.#poller.poll(room, !this.#isolation.isPollOwed()).then(({ deliveries, idleDemand }) => {
      if (performance.now() >= this.#occupancyFrom) this.#demand ??= idleDemand;
      this.#jobs.admit(deliveries, room);
    });
  }

  #reportOccupancy(): Promise<void> | undefined {
    const occupancy = this.#demand && this.#isolation.beginReport();
    if (!occupancy) return undefined;
    return this.#poller.report(occupancy).catch(() => undefined).then((answer) => {
      if (answer) this.#jobs.admit(answer.deliveries);
      else this.#occupancyFrom = performance.now() + OCCUPANCY_PAUSE_MS;
      this.#demand = this.#jobs.isStopping ? undefined : answer?.idleDemand;
      this.#isolation.endReport(this.#demand);
    });
  }

  #tick(): void {
    const [now, started] = [performance.now(), [...this.#leases.held].filter(({ hasStarted }) => hasStarted)];
    const blockedMs = now - this.#tickedAt;
    if (started.some(({ lengthMs }) => blockedMs >= Math.max(lengthMs / 2, 2 * TICK_MS))) {
      const topics = [...new Set(started.map(({ polled }) => polled.topic))].join(', ');
      const blocked = `the event loop was blocked for ${(blockedMs / 1000).toFixed(1)} s, so no lease was renewed`;
      this.calls.log.warn(`${blocked}; move heavy work into a worker thread. The running topics were: ${topics}`);
    }
    this.#tickedAt = now;
    this.#jobs.checkHandlers(this.#interruptAt, this.#abandonAt);
    this.#launch('renewal', () => this.#leases.renew());
    this.#changed();
  }
}
