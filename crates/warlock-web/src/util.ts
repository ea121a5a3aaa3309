/** Signals, timers, text and listeners that all parts of the package use. */

/** An `AbortController` and its signal in one, which costs a request far less. */
export class Ending {
  aborted = false;
  /** Most signals have one listener, which needs no set. */
  #first: (() => void) | undefined;
  #others: Set<() => void> | undefined;

  add(listener: () => void): void {
    if (this.#first || this.#others) (this.#others ??= new Set()).add(listener);
    else this.#first = listener;
  }

  delete(listener: () => void): void {
    if (this.#first === listener) this.#first = undefined;
    this.#others?.delete(listener);
  }

  abort(): void {
    if (this.aborted) return;
    this.aborted = true;
    this.#first?.();
    this.#others?.forEach((it) => it());
  }
}

export type Signal = AbortSignal | Ending;

export type Timer = ReturnType<typeof setTimeout>;

/** A timer that does not keep Node from exiting. */
export function inBackground(action: () => void, ms: number): Timer {
  const timer = setTimeout(action, ms);
  keepProgram(timer, false);
  return timer;
}

/** Sets whether a timer keeps Node from exiting. */
export function keepProgram(timer: Timer | undefined, isKept: boolean): void {
  const ofNode = timer as { ref?(): void; unref?(): void } | undefined;
  if (isKept) ofNode?.ref?.();
  else ofNode?.unref?.();
}

/** Resolves after `ms`, or as soon as `signal` aborts. */
export function pause(ms: number, signal?: Signal, isBackground = false): Promise<void> {
  return new Promise((resolve) => {
    const delay = signal?.aborted ? 0 : Math.min(Math.max(ms, 0), 2 ** 31 - 1);
    const finish = () => {
      clearTimeout(timer);
      undo();
      resolve();
    };
    const needsTimer = !isBackground || ms !== Infinity || delay === 0;
    const timer = needsTimer
      ? (isBackground ? inBackground : setTimeout)(finish, delay)
      : undefined;
    const undo = onAbort(signal?.aborted ? [] : [signal], finish);
  });
}

/** The result of `promise`, or undefined after `ms` or once `signal` has aborted. */
export function within<T>(ms: number, promise: Promise<T>, signal?: Signal): Promise<T | void> {
  const over = new Ending();
  const undo = onAbort([signal], () => over.abort());
  return Promise.race([promise, pause(ms, over)]).finally(() => {
    undo();
    over.abort();
  });
}

/** Each signal gets one listener, because Node warns of more than ten. */
const endings = new WeakMap<AbortSignal, Ending>();

/** The listeners of a signal. Only the signal itself tells whether it had aborted before. */
export function listenersOf(signal: Signal): Pick<Ending, 'add' | 'delete'> {
  if (signal instanceof Ending) return signal;
  const known = endings.get(signal);
  if (known) return known;
  const ending = new Ending();
  signal.addEventListener('abort', () => ending.abort());
  endings.set(signal, ending);
  return ending;
}

/** Calls `abort` when one of the signals aborts. Returns a function that undoes this. */
export function onAbort(signals: (Signal | undefined)[], abort: () => void): () => void {
  if (signals.some((signal) => signal?.aborted)) abort();
  signals.forEach((signal) => signal && listenersOf(signal).add(abort));
  return () => signals.forEach((signal) => signal && listenersOf(signal).delete(abort));
}

/** No timer has run yet when work that has blocked the event loop looks at a signal. */
export function keepCurrent(signal: AbortSignal, lasts: () => boolean): void {
  const throwIfAborted = () => {
    if (!lasts()) throw signal.reason;
  };
  Object.defineProperties(signal, {
    aborted: { get: () => !lasts() },
    throwIfAborted: { value: throwIfAborted },
  });
}

/** Refuses options that would be ignored, such as those of another client. */
export function checkOptions(call: string, options: unknown, names: string): void {
  const isKnown = (name: string) => !name.includes(' ') && ` ${names} `.includes(` ${name} `);
  if (!isRecord(options) || !Object.keys(options).every(isKnown)) {
    throw new TypeError(`the options of ${call} are an object with: ${names.replace(/ /g, ', ')}`);
  }
}

/** 16 random hexadecimal digits. Unlike `randomUUID`, this works on a page without TLS. */
export function randomId(): string {
  return crypto.getRandomValues(new Uint8Array(8)).toHex();
}

export function utf8(text: string): Uint8Array<ArrayBuffer> {
  return new TextEncoder().encode(text);
}

export function concat(parts: Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  parts.reduce((start, part) => (whole.set(part, start), start + part.length), 0);
  return whole;
}

/** Whether the gateway can take `text` as a name of at most `bytesMax` bytes. */
export function isText(text: unknown, bytesMax: number): text is string {
  if (typeof text !== 'string' || !text.isWellFormed()) return false;
  return 3 * text.length <= bytesMax || utf8(text).length <= bytesMax;
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/**
 * Encodes a value of the application, which may contain a cycle. The third argument turns V8's fast
 * path off. That path follows a cycle some 50,000 times before it throws, so 100 KB take 5 GB.
 */
export function toJson(value: unknown): string {
  return JSON.stringify(value, null, '');
}

/** Callbacks of the application. One that throws disturbs neither the others nor the package. */
export class Listeners<T> {
  readonly #all = new Set<(value: T) => void>();

  get size(): number {
    return this.#all.size;
  }

  /** Returns a function that removes the listener. */
  add(listener: (value: T) => void): () => void {
    if (typeof listener !== 'function') throw new TypeError('a listener must be a function');
    this.#all.add(listener);
    return () => void this.#all.delete(listener);
  }

  emit(value: T): void {
    for (const listener of [...this.#all]) {
      try {
        listener(value);
      } catch (error) {
        if (typeof reportError === 'function') reportError(error);
        else console.error(error);
      }
    }
  }
}

const RESOLVED = Promise.resolve();

/** Queues a microtask. In Node, `queueMicrotask` would make an `AsyncResource` for each call. */
export function soon(action: () => unknown): void {
  void RESOLVED.then(action);
}

/** Takes the result of an operation. Unlike a promise, it needs no microtask for that. */
export interface Receiver<T> {
  resolve(value: T): void;
  reject(error: unknown): void;
}
