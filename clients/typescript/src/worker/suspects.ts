/** The jobs that must run alone, because they may have crashed a worker. */

import type { Lease } from './lease.js';

/** The worker drains when a suspect has waited this long for it to be idle, or when this many suspects wait. */
const WAIT_MAX_MS = 300_000;
const COUNT_MAX = 1000;
/** A job that has run for this long may hang, so it delays no other job any further. */
const HANG_MS = 600_000;
/** When suspects have kept the worker from polling for this long, it leaves the remaining ones to other workers. */
const TURN_MS = 250;

/** Returns whether a suspect may wait until the worker is idle. Otherwise the worker drains for it at once. */
const mayWait = ({ polled }: Lease) => polled.offer && !polled.drain;

/** Keeps suspects aside until the worker holds no other job. */
export class Suspects {
  readonly waiting: Lease[] = [];
  running: Lease | undefined;
  #turnEnds = 0;

  constructor(readonly release: (lease: Lease) => void) {}

  add(lease: Lease): void {
    if (mayWait(lease)) this.waiting.push(lease);
    // It blocks a slot, or its server is older than 0.5.0 and a crash would use its attempt. So only one waits.
    else if (this.running || (this.waiting[0] && !mayWait(this.waiting[0]))) this.release(lease);
    else this.waiting.unshift(lease);
  }

  needDrain(now: number): boolean {
    const first = this.waiting[0];
    return !!first && (!mayWait(first) || now >= first.since + WAIT_MAX_MS || this.waiting.length >= COUNT_MAX);
  }

  /** Returns the suspect whose turn begins now, if there is one. */
  take(now: number, held: Set<Lease>): Lease | undefined {
    while (this.waiting[0]?.loss) this.release(this.waiting.shift() as Lease);
    if (!this.running) this.#turnEnds = now + TURN_MS;
    else if (now >= this.#turnEnds && !this.needDrain(now)) this.releaseAll();
    if (this.running && held.has(this.running) && now < this.running.since + HANG_MS) return undefined;
    this.running = this.#isIdle(now, held) ? this.waiting.shift() : undefined;
    if (this.running) this.running.since = now;
    return this.running;
  }

  releaseAll(): void {
    this.waiting.splice(0).forEach(this.release);
  }

  #isIdle(now: number, held: Set<Lease>): boolean {
    if (!this.needDrain(now)) return held.size === this.waiting.length;
    const waiting = new Set(this.waiting);
    return [...held].every((lease) => waiting.has(lease) || now >= lease.since + HANG_MS);
  }
}
