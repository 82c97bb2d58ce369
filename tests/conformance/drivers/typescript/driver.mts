/** The conformance driver of the TypeScript client. tests/conformance/runner/drivers.py describes its commands. */

import { createInterface } from 'node:readline';

import * as bosingak from 'bosingak';
import type { Delivery, Dependency, Receipt, Scheduled, ScheduleOptions, Trigger } from 'bosingak';

import { act, context } from './behaviours.mjs';

// Errors are named by their class, so that the scenarios also check the classes.
const ERRORS = new Map<unknown, string>([
  [bosingak.InvalidError, 'INVALID_FIELD'],
  [bosingak.NotFoundError, 'NOT_FOUND'],
  [bosingak.AlreadyExistsError, 'ALREADY_EXISTS'],
  [bosingak.AlreadyFiredError, 'ALREADY_FIRED'],
  [bosingak.AlreadyEndedError, 'ALREADY_ENDED'],
  [bosingak.VersionMismatchError, 'VERSION_MISMATCH'],
  [bosingak.UnauthenticatedError, 'UNAUTHENTICATED'],
  [bosingak.UnavailableError, 'UNAVAILABLE'],
  [bosingak.WaitTimeoutError, 'WAIT_TIMEOUT'],
  [bosingak.IncompleteListError, 'INCOMPLETE_LIST'],
]);

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- the client checks the fields
type Command = Record<string, any>;

let client: bosingak.Client;
let worker: bosingak.Worker;
let deliveries: object[];
let release: (value?: unknown) => void;

const COMMANDS: Record<string, (command: Command) => unknown> = {
  connect({ namespace, timeout, access, addresses, api_key: apiKey }) {
    client = new bosingak.Client({ namespace, timeout: seconds(timeout), access, addresses, apiKey });
  },
  async schedule(command) {
    const { id, generation, replayed } = await client.schedule(command.topic, options(command));
    return { id, generation, replayed };
  },
  schedule_many: async ({ items }) => allScheduled(await client.scheduleMany(items.map(item))),
  async transact({ items }) {
    const { results } = await client.transact(items.map((one: Command) => ({ schedule: item(one) })));
    return allScheduled(results.map((result) => result.schedule));
  },
  close_children: async ({ id }) => ({ child_counts: await client.closeChildren(id) }),
  reschedule: ({ id, after, generation }) =>
    client.reschedule(id, { after: seconds(after), expectedGeneration: generation }),
  cancel: async ({ id, generation }) => receipt(await client.cancel(id, { expectedGeneration: generation })),
  abort: async ({ id }) => receipt(await client.abort(id)),
  get: async ({ id }) => trigger(await client.get(id)),
  async wait({ ids, timeout }) {
    const ended = await Promise.all((ids as string[]).map((id) => client.wait(id, { timeout: seconds(timeout) })));
    return { triggers: ended.map(trigger) };
  },
  async list({ topic, blocked, labels, state }) {
    const ids = [];
    for await (const found of client.list({ topic, blocked, labels, state })) ids.push(found.id);
    return { ids };
  },
  work,
  deliveries: () => ({ deliveries }),
  release: () => release(),
  stop: () => void worker.stop(),
  join: () => worker.join(),
};

function work({ topic, handler, scripts, concurrency, drain_timeout: drainTimeout }: Command): void {
  const [seen, counts] = [(deliveries = [] as object[]), new Map<string, number>()];
  const released = new Promise((resolve) => (release = resolve));
  worker = new bosingak.Worker(client, { concurrency, drainTimeout: seconds(drainTimeout) });
  for (const name of (topic as string).split(',')) {
    worker.handle(name, async (job) => {
      const earlier = counts.get(job.id) ?? 0;
      counts.set(job.id, earlier + 1);
      console.error('delivery %d of %s starts', earlier + 1, job.id);
      seen.push(delivery(job));
      try {
        await act(job, (scripts[job.id]?.[earlier] ?? handler).split(' '), released);
      } finally {
        console.error('a delivery of %s ends', job.id);
      }
    });
  }
  worker.start();
}

const seconds = (count?: number) => (count === undefined ? undefined : `${count}s`);
const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64');
const item = (command: Command) => ({ topic: command.topic, ...options(command) });

function options(command: Command): ScheduleOptions {
  const { id, after, payload, json, traceparent, parent, max_attempts: maxAttempts, concurrency_key: key } = command;
  return {
    ...{ id, json, traceparent, parent },
    after: seconds(after),
    at: command.at && new Date(command.at * 1000),
    allowPast: command.allow_past,
    ifExists: command.if_exists,
    payload: payload && Buffer.from(payload, 'base64'),
    retry: maxAttempts && { maxAttempts },
    dependsOn: command.depends_on,
    ignoreFailedDependencies: command.ignore_failed_dependencies,
    children: command.wait_for_dead_letters ? { waitForDeadLetters: true } : command.children,
    concurrency: key && { key, limit: command.concurrency_limit, strict: command.strict },
  };
}

function allScheduled(made: (Scheduled | undefined)[]) {
  return { ids: made.map((one) => one?.id), generations: made.map((one) => one?.generation) };
}

function trigger({ id, state, payload, output, progress, blocked, childCounts }: Trigger) {
  return {
    ...{ id, progress, state: state.toUpperCase(), payload: base64(payload), output: base64(output) },
    blocked: blocked && { ...blocked, key_holders: blocked.keyHolders },
    child_counts: childCounts,
  };
}

function delivery(job: Delivery) {
  const { id, attempt, generation, traceparent } = job;
  return {
    ...{ id, attempt, generation, traceparent, payload: base64(job.payload), context: context.getStore() ?? '' },
    child_counts: job.childCounts,
    dependencies: job.dependencies.map((one) => dependency(job.dependency(one.id))),
  };
}

function dependency(result: Dependency) {
  const known = { id: result.id, state: result.state?.toUpperCase() };
  try {
    return { ...known, output: base64(result.output) };
  } catch {
    return known;
  }
}

function receipt(decision?: Receipt) {
  return { receipt: decision && { outcome: decision.outcome.toUpperCase(), generation: decision.generation } };
}

function describe(error: unknown): Record<string, unknown> {
  if (!(error instanceof bosingak.BosingakError)) throw error;
  if (error instanceof bosingak.BatchError) {
    const results = error.results.map((one) => (one instanceof Error ? describe(one).error : one.id));
    return { ...describe(error.cause), results };
  }
  return {
    error: ERRORS.get(error.constructor) ?? error.reason,
    message: error.message,
    fields: Object.keys(error.fields),
    outcome_unknown: error instanceof bosingak.UnavailableError && error.outcomeUnknown,
    ...receipt(error.receipt),
  };
}

for await (const line of createInterface({ input: process.stdin })) {
  const command: Command = JSON.parse(line);
  const reply = await (async () => COMMANDS[command.op](command))().catch(describe);
  console.log(JSON.stringify(reply ?? {}));
}
