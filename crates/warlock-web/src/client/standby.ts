/** In Node, a thread renews the sessions for which the program's event loop is too late. */

import type { Reading } from './credentials.js';
import type { Http, Login } from './http.js';
import type { LeaseState } from './lease.js';
import { builtin, nodeProcess, type Modules, type Thread } from './system.js';

/** Not a literal in `new URL`, which bundlers would take for a worker of the page. */
const PROGRAM = ['.', 'standby-thread.js'].join('/');

/** What the thread is told when a lease begins, changes or is renewed. */
export interface Order {
  lease: LeaseState;
  urls: string[];
  cluster: string | undefined;
  hedgeMs: number;
  login: Login;
  reading: Reading | undefined;
}

export class Standby {
  #threads: Modules['worker_threads'] | undefined;
  #thread: Thread | undefined;
  #hasFailed = false;

  constructor(private readonly http: Http) {}

  /** After this, `cover` takes effect without a turn of the event loop. */
  async prepare(): Promise<void> {
    if (!nodeProcess || this.#hasFailed) return;
    this.#threads ??= await builtin('worker_threads').catch((error) => this.#fail(error));
  }

  cover(lease: LeaseState): void {
    if (!this.#threads || this.#hasFailed) return;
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
      (this.#thread ??= this.#start(this.#threads)).postMessage(order);
    } catch (error) {
      this.#fail(error);
    }
  }

  stop(): void {
    void this.#thread?.terminate();
    this.#thread = undefined;
  }

  #start(threads: Modules['worker_threads']): Thread {
    const thread = new threads.Worker(new URL(PROGRAM, import.meta.url), { execArgv: [] });
    thread.on('error', (error) => this.#fail(error));
    thread.unref();
    return thread;
  }

  #fail(error: unknown): undefined {
    this.#hasFailed = true;
    nodeProcess?.emitWarning(
      'warlock-web cannot run its thread, so work that blocks the event loop can lose a lock. ' +
        `In a bundle, mark the package as external. The cause is ${String(error)}`,
    );
  }
}
