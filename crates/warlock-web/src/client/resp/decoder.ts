/** Reads RESP3 from pieces of any size. */

import type { Reply } from '../values.js';

/** What a connection has received of its next reply, and where complete ones go. */
export interface Decoding {
  /** The start of a line. */
  line?: string;
  /** The start of a string, with space for its line end. */
  bulk?: { type: string; bytes: Uint8Array; filled: number } | undefined;
  /** The arrays and maps that are not complete, the innermost last. */
  open: { type: string; length: number; items: Reply[] }[];
  /** A decoder of UTF-8 that throws, and keeps a byte order mark. */
  utf8: TextDecoder;
  toError(text: string): Reply;
  onReply(reply: Reply): void;
  onPush(message: Reply[]): void;
}

/** Throws if the bytes are not RESP3. The standby thread runs this function's source. */
export function decodeResp(state: Decoding, chunk: Uint8Array): void {
  const LINE_LENGTH_MAX = 1024 * 1024;
  const BULK_BYTES_MAX = 1024 * 1024 * 1024;
  const DEPTH_MAX = 1024;
  for (let index = 0; index < chunk.length;) {
    let value: Reply;
    if (state.bulk) {
      const bulk = state.bulk;
      const piece = chunk.subarray(index, index + bulk.bytes.length - bulk.filled);
      // For a string that is whole in this chunk, `bytes` is a view of the chunk.
      if (bulk.bytes.buffer !== chunk.buffer) bulk.bytes.set(piece, bulk.filled);
      bulk.filled += piece.length;
      index += piece.length;
      if (bulk.filled < bulk.bytes.length) return;
      state.bulk = undefined;
      const bytes = bulk.bytes.subarray(bulk.type === '=' ? 'txt:'.length : 0, -2);
      try {
        value = state.utf8.decode(bytes);
      } catch {
        value = new Uint8Array(bytes);
      }
      if (bulk.type === '!') value = state.toError(new TextDecoder().decode(bytes));
    } else {
      let line = state.line ?? '';
      while (index < chunk.length && chunk[index] !== 10)
        line += String.fromCharCode(chunk[index++]!);
      if (line.length > LINE_LENGTH_MAX) throw new Error('a line is too long');
      state.line = index === chunk.length ? line : '';
      if (index++ === chunk.length) return;
      const type = line.charAt(0);
      let text = line.slice(1, -1);
      const number = Number(text);
      if (type === '+' || type === '-') {
        if (/[^ -~]/.test(text)) {
          text = new TextDecoder().decode(Uint8Array.from(text, (it) => it.charCodeAt(0)));
        }
        value = type === '+' ? text : state.toError(text);
      } else if (type === ':' || type === '(') {
        value = Number.isSafeInteger(number) ? number : BigInt(text);
      } else if (type === ',') {
        value = Number.isFinite(number) ? number : text;
      } else if (type === '#') {
        value = text === 't';
      } else if (type === '_' || (text === '-1' && '$*'.includes(type))) {
        value = null;
      } else if (!/^[$=!*~>%]\d+\r$/.test(line) || number > BULK_BYTES_MAX) {
        throw new Error('a line has no known type or length');
      } else if ('$=!'.includes(type)) {
        const end = index + number + 2;
        const bytes = end <= chunk.length ? chunk.subarray(index, end) : new Uint8Array(number + 2);
        state.bulk = { type, bytes, filled: 0 };
        continue;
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
      const parent = state.open[state.open.length - 1];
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
