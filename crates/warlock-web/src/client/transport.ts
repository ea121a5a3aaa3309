/** What the client needs of RESP and of HTTP. Everything else has one implementation. */

import type { Ending, Receiver, Signal } from '../util.js';
import type { Credentials } from './credentials.js';
import { hasCode } from './error.js';
import type { FeedOptions, FeedSource } from './feed.js';
import type { Endpoint, Nodes } from './nodes.js';
import type { Command, Reply } from './values.js';

/** A command, or a transaction without `MULTI` whose last command executes it. */
export type Operation = Command | Command[];

/** The requests of a session when its stream begins. A request that waits has the token 0. */
export interface Snapshot {
  kind: 'snapshot';
  time: number;
  lastToken: number;
  requests: { owner: string; token: number; time: number }[];
}

/** A change of a session. Absent values are empty or 0, and other kinds are to be ignored. */
export interface SessionChange {
  kind: 'granted' | 'withdrawn' | 'ended' | 'over';
  owner: string;
  token: number;
  time: number;
  cause: string;
  by: string;
  reason: string;
  /** The keys and values that a grant has read, in turn. */
  values?: Reply[] | undefined;
}

export type SessionEvent = Snapshot | SessionChange;

export interface Watch {
  session: number;
  /** Whether to leave out the changes that a reply to this client reports. */
  omitsOwn: boolean;
  onEvent(event: SessionEvent): void;
  /** The stream has ended, other than by `close`. */
  onClose(): void;
}

/** The stream of one session from one node. A stream does not keep Node from exiting. */
export interface Stream {
  /** Renews the session and raises its lowest serial, unless that is 0. Returns the log time. */
  renew(lowest: number): Promise<number>;
  close(): void;
}

/** Requests share a connection only with those of their lane. Each exclusive one has its own. */
export type Lane = 'common' | 'queueing' | 'exclusive';

/** Operations that are sent to one node, and get a reply or an error each. */
export interface Exchange extends Receiver<Reply[]> {
  readonly lane: Lane;
  /** Aborts when the replies are no longer needed. */
  readonly over: Ending;
  /** Makes the operations, at the moment when they can be sent. */
  build(): Operation[];
}

export interface Transport {
  readonly nodes: Nodes;
  readonly credentials: Credentials;
  readonly timeoutMs: number;
  readonly hedgeMs: number;
  /** Aborts when the client is closed. */
  readonly closing: AbortController;
  /** The id of the cluster that has answered first. */
  readonly cluster: string | undefined;
  /** Resolves when a node has accepted the login. */
  start(): Promise<void>;
  /** From now on, only nodes of `cluster` may execute requests. */
  keepToCluster(): void;
  execute(endpoint: Endpoint, exchange: Exchange): void;
  watch(endpoint: Endpoint, watch: Watch): Stream;
  /** Converts a message of a stream that the standby thread has received. */
  parseEvent(message: unknown): SessionEvent;
  /** One page of the keys with a prefix. The last page has no cursor. */
  listKeys(prefix: string, cursor: string | undefined): Promise<KeyPage>;
  openFeed(name: string, options: FeedOptions, signal: Signal): FeedSource;
}

export interface KeyPage {
  keys: (string | Uint8Array)[];
  cursor: string | undefined;
}

export interface Settings {
  nodes: Nodes;
  credentials: Credentials;
  timeoutMs: number;
  hedgeMs: number;
  discover: boolean;
}

/** Whether a decided transaction was not executed. A transport puts the cause in its place. */
export const isAbort = (it: Reply): boolean => Array.isArray(it) && hasCode(it[0], 'EXECABORT');

export const isTransaction = (it: Operation): it is Command[] => Array.isArray(it[0]);
