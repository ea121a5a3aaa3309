/** The writes of a critical section, which are committed together with the release. */

import type { Catalog } from './catalog.js';
import { hasCode, WarlockError } from './error.js';
import type { Lock, LockOptions } from './lock.js';
import { toCommand, toText, type Command, type Reply, type Word } from './values.js';

/** The reads and writes of the function that `section` runs. */
export class Section {
  readonly #writes: Command[] = [];
  /** Under a semaphore, the cluster refuses a write to a key of these. */
  readonly #reads: Command[] = [];
  /** The keys of the first writes, as far as a read has needed them. */
  readonly #keys: Promise<string[] | null>[] = [];

  /** @internal */
  constructor(
    private readonly lock: Lock,
    private readonly catalog: Catalog,
    private readonly mode: Pick<LockOptions, 'shared' | 'permits'>,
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
  async read(...args: Word[]): Promise<Reply> {
    const [command, writeCount] = [toCommand(args.flat()), this.#writes.length];
    if (!this.catalog.isLoaded) await this.catalog.load();
    if (!this.catalog.isRead(command)) {
      throw new TypeError('this command may change data: pass it to write()');
    }
    if (writeCount > 0 && (await this.#missesWrite(command, writeCount))) {
      throw new TypeError('the read would not see a write that this section has collected');
    }
    if ((this.mode.permits ?? 1) > 1) this.#reads.push(command);
    return this.lock.guard(...command);
  }

  /**
   * Collects a command for the commit. A section cannot write under a shared lock. Under a
   * semaphore of several permits, the commit fails if it writes a key that the section has read.
   */
  write(...args: Word[]): void {
    const command = toCommand(args.flat());
    if (this.mode.shared) {
      throw new TypeError('a section cannot write under a shared lock: take an exclusive one');
    }
    if (!this.lock.isHeld) throw this.signal.reason;
    this.#writes.push(command);
  }

  /** @internal */
  async commit(): Promise<void> {
    if (this.#writes.length === 0) {
      // The reads were made under the lock, so only a loss is a failure.
      return this.lock.release().catch((error: unknown) => {
        if (hasCode(error, 'lost')) throw error;
      });
    }
    const steps = (kind: string, all: Command[]) =>
      all.flatMap((it) => [kind, `${it.length}`, ...it]);
    const all = steps('WRITE', this.#writes).concat(steps('READ', this.#reads));
    const [status, number, result] = (await this.lock.commit(all)) as [string, number, Reply];
    if (status === 'COMMITTED') return;
    const isPartial = status === 'PARTIAL';
    const error = (isPartial ? (result as Reply[])[number - 1] : result) as WarlockError;
    const name = this.#writes[number - 1]?.[0];
    const subject = name === undefined ? 'the commit' : `write ${number} (${toText(name)})`;
    const effect = isPartial ? 'the redis backend keeps the other writes' : 'nothing was written';
    const detail = `${subject} has failed, and ${effect}: ${error.detail}`;
    const failure = new WarlockError(error.code, detail, isPartial ? 'executed' : 'not-executed');
    if (number > 0) failure.failedWrite = number;
    throw failure;
  }

  async #missesWrite(read: Command, writeCount: number): Promise<boolean> {
    const known = this.#keys.length;
    this.#keys.push(...this.#writes.slice(known, writeCount).map((it) => this.catalog.keysOf(it)));
    try {
      const asked = [this.catalog.keysOf(read), ...this.#keys.slice(0, writeCount)];
      const [own, ...written] = await Promise.all(asked);
      if (!own) return true;
      const keys = new Set(own);
      return written.some((it) => !it || it.some((key) => keys.has(key)));
    } catch (error) {
      this.#keys.length = Math.min(this.#keys.length, known);
      throw error;
    }
  }
}
