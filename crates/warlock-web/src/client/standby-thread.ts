/** The thread of `standby.ts`. */

import { Credentials } from './credentials.js';
import { Http } from './http.js';
import { Lease, LOOK_MS, LOSSES, type Listing } from './lease.js';
import { Nodes } from './nodes.js';
import type { Order } from './standby.js';
import { builtin } from './system.js';

/** The program renews after a third of the TTL, and this thread a little later. */
const OVERDUE_SHARE = 0.4;

const threads = builtin('worker_threads');
const covered = new Map<number, { lease: Lease; ending: AbortController }>();
let connected: Http | undefined;

function connect({ urls, hedgeMs, login, reading }: Order): Http {
  const credentials = reading && new Credentials(reading);
  return new Http(new Nodes(urls), login, Infinity, hedgeMs, credentials);
}

async function cover(order: Order): Promise<void> {
  const http = (connected ??= connect(order));
  http.nodes.learn(order.urls);
  [http.cluster, http.keepsToCluster] = [order.cluster, true];
  const known = covered.get(order.lease.session);
  if (known) return;
  const [lease, ending] = [new Lease(order.lease), new AbortController()];
  covered.set(order.lease.session, { lease, ending });
  const report = (listing: Listing) => threads.workerData.postMessage(listing);
  const list = () =>
    void (order.lease.isForLocks && lease.list(http, ending.signal).then(report, () => undefined));
  await lease.keep(http, OVERDUE_SHARE, ending.signal, list).catch(() => lease.end(LOSSES.ended));
  covered.delete(order.lease.session);
}

setInterval(() => covered.forEach(({ lease, ending }) => lease.loss && ending.abort()), LOOK_MS);
threads.parentPort.on('message', (order: Order) => void cover(order));
