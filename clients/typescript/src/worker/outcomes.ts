/** Decides the outcome of an attempt, and logs a failed one. */

import { type Logger, parseDuration, seconds } from '../checks.js';
import { safely } from '../errors.js';
import { deciding, describe, isSignal } from './causes.js';
import type { Lease, Outcome } from './lease.js';
import { GiveUp, LeaseLost, Retry, Snooze, UnreadablePayload } from './signals.js';

/** The protocol cannot carry every number. The server rejects far shorter delays, so this limit changes no outcome. */
const DELAY_MAX_MS = 36_500 * 86_400_000;
const SNOOZE_DEFAULT_MS = 1000;
/** An earlier kind prevails over a later one. */
const KINDS = [GiveUp, Retry, Snooze];

/** During a deployment, another instance may be able to read a payload that this one cannot. */
function kindOf(error: unknown) {
  return error instanceof UnreadablePayload ? Retry : KINDS.find((kind) => error instanceof kind);
}

/** Returns whether an error of a handler snoozes its job. A snooze does not hide another error of its group. */
export function isSnooze(error: unknown): boolean {
  const errors = deciding(error);
  return errors.length > 0 && errors.every((one) => one instanceof Snooze);
}

/** Returns the outcome of a handler that has returned or thrown. It never throws, because that would lose the lease. */
export function outcomeOf(lease: Lease, thrown: { error: unknown } | undefined, log: Logger): Outcome {
  if (!thrown && !lease.loss) return { success: { output: lease.outputBase64 } };
  const attempt = `attempt ${lease.name.attempt} of ${lease.name.id}`;
  if (lease.loss?.isInterrupted) {
    // The interruption may have caused the error, so not even GiveUp counts.
    const reason = `interrupted: ${lease.loss.reason}`;
    log.warn(`${attempt} was ${reason}`);
    return { snooze: { reason, after: seconds(1), cause: 'SNOOZE_CAUSE_INTERRUPTED' } };
  }
  const error = thrown ? thrown.error : lease.lostError();
  const warn = (effect: string) => log.warn(`${attempt} has a delay that is ${effect}`);
  const errors = deciding(error);
  const signals = KINDS.map((kind) => errors.filter((one) => kindOf(one) === kind)).find((all) => all[0]);
  // Among signals of one kind, the longest delay prevails.
  const [request] = (signals ?? []).map((one) => requestOf(one, warn)).sort((a, b) => b.delayMs - a.delayMs);
  const { signal = error, delayMs = 0, isExact = false } = request ?? {};
  const text = describe(error, signal);
  if (isSnooze(error)) return { snooze: { reason: text, after: seconds(delayMs) } };
  const isExpected = isSignal(error) || error instanceof LeaseLost;
  const frames = isExpected ? '' : safely(() => (error as Error).stack?.match(/\n +at .*/g)?.join(''));
  log[isExpected ? 'warn' : 'error'](`${attempt} failed: ${text}${frames ?? ''}`);
  if (kindOf(signal) === GiveUp) return { fail: { error: text } };
  return { retry: { error: text, retryAfter: seconds(delayMs), atLeast: !isExact } };
}

/** Returns the delay that a signal asks for, and whether it replaces the backoff. */
function requestOf(signal: unknown, warn: (effect: string) => void) {
  const [after, atLeast] = (['after', 'atLeast'] as const).map((name) => {
    const given: unknown = safely(() => (signal as Retry)[name]) ?? undefined;
    const [, sign, text = ''] = (typeof given === 'string' && /^(-?)(.*)$/.exec(given.trim())) || [];
    const untilDate = text.endsWith(' GMT') ? `${Math.max(Date.parse(text) - Date.now(), 0)}ms` : undefined;
    const ms = parseDuration(untilDate ?? text) ?? parseDuration(`${text}s`);
    if (ms === undefined && given !== undefined) warn('ignored: expected text with a unit, such as "5m"');
    return ms && (sign ? 0 : Math.min(Math.max(ms, 1), DELAY_MAX_MS));
  });
  const snoozeMs = signal instanceof Snooze ? Math.max(after ?? atLeast ?? SNOOZE_DEFAULT_MS, 1) : 0;
  return { signal, delayMs: snoozeMs || Math.max(after ?? 0, atLeast ?? 0), isExact: !snoozeMs && Boolean(after) };
}
