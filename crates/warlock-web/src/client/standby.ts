/**
 * In Node, a thread renews the sessions for which the program's event loop is too late.
 *
 * The thread's program is made of the source of a few functions, so it needs no file and works in a
 * bundle. These functions may use only their parameters and globals.
 */

import { systemClock } from './clock.js';
import { extendLease } from './lease.js';
import { identityOf } from './login.js';
import { decodeResp } from './resp/decoder.js';
import type { Session } from './session.js';
import { runStandby, type Order, type Report } from './standby-thread.js';
import { builtin, nodeProcess, type Port, type Thread } from './system.js';
import type { Transport } from './transport.js';
import { socketOptions } from './urls.js';

export class Standby {
  #thread: Thread | undefined;
  #reports: Port | undefined;
  /** Whether the thread has posted a report, which costs less to read than the port does. */
  #hasReports: Int32Array | undefined;
  readonly #sessions = new Map<number, Session>();
  #hasFailed = false;

  constructor(private readonly transport: Transport) {}

  /** Tells the thread of a session, and of the current addresses and login. */
  cover(session: Session): void {
    if (!nodeProcess || this.#hasFailed || !session.isAlive) return;
    const { nodes, cluster = '', hedgeMs, credentials } = this.transport;
    const { cell, ttl, trustedMs } = session.lease;
    const order: Order = {
      lease: { session: session.id, cell, ttl, trustedMs },
      targets: nodes.resolved.map((it) => ({ url: it.url, socket: socketOptions(it) })),
      cluster,
      hedgeMs: Math.min(hedgeMs, ttl / 8),
      identity: credentials.current,
      files: { login: credentials.login, paths: credentials.paths, texts: credentials.texts },
    };
    if (!this.#sessions.has(session.id)) {
      this.#sessions.set(session.id, session);
      session.signal.addEventListener('abort', () => this.#sessions.delete(session.id));
    }
    try {
      (this.#thread ??= this.#start()).postMessage(order);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Passes on what the thread has heard of the sessions. This needs no event loop. */
  catchUp(): void {
    if (!this.#hasReports || Atomics.load(this.#hasReports, 0) === 0) return;
    Atomics.store(this.#hasReports, 0, 0);
    while (this.#reports) {
      const received = builtin('worker_threads').receiveMessageOnPort(this.#reports);
      if (!received) return;
      // The handling of a report may ask again, and must then see the reports after it.
      Atomics.store(this.#hasReports, 0, 1);
      const { session, message } = received.message as Report;
      const found = this.#sessions.get(session);
      if (message === undefined) found?.lose('the cluster no longer has it');
      else found?.receive(this.transport.parseEvent(message));
    }
  }

  stop(): void {
    void this.#thread?.terminate();
    this.#thread = this.#reports = undefined;
  }

  #start(): Thread {
    const threads = builtin('worker_threads');
    const { port1, port2 } = new threads.MessageChannel();
    const helpers = [systemClock, extendLease, identityOf, decodeResp].map(String).join(', ');
    const source = `(${String(runStandby)})(process, ${helpers})`;
    this.#hasReports = new Int32Array(new SharedArrayBuffer(4));
    const thread = new threads.Worker(source, {
      eval: true,
      execArgv: [],
      workerData: { reports: port2, hasReports: this.#hasReports },
      transferList: [port2],
      // The thread prints nothing, and pipes to the program's streams take time to set up.
      stdout: true,
      stderr: true,
    });
    this.#reports = port1;
    thread.on('error', (error) => this.#fail(error));
    thread.unref();
    return thread;
  }

  /** The event loop goes on renewing, and a lease that it misses is reported as lost. */
  #fail(error: unknown): void {
    this.#hasFailed = true;
    nodeProcess?.emitWarning(
      'warlock-web cannot run its thread, so work that blocks the event loop can lose a lock. ' +
        `Allow worker threads, and compile the package for ES2022 or newer: ${String(error)}`,
    );
  }
}
