// Buys concert tickets on the trial page: in Korean on a phone by day, and in English on a desktop by night.
//
//     node trial.mjs BASE-URL
//
// The cluster has no open sale. look.mjs lists the other requirements.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';

import { accessible, complaints, done, fits, person, shoot } from './look.mjs';

const [base] = process.argv.slice(2);
const [PHONE, NARROW, DESKTOP] = [{ width: 360, height: 740 }, { width: 320, height: 740 }, { width: 1280, height: 800 }];

async function call(method, path, body) {
  const request = { method, headers: { 'content-type': 'application/json' }, body: body && JSON.stringify(body) };
  const response = await fetch(`${base}/v1/namespaces/default/sales/sample-concert${path}`, request);
  const answer = await response.json();
  assert(response.ok, JSON.stringify(answer));
  return answer;
}

const post = (path, body) => call('POST', path, body);

async function comeIn(userId) {
  await post('/line/join', { userId });
  await post('/line/enter', { userId });
}

// Checks that all 288 seats are on the screen without scrolling. They are buttons only where they are large enough.
async function hallFits(page, name) {
  const isDesktop = page.viewportSize().width === DESKTOP.width;
  await page.locator(isDesktop ? '.plan.fitted' : '.plan.overview').waitFor();
  const found = await page.evaluate(() => {
    const plan = document.querySelector('.plan').getBoundingClientRect();
    const boxes = (selector) => [...document.querySelectorAll(selector)].map((seat) => seat.getBoundingClientRect());
    const isVisible = (box) => box.left >= plan.left - 1 && box.right <= plan.right + 1 && box.bottom + scrollY <= innerHeight;
    return {
      visible: boxes('.plan .seat').filter(isVisible).length,
      buttons: boxes('.plan button').length,
      small: boxes('.plan button').filter((box) => Math.min(box.width, box.height) < 24).length,
      sideways: document.scrollingElement.scrollWidth - document.documentElement.clientWidth,
    };
  });
  assert.deepEqual(found, { visible: 288, buttons: isDesktop ? 288 : 0, small: 0, sideways: 0 }, name);
}

const WORDS = {
  ko: { taken: /이미 선택된/, limit: /한도/, changed: /변경되었습니다/, date: /^\d{4}년 .* (오후|PM) 7:30$/, won: '원' },
  en: { taken: /was faster/, limit: /more than one person/, changed: /has changed/, date: /, \d{4}.* 7:30\sPM$/, won: ' won' },
};

for (const [language, colorScheme, viewport, row] of [['ko', 'light', PHONE, 'A-3'], ['en', 'dark', DESKTOP, 'A-5']]) {
  const { context, page } = await person({ locale: language, colorScheme, viewport, timezoneId: 'America/New_York' });
  const words = WORDS[language];
  const urls = [];
  page.on('request', (request) => urls.push(request.url()));
  const look = async (step, check = fits) => {
    await page.locator(`h1#${step}`).waitFor();
    assert.equal(/[가-힣]/.test(await page.innerText('h1')), language === 'ko', step);
    await accessible(page, `${step} in ${language}`);
    for (const size of [NARROW, PHONE, DESKTOP]) {
      await page.setViewportSize(size);
      await check(page, `${step} in ${language} at ${size.width} px`);
      if (size !== NARROW) await shoot(page, `trial-${step}-${language}-${size.width}`);
    }
    await page.setViewportSize(viewport);
  };
  const sums = async (...names) => {
    const texts = await Promise.all(names.map((name) => page.innerText(`#fact-${name}`)));
    return texts.map((text) => text.replace(words.won, ''));
  };
  await page.goto(`${base}/try`);
  if (language === 'ko') await page.tap('#sample');
  await page.fill('#user', '민지');
  await page.tap('#join');
  await page.getByRole('alert').getByText(/id/i).waitFor();
  await page.fill('#user', `minji-${language}`);
  await look('title');

  await comeIn('first');
  await comeIn('second');
  await page.tap('#join');
  await page.locator('h1#waiting').waitFor();
  await page.reload();
  await look('waiting');
  assert.equal(await page.innerText('.large'), '1');
  await post('/line/leave', { userId: 'first' });
  await page.reload();

  if (viewport === PHONE) {
    // A tap on the overview zooms in on that part of the hall, and chooses no seat.
    await page.tap(`.overview #seat-${row}-21`);
    const { x, width, height } = await page.locator(`.zoomed #seat-${row}-21.free`).boundingBox();
    assert(x > 0 && x + width < PHONE.width && Math.min(width, height) >= 44, `seat at ${x}, ${width} px wide`);
  }
  const seat = (number) => `#seat-${row}-${number}`;
  const choose = async (number) => {
    await page.tap(seat(number));
    await page.locator(`${seat(number)}[aria-pressed=true]`).waitFor();
  };
  await choose(18);
  await post('/orders', { id: `order-${language}`, itemId: 'evening', userId: 'second', seats: [`${row}-18`] });
  await page.getByText(words.taken).waitFor();
  const numbers = [19, 20, 21, 22, 23, 24];
  for (const number of numbers) await choose(number);
  if (viewport === PHONE) {
    await shoot(page, 'trial-zoomed-ko-360');
    await accessible(page, 'the zoomed hall');
  }
  await page.tap(seat(17));
  await page.getByText(words.limit).waitFor();
  if (viewport === PHONE) await page.tap('#zoom');
  await look('choose', hallFits);

  await page.tap('#order');
  await page.tap('#charge');
  await page.locator('#payNow').waitFor();
  await page.reload();
  const left = await page.innerText('#countdown');
  assert.match(left, /^4:\d\d$/);
  await look('pay');
  await page.waitForFunction((before) => document.getElementById('countdown').textContent < before, left);
  await page.tap('#payNow');

  await look('done');
  const orderId = await page.evaluate(() => JSON.parse(sessionStorage.getItem('trial')).order);
  const codes = (await call('GET', `/orders/${orderId}`)).vouchers.map(({ code }) => code);
  assert.deepEqual(await page.locator('.large').allInnerTexts(), numbers.map((number) => `${row}-${number}`));
  assert.deepEqual((await page.locator('.code').allInnerTexts()).map((code) => code.replaceAll(' ', '')), codes);
  const ticket = page.locator('.ticket').last();
  assert.equal(await ticket.locator('h2').innerText(), '제야의 종 콘서트');
  assert.match(await ticket.locator('.date').innerText(), words.date);
  const scanner = ['--quiet', '--nodbus', '--raw', '-Sdisable', '-Sqrcode.enable', 'png:-'];
  assert.equal(execFileSync('zbarimg', scanner, { input: await ticket.screenshot() }).toString().trim(), codes.at(-1));
  assert.deepEqual(urls.filter((url) => codes.some((code) => url.includes(code))), []);

  await page.tap('#cancel');
  await look('confirm');
  assert.deepEqual(await sums('paid', 'fee', 'refund'), ['330,000', '24,000', '306,000']);
  // The second click of a double click does not confirm.
  await page.dispatchEvent('#cancelAndRefund', 'click', { detail: 2 });
  await page.tap('#keep');
  await page.locator('h1#done').waitFor();
  if (language === 'en') {
    await page.tap('#cancel');
    await page.locator('h1#confirm').waitFor();
    await post(`/orders/${orderId}/refund`, { amountWon: 30_000, reason: 'a blocked view', requestId: 'view' });
    await page.tap('#cancelAndRefund');
    await page.getByText(words.changed).waitFor();
    await page.getByText('Cancel and refund 300,000 won').tap();
    await look('cancelled');
    assert.deepEqual(await sums('refund'), ['330,000']);
  }
  await context.close();
}

assert.deepEqual(complaints, []);
await done();
console.log('every page, every check');
