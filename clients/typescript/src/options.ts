/** The options of calls about triggers, as checks and as types. An option that is undefined counts as omitted. */

import * as check from './checks.js';
import type { Labels, LocalTime } from './models.js';
import { topicName, type TopicOrName } from './topic.js';

export const clockChange = check.oneOf('compatible', 'earlier', 'later', 'reject');
const LOCAL = { dateTime: check.text, timeZone: check.text, policy: clockChange };
const children = check.object({ waitForDeadLetters: check.flag });
const listedKey = check.matching(/^[^=]*$/, 'keys without "=", which a filter cannot express');

export const CALL = {
  /** Cancels the call, which may still take effect. */
  signal: check.signal,
};

export const REPEATABLE = {
  ...CALL,
  /** Identifies the call and its retries. The default is a random id. */
  requestId: check.id,
};

export const CHANGE = {
  ...REPEATABLE,
  /** The call fails with a `VersionMismatchError` unless the trigger has this generation. */
  expectedGeneration: check.generation,
};

export const WHEN = {
  /** The due time. Give either this or `after`. */
  at(field: string, time: Date | LocalTime) {
    if (check.kindOf(time) !== 'Object') return { at: check.moment(field, time as Date) };
    return { local: check.fields(LOCAL, time as LocalTime, ['dateTime', 'timeZone'], field) };
  },
  /** A delay with its unit, such as `30s` or `1h30m`. `0s` means now. */
  after: check.duration,
  /** Accepts an `at` more than 30 days ago, which is otherwise rejected as a mistake. */
  allowPast: check.flag,
};

export const TEMPLATE = {
  /** Text or bytes, up to 64 KiB. Give either this or `json`. */
  payload: check.bytes,
  json: check.json,
  labels: check.labels,
  shardKey: check.text,
  priority: check.oneOf('high', 'normal', 'low'),
  /** Omitted fields use the topic's policy. */
  retry: check.object({
    maxAttempts: check.whole(1, 100),
    initialBackoff: check.duration,
    maxBackoff: check.duration,
    multiplierPercent: check.whole(100, 1000),
    jitterPercent: check.whole(0, 100),
  }),
};

export const CONTENT = {
  ...TEMPLATE,
  /** A trigger that would start later than this becomes a dead letter. */
  skipWhenLaterThan: check.duration,
  /** The W3C trace context that each delivery carries. */
  traceparent: check.text,
};

export const SCHEDULE = {
  /** Makes the call idempotent. The default is a random id, with the tag of a link. */
  id: check.id,
  ...WHEN,
  ...CONTENT,
  /**
   * The rule for an id that is taken. With the default, `same`, other content is an `AlreadyExistsError`. A trigger
   * that was stopped, or that has run and is asked for at a future time, is an `AlreadyEndedError`, or an
   * `AlreadyFiredError` while it runs or retries.
   */
  ifExists: check.oneOf('same', 'keep', 'replace', 'restart'),
  /** Identifies the retries of a `replace` or a `restart`. */
  requestId: check.id,
  /** One id, or up to 32, of triggers that must complete first. All linked ids must have the same tag in braces. */
  dependsOn: check.list(check.id),
  ignoreFailedDependencies: check.flag,
  /** The id of a trigger with `children`, which then waits for this one. */
  parent: check.id,
  /** The trigger fires after `closeChildren`, when all its children have ended. */
  children: (field: string, value: boolean | { waitForDeadLetters?: boolean }) =>
    value === false ? undefined : children(field, value === true ? {} : value),
  /** Triggers with one `key` start in order, `limit` (1) at a time. If `strict`, a dead letter keeps its slot. */
  concurrency: check.object({ key: check.id, limit: check.whole(1, 100), strict: check.flag }, 'key'),
};

export const DEBOUNCE = {
  id: check.id,
  /** The trigger is due this long after the newest call. */
  quiet: check.duration,
  /** The trigger is due at most this long after the first call. The default is ten times `quiet`. */
  maxWait: check.duration,
  ...CONTENT,
  ...REPEATABLE,
};

export const TRANSACT = { ...REPEATABLE, traceparent: check.text };
export const WAIT = { ...CALL, timeout: check.milliseconds };
export const PAGES = { ...CALL, pageSize: check.whole(1, 1000) };

export const GET = {
  ...CALL,
  /** Adds a trigger's `history`, and the content that it has kept after its end. */
  withHistory: check.flag,
};

export const LIST = {
  ...PAGES,
  topic: topicName,
  state: check.list(check.oneOf('scheduled', 'fired', 'completed', 'dead_lettered', 'cancelled', 'aborted')),
  labels: (field: string, labels: Labels) =>
    Object.entries(check.labels(field, labels)).map(([key, value]) => `${listedKey(field, key)}=${value}`),
  dueFrom: check.moment,
  /** Exclusive. */
  dueTo: check.moment,
  /** True selects the triggers that their links keep from firing. False is no condition. */
  blocked: check.flag,
  /** As for `get`. A search by label without `state` implies it. */
  withHistory: check.flag,
  /** Selects the triggers that a worker holds now, in order of time. It implies `withHistory`. */
  running: check.flag,
  /** Selects the triggers that have failed or were snoozed, and will run again, in order of time. */
  retrying: check.flag,
  /** Orders by time, with the latest first. */
  newestFirst: check.flag,
  /** Is called between pages. A list with history in order of time passes the time that it has reached. */
  onProgress: check.that<(reached: Date | undefined) => unknown>('a function', (one) => typeof one === 'function'),
};

/** A topic with a payload type needs `json` of that type. */
export type PayloadOf<Payload> = unknown extends Payload ? object : { json: NoInfer<Payload>; payload?: undefined };
type Of<Payload, Output> = { topic: TopicOrName<Payload, Output> };

export type CallOptions = check.Given<typeof CALL>;
export type GetOptions = check.Given<typeof GET>;
export type WaitOptions = check.Given<typeof WAIT>;
export type When = check.Given<typeof WHEN>;
export type ChangeOptions = check.Given<typeof CHANGE>;
export type TransactOptions = check.Given<typeof TRANSACT>;
export type ScheduleOptions<Payload = unknown> = check.Given<typeof SCHEDULE> & PayloadOf<Payload>;
export type DebounceOptions<Payload = unknown> = check.Given<typeof DEBOUNCE, 'id' | 'quiet'> & PayloadOf<Payload>;
export type ListOptions<Payload = unknown, Output = unknown> = check.Given<typeof LIST> & Partial<Of<Payload, Output>>;
/** An item of `scheduleMany`, or a schedule of a transaction. */
export type Schedule<Payload = unknown, Output = unknown> = Of<Payload, Output> & ScheduleOptions<Payload>;
type Target = { id: string } & Pick<ChangeOptions, 'expectedGeneration'>;
/** One operation of a transaction. All ids have the same tag in braces, as in `pay-{order-1}`. */
export type Operation<Payload = unknown> = { schedule: Schedule<Payload> & { id: string } }
  | { cancel: Target } | { reschedule: Target & When } | { runNow: Target };
