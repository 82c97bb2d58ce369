// Runs the cases of the console in order, on the shop of tests/support/rig/src/showcase at 23:55.

import { finish } from './support.mjs';

for (const cases of ['access', 'screens', 'operator', 'marketer', 'customers', 'links', 'history', 'frame']) await import(`./${cases}.mjs`);
await finish();
