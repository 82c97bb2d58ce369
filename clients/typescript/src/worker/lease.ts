/** The lease of one delivery. Times are those of `performance.now()`. */

import type { FencingToken, Progress } from '../models.js';
import { performance } from '../time.js';
import { LeaseLost } from './signals.js';

/** A shorter wait for a handler is negligible beside a maximum run time, which is at least a second. */
const LATE_MS = 10;

/** The fields by which the server knows a lease. */
export type LeaseName = { id: string; generation: string; attempt: number; token: FencingToken };
/** An outcome in the JSON form of a report. It has one of these fields. */
export type Outcome = Partial<Record<'success' | 'retry' | 'fail' | 'snooze' | 'release', object>>;

/** The fields of a poll's delivery that the worker itself reads. */
export interface Polled extends LeaseName, Record<'topic' | 'payload' | 'due' | 'created' | 'lease', string> {
  payloadText?: string;
  maxRunTime?: string;
  dependencies?: object[];
  partition: number;
  runAlone: boolean;
  /** A crash uses no attempt of an offer until the worker has claimed it. */
  offer?: boolean;
}

/** The right to work on one delivery, from its arrival until its outcome is reported. */
export class Lease {
  readonly name: LeaseName;
  readonly lengthMs: number;
  hasStarted = false;
  /** The start of its handler. Until then, its arrival. */
  since = performance.now();
  renewed = this.since;
  /** The job waits or has started late, so the next renewal must restart the maximum run time on the server. */
  needsRestart = true;
  /** The next renewal claims the offer. */
  isClaiming = false;
  /** Set once the handler should stop. With `isInterrupted`, the worker is stopping and still holds the lease. */
  loss: { reason: string; at: number; isInterrupted: boolean } | undefined;
  outcome: Outcome | undefined;
  outputBase64: string | undefined;
  progress: Progress | undefined;
  #deadline = Infinity;
  #controller: AbortController | undefined;

  constructor(readonly polled: Polled) {
    this.name = { id: polled.id, generation: polled.generation, attempt: polled.attempt, token: { ...polled.token } };
    this.lengthMs = parseFloat(polled.lease) * 1000;
  }

  /** It is made on demand, because that costs more than many a job. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.loss) this.#controller.abort(this.lostError());
    return this.#controller.signal;
  }

  /** Whether no node has renewed it in time. */
  get isOverdue(): boolean {
    return performance.now() > this.renewed + this.lengthMs;
  }

  start(): void {
    const now = performance.now();
    this.#deadline = now + (parseFloat(this.polled.maxRunTime ?? '') * 1000 || Infinity);
    this.needsRestart = this.#deadline < Infinity && (this.polled.runAlone || now > this.since + LATE_MS);
    this.hasStarted = true;
    this.since = now;
  }

  /** Signals the handler that it should stop. */
  lose(reason: string, isInterrupted = false): void {
    if (this.loss) return;
    const at = performance.now();
    if (at >= this.#deadline) [reason, isInterrupted] = ["it has reached the topic's maximum run time", false];
    this.loss = { reason, at, isInterrupted };
    if (!this.outcome) this.#controller?.abort(this.lostError());
  }

  /** Returns whether the handler may continue. At the maximum run time, it signals the handler. */
  check(): boolean {
    if (performance.now() >= this.#deadline) this.lose('');
    return !this.loss && !this.isOverdue;
  }

  lostError(): LeaseLost {
    return new LeaseLost(`the lease of ${this.name.id} was lost: ${this.loss?.reason ?? 'it was not renewed in time'}`);
  }
}
