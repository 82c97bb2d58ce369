/** Series: recurring schedules. */

import type { Calls } from './calls.js';
import * as check from './checks.js';
import { invalid } from './errors.js';
import type { SeriesStatus, Template } from './models.js';
import { CALL, type CallOptions, clockChange, PAGES, type PayloadOf, TEMPLATE } from './options.js';
import { segment, withContent } from './requests.js';
import type { Json } from './responses.js';
import { topicName, type TopicOrName } from './topic.js';

const SETTINGS = {
  cron: check.text,
  cronDialect: check.oneOf('unix', 'spring', 'quartz'),
  every: check.duration,
  rrule: check.text,
  timeZone: check.text,
  /** The local time from which the rule counts, such as `2030-03-01T09:00`. */
  start: check.text,
  clockChange,
  /** The policy for occurrences during an outage of the cluster or the workers. The default is `latest`. */
  missed: check.oneOf('latest', 'none', 'all'),
  /** The policy for occurrences that are due while a worker runs the previous job. The default is `skip`. */
  overlap: check.oneOf('skip', 'buffer_one', 'allow'),
  /** The ids of calendars with days off, such as `kr-holidays`. */
  calendars: check.list(check.id),
  dayOff: check.oneOf('skip', 'next', 'previous'),
  weekend: check.text,
};
const PUT = { ...SETTINGS, ...TEMPLATE, ...CALL, expectedVersion: check.generation, traceparent: check.text };

/** The rule of a series is one of `cron`, `every` and `rrule`. */
export type SeriesOptions<Payload = unknown> = check.Given<typeof PUT> & PayloadOf<Payload>;
export type Series = check.Checked<typeof SETTINGS> & { id: string; trigger: Template; status: SeriesStatus };

/** The calls of `client.series`. Only `delete` with `abortPending` affects work that is already scheduled. */
export class SeriesCalls {
  /** @internal */
  constructor(private readonly calls: Calls) {}

  /** Creates or changes a series. The call is idempotent, so it can run at every deployment. */
  async put<Payload>(id: string, topic: TopicOrName<Payload>, options: SeriesOptions<Payload>): Promise<Series> {
    const { payload, labels, shardKey, priority, retry, ...settings } = withContent(check.fields(PUT, options));
    const rules = [settings.cron, settings.every, settings.rrule].filter((rule) => rule !== undefined);
    if (rules.length !== 1) throw invalid('cron', 'expected one of cron, every and rrule');
    const trigger = { topic: topicName('topic', topic), payload, labels, shardKey, priority, retry };
    return this.#send('put', 'PUT', id, { ...settings, trigger });
  }

  async get(id: string, options: CallOptions = {}): Promise<Series> {
    return this.#send('get', 'GET', id, check.fields(CALL, options));
  }

  /** Iterates over all series of the namespace. */
  list(options: check.Given<typeof PAGES> = {}): AsyncGenerator<Series, void> {
    return this.calls.list('series', 'series', check.fields(PAGES, options));
  }

  async pause(id: string, options: CallOptions = {}): Promise<Series> {
    return (await this.#send<{ series: Series }>('pause', 'POST', id, check.fields(CALL, options))).series;
  }

  /** Resumes from now. With `catchUp`, it resumes from the pause, and applies the policy `missed`. */
  async resume(id: string, options: CallOptions & { catchUp?: boolean } = {}): Promise<Series> {
    const body = check.fields({ ...CALL, catchUp: check.flag }, options);
    return (await this.#send<{ series: Series }>('resume', 'POST', id, body)).series;
  }

  /** Removes the series, if there is one. `abortPending` also aborts its unfinished work, such as retries. */
  async delete(id: string, options: CallOptions & { abortPending?: boolean } = {}): Promise<void> {
    await this.#send('delete', 'DELETE', id, check.fields({ ...CALL, abortPending: check.flag }, options));
  }

  #send<T>(verb: string, method: string, id: string, fields: Json): Promise<T> {
    if (id === 'preview') throw invalid('id', 'expected another id than "preview"');
    const path = `series/${segment(id)}${method === 'POST' ? `/${verb}` : ''}`;
    return this.calls.send({ operation: `series.${verb}`, id }, method, path, fields);
  }
}
