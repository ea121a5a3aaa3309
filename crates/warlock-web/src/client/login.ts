/** Who a client is and whom it trusts. No message quotes the contents of a file. */

import type { Pems } from './system.js';

export interface Login {
  /** Without a login, the client acts as `default`. A login needs TLS, except over loopback. */
  user?: string | undefined;
  /** Every visitor of a page can read a password that is in its source. */
  password?: string | undefined;
  /** A bearer token, in place of a password. Only for a gateway. */
  token?: string | undefined;
}

export interface LoginFiles {
  /**
   * The path of a credentials file, as `warlock-admin user add` writes it. Its CA or certificate
   * turns TLS on, and the client follows changes of the file. Only in Node.
   */
  credentials?: string | undefined;
  /** The path of a PEM file with the authorities to trust. It turns TLS on. Only in Node. */
  ca?: string | undefined;
}

export interface Identity extends Login {
  pems?: Pems | undefined;
}

/**
 * Joins the options with the texts of the files. The options come first, and another user does not
 * get the file's password. The standby thread runs this function's source.
 */
export function identityOf(options: Login, texts: LoginFiles): Identity {
  const parts: Record<string, string> = {};
  const lines = texts.credentials?.split('\n') ?? [];
  let section: string | undefined;
  let isInBlock = false;
  for (let index = 0; index < lines.length; index += 1) {
    const line = lines[index]!.trim();
    if (line === '' || line.startsWith('#')) continue;
    const setting = /^(user|password)\s*=\s*(.+)$/.exec(line);
    const name = (setting ?? /^\[(ca|certificate|key)]$/.exec(line))?.[1];
    const where = `line ${index + 1} of the credentials file`;
    // OpenSSL prints the subject and the issuer before a certificate.
    const isSetting = /^(?!subject\s*=|issuer\s*=)\w+\s*=/.test(line);
    if (name) {
      if (name in parts) throw new TypeError(`${where} repeats ${name}`);
      parts[name] = setting?.[2] ?? '';
      if (!setting) section = name;
    } else if (section && !line.startsWith('[') && (isInBlock || !isSetting)) {
      parts[section] += `${line}\n`;
      if (line.includes('-----')) isInBlock = line.lastIndexOf('BEGIN ') > line.lastIndexOf('END ');
    } else {
      throw new TypeError(`${where} must be user =, password =, [ca], [certificate] or [key]`);
    }
  }
  if (texts.credentials !== undefined && Object.keys(parts).length === 0) {
    throw new TypeError('the credentials file is empty');
  }
  const user = options.user ?? parts['user'];
  const isOfFile = options.token === undefined && user === (parts['user'] ?? user);
  const password = options.password ?? (isOfFile ? parts['password'] : undefined);
  const pems = { ca: texts.ca ?? parts['ca'], cert: parts['certificate'], key: parts['key'] };
  const hasPems = (pems.ca ?? pems.cert ?? pems.key) !== undefined;
  return { user, password, token: options.token, pems: hasPems ? pems : undefined };
}
