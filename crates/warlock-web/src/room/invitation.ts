/** The link of a room, and the keys that follow from its secret. No server gets the fragment. */

import { concat, utf8 } from '../util.js';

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
  const parts = new URLSearchParams({
    room: secret.toBase64({ alphabet: 'base64url', omitPadding: true }),
  });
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
    secret: Uint8Array.fromBase64(room, { alphabet: 'base64url' }),
    urls: parts.get('via')?.split(','),
    server: server === '' ? location.origin : (server ?? undefined),
    hasSnapshots: parts.has('snapshots'),
  };
}

/** Encrypts with AES-GCM. `purpose` keeps what was sealed for one use from serving another. */
export class Cipher {
  private constructor(private readonly key: CryptoKey | Bytes) {}

  /** A page without TLS has no `crypto.subtle`, and uses a library. */
  static async of(key: Bytes): Promise<Cipher> {
    const uses: KeyUsage[] = ['encrypt', 'decrypt'];
    const subtle = crypto.subtle as SubtleCrypto | undefined;
    return new Cipher((await subtle?.importKey('raw', key, 'AES-GCM', false, uses)) ?? key);
  }

  async seal(purpose: string, plain: Bytes): Promise<Bytes> {
    const iv = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
    return concat([iv, await this.#run('encrypt', iv, purpose, plain)]);
  }

  /** Undefined if it was not sealed with this key. */
  async open(purpose: string, sealed: Bytes): Promise<Bytes | undefined> {
    const [iv, rest] = [sealed.subarray(0, NONCE_BYTES), sealed.subarray(NONCE_BYTES)];
    return this.#run('decrypt', iv, purpose, rest).catch(() => undefined);
  }

  async #run(way: 'encrypt' | 'decrypt', iv: Bytes, purpose: string, bytes: Bytes): Promise<Bytes> {
    const additionalData = utf8(purpose);
    if (this.key instanceof Uint8Array) {
      return (await import('./fallback.js')).gcm(this.key, iv, additionalData)[way](bytes);
    }
    const algorithm = { name: 'AES-GCM', iv, additionalData };
    return new Uint8Array(await crypto.subtle[way](algorithm, this.key, bytes));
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
  const { derive, digest } = await hashes(secret, utf8('warlock room'));
  const [links, entries] = await Promise.all([derive(utf8('links')), derive(utf8('entries'))]);
  const name = (await digest(links)).subarray(0, 16).toHex();
  return { links, signals: await Cipher.of(links), entries: await Cipher.of(entries), name };
}

type Hash = (input: Bytes) => Bytes | Promise<Bytes>;

/** HKDF of a secret, and SHA-256. */
async function hashes(secret: Bytes, salt: Bytes): Promise<{ derive: Hash; digest: Hash }> {
  const subtle = crypto.subtle as SubtleCrypto | undefined;
  if (!subtle) {
    const { hkdf, sha256 } = await import('./fallback.js');
    return { derive: (info) => hkdf(sha256, secret, salt, info, 32), digest: sha256 };
  }
  const root = await subtle.importKey('raw', secret, 'HKDF', false, ['deriveBits']);
  const algorithm = { name: 'HKDF', hash: 'SHA-256', salt };
  return {
    derive: async (info) =>
      new Uint8Array(await subtle.deriveBits({ ...algorithm, info }, root, 256)),
    digest: async (input) => new Uint8Array(await subtle.digest('SHA-256', input)),
  };
}
