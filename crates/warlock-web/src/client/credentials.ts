/** The login of a client, whose files may be replaced at any time. */

import { within } from '../util.js';
import { describeCause, WarlockError } from './error.js';
import { identityOf, type Identity, type Login, type LoginFiles } from './login.js';
import { checkedPems } from './pem.js';
import { builtin, nodeProcess } from './system.js';

const FILE_BYTES_MAX = 1024 * 1024;
/** No UTF-8 begins as a byte order mark of UTF-16 does. */
const UTF16_BY_FIRST_BYTE = new Map<number | undefined, string>([
  [0xff, 'utf-16le'],
  [0xfe, 'utf-16be'],
]);

/** How long a request waits for the files: usually, and after its login was refused. */
const READ_WAIT_MS = 50;
const REFUSED_WAIT_MS = 1000;

/** For so long, requests over HTTP do not make the client read the files again. */
const KEPT_MS = 1000;

const FILES = ['credentials', 'ca'] as const;

export class Credentials {
  /** The last usable version. Reading it touches no file. */
  current: Identity;
  readonly login: Login;
  /** The absolute paths, and the last usable text of each. */
  readonly paths: LoginFiles = {};
  texts: LoginFiles = {};
  #reading: Promise<void> | undefined;
  #readAt = performance.now();

  constructor(options: Login & LoginFiles) {
    this.login = { user: options.user, password: options.password, token: options.token };
    for (const file of FILES) {
      const path = options[file];
      if (path === undefined) continue;
      if (!nodeProcess) throw new TypeError('a page cannot read the files of credentials and ca');
      if (typeof path !== 'string' || !/^.+$/.test(path)) {
        throw new TypeError(`the option ${file} is the path of a file`);
      }
      this.paths[file] = builtin('path').resolve(path);
      this.texts[file] = readText(path);
    }
    this.current = checked(identityOf(this.login, this.texts));
  }

  /** Reads the files again. A slow disk or a full thread pool delays nothing beyond `waitMs`. */
  async refresh(waitMs = READ_WAIT_MS): Promise<void> {
    this.refreshIfOld(0);
    if (this.#reading) await within(waitMs, this.#reading);
  }

  /** Reads the files again in the background, unless they were read within `ageMs`. */
  refreshIfOld(ageMs = KEPT_MS): void {
    if (this.#reading || !FILES.some((it) => this.paths[it])) return;
    if (performance.now() < this.#readAt + ageMs) return;
    this.#readAt = performance.now();
    this.#reading = this.#read().finally(() => (this.#reading = undefined));
  }

  /** The error for a refused login. A refusal is not final if the files have changed since. */
  async review(error: WarlockError, used: Identity): Promise<WarlockError> {
    if (error.status !== 401) return error;
    await this.refresh(REFUSED_WAIT_MS);
    return this.current === used ? error : new WarlockError(error.code, error.detail);
  }

  async #read(): Promise<void> {
    const fs = builtin('fs/promises');
    try {
      const texts = { ...this.texts };
      for (const file of FILES) {
        const path = this.paths[file];
        if (path === undefined) continue;
        // A pipe can be read only once.
        const stats = await fs.stat(path);
        if (stats.isFile() && stats.size <= FILE_BYTES_MAX) {
          texts[file] = decode(path, await fs.readFile(path));
        }
      }
      if (FILES.every((file) => texts[file] === this.texts[file])) return;
      const identity = checked(identityOf(this.login, texts));
      // Without its CA, a file that is half written would trust other servers.
      if (identity.pems?.ca || !this.current.pems?.ca)
        [this.current, this.texts] = [identity, texts];
    } catch {
      // The file is being replaced.
    }
  }
}

function readText(path: string): string {
  const fs = builtin('fs');
  let bytes: Uint8Array | undefined;
  try {
    if (fs.statSync(path).size <= FILE_BYTES_MAX) bytes = fs.readFileSync(path);
  } catch (cause) {
    const { code } = describeCause(cause);
    throw Object.assign(new TypeError(`cannot read ${path} (${code})`, { cause }), { code });
  }
  if (bytes && bytes.length <= FILE_BYTES_MAX) return decode(path, bytes);
  throw new RangeError(`${path} has more than 1 MiB, which is too much for credentials`);
}

function decode(path: string, bytes: Uint8Array): string {
  const encoding = UTF16_BY_FIRST_BYTE.get(bytes[0]) ?? 'utf-8';
  const text = new TextDecoder(encoding).decode(bytes);
  if (!text.includes('\0') && !text.includes('\ufffd')) return text.replace(/\r\n?/g, '\n');
  throw new TypeError(`${path} is not text in UTF-8; certificates and keys must be PEM`);
}

function checked(identity: Identity): Identity {
  const { user, password, token, pems } = identity;
  if (pems) identity.pems = checkedPems(pems);
  if (user !== undefined && (password ?? token ?? pems?.cert) === undefined) {
    throw new TypeError('a user needs a password or a certificate');
  }
  return identity;
}
