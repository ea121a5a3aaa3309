/** In Node, a thread renews the sessions for which the program's event loop is too late. */

import type { Reading } from './credentials.js';
import type { Http, Login } from './http.js';
import type { LeaseState, Listing } from './lease.js';
import { builtin, nodeProcess, type Port, type Thread } from './system.js';

/** Not a literal in `new URL`, which bundlers would take for a worker of the page. */
const PROGRAM = ['.', 'standby-thread.js'].join('/');

/** What the thread is told when a lease begins or is renewed. */
export interface Order {
  lease: LeaseState;
  urls: string[];
  cluster: string | undefined;
  hedgeMs: number;
  login: Login;
  reading: Reading | undefined;
}

export class Standby {
  #thread: Thread | undefined;
  #listings: Port | undefined;
  #hasFailed = false;

  constructor(private readonly http: Http) {}

  cover(lease: LeaseState): void {
    if (!nodeProcess || this.#hasFailed) return;
    const { nodes, cluster, hedgeMs, login, credentials } = this.http;
    const order: Order = {
      lease,
      urls: nodes.all,
      cluster,
      hedgeMs,
      login,
      reading: credentials?.reading,
    };
    try {
      (this.#thread ??= this.#start()).postMessage(order);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** The next listing that the thread has made after a renewal. It needs no event loop. */
  takeListing(): Listing | undefined {
    const received =
      this.#listings && builtin('worker_threads').receiveMessageOnPort(this.#listings);
    return received?.message as Listing | undefined;
  }

  stop(): void {
    void this.#thread?.terminate();
    this.#thread = undefined;
  }

  #start(): Thread {
    const threads = builtin('worker_threads');
    const { port1, port2 } = new threads.MessageChannel();
    const options = { execArgv: [], workerData: port2, transferList: [port2] };
    const thread = new threads.Worker(new URL(PROGRAM, import.meta.url), options);
    this.#listings = port1;
    thread.on('error', (error) => this.#fail(error));
    thread.unref();
    return thread;
  }

  #fail(error: unknown): void {
    this.#hasFailed = true;
    nodeProcess?.emitWarning(
      'warlock-web cannot run its thread, so work that blocks the event loop can lose a lock. ' +
        `In a bundle, mark the package as external. The cause is ${String(error)}`,
    );
  }
}
