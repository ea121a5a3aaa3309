// Users' bytes: in JSON, in addresses and on the screen.

import { h } from './dom.js';

/** @typedef {string | {base64: string}} Text Bytes as the gateway sends and takes them. */

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

// Controls, invisible characters and those that change the direction of the text.
const HIDDEN = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u200b\u2060\ufeff]/u;

/** @param {Text} text */
export function bytesOf(text) {
  if (typeof text === 'string') return new TextEncoder().encode(text);
  return Uint8Array.from(atob(text.base64), (letter) => letter.charCodeAt(0));
}

/**
 * @param {Uint8Array} bytes
 * @returns {Text}
 */
export function textOf(bytes) {
  const binary = () => Array.from(bytes, (byte) => String.fromCharCode(byte)).join('');
  return decode(bytes) ?? { base64: btoa(binary()) };
}

/** @param {Uint8Array} bytes */
function decode(bytes) {
  try {
    return strict.decode(bytes);
  } catch {
    return null;
  }
}

/** @param {number} number @param {number} [digits] */
const hex = (number, digits = 2) => number.toString(16).padStart(digits, '0');

/**
 * The bytes as a part of an address. Different bytes give different results.
 * @param {Text} text
 */
export function toUrl(text) {
  const encode = (/** @type {number} */ byte) => {
    const letter = String.fromCharCode(byte);
    return /[\w.:~*-]/.test(letter) ? letter : `%${hex(byte).toUpperCase()}`;
  };
  return Array.from(bytesOf(text), encode).join('');
}

/** @param {string} part */
export function fromUrl(part) {
  const decoded = part
    .split(/%([0-9a-f]{2})/i)
    .flatMap((piece, place) => (place % 2 ? [parseInt(piece, 16)] : [...bytesOf(piece)]));
  return textOf(Uint8Array.from(decoded));
}

/**
 * The characters of `text`, with a number for each byte that is not a part of one.
 * @param {Text} text
 * @returns {Array<string | number>}
 */
function characters(text) {
  if (typeof text === 'string') return [...text];
  const bytes = bytesOf(text);
  const all = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes[at];
    const length = first < 0xc0 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    const character = decode(bytes.subarray(at, at + length));
    all.push(character ?? first);
    at += character === null ? 1 : length;
  }
  return all;
}

/** @param {string | number} character */
function escapeOf(character) {
  if (typeof character === 'number') return `\\x${hex(character)}`;
  if (!HIDDEN.test(character)) return null;
  const code = character.charCodeAt(0);
  const named = { '\n': '\\n', '\r': '\\r', '\t': '\\t' }[character];
  return named ?? (code < 0x80 ? `\\x${hex(code)}` : `\\u${hex(code, 4)}`);
}

/**
 * Text nodes for users' bytes, with marked escapes for what a screen would hide or obey.
 * @param {Text} text
 * @param {{lines?: boolean, most?: number}} [options] Whether line breaks and tabs stay, and the
 *   most characters.
 */
export function shown(text, { lines = false, most = Infinity } = {}) {
  const all = characters(text);
  /** @type {Array<string | HTMLElement>} */
  const parts = [];
  let [run, isEscaped] = ['', false];
  const endRun = () => parts.push(isEscaped ? h('span.escape', null, run) : run);
  for (const character of all.slice(0, most)) {
    const stays = lines && (character === '\n' || character === '\t');
    const escape = stays ? null : escapeOf(character);
    if ((escape !== null) !== isEscaped) {
      endRun();
      [run, isEscaped] = ['', !isEscaped];
    }
    run += escape ?? character;
  }
  endRun();
  if (all.length > most) parts.push(h('span.escape', null, '\u2026'));
  return all.length > 0 ? parts : [h('span.escape', null, '(empty)')];
}

/**
 * The name of a key, lock, owner, user or client.
 * @param {Text} text
 */
export const name = (text) => h('bdi.name', null, shown(text, { most: 300 }));

/**
 * The same as a string, for titles and labels.
 * @param {Text} text
 */
export const plain = (text) =>
  characters(text)
    .slice(0, 300)
    .map((it) => escapeOf(it) ?? it)
    .join('');

/**
 * Whether an input field would give `text` back unchanged, and show all of it.
 * @param {Text} text
 * @returns {text is string}
 */
export const isEditable = (text) =>
  typeof text === 'string' && !HIDDEN.test(text.replace(/[\n\t]/g, ''));

/**
 * @param {Uint8Array} bytes
 * @param {number} offset That of the first byte.
 */
export function hexDump(bytes, offset) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const letters = row.map((it) => (it >= 32 && it < 127 ? String.fromCharCode(it) : '.'));
    const digits = row
      .map((it) => hex(it))
      .join(' ')
      .padEnd(47);
    lines.push(`${hex(offset + at, 8)}  ${digits}  ${letters.join('')}`);
  }
  return lines.join('\n');
}

/**
 * The glob pattern for a filter: the filter itself if it has `*` or `?`, and else a pattern for
 * names that have it after `start`.
 * @param {string} filter
 * @param {string} [start]
 */
export const patternOf = (filter, start = '*') =>
  /[*?]/.test(filter)
    ? filter
    : `${start}${filter.replace(/[[\]\\]/g, '\\$&')}*`.replace('**', '*');
