/** An election is a lock whose owner carries the name of the candidate. */

import { checkOptions, onAbort, pause } from '../util.js';
import type { Limits } from './dispatcher.js';
import { hasCode, WarlockError } from './error.js';
import { Lock, type Locker, type LockOptions } from './lock.js';
import { termsOf } from './terms.js';
import { toCommand } from './values.js';

const POLL_MS = 250;

export interface Leader {
  /** The name that it has campaigned under. */
  candidate: string;
  /** The token of its lock. A later leader has a greater one. */
  token: number;
}

export type CampaignOptions = Pick<LockOptions, 'wait' | 'ttl' | 'maxHold' | 'signal'>;

/** Elects one leader among candidates, in the order of their arrival. */
export class Election {
  /** @internal */
  constructor(
    private readonly locker: Locker,
    readonly name: string,
  ) {}

  /**
   * Waits for the lock whose holder leads. Observers see `candidate`, such as an address. It has 1
   * to 200 printable ASCII characters, without spaces.
   */
  async campaign(candidate: string, options: CampaignOptions = {}): Promise<Lock> {
    checkOptions('campaign', options, 'wait ttl maxHold signal');
    if (typeof candidate !== 'string' || !/^[!-~]{1,200}$/.test(candidate)) {
      throw new TypeError('a candidate is 1 to 200 printable ASCII characters without spaces');
    }
    return Lock.acquire(this.locker, termsOf(this.name, options, candidate)) as Promise<Lock>;
  }

  /** The present leader, or null. */
  leader(): Promise<Leader | null> {
    return this.#query();
  }

  /** The present leader, and then each change. It polls every 250 ms, and may miss a short term. */
  async *observe(options: { signal?: AbortSignal } = {}): AsyncGenerator<Leader | null> {
    checkOptions('observe', options, 'signal');
    const ending = new AbortController();
    const undo = onAbort([options.signal, this.locker.locks.sessions.closing], () =>
      ending.abort(),
    );
    try {
      for (let told: Leader | null | undefined; ; await pause(POLL_MS, ending.signal)) {
        const leader = await this.#poll(ending.signal);
        if (told === undefined || leader?.token !== told?.token) yield (told = leader);
      }
    } catch (error) {
      if (!(error instanceof WarlockError && ending.signal.aborted)) throw error;
    } finally {
      undo();
    }
  }

  /** Outlasts an outage, but not the end of the cluster. */
  async #poll(signal: AbortSignal): Promise<Leader | null> {
    const { dispatcher } = this.locker.locks.sessions;
    for (; ; await pause(POLL_MS, signal)) {
      try {
        return await this.#query({ signal, deadline: dispatcher.deadline });
      } catch (error) {
        const isFinal = hasCode(error, 'aborted', 'closed', 'other-cluster');
        if (isFinal || !(error instanceof WarlockError) || error.isPermanent) throw error;
      }
    }
  }

  async #query(limits?: Limits): Promise<Leader | null> {
    const { dispatcher } = this.locker.locks.sessions;
    const result = await dispatcher.read(toCommand(['LOCK.INFO', this.name]), limits);
    const [holder] = (result as { holders: { owner: string; token: number }[] }).holders;
    return holder ? { candidate: holder.owner.replace(/#[^#]*$/, ''), token: holder.token } : null;
  }
}
