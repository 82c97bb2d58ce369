// Every screen in both languages: English on a desktop by day, and Korean on a phone by night. SCREENSHOTS adds the
// other width of each language. history.mjs has the lists of triggers and series, and a trigger's page.

import assert from 'node:assert/strict';

import { PHONE, api, check, inspect, signIn, urlOf, visitor } from './support.mjs';

const SCREENS = [
  'tonight', 'topic?topic=partner.webhook', 'gifts-today', 'pause?topic=points.expire', 'resume?all=yes', 'rate?topic=points.expire',
  'trigger-change?id=points-expire-0001&action=move',
  'bulk?topic=points.expire&action=later&by=30m', 'series-change?id=daily-report&action=pause',
  'dead-letters?topic=partner.webhook', 'campaigns', 'campaigns?name=screens&topic=campaign.screens',
  'calendars?id=kr-holidays',
  'attention', 'settle?id=coffee-used', 'cluster', 'audit', 'settings',
  'sales', 'sale?id=concert', 'campaign', 'sale-edit?id=welcome', 'sale-state?id=welcome&to=closed', 'import',
  'customers', 'gift?id=coffee-jiwoo', 'gift-change?id=coffee-jiwoo&action=refund', 'order?sale=concert&id=tickets-1',
  'order-reissue?sale=concert&id=tickets-1',
  'order-cancel?sale=concert&id=tickets-1&unit=1&quote=yes',
];
const ERRORS = [['trigger?id=nothing', 404], ['nothing', 404], ['triggers?from=soon', 400]];

const VIEWS = [['en', 'desktop', {}], ['ko', 'phone', { ...PHONE, colorScheme: 'dark' }]];
if (process.env.SCREENSHOTS) VIEWS.push(['ko', 'desktop', {}], ['en', 'phone', PHONE]);

await api('POST', 'triggers', { id: 'screens', topic: 'campaign.screens', when: { after: '100d' }, labels: { campaign: 'screens' } });
for (const [locale, device, options] of VIEWS) {
  await check(`every screen is accessible in ${locale} on a ${device}`, async () => {
    const stranger = await visitor({ locale, ...options });
    await stranger.goto(urlOf(''));
    await inspect(stranger, `${locale}-${device}-sign-in`);
    const page = await signIn('operator', 'header', { locale, ...options });
    for (const [screen, status] of [...SCREENS.map((it) => [it, 200]), ...ERRORS]) {
      const response = await page.goto(urlOf(screen));
      assert.equal(response.status(), status, screen);
      assert.match(response.headers()['content-security-policy'], /^default-src 'self';/);
      assert.equal(response.headers()['cache-control'], 'no-store');
      assert.equal(await page.locator('[data-failed]').count(), 0, screen);
      assert.equal(/[가-힣]/.test(await page.innerText('nav')), locale === 'ko', screen);
      await inspect(page, `${locale}-${device}-${screen}`);
    }
    await page.goto(urlOf('dead-letters?topic=partner.webhook'));
    await page.locator('[data-all]').check();
    await page.locator('.selection button').first().click();
    await page.locator('main form[method=post]').waitFor();
    await inspect(page, `${locale}-${device}-selected`);
  });
}
