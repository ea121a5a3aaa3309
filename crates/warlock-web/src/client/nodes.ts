/** The gateways of a cluster, and the choice among them. */

import { Deferred, Listeners, onAbort, pause } from '../util.js';
import { WarlockError } from './error.js';

/** Gateways that are remembered besides the given ones. */
const LEARNED_MAX = 16;

const BACKOFF_MIN_MS = 20;
const BACKOFF_MAX_MS = 250;

export interface Race {
  /** After this time without an answer, the next node is asked as well. */
  hedgeMs: number;
  timeoutMs: number;
  signal?: AbortSignal | undefined;
}

export class Nodes {
  /** The best one first. */
  #urls: string[];
  readonly given: readonly string[];
  /** Told when another node has become the first choice. */
  readonly moves = new Listeners<void>();

  constructor(urls: readonly string[]) {
    if (!(urls?.length > 0))
      throw new TypeError('the first argument is the URL of a gateway, or a list');
    this.given = this.#urls = [...new Set(urls.map(parseUrl))];
  }

  get first(): string {
    return this.#urls[0]!;
  }

  /** Adds the gateways that are up. Those that are not stay, because they may return. */
  learn(up: readonly string[]): void {
    const urls = [...new Set([this.first, ...up, ...this.#urls])];
    this.#urls = urls.filter((url, place) => place < LEARNED_MAX || this.given.includes(url));
  }

  /** Makes `url` the last choice. */
  demote(url: string): void {
    this.#urls = [...this.#urls.filter((other) => other !== url), url];
  }

  /**
   * Calls `attempt` on one node after the other until one succeeds, so it must be repeatable. An
   * attempt fails with a {@link WarlockError}, which says whether it may have taken effect.
   */
  async race<T>(
    attempt: (url: string, signal: AbortSignal) => Promise<T>,
    { hedgeMs, timeoutMs, signal }: Race,
  ): Promise<T> {
    const [over, result] = [new AbortController(), new Deferred<T>()];
    const running = new Set<string>();
    let [isInDoubt, failures, alarm] = [false, 0, new AbortController()];
    let last = new WarlockError('unreachable', `no answer from ${this.#urls.join(' or ')}`);
    const fail = ({ code, detail, status }: WarlockError) => {
      const outcome = isInDoubt || running.size > 0 ? 'unknown' : 'not-executed';
      result.reject(new WarlockError(code, detail, outcome, status));
    };
    const start = async (url: string) => {
      running.add(url);
      try {
        result.resolve(await attempt(url, over.signal));
        if (!over.signal.aborted) this.#prefer(url);
      } catch (error) {
        running.delete(url);
        if (over.signal.aborted) return;
        if (!(error instanceof WarlockError)) return result.reject(error);
        isInDoubt ||= error.outcome === 'unknown';
        if (error.isPermanent) return fail(error);
        if (error.status !== 0 || last.status === 0) last = error;
        failures += 1;
        this.demote(url);
        alarm.abort();
      }
    };
    const drive = async () => {
      for (let rounds = 0; !over.signal.aborted;) {
        alarm = new AbortController();
        const url = this.#urls.find((it) => !running.has(it));
        if (url !== undefined) void start(url);
        await pause(hedgeMs, alarm.signal);
        if (failures < (rounds + 1) * this.#urls.length) continue;
        await pause(Math.min(BACKOFF_MIN_MS * 2 ** rounds++, BACKOFF_MAX_MS), over.signal);
      }
    };
    const timer = timeoutMs < 2 ** 31 ? setTimeout(() => fail(last), timeoutMs) : undefined;
    const undo = [
      onAbort([signal], () => fail(new WarlockError('aborted', 'the call was aborted'))),
      this.moves.add(() => running.has(this.first) || alarm.abort()),
    ];
    try {
      if (!signal?.aborted) void drive();
      return await result.promise;
    } finally {
      clearTimeout(timer);
      undo.forEach((it) => it());
      over.abort();
      alarm.abort();
    }
  }

  #prefer(url: string): void {
    if (url === this.first) return;
    this.#urls = [url, ...this.#urls.filter((other) => other !== url)];
    // The race that has found it ends first.
    setTimeout(() => this.moves.emit());
  }
}

/** Takes what people paste: a bare address, `ws://`, or a URL of the console or the API. */
function parseUrl(text: string): string {
  const whole = String(text)
    .trim()
    .replace(/^ws(s?):/i, 'http$1:');
  let url;
  try {
    url = new URL(whole.includes('://') ? whole : `http://${whole}`);
  } catch {
    throw new TypeError('the URL of a gateway looks like http://127.0.0.1:8379');
  }
  if (!/^https?:$/.test(url.protocol) || url.username || url.password) {
    throw new TypeError('a gateway has an http:// or https:// URL; a login goes into the options');
  }
  return url.origin + url.pathname.replace(/(\/v1|\/ui)?\/*$/, '');
}
