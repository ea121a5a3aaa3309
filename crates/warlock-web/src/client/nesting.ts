/**
 * Calls for a lock that are made by work which runs under a lock.
 *
 * JavaScript does not tell whether the work awaits such a call, or has only started it. The library
 * can be sure of a deadlock only if the work returns the promise of the call.
 */

import { Ending, inBackground, within } from '../util.js';
import { abortedError, WarlockError } from './error.js';
import { Lock, type Locker } from './lock.js';
import { warnOfOwnWait } from './own-waits.js';
import { builtin, nodeProcess, type Context } from './system.js';
import { blockedName, isSameLock, type Terms } from './terms.js';

/** Work that has only started a nested call has usually ended after this time. */
const WARNING_MS = 1000;

/** One run of a function under a lock. */
export interface Block {
  readonly lock: Lock;
  isOpen: boolean;
  /** Resolves when the reentrant calls that the work has made so far have ended. */
  entered?: Promise<unknown>;
  /** The latest call that cannot end before this block does. */
  stuck?: { name: string; result: Promise<unknown>; stop: Ending };
}

/** A page knows the caller only until its first `await`. */
class SynchronousContext<T> implements Context<T> {
  #store: T | undefined;

  getStore(): T | undefined {
    return this.#store;
  }

  run<A, R>(store: T, work: (argument: A) => R, argument: A): R {
    const outer = this.#store;
    this.#store = store;
    try {
      return work(argument);
    } finally {
      this.#store = outer;
    }
  }
}

/** The blocks around the running code, from the outermost. */
const context: Context<Block[]> = nodeProcess
  ? new (builtin('async_hooks').AsyncLocalStorage)()
  : new SynchronousContext();

/** Calls a function that belongs to no holder. */
export function outsideOfBlocks<A, R>(work: (argument: A) => R, argument: A): R {
  return context.run([], work, argument);
}

/** Runs work under a lock. It ends only after the reentrant calls that the work has started. */
export async function inBlock<A, T>(
  lock: Lock,
  work: (argument: A) => Promise<T> | T,
  argument: A,
): Promise<T> {
  const block: Block = { lock, isOpen: true };
  const blocks = context.getStore()?.filter((it) => it.isOpen) ?? [];
  blocks.push(block);
  try {
    const returned = context.run(blocks, work, argument);
    if (block.stuck && block.stuck.result === returned) {
      block.stuck.result.catch(() => undefined);
      block.stuck.stop.abort();
      throw deadlockError(block.stuck.name, 'pass the lock on, or use a reentrant withLock');
    }
    return finished(await returned);
  } finally {
    block.isOpen = false;
    if (block.entered) await block.entered;
  }
}

/** Requests a lock, and returns the very promise of `use`. */
export function acquire<T>(
  locker: Locker,
  terms: Terms,
  use: (granted: Promise<Lock | undefined>) => Promise<T>,
): Promise<T> {
  const blocks = context.getStore();
  const inner = blocks && holding(blocks, locker).at(-1);
  if (!inner) return use(Lock.acquire(locker, terms));
  const held = inner.lock.request.terms;
  const isEndless = terms.wait === Infinity && !terms.signal && held.maxHold === Infinity;
  const name = isEndless ? blockedName(terms, [held]) : undefined;
  const stop = new Ending();
  const granted = Lock.acquire(locker, name === undefined ? terms : { ...terms, signal: stop });
  const timer = inBackground(() => {
    const holds = new Set(holding(blocks, locker).map((it) => it.lock.request));
    warnOfOwnWait(terms, [...holds], 'its caller');
  }, WARNING_MS);
  const clear = () => clearTimeout(timer);
  granted.then(clear, clear);
  const result = use(granted);
  if (name !== undefined) inner.stuck = { name, result, stop };
  return result;
}

/** The block of the caller that a reentrant call enters, if there is any. */
export function findOuter(locker: Locker, terms: Terms): Block | undefined {
  if (!nodeProcess) {
    throw new TypeError('reentrant needs Node: in a page, pass the lock to the inner function');
  }
  const blocks = context.getStore() ?? [];
  const outer = blocks.findLast(({ isOpen, lock }) => {
    const isKept = isOpen && lock.locker === locker && (lock.isHeld || lock.request.loss);
    return isKept && isSameLock(terms, lock.request.terms);
  });
  if (outer) return outer;
  const locks = new Set(holding(blocks, locker).map((it) => it.lock.request.terms));
  const name = blockedName(terms, [...locks]);
  if (name === undefined) return undefined;
  throw deadlockError(name, 'a reentrant call needs the same names and mode');
}

/** Runs work under the grant of an outer block. The calls of one block exclude each other. */
export async function enterAgain<T>(
  outer: Block,
  { name, maxHold, permits, wait, signal }: Terms,
  work: (lock: Lock) => Promise<T> | T,
): Promise<T> {
  const { lock, entered: earlier } = outer;
  if (maxHold < lock.request.terms.maxHold) {
    throw new RangeError(`give maxHold to the outermost call for ${name}`);
  }
  const ended = Promise.withResolvers<void>();
  outer.entered = earlier ? earlier.then(() => ended.promise) : ended.promise;
  lock.entries += 1;
  try {
    const turn = permits === Infinity ? undefined : earlier?.then(() => true);
    const hasTurn = !turn || (await within(wait, turn, signal));
    if (signal?.aborted) throw abortedError();
    if (!lock.isHeld) throw lock.lostError();
    if (!hasTurn) {
      const detail = `${name} is held by another reentrant call`;
      throw new WarlockError('lock-held', detail, 'not-executed', 409);
    }
    const result = await inBlock(lock, work, lock);
    if (!lock.isHeld) throw lock.lostError('executed');
    return result;
  } finally {
    lock.entries -= 1;
    ended.resolve();
  }
}

function holding(blocks: Block[], locker: Locker): Block[] {
  return blocks.filter(({ isOpen, lock }) => isOpen && lock.locker === locker && lock.isHeld);
}

function deadlockError(name: string, advice: string): WarlockError {
  const detail = `the caller holds ${name}, and would wait for itself: ${advice}`;
  return new WarlockError('deadlock', detail, 'not-executed', 409);
}

function finished<T>(result: T): T {
  if (typeof result !== 'object') return result;
  if (!/Generator]$/.test(Object.prototype.toString.call(result))) return result;
  throw new TypeError('a generator would run after the release: take the lock inside of it');
}
