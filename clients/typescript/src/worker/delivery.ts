/** The delivery that a handler receives. */

import * as check from '../checks.js';
import { safely } from '../errors.js';
import type { ChildCounts, Dependency, Duration, FencingToken, Labels } from '../models.js';
import { jsonOf, read } from '../responses.js';
import type { Issue, Result, Schema } from '../topic.js';
import { wellFormed } from './causes.js';
import type { Lease } from './lease.js';
import { UnreadablePayload } from './signals.js';

const MESSAGE_CHARS_MAX = 200;

type Zod<Value> = { safeParseAsync?(value: unknown): Promise<{ data: Value; error?: { issues: Issue[] } }> };

/** One attempt at a trigger, counted from 1. All attempts have the same `id` and `generation`. */
export class Delivery<Payload = unknown, Output = unknown> {
  readonly id!: string;
  readonly topic!: string;
  readonly attempt!: number;
  readonly generation!: string;
  /** The same for all attempts, also after a requeue. Pass it to downstream systems. */
  readonly idempotencyKey!: string;
  readonly token!: FencingToken;
  readonly due: Date;
  /** The due time of the request, if that was in the past or links have delayed the job. */
  readonly requestedDue?: Date;
  /** The time at which the id was first scheduled. A restored cluster can reuse an idempotency key, but not this. */
  readonly created: Date;
  readonly payload: Uint8Array;
  readonly labels!: Labels;
  readonly shardKey!: string;
  /** The W3C trace context of the call that scheduled the trigger, or empty. */
  readonly traceparent!: string;
  /** It may have crashed a worker, so it runs while no other job runs in the process. */
  readonly runAlone!: boolean;
  /** The topic's limit for one attempt. */
  readonly maxRunTime?: Duration;
  readonly dependencies: readonly Dependency[];
  readonly childCounts?: ChildCounts;
  readonly #lease: Lease;
  #checked: { value: Payload } | undefined;

  /** @internal */
  constructor(lease: Lease) {
    // Only the declared fields are read, so a field of a later server hides no method.
    for (const name in this) this[name] = lease.polled[name as never];
    const { due, created, payload, dependencies = [] } = lease.polled;
    [this.due, this.created, this.payload] = [new Date(due), new Date(created), Buffer.from(payload, 'base64')];
    this.requestedDue &&= new Date(this.requestedDue);
    this.dependencies = read(dependencies);
    this.#lease = lease;
  }

  /** Is aborted when the handler should stop. If it returns after that, its trigger is not completed. */
  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  /** Returns the payload as text. Throws `UnreadablePayload` if it is not UTF-8. */
  text(): string {
    if (this.#lease.polled.payloadText === undefined) throw new UnreadablePayload('the payload is not UTF-8');
    return this.#lease.polled.payloadText;
  }

  /** Returns the payload, or the value that a schema has made of it. Throws `UnreadablePayload` if it is not JSON. */
  json(): Payload {
    if (this.#checked) return this.#checked.value;
    // The parser's message quotes the payload, which does not belong in a log.
    const value = safely(() => jsonOf(this.text()));
    if (value === undefined) throw new UnreadablePayload('the payload is not JSON');
    return value as Payload;
  }

  /** Returns the result of a trigger that this one depends on. */
  dependency<Result = unknown>(id: string): Dependency<Result> {
    const found = this.dependencies.find((one) => one.id === id);
    return (found as Dependency<Result> | undefined) ?? check.reject('id', 'the id of a dependency', id);
  }

  /** Throws `LeaseLost` if `signal` is aborted, or if no node has renewed the lease in time. */
  checkLease(): void {
    if (!this.#lease.check()) throw this.#lease.lostError();
  }

  /** Sets the progress that `get` shows. It only stores the values, and each renewal sends the newest. */
  progress(done: number, total = 0, message = ''): void {
    // A progress must fail neither its job nor the renewal of other leases.
    const whole = (number: number) => Math.min(Math.max(Math.floor(Number(number)) || 0, 0), Number.MAX_SAFE_INTEGER);
    const text = wellFormed(String(message).slice(0, MESSAGE_CHARS_MAX));
    this.#lease.progress = { done: whole(done), total: whole(total), message: text };
  }

  /** Sets the output, of at most 64 KiB, that is stored if the handler returns. The last call counts. */
  setOutput(output: string | Uint8Array): void {
    this.#lease.outputBase64 = check.bytes('output', output);
  }

  /** Like `setOutput`, for a value that is stored as JSON. */
  setJsonOutput(output: Output): void {
    this.#lease.outputBase64 = check.json('output', output);
  }

  /** @internal */
  async validate(schema: Schema<unknown, Payload> & Zod<Payload>): Promise<void> {
    // Zod's own `validate` starts an async check twice, and leaves the first rejection unhandled.
    const byZod = await schema.safeParseAsync?.(this.json()).then(({ error, data }) => error ?? { value: data });
    const result: Result<Payload> = byZod ?? (await schema['~standard'].validate(this.json()));
    if (result.issues) {
      throw new UnreadablePayload(`the payload is invalid: ${result.issues.slice(0, 5).map(issue).join('; ')}`);
    }
    this.#checked = result;
  }
}

function issue({ path = [], message }: Issue): string {
  const names = Array.from(path, (part) => String(typeof part === 'object' ? part.key : part));
  return names.length > 0 ? `${names.join('.')}: ${message}` : message;
}
