// Job history: from the row of a series to its runs, a timeline, "Run again" and the running copy.

import assert from 'node:assert/strict';

import { PHONE, api, button, check, inspect, link, schedule, shows, signIn, until, urlOf, work } from './support.mjs';

const ERROR = '<img src=x> 503 from the mail provider';
const LANGUAGES = [
  ['en', {}, { all: 'All runs', runNow: 'Run now', dead: 'Dead letter', again: 'Run again', running: 'Running', missing: 'Triggers may be missing' }],
  ['ko', { ...PHONE, colorScheme: 'dark' }, { all: '모든 실행', runNow: '지금 실행', dead: '데드 레터', again: '복제해서 실행', running: '실행 중', missing: '빠진 트리거' }],
];

const hiddenTableWidth = (page) => page.locator('.scroll').evaluate((box) => box.scrollWidth - box.clientWidth);

// A search cannot tell whether this job had the label.
await api('PATCH', 'topics/forgetful', { limits: { history: 'HISTORY_LEVEL_NONE' } });
await schedule('forgetful', 1, { after: '0s' });
await until('the job without a history', () => work('forgetful'));

for (const [locale, options, words] of LANGUAGES) {
  await check(`a failed run of a series is found, explained and run again in ${locale}`, async () => {
    const series = `invoices-${locale}`;
    const topic = `invoice.${locale}`;
    await api('PATCH', `topics/${topic}`, { limits: { history: 'HISTORY_LEVEL_FULL' } });
    const trigger = { topic, payloadText: '{"month":2}', labels: { customer: '<b>42' } };
    await api('PUT', `series/${series}`, { cron: '0 9 1 7 *', timeZone: 'Asia/Seoul', trigger });
    const page = await signIn('operator', 'series', { locale, ...options });
    await link(page, `${words.runNow} ${series}`).click();
    await page.locator('main form[method=post] button').click();
    await shows(page, 'h1', 'bosingak.series.');
    const id = await page.innerText('h1');
    await until('the failure', () => work(topic, { fail: { error: ERROR } }));
    await page.goto(urlOf('series'));
    await shows(page, `tr:has-text("${series}")`, words.dead);
    await inspect(page, `${locale}-history-series`);
    assert.equal(await hiddenTableWidth(page), 0);

    await api('POST', `dead-letters/${encodeURIComponent(id)}/requeue`, {});
    await until('the success', () => work(topic));
    await link(page, series).click();
    await shows(page, 'tbody', ERROR);
    await inspect(page, `${locale}-history-results`);
    await link(page, words.all).click();
    await shows(page, 'tbody', 'customer=<b>42');
    await shows(page, 'section .notice', words.missing);
    await inspect(page, `${locale}-history-runs`);
    await link(page, id).click();
    await shows(page, 'tbody', ERROR);
    await inspect(page, `${locale}-history-timeline`);

    await link(page, words.again).click();
    await button(page, words.again).waitFor();
    await inspect(page, `${locale}-history-run-again`);
    await button(page, words.again).dblclick();
    await shows(page, 'h1', `{${series}}-again-`);
    const { deliveries } = await api('POST', 'work/poll', { executor: 'mailer-7', topics: [topic], max: 10, wait: '10s' });
    assert.equal(deliveries.length, 1);
    await page.goto(urlOf(`triggers?topic=${topic}&state=RUNNING`));
    await shows(page, 'tbody tr', new RegExp(`${words.running}.*mailer-7`));
    await inspect(page, `${locale}-history-running`);
    assert.equal(await hiddenTableWidth(page), 0);

    // The virtual clock does not advance while an executor holds work.
    const [{ id: copy, generation, attempt, token }] = deliveries;
    await api('POST', 'work/complete', { executor: 'mailer-7', outcomes: [{ id: copy, generation, attempt, token, success: {} }] });
  });
}
