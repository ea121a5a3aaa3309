/** Commands and replies in the JSON of the gateway. */

import { fromBase64, toBase64 } from '../../base64.js';
import { isRecord } from '../../util.js';
import { WarlockError, type Problem } from '../error.js';
import type { Operation } from '../transport.js';
import type { Reply } from '../values.js';

/** Stands for the digits of a large integer while JSON is parsed. */
const DIGITS = '\0digits';

const STRING_OR_LONG_INTEGER = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

export function encode(operation: Operation): unknown[] {
  return operation.map((it) => {
    if (typeof it === 'string') return it;
    return Array.isArray(it) ? encode(it) : { base64: toBase64(it) };
  });
}

/** Parses JSON without rounding an integer. */
export function parse(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const keep = (token: string) =>
    token.startsWith('"') || Number.isSafeInteger(Number(token))
      ? token
      : JSON.stringify({ [DIGITS]: token });
  return JSON.parse(text.replace(STRING_OR_LONG_INTEGER, keep));
}

export function decode(json: unknown): Reply {
  if (Array.isArray(json)) return json.map(decode);
  if (!isRecord(json)) return json as Reply;
  const entries = Object.entries(json);
  const [name, value] = entries.length === 1 ? entries[0]! : [];
  if (name === DIGITS) return BigInt(value as string);
  if (name === 'base64') return fromBase64(value as string);
  if (name === 'error') return WarlockError.of(value as Problem, 'executed');
  if (name === 'map') return new Map(decode(value) as [Reply, Reply][]);
  return Object.fromEntries(entries.map(([field, reply]) => [field, decode(reply)]));
}
