/** Commands and replies in the JSON of the gateway. */

import { isRecord, utf8 } from '../util.js';
import { WarlockError, type Problem } from './error.js';

/** A name or an argument of a command. */
export type Word = string | number | bigint | Uint8Array;

/**
 * Bytes that are not UTF-8 are a `Uint8Array`, and an integer beyond 2^53 is a `bigint`. A map is
 * an object, or a `Map` if its keys are not all text. An infinite score is `'inf'` or `'-inf'`.
 */
export type Reply =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | WarlockError
  | Reply[]
  | Map<Reply, Reply>
  | { [name: string]: Reply };

/** Stands for the digits of a large integer while JSON is parsed. */
const DIGITS = '\0digits';

const STRING_OR_LONG_INTEGER = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

export function encode(words: readonly Word[]): unknown[] {
  return words.map((word) => {
    if (word instanceof Uint8Array) return { base64: toBase64(word) };
    if (typeof word === 'string') return word;
    if (typeof word === 'bigint' || Number.isFinite(word)) return String(word);
    const kind = word === null ? 'null' : typeof word === 'number' ? word : typeof word;
    throw new TypeError(`an argument is a string, a finite number or a Uint8Array, not ${kind}`);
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

export function toBase64(data: Uint8Array | string): string {
  const bytes = typeof data === 'string' ? utf8(data) : data;
  let binary = '';
  for (let start = 0; start < bytes.length; start += 8192) {
    binary += String.fromCharCode(...bytes.subarray(start, start + 8192));
  }
  return btoa(binary);
}

export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));
}

/** Turns base64 into the form for URLs and subprotocols. */
export function urlSafe(text: string): string {
  return text.replace(/\+/g, '-').replace(/\//g, '_').replace(/=/g, '');
}
