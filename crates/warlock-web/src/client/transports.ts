/** Loads a transport when it is needed, so that a client of `redis://` loads no code for pages. */

import type { HttpTransport } from './http/transport.js';
import type { Settings, Transport } from './transport.js';

export async function loadHttp(): Promise<typeof HttpTransport> {
  return (await import('./http/transport.js')).HttpTransport;
}

export async function loadResp(): Promise<new (settings: Settings) => Transport> {
  return (await import('./resp/transport.js')).RespTransport;
}
