/** Topics with the types of their payloads and outputs. */

import * as check from './checks.js';
import type { Typed } from './models.js';

const NAME = check.matching(/^[\w.-]{1,64}$/, '1 to 64 letters, digits, dots, hyphens and underscores');

export type Issue = { message: string; path?: readonly (PropertyKey | { key: PropertyKey })[] | undefined };
export type Result<Value> = { value: Value; issues?: undefined } | { issues: readonly Issue[] };

/** The part of Standard Schema that a worker uses. Zod, Valibot and ArkType implement it. */
export interface Schema<Payload, Value = Payload> {
  readonly '~standard': {
    readonly types?: { readonly input: Payload } | undefined;
    readonly validate: (value: unknown) => Result<Value> | Promise<Result<Value>>;
  };
}

/** Callers schedule a `Payload`. The handler gets the `Value` that the schema makes of it. */
export interface Topic<Payload = unknown, Output = unknown, Value = Payload> extends Typed<Payload, Output> {
  readonly name: string;
  readonly schema?: Schema<Payload, Value> | undefined;
}

export type TopicOrName<Payload = unknown, Output = unknown> = Topic<Payload, Output, unknown> | string;

/** Names a topic. A worker checks each payload with `schema`, and fails the attempt if it is invalid. */
export function topic<Payload, Output = unknown, Value = Payload>(name: string, schema?: Schema<Payload, Value>) {
  if (schema !== undefined && typeof schema?.['~standard']?.validate !== 'function') {
    check.reject('schema', 'a Standard Schema, such as one of Zod', schema);
  }
  return { name: topicName('topic', name), schema } as Topic<Payload, Output, Value>;
}

export function topicName(field: string, given: TopicOrName): string {
  return NAME(field, typeof given === 'object' ? given?.name : given);
}
