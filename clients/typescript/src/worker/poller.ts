/** Polls for work: recovers lost responses, outlasts outages, and rejects a cluster that was replaced. */

import { randomInt } from 'node:crypto';

import type { Calls } from '../calls.js';
import { seconds } from '../checks.js';
import { type BosingakError, ConfigurationError, isRejection, isTransient, UnavailableError } from '../errors.js';
import { backoff, pause, performance } from '../time.js';
import { Lease, type Polled } from './lease.js';

/** A stop does not interrupt a poll, whose deliveries would be lost. So an idle worker needs this long to stop. */
const WAIT_MS = 1000;
/** The protocol sets both limits. */
const LOST_POLLS_MAX = 16;
const LOST_POLL_MS = 60_000;
const SEARCH_EVERY_MS = 5000;
const LOG_EVERY_MS = 60_000;
/** No job starts during a report of idleness. One node gets at most half of this time. */
const OCCUPANCY_TIMEOUT_MS = 3000;

type Subscription = { executor: string; topics: string[]; handlers: number };
type Answer = { deliveries: Polled[]; idleDemand?: string };

export class Poller {
  /** The polls whose responses never arrived. */
  #lost: { id: string; failed: number }[] = [];
  /** The number of polls that have failed in a row, and the time at which that is logged again. */
  #failures = 0;
  #logFrom = 0;
  #wasAnswered = false;
  /** The highest cluster epoch so far, and the epoch of the last work from each node since then. */
  #epoch = 0n;
  #nodeEpochs = new Map<URL, bigint>();
  #searchFrom = 0;

  constructor(readonly calls: Calls, readonly worker: Subscription, readonly closed: AbortSignal) {}

  /** Returns up to `max` deliveries. It throws only if polls are rejected. */
  async poll(max: number, waits: boolean): Promise<Answer> {
    try {
      return await this.#request({ max }, this.calls.transport.timeoutMs, waits ? WAIT_MS : 0);
    } catch (error) {
      if (!this.closed.aborted) await this.#failed(error as BosingakError);
      return { deliveries: [] };
    }
  }

  /** Reports the occupancy. It throws after any failure. */
  report(occupancy: string): Promise<Answer> {
    return this.#request({ max: 1, occupancy }, OCCUPANCY_TIMEOUT_MS, 0);
  }

  async #request(fields: object, timeoutMs: number, waitMs: number): Promise<Answer> {
    const pollId = String(randomInt(1, 2 ** 48));
    this.#lost = this.#lost.filter(({ failed }) => performance.now() < failed + LOST_POLL_MS);
    const lostPollIds = this.#lost.map(({ id }) => id);
    const worker = { ...this.worker, acceptsOffers: true, reportsOccupancy: true };
    const body = { ...worker, ...fields, wait: seconds(waitMs), pollId, lostPollIds };
    // Each poll tries every node only once, so that an outage is logged at once and delays no stop.
    const limits = { timeoutMs, waitMs, isOnce: true, isOneRound: true };
    const request = { method: 'POST', path: 'work/poll', body, signal: this.closed, ...limits };
    try {
      const { node, answer } = await this.calls.transport.exchange<Partial<Answer>>(request);
      if (!answer.deliveries) throw new ConfigurationError(`${node.origin} is not a node`);
      if (this.#failures > 0) this.calls.log.warn('the worker has reached the cluster again');
      [this.#failures, this.#logFrom, this.#wasAnswered] = [0, 0, true];
      return { ...answer, deliveries: await this.#accept(node, answer.deliveries) };
    } catch (error) {
      const isLost = error instanceof UnavailableError ? error.outcomeUnknown : !isRejection(error);
      if (isLost) this.#lost.push({ id: pollId, failed: performance.now() });
      // The first polls of an outage are the most likely ones to have reached a node, so they stay.
      if (this.#lost.length > LOST_POLLS_MAX) this.#lost.splice(LOST_POLLS_MAX / 2, 1);
      throw error;
    }
  }

  async #failed(error: BosingakError): Promise<void> {
    const now = performance.now();
    // A proxy may answer with a page of its own while its nodes are down.
    if (isRejection(error) || !(this.#wasAnswered || isTransient(error))) throw error;
    if (now >= this.#logFrom) {
      this.#logFrom = now + LOG_EVERY_MS;
      this.calls.log.warn(`polls ${this.#failures ? 'still ' : ''}fail, and the worker keeps trying: ${error.message}`);
    }
    await pause(Math.max(backoff(this.#failures++), Math.min(error.retryAfterMs || 0, WAIT_MS)), this.closed);
  }

  /** Returns the deliveries, unless they come from a cluster that a restore has replaced. Then it releases them. */
  async #accept(node: URL, deliveries: Polled[]): Promise<Polled[]> {
    const [{ transport, log }, known] = [this.calls, this.#nodeEpochs.get(node)];
    if (!deliveries[0]) {
      // An idle node may belong to such a cluster. Only deliveries would show that, so the worker tries the next.
      if (this.#epoch <= 1n || known === this.#epoch || performance.now() < this.#searchFrom) return [];
      this.#searchFrom = performance.now() + SEARCH_EVERY_MS;
      transport.leave(node);
      return [];
    }
    const epoch = BigInt(deliveries[0].token.epoch);
    if (epoch > this.#epoch) [this.#epoch, this.#nodeEpochs] = [epoch, new Map<URL, bigint>()];
    this.#nodeEpochs.set(node, epoch);
    if (epoch === this.#epoch) return deliveries;
    const why = `its cluster epoch ${epoch} is lower than ${this.#epoch}, so a restore has replaced its cluster`;
    const advice = 'Stop that node, or restart this worker if that cluster is the right one';
    if (known !== epoch) log.error(`rejecting work from ${node.origin}: ${why}. ${advice}`);
    const outcomes = deliveries.map((one) => ({ ...new Lease(one).name, partition: one.partition, release: {} }));
    const body = { executor: this.worker.executor, outcomes };
    // If this fails, the leases expire.
    await transport.call({ method: 'POST', path: 'work/complete', body, timeoutMs: WAIT_MS }).catch(() => {});
    transport.leave(node);
    await pause(WAIT_MS / 2, this.closed);
    return [];
  }
}
