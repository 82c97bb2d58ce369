/** The errors with which a handler chooses its outcome. They also count as the `cause` of another error. */

import { fields } from '../checks.js';
import { brand } from '../errors.js';
import type { Duration } from '../models.js';

/** A duration, or the text of a `Retry-After`. One above 30 days makes a dead letter. An invalid one is ignored. */
type Delay = Duration | null | undefined;
const asItIs = (_field: string, value: unknown) => value;

class Delayed<Options> extends Error {
  after: Delay;
  atLeast: Delay;

  constructor(message?: string, options?: Options & { cause?: unknown }) {
    super(message, options);
    Object.assign(this, fields({ after: asItIs, atLeast: asItIs, cause: asItIs }, options ?? {}));
  }
}

/** Fails the attempt. `after` replaces the backoff, and `atLeast` can only lengthen it. */
export class Retry extends Delayed<{ after?: Delay; atLeast?: Delay }> {}
/** Runs the job again `after` a delay, or else after a second. It uses no attempt, up to 1,000 times. */
export class Snooze extends Delayed<{ after: Delay }> {}
/** Makes the trigger a dead letter at once. */
export class GiveUp extends Error {}
/** The payload cannot be decoded or fails its schema. Unlike its base class, it causes a retry after the backoff. */
export class UnreadablePayload extends GiveUp {}
/** The reason with which a delivery's `signal` is aborted. */
export class LeaseLost extends Error {}

brand({ Retry, Snooze, GiveUp, UnreadablePayload, LeaseLost });
