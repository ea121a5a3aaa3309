/** Base64, as the gateway and the links of rooms use it. */

import { utf8 } from './util.js';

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
