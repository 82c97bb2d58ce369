/** Runs a job alone in the process, because it may have crashed a worker. See `Occupancy` in executor.proto. */

import { performance } from '../time.js';
import type { Lease } from './lease.js';

/** A job that has run for this long may hang, so it delays no other job any further. */
const HANG_MS = 600_000;
/** A worker looks at the clock only now and then, so its reports come a little later. */
const IDLE_EVERY_MS = 200;
const BUSY_EVERY_MS = 800;
/** Ordinary work gets its turn between two such jobs: the next one waits this long for a poll that was held back. */
const POLL_OWED_MS = 3000;

const workers = new Set<Isolation>();
const draining = new Set<Isolation>();
/** The worker that has reported the process as idle, until the response. */
const asking = new Set<Isolation>();
/** The job that runs alone, from its delivery until it is reported. */
let job: Lease | undefined;

function activeLeases(): Lease[] {
  const oldest = performance.now() - HANG_MS;
  return [...workers].flatMap(({ leases }) => [...leases.held]).filter(({ since }) => since > oldest);
}

/** Returns whether ordinary jobs that have not started must be released. */
export const excludesOthers = () => !!job || draining.size > 0;
/** Returns whether ordinary jobs must not start. */
export const isPaused = () => asking.size > 0 || excludesOthers();
const wakeWorkers = () => workers.forEach((worker) => worker.changed());

/** One worker's part. */
export class Isolation {
  #waiting: Lease | undefined;
  #idleFrom = 0;
  #busyFrom = 0;
  #pollOwedUntil = 0;

  constructor(readonly leases: { held: Set<Lease> }, readonly concurrency: number, readonly changed: () => void) {
    workers.add(this);
  }

  close(): void {
    workers.delete(this);
  }

  holdsPollBack(): boolean {
    if (isPaused()) this.#pollOwedUntil = performance.now() + POLL_OWED_MS;
    return isPaused();
  }

  isPollOwed(): boolean {
    return performance.now() < this.#pollOwedUntil;
  }

  polled(): void {
    if (!this.holdsPollBack()) this.#pollOwedUntil = 0;
  }

  /** Takes the job if it must run alone and no other one does. Returns whether it has. */
  admit(lease: Lease): boolean {
    this.#idleFrom = 0;
    if (lease.polled.runAlone && !job && !this.#waiting) job = this.#waiting = lease;
    return job === lease;
  }

  /** Returns the job whose wait ends now, because it is alone or no longer wanted. */
  advance(isStopping: boolean): Lease | undefined {
    const lease = this.#waiting;
    if (lease) {
      lease.since = performance.now();
      if (!isStopping && !lease.loss && activeLeases().length > 1) return undefined;
      this.#waiting = undefined;
    } else if (job && !activeLeases().includes(job)) {
      job = undefined;
      wakeWorkers();
    }
    return lease;
  }

  /** Returns the occupancy, if a report is due. Then `endReport` must follow. */
  beginReport(): string | undefined {
    const now = performance.now();
    const isIdle = this.#isIdle();
    if (now < (isIdle ? this.#idleFrom : this.#busyFrom)) return undefined;
    this.#busyFrom = now + BUSY_EVERY_MS;
    if (!isIdle) return 'OCCUPANCY_BUSY';
    this.#idleFrom = now + IDLE_EVERY_MS;
    asking.add(this);
    return 'OCCUPANCY_IDLE';
  }

  endReport(demand?: string): void {
    if (demand === 'IDLE_DEMAND_DRAIN') draining.add(this);
    else draining.delete(this);
    asking.delete(this);
    wakeWorkers();
  }

  #isIdle(): boolean {
    if (asking.size > 0 || job || this.leases.held.size >= this.concurrency || activeLeases().length > 0) return false;
    return draining.size > 0 || ![...workers].some((worker) => worker.isPollOwed());
  }
}
