/** What a page without TLS loads in place of `crypto.subtle`, which browsers withhold there. */

export { gcm } from '@noble/ciphers/aes.js';
export { hkdf } from '@noble/hashes/hkdf.js';
export { sha256 } from '@noble/hashes/sha2.js';
