/**
 * Takes the place of `transports.ts` in a bundle for pages, by the field `browser` of the package.
 * A page that has loaded must be able to connect after the node that served it has failed.
 */

import { HttpTransport } from './http/transport.js';
import type * as transports from './transports.js';

export const loadHttp: typeof transports.loadHttp = () => Promise.resolve(HttpTransport);

export const loadResp: typeof transports.loadResp = () =>
  Promise.reject(new TypeError('a page cannot use redis://: give the URL of a gateway'));
