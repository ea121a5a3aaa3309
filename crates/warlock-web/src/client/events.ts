/** Reports grants, releases and losses to the hook of a client. */

import { performance } from './clock.js';
import type { LockRequest } from './lock-request.js';

/** A grant, or its end. Each grant is followed by one release or one loss. */
export interface LockEvent {
  kind: 'granted' | 'released' | 'lost';
  /** The name of the lock; the first, if it has several. */
  name: string;
  /** The fencing token. */
  token: number;
  /** Milliseconds from the request to the grant. */
  waited: number;
  /** Milliseconds since the grant. */
  held: number;
  /** Why the lock was lost. Only a loss has it. */
  cause?: string;
}

export type Hook = (event: LockEvent) => unknown;

/** Reports one grant, and then its first end. */
export class Reporter {
  readonly #grant: LockEvent;
  readonly #grantedAt = performance.now();
  #isEnded = false;

  constructor(
    private readonly hook: Hook,
    { name, token }: LockRequest,
    requestedAt: number,
  ) {
    const waited = Math.round(this.#grantedAt - requestedAt);
    this.#grant = { kind: 'granted', name, token, waited, held: 0 };
    this.#emit({ ...this.#grant });
  }

  /** Reports a loss with this cause, or else a release. */
  end(cause: string | undefined): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    const event = { ...this.#grant, held: Math.round(performance.now() - this.#grantedAt) };
    this.#emit(
      cause === undefined ? { ...event, kind: 'released' } : { ...event, kind: 'lost', cause },
    );
  }

  /** In a microtask of its own, the hook cannot interrupt a step of the library. */
  #emit(event: LockEvent): void {
    Promise.resolve(event)
      .then(this.hook)
      .catch((error: unknown) => console.error('warlock-web: onEvent has failed:', error));
  }
}
