/** The client, and its calls about triggers. */

import { randomUUID } from 'node:crypto';

import { ACCESS, resolve } from './access.js';
import { scheduleMany } from './batch.js';
import { Calls } from './calls.js';
import * as check from './checks.js';
import { DeadLetterCalls } from './dead-letters.js';
import { IncompleteListError } from './errors.js';
import { type Interceptor, onlyTopic } from './interceptor.js';
import type { ChildCounts, Debounced, Receipt, Rescheduled, Scheduled, Transacted, Trigger } from './models.js';
import type * as given from './options.js';
import { CALL, CHANGE, DEBOUNCE, GET, LIST, REPEATABLE, SCHEDULE, TRANSACT, WAIT, WHEN } from './options.js';
import { operation, schedule, segment, withContent, withWhen } from './requests.js';
import { SeriesCalls } from './series.js';
import { topicName, type TopicOrName } from './topic.js';
import { Transport } from './transport.js';
import { wait } from './wait.js';

const OPTIONS = {
  ...ACCESS,
  /** The default is BOSINGAK_NAMESPACE, or else `default`. */
  namespace: check.matching(/^[a-z\d-]{1,64}$/, '1 to 64 lower-case letters, digits and hyphens'),
  /** The time limit of a call, including all retries. The default is `10s`. */
  timeout(field: string, value: string) {
    const ms = check.milliseconds(field, value);
    return ms >= 1 && ms <= 86_400_000 ? ms : check.reject(field, '1ms to 24h', value);
  },
  /** The log of the client and its workers. The default is `console`. */
  logger: check.logger,
  /** The hooks around the calls of the client, and around the handlers of its workers. */
  interceptors: check.list(check.that<Interceptor>('an object', (one) => typeof one === 'object' && one !== null)),
};

/** Without `addresses` and `access`, the client reads BOSINGAK_ACCESS, BOSINGAK_ADDRESS and BOSINGAK_API_KEY_FILE. */
export type ClientOptions = check.Given<typeof OPTIONS>;

/** A client for one namespace. After a transient failure, it retries a call at other nodes, with the same ids. */
export class Client {
  readonly namespace: string;
  readonly series: SeriesCalls;
  readonly deadLetters: DeadLetterCalls;
  /** @internal */
  readonly calls: Calls;

  constructor(options: ClientOptions = {}) {
    const { namespace, timeout = 10_000, logger, interceptors = [], ...access } = check.fields(OPTIONS, options);
    this.namespace = namespace ?? OPTIONS.namespace('BOSINGAK_NAMESPACE', process.env.BOSINGAK_NAMESPACE || 'default');
    const transport = new Transport(resolve(access), this.namespace, timeout);
    this.calls = new Calls(transport, logger ?? check.logger('logger', console), interceptors);
    this.series = new SeriesCalls(this.calls);
    this.deadLetters = new DeadLetterCalls(this.calls);
  }

  /** Schedules a trigger `at` a time, or `after` a delay. With a link, the time defaults to now. */
  async schedule<Payload = unknown, Output = unknown>(
    topic: TopicOrName<Payload, Output>,
    options: given.ScheduleOptions<Payload> & given.CallOptions,
  ): Promise<Scheduled<Payload, Output>> {
    const body = schedule({ ...check.fields({ ...SCHEDULE, ...CALL }, options), topic: topicName('topic', topic) });
    const call = { operation: 'schedule', topic: body.topic, id: body.id };
    return this.calls.send(call, 'POST', 'triggers', { ...body, requestId: body.requestId ?? body.id });
  }

  /**
   * Schedules any number of triggers with few calls, and returns their results in order. Each succeeds or fails by
   * itself. If one fails, it throws a `BatchError`, whose `results` have the result or the error of each item.
   */
  async scheduleMany<Payload = unknown, Output = unknown>(
    items: Iterable<given.Schedule<Payload, Output>>,
    options: given.CallOptions = {},
  ): Promise<Scheduled<Payload, Output>[]> {
    return scheduleMany(this.calls, items, check.fields(CALL, options).signal);
  }

  /** Merges the calls with the same id into one trigger, which has the content of the newest call. */
  async debounce<Payload>(topic: TopicOrName<Payload>, options: given.DebounceOptions<Payload>): Promise<Debounced> {
    const { id, requestId = randomUUID(), ...body } = withContent(check.fields(DEBOUNCE, options, ['id', 'quiet']));
    const call = { operation: 'debounce', topic: topicName('topic', topic), id };
    return this.calls.send(call, 'POST', `debounce/${segment(id)}`, { ...body, topic: call.topic, requestId });
  }

  /** Applies up to 32 operations, or none. The error of one has its position, from 0, in `metadata.operation`. */
  async transact<Payloads extends readonly unknown[]>(
    operations: { readonly [Place in keyof Payloads]: given.Operation<Payloads[Place]> },
    options: given.TransactOptions = {},
  ): Promise<Transacted> {
    if (!Array.isArray(operations)) check.reject('operations', 'a list', operations);
    const body = { requestId: randomUUID(), ...check.fields(TRANSACT, options), operations: operations.map(operation) };
    const topic = onlyTopic(body.operations.map((one) => one.schedule));
    return this.calls.send({ operation: 'transact', topic }, 'POST', 'transact', body);
  }

  /** Returns the current state of a trigger. Throws a `NotFoundError` if there is none, or its retention is over. */
  async get<Payload, Output = unknown>(trigger: Scheduled<Payload, Output> | string, options: given.GetOptions = {}) {
    const [id, query] = [idOf(trigger), check.fields(GET, options)];
    return this.calls.send<Trigger<Payload, Output>>({ operation: 'get', id }, 'GET', `triggers/${segment(id)}`, query);
  }

  /**
   * Returns a trigger as soon as it has ended or become a dead letter, so check its `state`. The wait outlasts any
   * outage of the cluster. After a `timeout`, it throws a `WaitTimeoutError`.
   */
  async wait<Payload, Output = unknown>(trigger: Scheduled<Payload, Output> | string, options: given.WaitOptions = {}) {
    const [id, { timeout = Infinity, signal }] = [idOf(trigger), check.fields(WAIT, options)];
    const work = () => wait<Trigger<Payload, Output>>(this.calls, id, timeout, signal);
    return this.calls.intercept('call', { operation: 'wait', id }, work);
  }

  /**
   * Iterates over the triggers that match all conditions, by partition, topic, priority and due time. Labels find ended
   * triggers too, unless `state` excludes them. If the list may lack a match, it throws an `IncompleteListError` after
   * its last trigger.
   */
  list<Payload = unknown, Output = unknown>(options: given.ListOptions<Payload, Output> = {}) {
    const { labels: label, newestFirst, onProgress, ...filter } = check.fields(LIST, options);
    const query = { ...filter, label, order: newestFirst ? 'time_descending' : undefined };
    return this.calls.list<Trigger<Payload, Output>>('triggers', 'triggers', query, async (page) => {
      if (page.nextPageToken) {
        await onProgress?.(page.coverage?.reached);
      } else if (filter.withHistory || filter.running || page.coverage) {
        // A node that reports no coverage has searched the history of no topic.
        const { gaps, newLeader } = page.coverage ?? { gaps: [{ topic: '' }], newLeader: false };
        if (gaps.length > 0 || newLeader) throw new IncompleteListError(gaps, newLeader);
      }
    });
  }

  /** Cancels a trigger. Throws an `AlreadyFiredError` or an `AlreadyEndedError` when it is too late. */
  cancel(id: string, options: given.ChangeOptions = {}): Promise<Receipt> {
    return this.calls.receipt('cancel', 'triggers/cancel', id, options);
  }

  /** Changes a trigger's due time, and gives it a new generation. It fails like `cancel`. */
  async reschedule(id: string, options: given.When & given.ChangeOptions): Promise<Rescheduled> {
    const body = withWhen(check.fields({ ...WHEN, ...CHANGE }, options));
    return this.calls.change('reschedule', 'triggers/reschedule', id, body);
  }

  /** Makes a scheduled trigger due now, and gives it a new generation. It fails like `cancel`. */
  runNow(id: string, options: given.ChangeOptions = {}): Promise<Receipt> {
    return this.calls.receipt('runNow', 'triggers/run-now', id, options);
  }

  /** Stops a trigger that waits for a worker or a retry, or is running. One that has not fired is cancelled. */
  abort(id: string, options: given.ChangeOptions = {}): Promise<Receipt> {
    return this.calls.receipt('abort', 'triggers/abort', id, options);
  }

  /** Ends the wait of a trigger for its next attempt, and returns the receipt of the last failed one. */
  retryNow(id: string, options: given.ChangeOptions = {}): Promise<Receipt> {
    return this.calls.receipt('retryNow', 'triggers/retry-now', id, options);
  }

  /** Lets a parent fire once all its children have ended. Returns their counts, unless the parent has ended. */
  async closeChildren(id: string, options: given.ChangeOptions = {}): Promise<ChildCounts | undefined> {
    const [path, body] = ['triggers/close-children', check.fields(CHANGE, options)];
    return (await this.calls.change<{ childCounts?: ChildCounts }>('closeChildren', path, id, body)).childCounts;
  }

  /**
   * Makes any other call of the HTTP API, and returns its JSON unchanged. `path` is relative to the namespace, unless
   * it begins with a slash. After a try with an unknown outcome, a POST or a PATCH is repeated only with a `requestId`.
   */
  async call<Response = unknown>(
    method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE',
    path: string,
    body?: unknown,
    options: check.Given<typeof REPEATABLE> = {},
  ): Promise<Response> {
    check.oneOf('GET', 'POST', 'PUT', 'PATCH', 'DELETE')('method', method);
    check.matching(/^[!-~]+$/, 'a URL-encoded path')('path', path);
    const hasBody = method !== 'GET' && method !== 'DELETE';
    if (!hasBody && body !== undefined) check.reject('body', 'none', body);
    const text = hasBody ? check.jsonText('body', body ?? {}) : undefined;
    const checked = check.fields(REPEATABLE, options);
    const request = { method, path, body: text, ...checked, isOnce: hasBody && method !== 'PUT' && !checked.requestId };
    return this.calls.intercept('call', { operation: 'call' }, () => this.calls.transport.call(request));
  }
}

function idOf(trigger: { id: string } | string): string {
  return check.id('id', typeof trigger === 'object' ? trigger?.id : trigger);
}
