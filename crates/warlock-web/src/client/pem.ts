/** Checks certificates and keys in PEM. No message quotes their contents. */

import { builtin, type Pems } from './system.js';

interface Block {
  label: string;
  /** The text between the first line and the last, or undefined without a last line. */
  body: string | undefined;
}

const isCertificate = ({ label }: Block) => /^(X509 |TRUSTED )?CERTIFICATE$/.test(label);

const isKey = ({ label }: Block) => label.endsWith('PRIVATE KEY');

/**
 * Returns the blocks in a form of which Node uses all. Node itself would silently ignore a damaged
 * certificate, and those after it. `cert` and `key` may each be the whole output of `cert issue`.
 */
export function checkedPems(given: Pems): Pems {
  const [ca, cert, key] = [given.ca, given.cert, given.key].map((it) =>
    it === undefined ? it : blocksOf(it),
  );
  const ownKey = (key ?? cert)?.find(isKey);
  if ((cert ?? key) && !(cert && ownKey)) {
    throw new TypeError('the credentials need both a certificate and its key, or neither');
  }
  const pems = {
    ca: ca && certificatesOf(ca, 'the CA'),
    cert:
      cert &&
      certificatesOf(
        cert.filter((it) => !/KEY|PARAMETERS/.test(it.label)),
        '[certificate]',
      ),
    key: ownKey && `-----BEGIN ${ownKey.label}-----${ownKey.body}-----END ${ownKey.label}-----\n`,
  };
  try {
    builtin('tls').createSecureContext(pems);
  } catch (cause) {
    throw new TypeError('the key is damaged, or is not that of the certificate', { cause });
  }
  return pems;
}

/** Text between the blocks is ignored, but not the last line of a block that has no first one. */
function blocksOf(text: string): Block[] {
  const block = /-----BEGIN (.*?)-----(?:((?:(?!-----)[^])*)-----END \1-----)?|-----END /g;
  return Array.from(text.matchAll(block), ([, label = '', body]) => ({ label, body }));
}

function certificatesOf(blocks: Block[], part: string): string {
  if (blocks.length === 0) throw new TypeError(`${part} holds no certificate in PEM`);
  const { X509Certificate } = builtin('crypto');
  const pems = blocks.map((block, index) => {
    try {
      if (!isCertificate(block) || block.body === undefined) throw new Error('the block is wrong');
      return String(new X509Certificate(Uint8Array.fromBase64(block.body)));
    } catch (cause) {
      const message = `certificate ${index + 1} of ${part} is damaged, or is no certificate`;
      throw new TypeError(message, { cause });
    }
  });
  return pems.join('');
}
