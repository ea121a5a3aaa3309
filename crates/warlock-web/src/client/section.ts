/** The writes of a critical section, which are committed together with the release. */

import type { Catalog } from './catalog.js';
import { hasCode, WarlockError } from './error.js';
import type { Lock } from './lock.js';
import type { Terms } from './terms.js';
import { append, toFlatCommand, toText, type Command, type Reply, type Word } from './values.js';

/** The reads and writes of the function that `section` or `once` runs. */
export class Section {
  readonly #writes: Command[] = [];
  /** Under a semaphore, the cluster refuses a write to a key of these. */
  readonly #reads: Command[] = [];
  /** The keys of the writes, by their index, as far as a read has asked for them. */
  readonly #asked: (Promise<string[] | null> | undefined)[] = [];
  /** For each key of the first `#known` writes, the first that has it. Null stands for any key. */
  #firstWrites: Map<string | null, number> | undefined;
  #known = 0;

  /** @internal */
  constructor(
    private readonly lock: Lock,
    private readonly catalog: Catalog,
    private readonly terms: Terms,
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
    const command = toFlatCommand(args);
    const writeCount = this.#writes.length;
    if (!this.catalog.isLoaded) await this.catalog.load();
    if (!this.catalog.isRead(command)) {
      throw new TypeError('this command may change data: pass it to write()');
    }
    if (writeCount > 0 && (await this.#missesWrite(command, writeCount))) {
      throw new TypeError('the read would not see a write that this section has collected');
    }
    if (this.terms.permits > 1 && this.terms.permits < Infinity) this.#reads.push(command);
    const value = this.lock.takeValue(command);
    return value === undefined ? await this.lock.execute(command, true) : value;
  }

  /**
   * Collects a command for the commit. A section cannot write under a shared lock. Under a
   * semaphore of several permits, the commit fails if it writes a key that the section has read.
   */
  write(...args: Word[]): void {
    const command = toFlatCommand(args);
    if (this.terms.permits === Infinity) {
      throw new TypeError('a section cannot write under a shared lock: take an exclusive one');
    }
    if (!this.lock.isHeld) throw this.signal.reason;
    this.#writes.push(command);
  }

  /** @internal */
  async commit(): Promise<void> {
    // Only a commit marks a job as done.
    if (this.#writes.length === 0 && this.terms.period === 0) {
      // The reads were made under the lock, so only a loss is a failure.
      return this.lock.release().catch((error: unknown) => {
        if (hasCode(error, 'lost')) throw error;
      });
    }
    const steps: Command = [];
    this.#writes.forEach((it) => addStep(steps, 'WRITE', it));
    this.#reads.forEach((it) => addStep(steps, 'READ', it));
    const reply = await this.lock.commit(steps);
    if (!reply) throw this.lock.lostError();
    if (reply[0] !== 'COMMITTED') throw this.#failure(reply as [string, number, Reply]);
  }

  #failure([status, number, result]: [string, number, Reply]): WarlockError {
    const isPartial = status === 'PARTIAL';
    const error = (isPartial ? (result as Reply[])[number - 1] : result) as WarlockError;
    const name = this.#writes[number - 1]?.[0];
    const subject = name === undefined ? 'the commit' : `write ${number} (${toText(name)})`;
    const effect = isPartial ? 'the redis backend keeps the other writes' : 'nothing was written';
    const detail = `${subject} has failed, and ${effect}: ${error.detail}`;
    const failure = new WarlockError(error.code, detail, isPartial ? 'executed' : 'not-executed');
    if (number > 0) failure.failedWrite = number;
    return failure;
  }

  async #missesWrite(read: Command, writeCount: number): Promise<boolean> {
    const known = this.#known;
    const writes = this.#writes.slice(known, writeCount);
    const asked = writes.map((it, at) => (this.#asked[known + at] ??= this.catalog.keysOf(it)));
    try {
      const [own, ...written] = await Promise.all([this.catalog.keysOf(read), ...asked]);
      const firstWrites = (this.#firstWrites ??= new Map<string | null, number>());
      for (; this.#known < writeCount; this.#known += 1) {
        for (const key of written[this.#known - known] ?? [null]) {
          if (!firstWrites.has(key)) firstWrites.set(key, this.#known);
        }
      }
      return !own || [null, ...own].some((key) => (firstWrites.get(key) ?? Infinity) < writeCount);
    } catch (error) {
      this.#asked.length = 0;
      throw error;
    }
  }
}

function addStep(steps: Command, kind: string, command: Command): void {
  steps.push(kind, `${command.length}`);
  append(steps, command);
}
