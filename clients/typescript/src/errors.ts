/** The errors with which calls fail. */

import type { HistoryGap, Receipt, Scheduled, Trigger } from './models.js';
import { read } from './responses.js';

/** An error response in the format `application/problem+json`. */
export interface Problem {
  detail?: string;
  status?: number;
  reason?: string;
  errors?: { field: string; expected: string }[];
  metadata?: Record<string, string>;
  receipt?: unknown;
  retryAfter?: string;
}

/** The base class of all errors of calls. A call that its `signal` has cancelled throws the signal's reason instead. */
export class BosingakError extends Error {
  /** One of the server's fixed reasons, such as `ALREADY_FIRED`. Empty if no node has answered. */
  readonly reason: string;
  /** The HTTP status, or 0. */
  readonly status: number;
  /** The expected value of each invalid field, by its name. */
  readonly fields: Readonly<Record<string, string>>;
  readonly metadata: Readonly<Record<string, string>>;
  /** The earlier decision about the trigger, if that has caused the error. */
  readonly receipt: Receipt | undefined;
  /** The time after which the same request may succeed, or 0. */
  readonly retryAfterMs: number;

  constructor(message: string, problem: Problem = {}, options?: { cause?: unknown }) {
    super(message, options);
    this.reason = problem.reason ?? '';
    this.status = problem.status ?? 0;
    this.fields = Object.fromEntries((problem.errors ?? []).map(({ field, expected }) => [field, expected]));
    this.metadata = problem.metadata ?? {};
    this.receipt = read(problem.receipt ?? undefined);
    this.retryAfterMs = parseFloat(problem.retryAfter ?? '') * 1000 || 0;
  }
}

/** An address, an API key, an access file or a certificate cannot be used. */
export class ConfigurationError extends BosingakError {}
/** An argument is invalid. `fields` names it. */
export class InvalidError extends BosingakError {}
/** The API key is missing or unknown. */
export class UnauthenticatedError extends BosingakError {}
/** The key's role, namespaces or topics do not allow the call. */
export class PermissionDeniedError extends BosingakError {}
/** No record has this id. */
export class NotFoundError extends BosingakError {}
/** The current state of the record does not allow the call. */
export class ConflictError extends BosingakError {}
/** A record with this id and different content exists. */
export class AlreadyExistsError extends ConflictError {}
/** Too late: the trigger has fired. */
export class AlreadyFiredError extends ConflictError {}
/** Too late: the trigger has ended. */
export class AlreadyEndedError extends ConflictError {}
/** The record has changed since the expected generation or version. */
export class VersionMismatchError extends ConflictError {}
/** The namespace has reached its quota of pending triggers. */
export class QuotaExceededError extends BosingakError {}

/** No try has succeeded within the client's timeout. */
export class UnavailableError extends BosingakError {
  /** True if one of the tries may have taken effect. */
  outcomeUnknown = false;
  /** Pass it as `requestId` to repeat the call safely, or as `id` for a schedule that neither replaces nor restarts. */
  requestId: string | undefined;
}

/** The timeout of `wait` has passed. The trigger is not affected. */
export class WaitTimeoutError extends BosingakError {
  /** Its last known state. */
  trigger: Trigger | undefined;
}

/** At least one item of a batch has failed. The other items have taken effect. The `cause` is the first error. */
export class BatchError extends BosingakError {
  /** The result or the error of each item, in the order of the items. */
  declare readonly results: readonly (Scheduled | BosingakError)[];

  constructor(results: readonly (Scheduled | BosingakError)[]) {
    const errors = results.filter((result) => result instanceof BosingakError);
    const index = results.findIndex((result) => result instanceof BosingakError);
    const message = `${errors.length} of ${results.length} items failed, first item ${index}: ${errors[0]?.message}`;
    super(message, {}, { cause: errors[0] });
    // Loggers print the enumerable properties of an error, and a batch may have thousands of results.
    Object.defineProperty(this, 'results', { value: results, enumerable: false });
  }
}

/** A list has yielded all the triggers that it found, but others may match. */
export class IncompleteListError extends BosingakError {
  /**
   * @param gaps The ended triggers that a label cannot find.
   * @param newLeader True if a partition has a new leader, which may not know all running triggers yet.
   */
  constructor(readonly gaps: HistoryGap[], readonly newLeader: boolean) {
    const topics = gaps.map(({ topic }) => topic || 'all topics').join(', ');
    super(`more triggers may match: ${topics ? `history is missing for ${topics}` : 'a partition has a new leader'}`);
  }
}

/** Returns the result of `work`, or undefined if it throws. */
export function safely<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** Names classes of errors despite a minifier, and lets `instanceof` accept those of another copy of the package. */
export function brand(classes: Record<string, { prototype: Error }>): void {
  for (const [name, type] of Object.entries(classes)) {
    const mark = Symbol.for(`bosingak.${name}`);
    Object.defineProperty(type.prototype, 'name', { value: name, writable: true, configurable: true });
    Object.defineProperty(type.prototype, mark, { value: true });
    Object.defineProperty(type, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        // An application's subclass inherits this method, and has no mark. A thrown proxy can throw when it is read.
        if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
        return safely(() => mark in Object(value)) ?? false;
      },
    });
  }
}

brand({
  BosingakError, ConfigurationError, InvalidError, UnauthenticatedError, PermissionDeniedError, NotFoundError,
  ConflictError, AlreadyExistsError, AlreadyFiredError, AlreadyEndedError, VersionMismatchError, QuotaExceededError,
  UnavailableError, WaitTimeoutError, BatchError, IncompleteListError,
});

/** The class for a reason, or else for a status. */
const CLASS_OF: Record<string, typeof BosingakError> = {
  NOT_FOUND: NotFoundError, ALREADY_EXISTS: AlreadyExistsError, ALREADY_FIRED: AlreadyFiredError,
  ALREADY_ENDED: AlreadyEndedError, VERSION_MISMATCH: VersionMismatchError,
  400: InvalidError, 401: UnauthenticatedError, 403: PermissionDeniedError, 409: ConflictError, 413: InvalidError,
  408: UnavailableError, 429: UnavailableError, 502: UnavailableError, 503: UnavailableError, 504: UnavailableError,
};

export function ofProblem(problem: Problem): BosingakError {
  // Only the rate quota has a delay.
  const isFull = problem.reason === 'QUOTA_EXCEEDED' && problem.retryAfter === undefined;
  const type = isFull ? QuotaExceededError : (CLASS_OF[problem.reason ?? ''] ?? CLASS_OF[problem.status ?? 0]);
  const error = new (type ?? BosingakError)(problem.detail ?? `HTTP ${problem.status}`, problem);
  // An error without a reason comes from a proxy, which may have forwarded the request.
  if (error instanceof UnavailableError) error.outcomeUnknown = ['', 'OUTCOME_UNKNOWN'].includes(error.reason);
  return error;
}

/** Returns whether the same request may succeed later. */
export function isTransient(error: unknown): boolean {
  return error instanceof UnavailableError || (error instanceof BosingakError && error.status >= 500);
}

/** Returns whether a node has rejected the request permanently. The responses of a proxy have no reason. */
export function isRejection(error: unknown): boolean {
  return error instanceof BosingakError && error.reason !== '' && !isTransient(error);
}

/** Returns the error for an argument that is rejected before a request is sent. */
export function invalid(field: string, expected: string): InvalidError {
  return new InvalidError(`${field}: ${expected}`, { reason: 'INVALID_FIELD', errors: [{ field, expected }] });
}
