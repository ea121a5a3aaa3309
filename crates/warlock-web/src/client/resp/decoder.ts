/** Reads RESP3 from pieces of any size. */

import type { Reply } from '../values.js';

/** What a connection has received of its next reply, and where complete ones go. */
export interface Decoding {
  /** The start of a line. */
  line?: number[] | undefined;
  /** The string whose bytes come next. `bytes` collects its pieces, with its line end. */
  bulk?:
    { type: string; length: number; bytes: Uint8Array | undefined; filled: number } | undefined;
  /** The arrays and maps that are not complete, the innermost last. */
  open: { type: string; length: number; items: Reply[] }[];
  /** A decoder of UTF-8 that throws, and keeps a byte order mark. */
  utf8: TextDecoder;
  toError(text: string): Reply;
  onReply(reply: Reply): void;
  onPush(message: Reply[]): void;
}

/**
 * Reads the first `end` bytes of `chunk`, and keeps no reference to them. Throws if they are not
 * RESP3. The standby thread runs this function's source.
 */
export function decodeResp(state: Decoding, chunk: Uint8Array, end = chunk.length): void {
  const LINE_LENGTH_MAX = 1024 * 1024;
  const BULK_BYTES_MAX = 1024 * 1024 * 1024;
  const DEPTH_MAX = 1024;
  /** Up to this length, a loop reads ASCII faster than a call of the decoder does. */
  const SHORT_BYTES_MAX = 12;
  for (let index = 0; index < end;) {
    const { bulk } = state;
    // The next line or string is in `bytes`, from `start` to before `stop`.
    let bytes = chunk;
    let start = index;
    let stop: number;
    let type: string;
    if (bulk) {
      index = Math.min(index + bulk.length + 2 - bulk.filled, end);
      if (index - start < bulk.length + 2) {
        bytes = bulk.bytes ??= new Uint8Array(bulk.length + 2);
        bytes.set(chunk.subarray(start, index), bulk.filled);
        bulk.filled += index - start;
        if (bulk.filled < bytes.length) return;
        start = 0;
      }
      state.bulk = undefined;
      stop = start + bulk.length;
      type = bulk.type;
      if (type === '=') start += 'txt:'.length;
    } else {
      while (index < end && chunk[index] !== 10) index += 1;
      stop = index - 1;
      if (index === end || state.line) {
        const line = (state.line ??= []);
        while (start < index) line.push(chunk[start++]!);
        if (line.length > LINE_LENGTH_MAX) throw new Error('a line is too long');
        if (index === end) return;
        state.line = undefined;
        [bytes, start, stop] = [Uint8Array.from(line), 0, line.length - 1];
      }
      index += 1;
      type = String.fromCharCode(bytes[start++]!);
    }
    let value: Reply = null;
    let text = '';
    let number = 0;
    let at = start;
    const isText = bulk !== undefined || type === '+' || type === '-';
    while (!isText && at < stop && bytes[at]! >= 48 && bytes[at]! <= 57) {
      number = 10 * number + (bytes[at++]! - 48);
    }
    if (isText || at < stop || at === start || number > Number.MAX_SAFE_INTEGER) {
      number = NaN;
      at = start;
      if (stop - start <= SHORT_BYTES_MAX) {
        while (at < stop && bytes[at]! < 128) text += String.fromCharCode(bytes[at++]!);
      }
      try {
        value = text = at < stop ? state.utf8.decode(bytes.subarray(start, stop)) : text;
      } catch {
        value = new Uint8Array(bytes.subarray(start, stop));
        if (!bulk || type === '!') value = text = new TextDecoder().decode(value);
      }
    }
    if (isText) {
      if (type === '-' || type === '!') value = state.toError(text);
    } else if (type === ':' || type === '(') {
      if (text) number = Number(text);
      value = Number.isSafeInteger(number) ? number : BigInt(text);
    } else if (type === ',') {
      if (text) number = Number(text);
      value = Number.isFinite(number) ? number : text;
    } else if (type === '#') {
      value = text === 't';
    } else if (type === '_' || (text === '-1' && (type === '$' || type === '*'))) {
      value = null;
    } else if (number <= BULK_BYTES_MAX && (type === '$' || type === '=' || type === '!')) {
      state.bulk = { type, length: number, bytes: undefined, filled: 0 };
      continue;
    } else if (!(number <= BULK_BYTES_MAX && (type === '*' || '>%~'.includes(type)))) {
      throw new Error('a line has no known type or length');
    } else if (number > 0) {
      const length = type === '%' ? 2 * number : number;
      if (state.open.push({ type, length, items: [] }) <= DEPTH_MAX) continue;
      throw new Error('a reply is nested too deeply');
    } else if (type === '>') {
      continue;
    } else {
      value = type === '%' ? {} : [];
    }
    for (;;) {
      const parent = state.open.at(-1);
      if (!parent) {
        state.onReply(value);
        break;
      }
      if (parent.items.push(value) < parent.length) break;
      state.open.pop();
      value = parent.items;
      if (parent.type === '>') {
        state.onPush(parent.items);
        break;
      } else if (parent.type === '%') {
        const pairs: [Reply, Reply][] = [];
        for (at = 0; at < parent.length; at += 2) {
          pairs.push([parent.items[at]!, parent.items[at + 1]!]);
        }
        const isObject = pairs.every((pair) => typeof pair[0] === 'string');
        value = isObject ? Object.fromEntries(pairs as [string, Reply][]) : new Map(pairs);
      }
    }
  }
}
