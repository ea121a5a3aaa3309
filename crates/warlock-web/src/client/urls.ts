/** The URLs of nodes. */

import type { Endpoint } from './nodes.js';

const RESP_PORT = '6379';

export const isResp = (url: string): boolean => /^\s*rediss?:/i.test(url);

export const isTls = (url: string): boolean => /^(https|rediss):/.test(url);

export const withTls = (url: string): string => url.replace(/^(http|redis):/, '$1s:');

/** The name or the IP address in a URL. */
export const hostOf = (url: string): string => new URL(url).hostname.replace(/^\[|]$/g, '');

export const isIp = (host: string): boolean => /:|^[\d.]+$/.test(host);

/** The options of `net.connect` or `tls.connect` for an endpoint. */
export function socketOptions({ url, address }: Endpoint): object {
  const host = hostOf(url);
  const name = isIp(host) ? {} : { servername: host.replace(/\.$/, '') };
  const port = Number(new URL(url).port || (isTls(url) ? 443 : 80));
  return { host: address ?? host, port, ...name };
}

/** Takes URLs of one kind. A bare address is of the kind of the others, or else a gateway. */
export function parseUrls(texts: readonly string[]): string[] {
  if (!Array.isArray(texts) || texts.length === 0) {
    throw new TypeError('the first argument is the URL of a node or a gateway, or a list');
  }
  const trimmed = texts.map((it) => String(it).trim());
  if (!trimmed.some(isResp)) return trimmed.map(parseGateway);
  const urls = trimmed.map(parseNode);
  return urls.some(isTls) ? urls.map(withTls) : urls;
}

function parseNode(text: string): string {
  const url = parse(text, 'redis', 'redis://127.0.0.1:6379');
  if (!isResp(url.protocol)) throw new TypeError('list either redis:// nodes or gateways');
  if (!/^(\/0?)?$/.test(url.pathname + url.search) || !url.hostname) {
    throw new TypeError('the URL of a node has a host and a port; the client uses database 0');
  }
  return `${url.protocol}//${url.hostname}:${url.port || RESP_PORT}`;
}

/** Takes what people paste: a bare address, `ws://`, or a URL of the console or the API. */
function parseGateway(text: string): string {
  const url = parse(text.replace(/^ws(s?):/i, 'http$1:'), 'http', 'http://127.0.0.1:8379');
  if (!/^https?:$/.test(url.protocol)) {
    throw new TypeError('a URL begins with redis://, rediss://, http:// or https://');
  }
  return url.origin + url.pathname.replace(/(\/v1|\/ui)?\/*$/, '');
}

function parse(text: string, scheme: string, example: string): URL {
  let url;
  try {
    url = new URL(text.includes('://') ? text : `${scheme}://${text}`);
  } catch {
    throw new TypeError(`a URL looks like ${example}`);
  }
  if (url.username || url.password) throw new TypeError('a login goes into the options');
  return url;
}
