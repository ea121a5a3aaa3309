/** The link of a room, and the keys that follow from its secret. No server gets the fragment. */

import { fromBase64, toBase64, urlSafe } from '../client/words.js';
import { concat, hex, utf8 } from '../util.js';

type Bytes = Uint8Array<ArrayBuffer>;

const SECRET_BYTES = 32;
const NONCE_BYTES = 12;

export interface Invitation {
  secret: Bytes;
  /** The gateways, unless the page's own origin is one. */
  urls: string[] | undefined;
  /** The gateway whose node votes. */
  server: string | undefined;
  hasSnapshots: boolean;
}

export function newSecret(): Bytes {
  return crypto.getRandomValues(new Uint8Array(SECRET_BYTES));
}

export function linkOf({ secret, urls, server, hasSnapshots }: Invitation): string {
  const parts = new URLSearchParams({ room: urlSafe(toBase64(secret)) });
  if (urls) parts.set('via', urls.join());
  if (server) parts.set('server', server === location.origin ? '' : server);
  if (hasSnapshots) parts.set('snapshots', '1');
  return `${location.href.split('#')[0]}#${parts}`;
}

export function parseLink(link: string): Invitation {
  const text = String(link).trim();
  const parts = new URLSearchParams(text.slice(text.indexOf('#') + 1));
  const [room, server] = [parts.get('room') ?? '', parts.get('server')];
  if (!/^[\w-]{43}$/.test(room)) {
    throw new TypeError('this is no whole link of a room: copy it again, with all that follows #');
  }
  return {
    secret: fromBase64(room.replace(/-/g, '+').replace(/_/g, '/')),
    urls: parts.get('via')?.split(','),
    server: server === '' ? location.origin : (server ?? undefined),
    hasSnapshots: parts.has('snapshots'),
  };
}

/** Encrypts with AES-GCM. `purpose` keeps what was sealed for one use from serving another. */
export class Cipher {
  private constructor(private readonly key: CryptoKey) {}

  static async of(key: Bytes): Promise<Cipher> {
    const uses: KeyUsage[] = ['encrypt', 'decrypt'];
    return new Cipher(await crypto.subtle.importKey('raw', key, 'AES-GCM', false, uses));
  }

  async seal(purpose: string, plain: Bytes): Promise<Bytes> {
    const iv = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
    const algorithm = { name: 'AES-GCM', iv, additionalData: utf8(purpose) };
    return concat([iv, new Uint8Array(await crypto.subtle.encrypt(algorithm, this.key, plain))]);
  }

  /** Undefined if it was not sealed with this key. */
  async open(purpose: string, sealed: Bytes): Promise<Bytes | undefined> {
    const iv = sealed.subarray(0, NONCE_BYTES);
    const algorithm = { name: 'AES-GCM', iv, additionalData: utf8(purpose) };
    const plain = crypto.subtle.decrypt(algorithm, this.key, sealed.subarray(NONCE_BYTES));
    return plain.then((it) => new Uint8Array(it)).catch(() => undefined);
  }
}

export interface Keys {
  /** Admits to the room. A voting server gets it. */
  links: Bytes;
  /** The same key, for signals. They carry the fingerprints by which peers know each other. */
  signals: Cipher;
  /** Only tabs have it. */
  entries: Cipher;
  /** Names the room on the gateway. */
  name: string;
}

export async function keysOf(secret: Bytes): Promise<Keys> {
  if (!isSecureContext) throw new Error('a room needs a page on https:// or on localhost');
  const root = await crypto.subtle.importKey('raw', secret, 'HKDF', false, ['deriveBits']);
  const derive = async (purpose: string) => {
    const algorithm = {
      name: 'HKDF',
      hash: 'SHA-256',
      salt: utf8('warlock room'),
      info: utf8(purpose),
    };
    return new Uint8Array(await crypto.subtle.deriveBits(algorithm, root, 256));
  };
  const [links, entries] = await Promise.all([derive('links'), derive('entries')]);
  const name = hex(new Uint8Array(await crypto.subtle.digest('SHA-256', links), 0, 16));
  return { links, signals: await Cipher.of(links), entries: await Cipher.of(entries), name };
}
