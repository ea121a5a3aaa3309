/** Small things that the parts of the package share. */

/** An `AbortController` and its signal in one, which costs a request far less. */
export class Ending {
  aborted = false;
  readonly listeners = new Set<() => void>();

  abort(): void {
    if (this.aborted) return;
    this.aborted = true;
    this.listeners.forEach((it) => it());
  }
}

export type Signal = AbortSignal | Ending;

export type Timer = ReturnType<typeof setTimeout>;

/** A timer that does not keep Node from exiting. */
export function inBackground(action: () => void, ms: number): Timer {
  const timer = setTimeout(action, ms);
  (timer as { unref?(): void }).unref?.();
  return timer;
}

/** Resolves after `ms`, or as soon as `signal` aborts. */
export function pause(ms: number, signal?: Signal, isBackground = false): Promise<void> {
  return new Promise((resolve) => {
    const delay = Math.min(Math.max(ms, 0), 2 ** 31 - 1);
    const finish = () => {
      clearTimeout(timer);
      undo();
      resolve();
    };
    const timer = (isBackground ? inBackground : setTimeout)(finish, signal?.aborted ? 0 : delay);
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
const waitingFor = new WeakMap<AbortSignal, Set<() => void>>();

function listenersOf(signal: Signal): Set<() => void> {
  if (signal instanceof Ending) return signal.listeners;
  const known = waitingFor.get(signal);
  if (known) return known;
  const all = new Set<() => void>();
  signal.addEventListener('abort', () => all.forEach((it) => it()));
  waitingFor.set(signal, all);
  return all;
}

/** Calls `abort` when one of the signals aborts. Returns a function that undoes this. */
export function onAbort(signals: (Signal | undefined)[], abort: () => void): () => void {
  if (signals.some((signal) => signal?.aborted)) abort();
  for (const signal of signals) if (signal) listenersOf(signal).add(abort);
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
  const isKnown = (name: string) => names.split(' ').includes(name);
  if (!isRecord(options) || !Object.keys(options).every(isKnown)) {
    throw new TypeError(`the options of ${call} are an object with: ${names.replace(/ /g, ', ')}`);
  }
}

/** 16 random hexadecimal digits. Unlike `randomUUID`, this works on a page without TLS. */
export function randomId(): string {
  return hex(crypto.getRandomValues(new Uint8Array(8)));
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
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
  if (typeof text !== 'string' || /\p{Surrogate}/u.test(text)) return false;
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

/** A promise with its two ends. */
export class Deferred<T> {
  resolve!: (value: T) => void;
  reject!: (error: unknown) => void;
  readonly promise = new Promise<T>((resolve, reject) => Object.assign(this, { resolve, reject }));
}
