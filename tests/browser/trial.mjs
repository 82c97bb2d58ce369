// Buys concert tickets on the trial page, at the size of a phone, in Korean by day and in English by night.
//
//     node trial.mjs BASE-URL
//
// The cluster has no sale that is open. What else it needs is said in look.mjs.

import assert from 'node:assert/strict';

import { accessible, atEveryWidth, complaints, done, person } from './look.mjs';

const [base] = process.argv.slice(2);

async function post(path, body) {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const response = await fetch(`${base}/v1/namespaces/default/sales/sample-concert${path}`, request);
  assert(response.ok, await response.text());
}

async function comeIn(userId) {
  await post('/line/join', { userId });
  await post('/line/enter', { userId });
}

for (const [language, colorScheme, row, taken] of [['ko', 'light', 'A-1', /이미 선택된/], ['en', 'dark', 'A-2', /was faster/]]) {
  const { context, page } = await person({ locale: language, colorScheme });
  const look = async (step) => {
    await page.locator(`h1#${step}`).waitFor();
    assert.equal(/[가-힣]/.test(await page.innerText('h1')), language === 'ko', step);
    await accessible(page, `${step} in ${language}`);
    await atEveryWidth(page, `trial-${step}-${language}`);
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

  for (const seat of [1, 2, 3]) {
    await page.tap(`#seat-${row}-${seat}`);
    await page.locator(`#seat-${row}-${seat}[aria-pressed=true]`).waitFor();
  }
  await post('/orders', { id: `order-${language}`, itemId: 'evening', userId: 'second', seats: [`${row}-1`] });
  await page.getByText(taken).waitFor();
  await look('choose');
  await page.tap('#order');
  await page.tap('#charge');
  await page.locator('#payNow').waitFor();
  await look('pay');
  await page.tap('#payNow');
  await look('done');
  assert.deepEqual(await page.locator('.large').allInnerTexts(), [`${row}-2`, `${row}-3`]);
  assert.match(await page.locator('.code').first().innerText(), /^(\w{4} ){3}\S{4}$/);
  if (language === 'en') {
    await page.tap('#cancel');
    await page.getByText('Refund: 110,000 won').waitFor();
  }
  await context.close();
}

assert.deepEqual(complaints, []);
await done();
console.log('every page, every check');
