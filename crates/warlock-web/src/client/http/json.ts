/** Commands and replies in the JSON of the gateway. */

import { isRecord } from '../../util.js';
import { WarlockError, type Problem } from '../error.js';
import type { Operation } from '../transport.js';
import type { Reply } from '../values.js';

export function encode(operation: Operation): unknown[] {
  return operation.map((it) => {
    if (typeof it === 'string') return it;
    return Array.isArray(it) ? encode(it) : { base64: it.toBase64() };
  });
}

/** Parses JSON without rounding an integer. A reviver is slow, so most texts get none. */
export function parse(text: string): unknown {
  return JSON.parse(text, /\d{16}/.test(text) ? keepDigits : undefined);
}

function keepDigits(_name: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? '';
  const isRounded = typeof value === 'number' && !Number.isSafeInteger(value);
  return isRounded && /^-?\d+$/.test(source) ? BigInt(source) : value;
}

export function decode(json: unknown): Reply {
  if (Array.isArray(json)) return json.map(decode);
  if (!isRecord(json)) return json as Reply;
  const entries = Object.entries(json);
  const [name, value] = entries.length === 1 ? entries[0]! : [];
  if (name === 'base64') return Uint8Array.fromBase64(value as string);
  if (name === 'error') return WarlockError.of(value as Problem, 'executed');
  if (name === 'map') return new Map(decode(value) as [Reply, Reply][]);
  return Object.fromEntries(entries.map(([field, reply]) => [field, decode(reply)]));
}
