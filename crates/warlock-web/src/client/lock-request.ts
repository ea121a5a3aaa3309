/** One acquisition of a lock, from its request until its release. */

import { Ending } from '../util.js';
import { Roster } from './roster.js';
import type { Terms } from './terms.js';
import type { SessionChange } from './transport.js';
import type { Reply } from './values.js';

/** Why a lock is over although its holder has not released it. */
export interface Loss {
  /** With `fenced`, the cluster has ended the hold. With the others it may not have yet. */
  kind: 'fenced' | 'overdue' | 'session';
  reason: string;
}

export const OVERDUE: Loss = { kind: 'overdue', reason: 'it was held for longer than maxHold' };

export const GONE: Loss = { kind: 'fenced', reason: 'the cluster has ended the hold' };

export class LockRequest {
  readonly name: string;
  /** The token of the grant, or 0. */
  token = 0;
  /** The log time of the grant, and when this client has heard of it by the clock of leases. */
  grant = { logTime: 0, heardAt: 0 };
  /** The keys and values that have come with the grant, in turn. */
  values: Reply[] | undefined;
  loss: Loss | undefined;
  onLoss: (() => void) | undefined;
  /** Aborts when the waiter has a grant, or must repeat its request. */
  news = new Ending();
  /** Aborts when the waiter gives up, or the session ends. */
  readonly over = new Ending();
  /** Whether the holder has begun to release the lock. */
  isReleasing = false;
  /** Whether the request is that of a job which has succeeded within its period. */
  isSkipped = false;
  index = -1;

  constructor(
    readonly terms: Terms,
    readonly owner: string,
    /** The longest hold and when the request was made, by the clock of leases. */
    readonly hold: { ms: number; requestedAt: number } | undefined,
  ) {
    this.name = terms.name;
  }

  interrupt(): void {
    this.over.abort();
    this.news.abort();
  }

  skip(): void {
    this.isSkipped = true;
    this.interrupt();
  }

  /** The first loss counts. */
  lose(loss: Loss): void {
    if (this.loss) return;
    this.loss = loss;
    this.news.abort();
    this.onLoss?.();
  }
}

/** The requests of a session. Only an event needs the owners, and a free lock causes none. */
export class LockRequests {
  readonly #recent = new Roster<LockRequest>();
  readonly #byOwner = new Map<string, LockRequest>();

  get size(): number {
    return this.#recent.items.length + this.#byOwner.size;
  }

  get all(): LockRequest[] {
    return [...this.#byOwner.values(), ...this.#recent.items];
  }

  add(request: LockRequest): void {
    this.#recent.add(request);
  }

  get(owner: string): LockRequest | undefined {
    for (let request; (request = this.#recent.items.at(-1)); this.#recent.delete(request)) {
      this.#byOwner.set(request.owner, request);
    }
    return this.#byOwner.get(owner);
  }

  /** Returns whether the request was there. */
  delete(request: LockRequest): boolean {
    return this.#recent.delete(request) || this.#byOwner.delete(request.owner);
  }
}

export function lossOf({ cause, by, reason }: SessionChange): Loss {
  if (cause === 'overdue') return OVERDUE;
  const texts: Record<string, string> = {
    forced: `it was forced${by && ` by ${by}`}`,
    released: 'somebody else has released it',
    expired: 'it has expired',
    'session-expired': 'its session has expired',
    'session-closed': 'its session was closed',
  };
  const text = texts[cause] ?? `${GONE.reason} (${cause})`;
  return { kind: 'fenced', reason: reason ? `${text}: ${reason}` : text };
}
