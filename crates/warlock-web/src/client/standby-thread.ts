/** The thread of `standby.ts`. */

import type { systemClock } from './clock.js';
import type { extendLease } from './lease.js';
import type { Identity, identityOf, Login, LoginFiles } from './login.js';
import type { decodeResp, Decoding } from './resp/decoder.js';
import type { Incoming, Process } from './system.js';
import type { Reply } from './values.js';

/** What the thread is told when a lease begins or is renewed. */
export interface Order {
  lease: { session: number; cell: BigInt64Array; ttl: number; trustedMs: number };
  /** The endpoints, with the options of their sockets. */
  targets: { url: string; socket: object }[];
  cluster: string;
  hedgeMs: number;
  identity: Identity;
  files: { login: Login; paths: LoginFiles; texts: LoginFiles };
}

/** A message of a session's stream. Without one, the cluster no longer has the session. */
export interface Report {
  session: number;
  message?: unknown;
}

/** One renewal on one node. After a success, its stream stays open until the next renewal. */
interface Attempt {
  cover: Cover;
  index: number;
  sentAt: number;
  sockets: { destroy(): void }[];
}

interface Cover {
  order: Order;
  attempts: Set<Attempt>;
  /** The index of the next target. */
  next: number;
  /** The end of the lease after the thread's latest renewal. */
  ownEnd?: bigint;
  timer?: ReturnType<typeof setTimeout>;
}

/** Inner functions are methods, because bundlers that keep names wrap all others in a helper. */
export function runStandby(
  process: Process,
  clock: typeof systemClock,
  extend: typeof extendLease,
  identify: typeof identityOf,
  decode: typeof decodeResp,
): void {
  /** The program renews after a third of the TTL, and this thread a little later. */
  const OVERDUE_SHARE = 0.4;
  const SLEEP_MAX_MS = 1000;
  const RETRY_MS = 50;
  const ATTEMPTS_MAX = 8;
  const threads = process.getBuiltinModule('worker_threads');
  const covers = new Map<number, Cover>();
  const standby = {
    check(cover: Cover): void {
      const { lease, targets, hedgeMs } = cover.order;
      const leftMs = extend(lease.cell, clock(process), 0);
      const dueMs = leftMs - lease.trustedMs + lease.ttl * OVERDUE_SHARE;
      const isProgramBack = dueMs > 0 && Atomics.load(lease.cell, 0) !== cover.ownEnd;
      if (leftMs === 0 || isProgramBack) cover.attempts.forEach((it) => standby.drop(it));
      if (leftMs === 0) return void covers.delete(lease.session);
      standby.plan(cover, dueMs > 0 ? Math.min(dueMs, SLEEP_MAX_MS) : hedgeMs);
      if (dueMs > 0 || targets.length === 0) return;
      if (cover.attempts.size >= ATTEMPTS_MAX) standby.drop(Array.from(cover.attempts)[0]!);
      const index = cover.next++ % targets.length;
      const attempt = { cover, index, sentAt: clock(process), sockets: [] };
      cover.attempts.add(attempt);
      const target = targets[index]!;
      const options = Object.assign({}, target.socket, cover.order.identity.pems);
      try {
        if (target.url.startsWith('redis')) standby.overResp(attempt, target.url, options);
        else standby.overHttp(attempt, new URL(target.url), options);
      } catch {
        standby.fail(attempt);
      }
    },

    plan(cover: Cover, ms: number): void {
      clearTimeout(cover.timer);
      cover.timer = setTimeout(() => standby.check(cover), ms);
    },

    drop(attempt: Attempt): boolean {
      attempt.sockets.forEach((it) => it.destroy());
      return attempt.cover.attempts.delete(attempt);
    },

    succeed(attempt: Attempt): void {
      const { cover } = attempt;
      const { cell, trustedMs } = cover.order.lease;
      extend(cell, clock(process), attempt.sentAt + trustedMs);
      cover.ownEnd = Atomics.load(cell, 0);
      cover.next = attempt.index;
      cover.attempts.forEach((it) => it === attempt || standby.drop(it));
    },

    /** Only a refused login or certificate makes the thread wait for a file. */
    fail(attempt: Attempt, code = ''): void {
      if (!standby.drop(attempt)) return;
      const { order } = attempt.cover;
      if (code === 'NOSESSION') standby.report(attempt, undefined);
      if (code === 'NOSESSION') Atomics.store(order.lease.cell, 0, BigInt(0));
      if (/WRONGPASS|NOAUTH|CERT|SIGNATURE|ALERT/.test(code)) standby.readFiles(order);
      standby.plan(attempt.cover, RETRY_MS);
    },

    readFiles(order: Order): void {
      const fs = process.getBuiltinModule('fs');
      const texts = Object.assign({}, order.files.texts);
      try {
        for (const file of ['credentials', 'ca'] as const) {
          const path = order.files.paths[file];
          if (!path || !fs.statSync(path).isFile()) continue;
          texts[file] = new TextDecoder().decode(fs.readFileSync(path));
        }
        const identity = identify(order.files.login, texts);
        if (identity.pems?.ca || !order.identity.pems?.ca) order.identity = identity;
      } catch {
        // The file is being replaced.
      }
    },

    report(attempt: Attempt, message: unknown): void {
      const { reports, hasReports } = threads.workerData;
      reports.postMessage({ session: attempt.cover.order.lease.session, message });
      Atomics.store(hasReports, 0, 1);
    },

    encode(args: string[]): string {
      const bulks = args.map((it) => `$${new TextEncoder().encode(it).length}\r\n${it}\r\n`);
      return `*${args.length}\r\n${bulks.join('')}`;
    },

    overResp(attempt: Attempt, url: string, options: object): void {
      const { lease, identity, cluster } = attempt.cover.order;
      const [id, { user = 'default', password }] = [`${lease.session}`, identity];
      const net = process.getBuiltinModule(url.startsWith('rediss') ? 'tls' : 'net');
      const socket = net.connect(options);
      let count = 0;
      const decoding: Decoding = {
        open: [],
        utf8: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }),
        toError(text: string) {
          standby.fail(attempt, text.split(' ')[0]);
          throw new Error(text);
        },
        onPush(message: Reply[]) {
          if (message[0] === 'session') standby.report(attempt, message);
        },
        onReply(reply: Reply) {
          count += 1;
          if (count === 2) return standby.succeed(attempt);
          if (count === 3) return standby.report(attempt, reply);
          if ((reply as { cluster_id?: string }).cluster_id !== cluster) throw new Error(url);
          const renewal = standby.encode(['SESSION.RENEW', id]);
          socket.write(renewal + standby.encode(['SESSION.WATCH', id, 'NOLOOP']));
        },
      };
      attempt.sockets.push(socket);
      socket.on('error', (error: { code?: string }) => standby.fail(attempt, error.code));
      socket.on('close', () => standby.fail(attempt));
      socket.on('data', (chunk: Uint8Array) => {
        try {
          decode(decoding, chunk);
        } catch {
          standby.fail(attempt);
        }
      });
      const login = password === undefined ? [] : ['AUTH', user, password];
      socket.write(standby.encode(['HELLO', '3', 'IDENTIFY', 'warlock-web'].concat(login)));
    },

    overHttp(attempt: Attempt, url: URL, options: object): void {
      standby.request(attempt, url, options, 'PUT', '', (renewal) => {
        renewal.resume();
        standby.succeed(attempt);
        standby.request(attempt, url, options, 'GET', '/stream?noloop=true', (stream) => {
          let text = '';
          stream.setEncoding('utf8');
          stream.on('data', (part: string) => {
            const lines = (text + part).split('\n');
            text = lines.pop()!;
            for (const line of lines) {
              if (line.startsWith('data:')) standby.report(attempt, JSON.parse(line.slice(5)));
            }
          });
        });
      });
    },

    request(
      attempt: Attempt,
      url: URL,
      options: object,
      method: string,
      suffix: string,
      read: (response: Incoming) => void,
    ): void {
      const { lease, identity, cluster } = attempt.cover.order;
      const { user = 'default', password, token } = identity;
      const path = `${url.pathname.replace(/\/$/, '')}/v1/sessions/${lease.session}${suffix}`;
      const headers: Record<string, string> = { Host: url.host, 'Warlock-Cluster': cluster };
      if (password === undefined && token) headers['Authorization'] = `Bearer ${token}`;
      const auth = password === undefined ? undefined : `${user}:${password}`;
      const http = process.getBuiltinModule(url.protocol === 'https:' ? 'https' : 'http');
      const own = { method, path, headers, auth, agent: false };
      const outgoing = http.request(Object.assign(own, options));
      attempt.sockets.push(outgoing);
      outgoing.on('error', (error: { code?: string }) => standby.fail(attempt, error.code));
      outgoing.on('response', (response: Incoming) => {
        response.on('error', () => standby.fail(attempt));
        // Without the header, the response is that of a proxy.
        const status = response.headers['warlock-cluster'] ? response.statusCode : 502;
        if (status < 300) return read(response);
        const isGone = status === 404 && method === 'PUT';
        standby.fail(attempt, isGone ? 'NOSESSION' : status === 401 ? 'NOAUTH' : '');
      });
      outgoing.end();
    },
  };
  threads.parentPort.on('message', (order: Order) => {
    const known = covers.get(order.lease.session);
    if (known) return void Object.assign(known, { order, next: 0 });
    const cover: Cover = { order, attempts: new Set(), next: 0 };
    covers.set(order.lease.session, cover);
    standby.check(cover);
  });
}
