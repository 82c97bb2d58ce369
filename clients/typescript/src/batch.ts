/** Schedules many triggers with few calls. */

import type { Calls } from './calls.js';
import * as check from './checks.js';
import { BatchError, BosingakError, InvalidError, ofProblem, type Problem, UnavailableError } from './errors.js';
import { type Call, onlyTopic } from './interceptor.js';
import type { Scheduled } from './models.js';
import type { Schedule } from './options.js';
import { ITEM, schedule, type ScheduleBody, tag } from './requests.js';
import { read } from './responses.js';
import { backoff, pause, performance } from './time.js';
import { BODY_BYTES_MAX, type Transport } from './transport.js';

const ITEMS_MAX = 1000;

/** A request with the result of its last try. An invalid one has no body. */
type Item = { body?: ScheduleBody; result: Scheduled | BosingakError; isUnknown?: boolean };
type Valid = Item & { body: ScheduleBody };

export async function scheduleMany<Result>(calls: Calls, given: Iterable<object>, signal?: AbortSignal) {
  if (typeof given !== 'object' || !given?.[Symbol.iterator]) check.reject('items', 'a list of schedules', given);
  const unsent = new UnavailableError('the item was not sent, because the cluster was unavailable for an earlier one');
  const items = Array.from(given, (one): Item => {
    try {
      return { body: schedule(check.fields(ITEM, one as Schedule, ['topic'])), result: unsent };
    } catch (error) {
      if (error instanceof InvalidError) return { result: error };
      throw error;
    }
  });
  const valid = items.filter((item): item is Valid => item.body !== undefined);
  const call: Call = { operation: 'scheduleMany', topic: onlyTopic(valid.map((item) => item.body)) };
  return calls.intercept('call', call, async () => {
    for (const { body } of valid) body.traceparent ||= call.traceparent;
    for (const batch of batches(valid)) if (!(await decide(calls.transport, batch, signal))) break;
    const results = items.map(finalResult);
    if (results.some((result) => result instanceof BosingakError)) throw new BatchError(results);
    return results as Result[];
  });
}

function finalResult({ body, result, isUnknown = false }: Item): Item['result'] {
  if (!(result instanceof UnavailableError)) return result;
  // The items of a call share its error.
  const own = { outcomeUnknown: isUnknown, requestId: body?.requestId ?? body?.id };
  return Object.assign(new UnavailableError(result.message), result, own);
}

/** Splits items by the limits of a call. A repeated id goes into a later call, with the following items of its tag. */
function* batches(items: Valid[]): Generator<Valid[]> {
  const [roundOfId, roundOfTag, rounds] = [new Map<string, number>(), new Map<string, number>(), [] as Valid[][]];
  for (const item of items) {
    const { id } = item.body;
    const round = Math.max((roundOfId.get(id) ?? -1) + 1, roundOfTag.get(tag(id)) ?? 0);
    roundOfId.set(id, round);
    roundOfTag.set(tag(id), round);
    (rounds[round] ??= []).push(item);
  }
  for (const round of rounds) {
    while (round.length > 0) {
      let bytes = '{"items":[]}'.length;
      const end = round.findIndex(({ body }, place) => {
        bytes += Buffer.byteLength(JSON.stringify(body)) + 1;
        return place === ITEMS_MAX || (place > 0 && bytes > BODY_BYTES_MAX);
      });
      yield round.splice(0, end < 0 ? round.length : end);
    }
  }
}

/** Sends the items until all are decided. Returns false if the timeout has passed without any progress. */
async function decide(transport: Transport, batch: Valid[], signal?: AbortSignal): Promise<boolean> {
  let [deadline, hasWaitedForQuota] = [performance.now() + transport.timeoutMs, false];
  for (let retry = 0; ; retry++) {
    const results = await send(transport, batch, signal);
    if (!results) {
      const half = batch.splice(0, batch.length / 2);
      return (await decide(transport, half, signal)) && decide(transport, batch, signal);
    }
    batch.forEach((item, place) => {
      item.result = results[place] ?? new BosingakError('the response has no result for the item');
      item.isUnknown ||= item.result instanceof UnavailableError && item.result.outcomeUnknown;
    });
    const errors = results.filter((result) => result instanceof UnavailableError);
    if (errors.length === 0) return true;
    if (errors.length < batch.length) [deadline, hasWaitedForQuota] = [performance.now() + transport.timeoutMs, false];
    batch = batch.filter((item) => item.result instanceof UnavailableError);
    const pauseMs = Math.max(backoff(retry), ...errors.map((error) => error.retryAfterMs));
    if (!hasWaitedForQuota && errors.some((error) => error.reason === 'QUOTA_EXCEEDED')) {
      // The last call may have overdrawn the rate quota for longer than the timeout.
      [deadline, hasWaitedForQuota] = [deadline + pauseMs, true];
    }
    if (performance.now() + pauseMs >= deadline) return false;
    await pause(pauseMs, signal);
  }
}

/** Returns a result for each item, or nothing if some items may have caused the rejection of all. */
async function send(transport: Transport, batch: Valid[], signal?: AbortSignal): Promise<Item['result'][] | undefined> {
  const items = batch.map((item) => item.body);
  try {
    // A retry gets the whole timeout too, because a batch that has timed out once would not succeed in less.
    const request = { method: 'POST', path: 'batch/schedule', body: { items }, signal, isOnce: true };
    const { node, answer } = await transport.exchange<{ results: { problem?: Problem; response?: object }[] }>(request);
    const results = answer.results.map((one) => (one.problem ? ofProblem(one.problem) : read<Scheduled>(one.response)));
    // The node may be cut off from some leaders.
    if (results.some((result) => result instanceof UnavailableError)) transport.leave(node);
    return results;
  } catch (error) {
    if (signal?.aborted || !(error instanceof BosingakError)) throw error;
    const isOfSome = error instanceof InvalidError ? items.length > 1 : error.status === 403 && !onlyTopic(items);
    return isOfSome ? undefined : items.map(() => error);
  }
}
