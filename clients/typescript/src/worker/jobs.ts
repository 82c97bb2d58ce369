/** The jobs of a worker: when each starts, and when it is released or abandoned. */

import type { Logger } from '../checks.js';
import { performance } from '../time.js';
import { excludesOthers, isPaused, type Isolation } from './isolation.js';
import { Lease, type Polled } from './lease.js';
import { outcomeOf } from './outcomes.js';
import { Prefetch } from './prefetch.js';

/** Jobs are released when one of them has waited this long, so that other workers can take them. */
const WAIT_MAX_MS = 250;
/** Polls wait at most this long for the report of released jobs, which later jobs should not overtake. */
const RELEASE_WAIT_MS = 1000;
/** The protocol's limit for one poll. */
const POLL_MAX = 1000;
/** The time in which a handler must end after its signal. */
export const GRACE_MS = 10_000;

/** Handlers that block the event loop add up, and together they could outlast their leases. */
const hasBlocked = (began: number, lease: Lease) => performance.now() > began + lease.lengthMs / 4;

/**
 * Starts up to `concurrency` jobs, in the order of their arrival. The worker holds at most `prefetch` further leases.
 * Half of them may wait, which leaves room for those that are being reported.
 */
export class Jobs {
  /** The leases whose handlers run, by id. */
  running = new Map<string, Lease>();
  /** The number of handlers that still run, although their jobs have outcomes. */
  abandoned = 0;
  /** No more jobs start, and those that wait or arrive are released. */
  isStopping = false;
  /** The jobs that wait for a free place. */
  readonly #queue: Lease[] = [];
  /** The jobs that wait for an earlier handler of their trigger. */
  readonly #deferred = new Set<Lease>();
  readonly #prefetch = new Prefetch();
  /** An offer has its place from its claim until it is reported. These have one before and after their handlers run. */
  readonly #claiming = new Set<Lease>();
  readonly #reporting = new Set<Lease>();
  /** The jobs that were released since the start of the last poll, and the time of the last release. */
  #released: Lease[] = [];
  #releasedAt = 0;

  /** It adds its leases to `leases.held`, and calls `changed` when one of them has a claim or an outcome. */
  constructor(
    readonly settings: { concurrency: number; prefetch: number; handle: (lease: Lease) => Promise<void> },
    readonly leases: { held: Set<Lease>; claims: Lease[] },
    readonly isolation: Isolation,
    readonly log: Logger,
    readonly changed: () => void,
  ) {}

  /** Returns the number of jobs that a poll should ask for now, or 0. */
  room(): number {
    const [{ held }, { concurrency, prefetch }] = [this.leases, this.settings];
    if (this.isolation.holdsPollBack()) return 0;
    // Each poll has a fixed cost, so it should not replace only a few jobs.
    if (this.#queue.length > this.#prefetch.count / 2) return 0;
    if (performance.now() < this.#releasedAt + RELEASE_WAIT_MS && this.#released.some((one) => held.has(one))) return 0;
    this.#released = [];
    const unfinished = this.running.size + this.#claiming.size + this.#deferred.size + this.#queue.length;
    const heldMax = concurrency + prefetch;
    return Math.max(Math.min(concurrency + this.#prefetch.count - unfinished, heldMax - held.size, POLL_MAX), 0);
  }

  /** Takes the deliveries of a poll that has asked for `asked`, or of a report of the occupancy. */
  admit(deliveries: readonly Polled[], asked?: number): void {
    const ids = new Set(deliveries.map(({ id }) => id));
    // V8 links a collection's outgrown tables, so a long-lived one keeps ended jobs alive until a full collection.
    [this.leases.held, this.running] = [new Set(this.leases.held), new Map(this.running)];
    for (const lease of this.leases.held) if (ids.has(lease.name.id)) lease.lose('the trigger was delivered again');
    for (const polled of deliveries) {
      const lease = new Lease(polled);
      this.leases.held.add(lease);
      if (this.isolation.admit(lease)) continue;
      if (polled.runAlone) this.#release(lease);
      else this.#queue.push(lease);
    }
    if (!asked) return;
    this.isolation.polled();
    const chars = deliveries.reduce((sum, it) => sum + (it.payload + JSON.stringify(it.dependencies)).length, 0);
    this.#prefetch.polled(asked, deliveries.length, chars, Math.ceil(this.settings.prefetch / 2));
    // These jobs would overtake those that were released during their poll.
    if (this.#released.length > 0) this.#releaseQueue();
    this.advance();
  }

  /** Starts or releases what it can. */
  advance(): void {
    const began = performance.now();
    for (const lease of this.#reporting) {
      if (!this.leases.held.has(lease) || lease.isOverdue) this.#reporting.delete(lease);
    }
    for (const lease of this.#claiming) {
      const isUnwanted = lease.loss || this.isStopping || lease.isOverdue || hasBlocked(began, lease);
      if (lease.isClaiming && !isUnwanted) continue;
      this.#claiming.delete(lease);
      if (isUnwanted) this.#release(lease);
      else this.#start(lease);
    }
    const alone = this.isolation.advance(this.isStopping);
    if (excludesOthers()) this.#releaseQueue();
    if (alone) this.#queue.unshift(alone);
    this.#advanceQueue();
  }

  #advanceQueue(): void {
    const began = performance.now();
    if (began >= (this.#queue[0]?.since ?? Infinity) + WAIT_MAX_MS) this.#releaseQueue();
    for (const lease of this.#deferred) {
      if (!lease.loss && !this.isStopping && this.running.has(lease.name.id)) continue;
      this.#deferred.delete(lease);
      this.#queue.unshift(lease);
    }
    if (this.isStopping) this.#releaseQueue();
    while (this.#queue[0] && this.#hasPlace(this.#queue[0]) && !this.isStopping) {
      const lease = this.#queue.shift() as Lease;
      if (lease.loss) this.#release(lease);
      else if (this.running.has(lease.name.id)) this.#deferred.add(lease);
      else if (lease.polled.offer) this.#claim(lease);
      else this.#start(lease);
      if (hasBlocked(began, lease)) this.#releaseQueue();
    }
  }

  /** Signals the handlers that have run too long, and abandons those that have ignored a signal for too long. */
  checkHandlers(interruptAt: number, abandonAt: number): void {
    for (const lease of this.running.values()) {
      lease.check();
      if (performance.now() >= interruptAt) lease.lose('the worker is stopping, and cannot wait any longer', true);
      if (!lease.loss || performance.now() < Math.min(lease.loss.at + GRACE_MS, abandonAt)) continue;
      this.log.error(`abandoning the handler of ${lease.name.id}, which is still running: ${lease.loss.reason}`);
      this.abandoned++;
      this.#finish(lease);
    }
  }

  #hasPlace(lease: Lease): boolean {
    const taken = this.running.size + this.#claiming.size + this.#reporting.size;
    return taken < this.settings.concurrency && (lease.polled.runAlone || !isPaused());
  }

  #claim(offer: Lease): void {
    offer.isClaiming = true;
    this.#claiming.add(offer);
    this.leases.claims.push(offer);
    this.changed();
  }

  #start(lease: Lease): void {
    this.running.set(lease.name.id, lease);
    lease.start();
    const ended = (thrown?: { error: unknown }) => (lease.outcome ? this.abandoned-- : this.#finish(lease, thrown));
    this.settings.handle(lease).then(() => ended(), (error: unknown) => ended({ error }));
  }

  #finish(lease: Lease, thrown?: { error: unknown }): void {
    if (lease.polled.offer) this.#reporting.add(lease);
    else this.#prefetch.handlerEnded(performance.now() - lease.since, this.settings.concurrency);
    this.running.delete(lease.name.id);
    lease.outcome = outcomeOf(lease, thrown, this.log);
    this.changed();
    this.#advanceQueue();
  }

  #releaseQueue(): void {
    if (this.#queue.length === 0) return;
    for (const lease of this.#queue) this.#release(lease);
    this.#released.push(...this.#queue.splice(0));
    this.#releasedAt = performance.now();
    this.#prefetch.throttle();
  }

  #release(lease: Lease): void {
    if (lease.loss) this.leases.held.delete(lease);
    else lease.outcome = { release: {} };
    this.changed();
  }
}
