/** Turns the JSON of responses into the types of `models`, by the names of their fields. */

export type Json = Record<string, unknown>;

const DATES = new Set([
  'due', 'requestedDue', 'created', 'fired', 'decided', 'retryAt', 'deadline', 'time', 'since', 'reached',
  'endedBefore',
]);
const ENUMS = /^(state|outcome|execution|priority|policy|clockChange|cronDialect|dayOff|missed|overlap|kept)$/;
const ENUM_PREFIX = /^([A-Z]+_STATE|LOCAL_TIME_POLICY|CRON_DIALECT|DAY_OFF|HISTORY_LEVEL|[A-Z]+)_/;
/** The protocol's value for a jitter of 0, which would otherwise mean that it is not set. */
const NO_JITTER = 2 ** 32 - 1;

/** Parses a payload or an output. Some editors and libraries begin it with a byte order mark. */
export function jsonOf(text: string): unknown {
  if (text === '') throw new SyntaxError('no JSON: an ended trigger has no payload, and may have no output');
  return JSON.parse(text.replace(/^\uFEFF/, ''));
}

/** The methods of the objects that have a payload or an output. */
class Content {
  declare payload: Buffer;
  declare output: Buffer;
  text() { return this.payload.toString(); }
  json() { return jsonOf(this.text()); }
  outputText() { return this.output.toString(); }
  outputJson() { return jsonOf(this.outputText()); }
}

/** Converts times, enum values and bytes at any depth. Unknown fields stay as they are. */
export function read<T>(value: unknown): T {
  if (Array.isArray(value)) return value.map(read) as T;
  if (typeof value !== 'object' || value === null) return value as T;
  const result = ('payload' in value || 'output' in value ? new Content() : {}) as Json;
  for (const [name, field] of Object.entries(value as Json)) {
    if (name === 'payloadText' || name === 'outputText' || typeof result[name] === 'function') continue;
    if (!(ENUMS.test(name) && String(field).endsWith('_UNSPECIFIED'))) result[name] = readField(name, field);
  }
  const get = () => {
    throw new RangeError(`the output of ${result.id as string} is omitted because of its size; read it with get`);
  };
  return (result.outputOmitted ? Object.defineProperty(result, 'output', { get, enumerable: false }) : result) as T;
}

function readField(name: string, field: unknown): unknown {
  if (name === 'jitterPercent' && field === NO_JITTER) return 0;
  if (typeof field !== 'string') return name === 'labels' ? field : read(field);
  if (name === 'payload' || name === 'output') return Buffer.from(field, 'base64');
  if (DATES.has(name)) return new Date(field);
  return ENUMS.test(name) ? field.replace(ENUM_PREFIX, '').toLowerCase() : field;
}
