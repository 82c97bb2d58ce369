// Every screen in both languages: English on a desktop by day, and Korean on a phone by night.

import assert from 'node:assert/strict';

import { PHONE, check, inspect, signIn, urlOf, visitor } from './support.mjs';

const SCREENS = [
  'tonight', 'gifts-today', 'pause?topic=points.expire', 'resume?all=yes', 'rate?topic=points.expire',
  'triggers?topic=partner.webhook&state=UNSPECIFIED', 'trigger?id=points-expire-0001', 'trigger-change?id=points-expire-0001&action=move',
  'bulk?topic=points.expire&action=later&by=30m', 'series', 'series-change?id=daily-report&action=pause',
  'attention', 'settle?id=coffee-used', 'cluster', 'audit', 'settings',
  'sales', 'sale?id=concert', 'campaign', 'sale-edit?id=welcome', 'sale-state?id=welcome&to=closed', 'import',
  'customers', 'gift?id=coffee-jiwoo', 'gift-change?id=coffee-jiwoo&action=refund', 'order?sale=concert&id=tickets-1',
  'order-reissue?sale=concert&id=tickets-1',
  'order-cancel?sale=concert&id=tickets-1&unit=1&quote=yes',
];
const ERRORS = [['trigger?id=nothing', 404], ['nothing', 404], ['triggers?from=soon', 400]];

for (const [locale, options] of [['en', {}], ['ko', { ...PHONE, colorScheme: 'dark' }]]) {
  await check(`every screen is accessible in ${locale}`, async () => {
    const stranger = await visitor({ locale, ...options });
    await stranger.goto(urlOf(''));
    await inspect(stranger, `${locale}-sign-in`);
    const page = await signIn('operator', 'header', { locale, ...options });
    for (const [screen, status] of [...SCREENS.map((it) => [it, 200]), ...ERRORS]) {
      const response = await page.goto(urlOf(screen));
      assert.equal(response.status(), status, screen);
      assert.match(response.headers()['content-security-policy'], /^default-src 'self';/);
      assert.equal(response.headers()['cache-control'], 'no-store');
      assert.equal(await page.locator('[data-failed]').count(), 0, screen);
      assert.equal(/[가-힣]/.test(await page.innerText('nav')), locale === 'ko', screen);
      await inspect(page, `${locale}-${screen}`);
    }
  });
}
