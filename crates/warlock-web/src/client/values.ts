/** The arguments and replies of commands, whichever transport carries them. */

import type { WarlockError } from './error.js';

/** A name or an argument of a command. A number is sent in plain digits. */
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

/** The name and the arguments of a command, ready to be sent. */
export type Command = (string | Uint8Array)[];

const REASON_BYTES_MAX = 1024;

/** Checks the arguments, and copies those that the application could still change. */
export function toCommand(args: readonly Word[]): Command {
  if (args.length === 0) throw new TypeError('a command needs a name');
  return args.map(toArgument);
}

/** As `toCommand`, and an array among the arguments stands for its elements. */
export function toFlatCommand(args: readonly Word[]): Command {
  return toCommand(args.some(Array.isArray) ? args.flat() : args);
}

export function toArgument(arg: Word): string | Uint8Array {
  if (typeof arg === 'string') {
    if (arg.isWellFormed()) return arg;
    throw new TypeError('a string has half of a surrogate pair: pass bytes as a Uint8Array');
  }
  if (typeof arg === 'number' && Number.isFinite(arg)) return plainDigits(arg);
  if (arg instanceof Uint8Array) return new Uint8Array(arg);
  if (typeof arg === 'bigint') return String(arg);
  const kind = arg === null ? 'null' : typeof arg === 'number' ? arg : typeof arg;
  throw new TypeError(`an argument is a string, a finite number or a Uint8Array, not ${kind}`);
}

/** The start of a reason. No reason may keep a lock from being released. */
export function toReason(reason: unknown): string {
  if (reason === '') return reason;
  const bytes = new Uint8Array(REASON_BYTES_MAX);
  const { written } = new TextEncoder().encodeInto(String(reason), bytes);
  return new TextDecoder().decode(bytes.subarray(0, written));
}

/** Adds words to a command. Unlike `concat`, a loop needs no call into the runtime. */
export function append(command: Command, words: Command): Command {
  for (let index = 0; index < words.length; index += 1) command.push(words[index]!);
  return command;
}

/** An argument or a key as text. Equal bytes give equal text. */
export function toText(value: string | Uint8Array): string {
  return typeof value === 'string' ? value : new TextDecoder().decode(value);
}

/** About the bytes that a command or a transaction takes in a request. */
export function sizeOf(parts: Command | Command[]): number {
  let size = 0;
  for (let index = 0; index < parts.length; index += 1) {
    const part = parts[index]!;
    size += Array.isArray(part) ? sizeOf(part) : 8 + part.length;
  }
  return size;
}

function plainDigits(number: number): string {
  if (Number.isSafeInteger(number)) return String(number);
  if (Number.isInteger(number)) return String(BigInt(number));
  const [mantissa = '', exponent] = String(Math.abs(number)).split('e-');
  if (exponent === undefined) return String(number);
  const zeros = '0'.repeat(Number(exponent) - 1);
  return `${number < 0 ? '-' : ''}0.${zeros}${mantissa.replace('.', '')}`;
}
