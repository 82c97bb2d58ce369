/** Schedules jobs on a Bosingak cluster, and runs them in a worker. */

export type { Logger } from './checks.js';
export { Client, type ClientOptions } from './client.js';
export {
  AlreadyEndedError, AlreadyExistsError, AlreadyFiredError, BatchError, BosingakError, ConfigurationError,
  ConflictError, IncompleteListError, InvalidError, NotFoundError, PermissionDeniedError, QuotaExceededError,
  UnauthenticatedError, UnavailableError, VersionMismatchError, WaitTimeoutError,
} from './errors.js';
export type { Call, Interceptor } from './interceptor.js';
export type * from './models.js';
export type {
  CallOptions, ChangeOptions, DebounceOptions, GetOptions, ListOptions, Operation, Schedule, ScheduleOptions,
  TransactOptions,
} from './options.js';
export type { Series, SeriesOptions } from './series.js';
export { type Schema, topic, type Topic } from './topic.js';
export type { Delivery } from './worker/delivery.js';
export { isSnooze } from './worker/outcomes.js';
export { GiveUp, LeaseLost, Retry, Snooze, UnreadablePayload } from './worker/signals.js';
export { type Handler, Worker, type WorkerOptions } from './worker/worker.js';
