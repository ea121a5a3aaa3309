/** Writes commands as RESP, into one buffer for each write. */

import { builtin } from '../system.js';
import type { Command } from '../values.js';

/** Writes take successive parts of a buffer of this size, because a socket may still hold them. */
const BUFFER_BYTES = 16 * 1024;

/** Up to this length, a loop copies ASCII faster than a call of the encoder does. */
const SHORT_LENGTH_MAX = 128;

/** The most bytes around an argument: its type, its length and two line ends. */
const FRAME_BYTES = 24;

const utf8 = new TextEncoder();

export class Encoder {
  #bytes = new Uint8Array();
  #start = 0;
  #end = 0;

  add(command: Command): void {
    this.#addHeader(42, command.length, 0);
    for (let index = 0; index < command.length; index += 1) {
      const arg = command[index]!;
      if (typeof arg !== 'string') {
        this.#addHeader(36, arg.length, arg.length);
        this.#bytes.set(arg, this.#end);
        this.#endLine(this.#end + arg.length);
      } else if (arg.length > SHORT_LENGTH_MAX || !this.#addAscii(arg)) {
        const length = builtin('buffer').Buffer.byteLength(arg);
        this.#addHeader(36, length, length);
        utf8.encodeInto(arg, this.#bytes.subarray(this.#end));
        this.#endLine(this.#end + length);
      }
    }
  }

  /** The commands that were added since the last call. */
  take(): Uint8Array {
    const taken = this.#bytes.subarray(this.#start, this.#end);
    this.#start = this.#end;
    if (this.#bytes.length > BUFFER_BYTES) this.#moveTo(new Uint8Array());
    return taken;
  }

  /** Adds nothing and returns false if the text is not ASCII. */
  #addAscii(text: string): boolean {
    const { length } = text;
    const before = this.#end - this.#start;
    this.#addHeader(36, length, length);
    const bytes = this.#bytes;
    const start = this.#end;
    let all = 0;
    for (let index = 0; index < length; index += 1) {
      all |= bytes[start + index] = text.charCodeAt(index);
    }
    if (all < 128) this.#endLine(start + length);
    else this.#end = this.#start + before;
    return all < 128;
  }

  /** Adds the line of an array (42 is `*`) or a string (36 is `$`), with `room` for its content. */
  #addHeader(type: number, length: number, room: number): void {
    if (this.#end + room + FRAME_BYTES > this.#bytes.length) {
      const size = 2 * (this.#end - this.#start + FRAME_BYTES) + room;
      this.#moveTo(new Uint8Array(Math.max(size, BUFFER_BYTES)));
    }
    const bytes = this.#bytes;
    let last = this.#end + 1;
    for (let bound = 10; bound <= length; bound *= 10) last += 1;
    bytes[this.#end] = type;
    for (let at = last, rest = length; at > this.#end; at -= 1, rest = Math.floor(rest / 10)) {
      bytes[at] = 48 + (rest % 10);
    }
    this.#endLine(last + 1);
  }

  #endLine(at: number): void {
    this.#bytes[at] = 13;
    this.#bytes[at + 1] = 10;
    this.#end = at + 2;
  }

  #moveTo(bytes: Uint8Array<ArrayBuffer>): void {
    bytes.set(this.#bytes.subarray(this.#start, this.#end));
    this.#bytes = bytes;
    this.#end -= this.#start;
    this.#start = 0;
  }
}
