// Starts the browser of the tests, and runs axe-core in its pages.
//
// CHROMIUM is the browser's program, and BROWSER_MODULES is a directory with node_modules.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

export const modules = createRequire(join(process.env.BROWSER_MODULES, 'package.json'));
const axe = readFileSync(modules.resolve('axe-core/axe.min.js'), 'utf8');

export const browser = await modules('playwright-core').chromium.launch({
  executablePath: process.env.CHROMIUM,
  // Most pages run axe-core once, so optimizing its code takes more time than it saves.
  args: ['--js-flags=--max-lazy --no-opt --no-maglev'],
});

// Returns the accessibility violations of a page.
export async function violations(page, name) {
  if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(axe);
  const { passed, found } = await page.evaluate(async () => {
    const result = await globalThis.axe.run(document, { resultTypes: ['violations'] });
    return { passed: result.passes.length, found: result.violations };
  });
  assert(passed > 5, `${name}: only ${passed} rules of axe-core passed`);
  return found;
}
