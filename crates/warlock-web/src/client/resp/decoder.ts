/** Reads RESP3 from pieces of any size. */

import type { Reply } from '../values.js';

/** What a connection has received of its next reply, and where complete ones go. */
export interface Decoding {
  /** The first character of a line that is not complete, and those after it. */
  type?: string;
  line?: string;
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
    let value: Reply;
    const { bulk } = state;
    if (bulk) {
      let bytes = chunk;
      let start = index;
      index = Math.min(index + bulk.length + 2 - bulk.filled, end);
      if (index - start < bulk.length + 2) {
        bytes = bulk.bytes ??= new Uint8Array(bulk.length + 2);
        bytes.set(chunk.subarray(start, index), bulk.filled);
        bulk.filled += index - start;
        if (bulk.filled < bytes.length) return;
        start = 0;
      }
      state.bulk = undefined;
      const stop = start + bulk.length;
      if (bulk.type === '=') start += 'txt:'.length;
      let at = start;
      value = '';
      if (bulk.length <= SHORT_BYTES_MAX) {
        while (at < stop && bytes[at]! < 128) value += String.fromCharCode(bytes[at++]!);
      }
      try {
        if (at < stop) value = state.utf8.decode(bytes.subarray(start, stop));
      } catch {
        value = new Uint8Array(bytes.subarray(start, stop));
      }
      if (bulk.type === '!') {
        value = state.toError(new TextDecoder().decode(bytes.subarray(start, stop)));
      }
    } else {
      const type = state.type || String.fromCharCode(chunk[index++]!);
      let text = state.line ?? '';
      let isAscii = !text;
      for (let byte; index < end && (byte = chunk[index]!) !== 10; index += 1) {
        if (byte > 127) isAscii = false;
        if (byte !== 13) text += String.fromCharCode(byte);
      }
      if (text.length >= LINE_LENGTH_MAX) throw new Error('a line is too long');
      state.type = index === end ? type : '';
      state.line = index === end ? text : '';
      if (index++ === end) return;
      const number = type === '+' || type === '-' || text === '' ? NaN : Number(text);
      if (type === '+' || type === '-') {
        if (!isAscii) {
          text = new TextDecoder().decode(Uint8Array.from(text, (it) => it.charCodeAt(0)));
        }
        value = type === '+' ? text : state.toError(text);
      } else if (type === ':' || type === '(') {
        value = Number.isSafeInteger(number) ? number : BigInt(text);
      } else if (type === ',') {
        value = Number.isFinite(number) ? number : text;
      } else if (type === '#') {
        value = text === 't';
      } else if (type === '_' || (number === -1 && (type === '$' || type === '*'))) {
        value = null;
      } else if (number >>> 0 !== number || number > BULK_BYTES_MAX) {
        throw new Error('a line has no known type or length');
      } else if (type === '$' || type === '=' || type === '!') {
        state.bulk = { type, length: number, bytes: undefined, filled: 0 };
        continue;
      } else if (type !== '*' && type !== '>' && type !== '%' && type !== '~') {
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
        for (let at = 0; at < parent.length; at += 2) {
          pairs.push([parent.items[at]!, parent.items[at + 1]!]);
        }
        const isObject = pairs.every((pair) => typeof pair[0] === 'string');
        value = isObject ? Object.fromEntries(pairs as [string, Reply][]) : new Map(pairs);
      }
    }
  }
}
