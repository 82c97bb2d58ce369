/** The parts that a client shares with its groups of calls, and with its workers. */

import { randomUUID } from 'node:crypto';

import { fields as checked, type Logger } from './checks.js';
import type { Call, Interceptor } from './interceptor.js';
import type { HistoryGap, Receipt } from './models.js';
import { type CallOptions, CHANGE, type ChangeOptions } from './options.js';
import { segment } from './requests.js';
import { type Json, read } from './responses.js';
import type { Transport } from './transport.js';

/** The fields of a page beside its items. */
export type Page = { nextPageToken: string; coverage?: { reached?: Date; gaps: HistoryGap[]; newLeader: boolean } };

export class Calls {
  constructor(public transport: Transport, readonly log: Logger, readonly interceptors: readonly Interceptor[]) {}

  /** Runs `work` within this hook of all interceptors. */
  intercept<T>(hook: keyof Interceptor, subject: Call | object, work: () => Promise<T>): Promise<T> {
    type Hook = (subject: object, proceed: () => Promise<T>) => Promise<T>;
    return this.interceptors.reduceRight((next, one) => (one[hook] as Hook)?.bind(one, subject, next) ?? next, work)();
  }

  /** Makes a call of one request, and converts its response. The other fields are its body, or its query. */
  send<T>(call: Call, method: string, path: string, given: Json & ChangeOptions): Promise<T> {
    const { signal, requestId, ...fields } = given;
    return this.intercept('call', call, async () => {
      if (['schedule', 'debounce', 'transact'].includes(call.operation)) fields.traceparent ||= call.traceparent;
      const content = method === 'POST' || method === 'PUT' ? { body: fields } : { query: fields };
      return read<T>(await this.transport.call({ method, path, requestId, signal, ...content }));
    });
  }

  /** Changes one trigger. `path` is its collection and the verb, as in `triggers/cancel`. */
  change<T>(operation: string, path: string, id: string, fields: Json & ChangeOptions): Promise<T> {
    const own = path.replace('/', `/${segment(id)}/`);
    return this.send({ operation, id }, 'POST', own, { requestId: randomUUID(), ...fields });
  }

  /** Makes a change that has no options of its own, and returns its receipt. */
  async receipt(operation: string, path: string, id: string, options: ChangeOptions): Promise<Receipt> {
    return (await this.change<{ receipt: Receipt }>(operation, path, id, checked(CHANGE, options))).receipt;
  }

  /** Iterates over the field `items` of all pages of a list. An empty page may still have a next one. */
  async *list<T>(
    path: string, items: string, { signal, ...query }: Json & CallOptions, afterPage?: (page: Page) => Promise<void>,
  ): AsyncGenerator<T, void> {
    do {
      const page = read<Page & Json>(await this.transport.call({ method: 'GET', path, query, signal }));
      yield* page[items] as T[];
      await afterPage?.(page);
      query.pageToken = page.nextPageToken;
    } while (query.pageToken);
  }
}
