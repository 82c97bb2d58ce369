/** The types of responses. Their fields have the names of the HTTP API, and later servers may add fields and values. */

/** A length of time with its unit, such as `250ms`, `30s`, `1h30m` or `7d`. */
export type Duration = string;
export type State = 'scheduled' | 'fired' | 'completed' | 'dead_lettered' | 'cancelled' | 'aborted';
export type Labels = Readonly<Record<string, string>>;

/** A wall-clock time that the server resolves, such as `2030-02-14T00:00` or `음력 2030-08-15 09:00` in `Asia/Seoul`. */
export interface LocalTime {
  dateTime: string;
  timeZone: string;
  /** The rule for a time that a clock change skips or repeats. */
  policy?: 'compatible' | 'earlier' | 'later' | 'reject';
}

/** The rules for retrying a failed attempt. */
export type RetryPolicy = Partial<Record<'maxAttempts' | 'multiplierPercent' | 'jitterPercent', number>> &
  Partial<Record<'initialBackoff' | 'maxBackoff', Duration>>;

/** Grows with every delivery in a partition. Compare the epochs, the terms and the counters with `BigInt`. */
export type FencingToken = Record<'epoch' | 'term' | 'counter', string>;

/** The record of a decision about a trigger. */
export interface Receipt {
  outcome: State | 'retrying';
  generation: string;
  due: Date;
  decided: Date;
  fired?: Date;
  attempt: number;
  executor: string;
  /** After an abort: whether the work may have run. */
  execution?: 'never_delivered' | 'may_have_run';
  token?: FencingToken;
  partition: number;
  logIndex: string;
}

/** A handler's last report. `total` is 0 if it is unknown. */
export type Progress = { done: number; total: number; message: string };

/** The children of a parent. `failed` counts dead letters, and `cancelled` includes aborted children. */
export interface ChildCounts extends Record<'total' | 'pending' | 'completed' | 'failed' | 'cancelled', number> {
  closed: boolean;
}

export interface WithOutput<Output> {
  output: Uint8Array;
  outputText(): string;
  outputJson(): Output;
}

/** The result of a trigger that another one depends on. If its output is omitted, reading that throws. */
export interface Dependency<Output = unknown> extends WithOutput<Output> {
  id: string;
  /** Undefined while the dependent waits for it. */
  state?: State;
  outputOmitted: boolean;
}

/** The work of a trigger, or of each occurrence of a series. */
export interface Template<Payload = unknown> {
  topic: string;
  payload: Uint8Array;
  /** Returns the payload, read as UTF-8. */
  text(): string;
  /** Returns the payload, read as JSON. */
  json(): Payload;
  labels: Labels;
  shardKey: string;
  priority: 'high' | 'normal' | 'low';
  retry?: RetryPolicy;
  /** True if the payload or an output is omitted, because the node lacks its key. */
  unreadable: boolean;
}

export interface FailedAttempt {
  /** Counts all failures of the trigger from 1, while `attempt` restarts after a requeue. */
  number: number;
  attempt: number;
  time: Date;
  executor: string;
  error: string;
  deadLettered: boolean;
}

export interface TriggerHistory {
  /** The content that the trigger's own fields have. It is `full` until the trigger ends. */
  kept: 'none' | 'labels' | 'full';
  /** The first failure and the latest nine, oldest first. */
  failures: FailedAttempt[];
  /** The attempt that a worker has held at least `since` this time. Its handler may not have started yet. */
  running?: { attempt: number; executor: string; since: Date };
}

/** The ended triggers of a topic whose labels were not kept. */
export interface HistoryGap {
  /** Empty for all topics. */
  topic: string;
  /** Undefined if no labels are kept now either. */
  endedBefore?: Date;
}

/** A job and its state. Once it has ended, only `withHistory` returns the labels and payload that it has kept. */
export interface Trigger<Payload = unknown, Output = unknown> extends Template<Payload>, WithOutput<Output> {
  id: string;
  state: State;
  due: Date;
  generation: string;
  /** The number of failed attempts. */
  attempt: number;
  lastError: string;
  retryAt?: Date;
  localTime?: LocalTime;
  created?: Date;
  /** True if a worker holds it now. */
  delivered: boolean;
  receipt?: Receipt;
  traceparent: string;
  progress?: Progress;
  dependsOn: string[];
  dependencies: Dependency[];
  parent: string;
  childCounts?: ChildCounts;
  concurrency?: { key: string; limit: number; strict: boolean };
  /** The links that keep it from firing. */
  blocked?: { dependencies: string[]; children: boolean; keyHolders: string[] };
  /** Set only if the call asks for it. */
  history?: TriggerHistory;
}

declare const types: unique symbol;
/** Carries the types of a topic's payload and output. It exists only for the compiler. */
export type Typed<Payload, Output> = { readonly [types]?: [Payload, Output] };

export interface Rescheduled {
  due: Date;
  generation: string;
  receipt: Receipt;
  localTime?: LocalTime;
}

export interface Scheduled<Payload = unknown, Output = unknown> extends Rescheduled, Typed<Payload, Output> {
  id: string;
  /** The present state. A trigger that existed already may have run, or been cancelled. */
  state: State;
  /** True if an earlier request with this id had taken effect. */
  replayed: boolean;
  /** True if `ifExists` found a trigger with this id. */
  existed: boolean;
}

export interface Debounced extends Pick<Scheduled, 'due' | 'generation' | 'receipt' | 'replayed'> {
  triggerId: string;
  deadline: Date;
  /** The number of calls that the trigger has merged so far. */
  calls: number;
}

export interface Transacted {
  /** The result of each operation, in the one field that the operation has. */
  results: {
    schedule?: Scheduled;
    cancel?: Pick<Rescheduled, 'receipt'>;
    reschedule?: Rescheduled;
    runNow?: Pick<Rescheduled, 'generation' | 'receipt'>;
  }[];
  replayed: boolean;
}

export type Occurrence = { due: Date; localTime: string; note: string };

export interface SeriesStatus {
  state: 'active' | 'paused' | 'ended';
  version: string;
  /** The rule in words. */
  description: string;
  warnings: string[];
  next?: Occurrence;
  upcoming: Occurrence[];
  lastTriggerId: string;
}
