// One step of clients.py, in a process of its own: `typescript_jobs.cjs SIDE STEP ADDRESSES COUNT`.
//
// It prints its figures as JSON. A worker's time lasts from its start until the last completion is stored. Both sides
// keep their completed jobs, which are counted afterwards.
const { readFileSync } = require('node:fs');
const process = require('node:process');

const TOPIC = 'jobs';
const PAYLOAD = 'x'.repeat(200);
// BullMQ's guide advises 100 to 300, and it is no faster above 100.
const CONCURRENCY = 100;
// The size of Bosingak's batches.
const BULK = 1000;
const WORK_MS = 90_000;
// The number of single calls that are timed for comparison. No worker takes their jobs.
const LOOP_COUNT = 2000;

/** @typedef {Record<string, number | string>} Figures */

/** The ids of the jobs that have reached some point, and the time of the last one. */
class Tally {
  /** @type {string[]} */
  #ids = [];
  #count;
  #onFull = () => {};
  ended = 0;

  /** @param {number} count */
  constructor(count) {
    this.#count = count;
  }

  /** @param {string} id */
  add(id) {
    if (this.#ids.push(id) < this.#count) return;
    this.ended = Date.now();
    this.#onFull();
  }

  /** @returns {Promise<void>} */
  full() {
    return new Promise((resolve) => {
      this.#onFull = resolve;
      setTimeout(resolve, WORK_MS).unref();
    });
  }

  /** @param {string} what */
  check(what) {
    const [all, distinct] = [this.#ids.length, new Set(this.#ids).size];
    if (all === this.#count && distinct === all) return;
    const got = `${all} and ${distinct} different ones`;
    throw new Error(`expected each of ${this.#count} jobs to be ${what} once, got ${got}`);
  }
}

/**
 * @param {number} count
 * @param {() => Promise<void>} many schedules `count` jobs
 * @param {() => Promise<unknown>} one schedules a job that is due in an hour
 * @returns {Promise<Figures>}
 */
async function scheduleFigures(count, many, one) {
  const began = Date.now();
  await many();
  const between = Date.now();
  for (let number = 0; number < LOOP_COUNT; number++) await one();
  return {
    scheduled_per_s: (1000 * count) / (between - began),
    scheduled_in_a_loop_per_s: (1000 * LOOP_COUNT) / (Date.now() - between),
  };
}

function peakBytes() {
  // The peak of `process.resourceUsage` would include that of the parent process.
  return 1024 * Number(/VmHWM:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);
}

/** @type {(step: string, addresses: string, count: number) => Promise<Figures>} */
async function withBosingak(step, addresses, count) {
  const { Client, Worker } = require('bosingak');
  const client = new Client({ addresses: addresses.split(',') });
  if (step === 'schedule') {
    const many = async () => {
      const items = Array.from({ length: count }, () => ({ topic: TOPIC, after: '0s', json: PAYLOAD }));
      await client.scheduleMany(items);
    };
    return scheduleFigures(count, many, () => client.schedule(TOPIC, { after: '1h', json: PAYLOAD }));
  }
  const [ran, completed, began] = [new Tally(count), new Tally(count), Date.now()];
  const worker = new Worker(client, { concurrency: CONCURRENCY });
  // BullMQ decodes every payload, so this handler does too.
  worker.handle(TOPIC, async (delivery) => delivery.json() === PAYLOAD && ran.add(delivery.id)).start();
  await Promise.race([ran.full(), worker.join()]);
  await worker.stop();
  const peak = peakBytes();
  ran.check('run');
  let ended = ran.ended;
  for await (const { id, receipt } of client.list({ topic: TOPIC, state: 'completed', pageSize: 1000 })) {
    completed.add(id);
    ended = Math.max(ended, receipt.decided.getTime());
  }
  completed.check('completed');
  return { worked_per_s: (1000 * count) / (ended - began), worker_rss_bytes_max: peak };
}

/** @type {(step: string, address: string, count: number) => Promise<Figures>} */
async function withBullmq(step, address, count) {
  const { Queue, Worker } = require('bullmq');
  const [host, port] = address.split(':');
  const connection = { host, port: Number(port) };
  const queue = new Queue(TOPIC, { connection });
  await queue.waitUntilReady();
  if (step === 'schedule') {
    const many = async () => {
      for (let left = count; left > 0; left -= BULK) {
        await queue.addBulk(Array.from({ length: Math.min(left, BULK) }, () => ({ name: TOPIC, data: PAYLOAD })));
      }
    };
    // Delayed jobs in the same queue would cost the worker time.
    const later = new Queue('later', { connection });
    const figures = await scheduleFigures(count, many, () => later.add(TOPIC, PAYLOAD, { delay: 3_600_000 }));
    const { version } = require('bullmq/package.json');
    return { ...figures, version: `BullMQ ${version} on Node.js ${process.versions.node}` };
  }
  const [ran, reported, completed, began] = [new Tally(count), new Tally(count), new Tally(count), Date.now()];
  const handler = async (job) => void (job.data === PAYLOAD && ran.add(job.id));
  const worker = new Worker(TOPIC, handler, { connection, concurrency: CONCURRENCY });
  worker.on('completed', (job) => reported.add(job.id));
  await reported.full();
  await worker.close();
  const peak = peakBytes();
  ran.check('run');
  for (const id of await queue.getRanges(['completed'], 0, -1)) completed.add(id);
  completed.check('completed');
  return { worked_per_s: (1000 * count) / (reported.ended - began), worker_rss_bytes_max: peak };
}

const [side, step, addresses, count] = process.argv.slice(2);
({ bosingak: withBosingak, bullmq: withBullmq })[side](step, addresses, Number(count)).then(
  (figures) => process.stdout.write(JSON.stringify(figures), () => process.exit()),
  (error) => process.stderr.write(`${error}\n`, () => process.exit(1)),
);
