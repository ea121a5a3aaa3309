/** The writes of a critical section, which are committed together with the release. */

import { isOnAllKeys, isRead } from './commands.js';
import { WarlockError } from './error.js';
import type { Lock } from './lock.js';
import { encode, type Reply, type Word } from './words.js';

/** The arguments of a command, in a form that is equal for equal bytes. */
const textsOf = (words: readonly Reply[]) =>
  words.map((it) => (it instanceof Uint8Array ? new TextDecoder().decode(it) : `${it as string}`));

/** The reads and writes of the function that `section` runs. */
export class Section {
  readonly #writes: Word[][] = [];
  /** The arguments of all writes, and the keys of the first `#resolved`. */
  readonly #words = new Set<string>();
  readonly #keys = new Set<string>();
  #resolved = 0;
  #writesAll = false;

  /** @internal */
  constructor(
    private readonly lock: Lock,
    private readonly ask: (...words: Word[]) => Promise<Reply>,
  ) {}

  /** The fencing token. A later grant has a greater one. */
  get token(): number {
    return this.lock.token;
  }

  /** Aborts when the lock is released or lost. After a loss, nothing is written. */
  get signal(): AbortSignal {
    return this.lock.signal;
  }

  /** Executes a command that changes nothing, at once and only if the lock is still held. */
  async read(...given: Word[]): Promise<Reply> {
    const words = given.flat();
    if (!isRead(words)) throw new TypeError('this command may change data: pass it to write()');
    if (this.#writes.length > 0 && (await this.#missesWrite(words))) {
      throw new TypeError('the read would not see a write that this section has collected');
    }
    return this.lock.guard(...words);
  }

  /** Collects a command for the commit. */
  write(...given: Word[]): void {
    const words = given.flat().map((it) => (it instanceof Uint8Array ? it.slice() : it));
    encode(words);
    if (!this.lock.isHeld) throw this.signal.reason;
    textsOf(words.slice(1)).forEach((it) => this.#words.add(it));
    this.#writesAll ||= isOnAllKeys(words);
    this.#writes.push(words);
  }

  /** @internal */
  async commit(): Promise<void> {
    const { lock } = this;
    const lost = () => new WarlockError('lost', `${lock.name} was lost: ${lock.loss}`);
    if (this.#writes.length === 0) {
      if (!(await lock.finish().catch(() => true))) throw lost();
      return;
    }
    if (!lock.isHeld) throw lost();
    await lock.commit(this.#writes).catch((error: WarlockError) => {
      throw error.code === 'FENCED' && error.outcome === 'not-executed' ? lost() : error;
    });
  }

  async #missesWrite(read: Word[]): Promise<boolean> {
    if (this.#writesAll || isOnAllKeys(read)) return true;
    if (!textsOf(read.slice(1)).some((it) => this.#words.has(it))) return false;
    const count = this.#writes.length;
    for (const write of this.#writes.slice(this.#resolved, count)) {
      (await this.#keysOf(write)).forEach((it) => this.#keys.add(it));
    }
    this.#resolved = count;
    return (await this.#keysOf(read)).some((it) => this.#keys.has(it));
  }

  /** All its arguments if the cluster does not tell. */
  async #keysOf(words: Word[]): Promise<string[]> {
    const keys = await this.ask('COMMAND', 'GETKEYS', ...words).catch((error: WarlockError) => {
      if (!error.isPermanent) throw error;
      return error.detail.includes('has no key') ? [] : words.slice(1);
    });
    return textsOf(keys as Reply[]);
  }
}
