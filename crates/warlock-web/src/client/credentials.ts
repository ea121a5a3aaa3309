/** The files of a login, which may be replaced at any time. No message quotes their contents. */

import { builtin, nodeProcess, type Pems } from './system.js';

const FILE_BYTES_MAX = 1024 * 1024;

export interface LoginFiles {
  /**
   * The path of a credentials file, as `warlock-admin user add` writes it. Its CA or certificate
   * turns TLS on, and changes of the file apply at once. Only in Node.
   */
  credentials?: string | undefined;
  /** The path of a PEM file with the authorities to trust. It turns TLS on. Only in Node. */
  ca?: string | undefined;
}

export interface Contents {
  user?: string | undefined;
  password?: string | undefined;
  pems?: Pems | undefined;
}

/** The absolute paths, and the last usable text of each. */
export interface Reading {
  paths: LoginFiles;
  texts: LoginFiles;
}

export class Credentials {
  #contents: Contents;

  constructor(readonly reading: Reading) {
    this.#contents = this.#parse(reading.texts);
  }

  static read(files: LoginFiles): Credentials | undefined {
    if (files.credentials === undefined && files.ca === undefined) return undefined;
    if (!nodeProcess) throw new TypeError('a page cannot read the files of credentials and ca');
    const paths = each(files, (it, option) => {
      if (typeof it === 'string' && /^.+$/.test(it)) return builtin('path').resolve(it);
      throw new TypeError(`the option ${option} is the path of a file`);
    });
    return new Credentials({ paths, texts: each(paths, readText) });
  }

  /** What the files hold now, or else their last usable version. */
  current(): Contents {
    const { paths, texts: known } = this.reading;
    try {
      // A pipe can be read only once.
      const texts = each(paths, (it, option) =>
        builtin('fs').statSync(it).isFile() ? readText(it) : known[option],
      );
      if (texts.credentials === known.credentials && texts.ca === known.ca) return this.#contents;
      const contents = this.#parse(texts);
      // Without its CA, a file that is half written would trust other servers.
      if (contents.pems?.ca || !this.#contents.pems?.ca) {
        [this.#contents, this.reading.texts] = [contents, texts];
      }
    } catch {
      // The file is being replaced.
    }
    return this.#contents;
  }

  #parse(texts: LoginFiles): Contents {
    const parts = texts.credentials === undefined ? {} : parse(texts.credentials);
    const { user, password, certificate: cert, key } = parts;
    const ca = texts.ca ?? parts['ca'];
    if ((ca ?? cert ?? key) === undefined) return { user, password };
    if (ca?.includes('-----END CERTIFICATE-----') === false) {
      throw new TypeError('the CA holds no certificate in PEM');
    } else if (!cert !== !key) {
      throw new TypeError('the credentials need both a certificate and its key, or neither');
    }
    builtin('tls').createSecureContext({ ca, cert, key });
    return { user, password, pems: { ca, cert, key } };
  }
}

function each(
  { credentials, ca }: LoginFiles,
  map: (value: string, option: keyof LoginFiles) => string | undefined,
): LoginFiles {
  return {
    credentials: credentials === undefined ? undefined : map(credentials, 'credentials'),
    ca: ca === undefined ? undefined : map(ca, 'ca'),
  };
}

function readText(path: string): string {
  const fs = builtin('fs');
  if (fs.statSync(path).size <= FILE_BYTES_MAX) return fs.readFileSync(path, 'utf8');
  throw new RangeError(`${path} has more than 1 MiB, which is too much for credentials`);
}

function parse(text: string): Record<string, string> {
  const parts: Record<string, string> = {};
  let section: string | undefined;
  for (const [index, line] of text
    .split('\n')
    .map((it) => it.trim())
    .entries()) {
    if (line === '' || line.startsWith('#')) continue;
    const [, name, value] = /^(user|password)\s*=\s*(.+)$/.exec(line) ?? [];
    const [, heading] = /^\[(ca|certificate|key)]$/.exec(line) ?? [];
    if (name && value) {
      parts[name] = value;
    } else if (heading) {
      parts[(section = heading)] = '';
    } else if (section && !line.startsWith('[')) {
      parts[section] += `${line}\n`;
    } else {
      const expected = 'user =, password =, [ca], [certificate] or [key]';
      throw new TypeError(`line ${index + 1} of the credentials file must be ${expected}`);
    }
  }
  if (Object.keys(parts).length === 0) throw new TypeError('the credentials file is empty');
  return parts;
}
