/** The leases that a worker holds: their renewal, and the reports of their outcomes. */

import type { Calls } from '../calls.js';
import { type BosingakError, InvalidError, isRejection, ofProblem, type Problem } from '../errors.js';
import { performance } from '../time.js';
import type { Lease, LeaseName } from './lease.js';

const RENEW_TIMEOUT_MS = 3000;
/** A lease is first renewed at this age, which spares most fast jobs a renewal. */
const RENEW_AGE_MS = 100;
/** A call takes 1,000 items and 1 MiB. These limits leave room for progress, and for outputs. */
const RENEWALS_MAX = 500;
const REPORTS_MAX = 1000;
const OUTPUT_CHARS_MAX = 512 << 10;
const ON_TIME = ['OUTCOME_VERDICT_ACCEPTED', 'OUTCOME_VERDICT_ALREADY_DECIDED'];

export class Leases {
  /** All leases, until their outcomes are reported. */
  held = new Set<Lease>();
  /** The offers whose claims have not been sent. */
  readonly claims: Lease[] = [];
  /** Failed reports wait for the next renewal, so that a partition without a leader delays no others. */
  readonly #postponed = new Set<Lease>();

  constructor(readonly calls: Calls, readonly executor: string, readonly closed: AbortSignal) {}

  /** Renews the leases once, and signals the handlers of lost ones. A failure is ignored, since the next follows. */
  async renew(): Promise<void> {
    this.#postponed.clear();
    const before = performance.now() - RENEW_AGE_MS;
    const due = [...this.held].filter(({ renewed, loss }) => renewed <= before && (!loss || loss.isInterrupted));
    const calls = [];
    for (const notStarted of [false, true]) {
      const leases = due.filter(({ needsRestart, isClaiming }) => (needsRestart && !isClaiming) === notStarted);
      while (leases.length > 0) calls.push(this.#extend(leases.splice(0, RENEWALS_MAX), notStarted));
    }
    await Promise.allSettled(calls);
  }

  /** Sends the new claims, or returns undefined if there are none. The renewals repeat those that fail. */
  claim(): Promise<void> | undefined {
    if (this.claims.length === 0) return undefined;
    return this.#extend(this.claims.splice(0, RENEWALS_MAX), false).catch(() => {});
  }

  /** Reports the oldest outcomes, as many as fit into one call. Returns undefined if there are none. */
  report(): Promise<void> | undefined {
    let chars = 0;
    const ended = [...this.held].filter((lease) => lease.outcome && !this.#postponed.has(lease)).slice(0, REPORTS_MAX);
    const batch = ended.filter(({ outputBase64 = '' }) => (chars += outputBase64.length) <= OUTPUT_CHARS_MAX);
    return batch.length > 0 ? this.#complete(batch) : undefined;
  }

  async #extend(batch: Lease[], notStarted: boolean): Promise<void> {
    const keyOf = ({ id, token }: LeaseName) => `${token.epoch} ${token.term} ${token.counter} ${id}`;
    const [now, byKey] = [performance.now(), new Map(batch.map((lease) => [keyOf(lease.name), lease]))];
    const body = { leases: batch.map(({ name, progress }) => ({ ...name, progress })), notStarted };
    const answer = await this.#post<Record<'extended' | 'lost', LeaseName[]>>('extend', body, RENEW_TIMEOUT_MS);
    for (const lease of answer.extended.flatMap((name) => byKey.get(keyOf(name)) ?? [])) {
      lease.renewed = now;
      if (!notStarted) lease.isClaiming = false;
      if (lease.hasStarted && now >= lease.since) lease.needsRestart = false;
    }
    const reason = 'the trigger was aborted, the attempt has expired, or a new leader delivered it again';
    for (const name of answer.lost) byKey.get(keyOf(name))?.lose(reason);
  }

  async #complete(batch: Lease[]): Promise<void> {
    const outcomes = batch.map((one) => Object.assign({ partition: one.polled.partition }, one.name, one.outcome));
    try {
      type Answer = { results: { error?: Problem; verdict: string }[] };
      const { results } = await this.#post<Answer>('complete', { outcomes, omitReceipts: true });
      for (const [place, lease] of batch.entries()) {
        const { error, verdict } = results[place] as Answer['results'][number];
        if (error) this.#failed(lease, ofProblem(error));
        else if (this.held.delete(lease) && !ON_TIME.includes(verdict) && !lease.loss) {
          this.calls.log.warn(`the outcome of ${lease.name.id} came too late, and changed nothing`);
        }
      }
    } catch (error) {
      if (batch.length > 1 && error instanceof InvalidError) {
        // Either it is too large, or it has a bad outcome, which must not affect the others.
        await this.#complete(batch.splice(0, batch.length / 2));
        await this.#complete(batch);
      } else if (!this.closed.aborted) {
        for (const lease of batch) this.#failed(lease, error as BosingakError);
      }
    }
  }

  #post<Answer>(verb: string, fields: object, timeoutMs = this.calls.transport.timeoutMs): Promise<Answer> {
    const body = { executor: this.executor, ...fields };
    return this.calls.transport.call({ method: 'POST', path: `work/${verb}`, body, timeoutMs, signal: this.closed });
  }

  #failed(lease: Lease, error: BosingakError): void {
    const { name, outputBase64, outcome } = lease;
    if (outputBase64 && outcome?.success && (error.reason === 'NOT_CONFIGURED' || error instanceof InvalidError)) {
      // A success is never reported without its output.
      this.calls.log.error(`the output of ${name.id} was rejected, which makes it a dead letter: ${error.message}`);
      lease.outcome = { fail: { error: `the output was rejected: ${error.message}` } };
    } else if (!isRejection(error)) {
      // A proxy may answer with a page of its own while its nodes are down.
      this.#postponed.add(lease);
    } else if (this.held.delete(lease)) {
      this.calls.log.error(`the outcome of ${name.id} was rejected, so its work will come again: ${error.message}`);
    }
  }
}
