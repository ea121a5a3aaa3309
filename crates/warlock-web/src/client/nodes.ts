/** The gateways of a cluster, and the choice among them. */

import { Deferred, Ending, Listeners, onAbort, pause, type Signal } from '../util.js';
import { WarlockError } from './error.js';
import { addressesOf } from './system.js';

/** Gateways that are remembered besides the given ones. */
const LEARNED_MAX = 16;

const BACKOFF_MIN_MS = 20;
const BACKOFF_MAX_MS = 250;

export interface Race {
  /** After this time without an answer, the next node is asked as well. */
  hedgeMs: number;
  timeoutMs: number;
  signal?: Signal | undefined;
}

/** `isInDoubt` tells whether another attempt may have taken effect, or may still. */
type Attempt<T> = (
  url: string,
  over: Signal,
  address: string | undefined,
  isInDoubt: () => boolean,
) => Promise<T>;

export class Nodes {
  /** The best one first. A URL may be followed by a space and one address of its name. */
  #urls: string[];
  readonly #resolving = new Set<string>();
  readonly given: readonly string[];
  /** Told when another node has become the first choice. */
  readonly moves = new Listeners<void>();

  constructor(urls: readonly string[], needsTls = false) {
    if (!(urls?.length > 0))
      throw new TypeError('the first argument is the URL of a gateway, or a list');
    const secured = (url: string) => (needsTls ? url.replace(/^http:/, 'https:') : url);
    this.given = this.#urls = [...new Set(urls.map(parseUrl).map(secured))];
  }

  get first(): string {
    return split(this.#urls[0]!)[0];
  }

  get all(): string[] {
    return [...new Set(this.#urls.map((it) => split(it)[0]))];
  }

  /** Adds the gateways that are up. Those that are not stay, because they may return. */
  learn(up: readonly string[]): void {
    const urls = [...new Set([this.#urls[0]!, ...up, ...this.#urls])];
    this.#urls = urls.filter((url, place) => place < LEARNED_MAX || this.given.includes(url));
  }

  /** Makes `url` the last choice. */
  demote(url: string, address?: string): void {
    const last = address ? `${url} ${address}` : url;
    this.#urls = [...this.#urls.filter((other) => other !== last), last];
  }

  /**
   * Calls `attempt` on one node after the other until one succeeds, so it must be repeatable. An
   * attempt fails with a {@link WarlockError}, which says whether it may have taken effect.
   */
  async race<T>(attempt: Attempt<T>, { hedgeMs, timeoutMs, signal }: Race): Promise<T> {
    const [over, result] = [new Ending(), new Deferred<T>()];
    const running = new Set<string>();
    let [isInDoubt, failures, alarm] = [false, 0, new Ending()];
    let last: WarlockError | undefined;
    const silence = () =>
      new WarlockError('unreachable', `no answer from ${this.all.join(' or ')}`);
    const hasRival = () => isInDoubt || running.size > 1;
    const fail = ({ code, detail, status }: WarlockError) => {
      const outcome = isInDoubt || running.size > 0 ? 'unknown' : 'not-executed';
      result.reject(new WarlockError(code, detail, outcome, status));
    };
    const start = async (url: string) => {
      running.add(url);
      try {
        const [origin, address] = split(url);
        result.resolve(await attempt(origin, over, address, hasRival));
        if (!over.aborted) this.#prefer(url);
      } catch (error) {
        running.delete(url);
        if (over.aborted) return;
        if (!(error instanceof WarlockError)) return result.reject(error);
        isInDoubt ||= error.outcome === 'unknown';
        if (error.isPermanent) return fail(error);
        if (error.status !== 0 || !last?.status) last = error;
        failures += 1;
        this.demote(url);
        alarm.abort();
      }
    };
    const drive = async () => {
      for (let rounds = 0; !over.aborted;) {
        alarm = new Ending();
        const url = this.#urls.find((it) => !running.has(it));
        if (url !== undefined) void start(url);
        await pause(hedgeMs, alarm);
        if (over.aborted) return;
        if (url !== undefined) {
          void this.#resolve(split(url)[0]).then((hasNew) => hasNew && alarm.abort());
        }
        if (failures < (rounds + 1) * this.#urls.length) continue;
        await pause(Math.min(BACKOFF_MIN_MS * 2 ** rounds++, BACKOFF_MAX_MS), over);
      }
    };
    const timer =
      timeoutMs < 2 ** 31 ? setTimeout(() => fail(last ?? silence()), timeoutMs) : undefined;
    const undo = [
      onAbort([signal], () => fail(new WarlockError('aborted', 'the call was aborted'))),
      this.moves.add(() => running.has(this.#urls[0]!) || alarm.abort()),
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

  /**
   * Makes each address of a name a choice of its own, because a node that hangs still accepts
   * connections. Returns whether there are new ones.
   */
  async #resolve(url: string): Promise<boolean> {
    if (this.#resolving.has(url)) return false;
    this.#resolving.add(url);
    const addresses = await addressesOf(url).catch(() => []);
    this.#resolving.delete(url);
    if (addresses.length === 0) return false;
    // The name alone leads to the first one, which therefore comes last.
    const several = addresses.length > 1 ? addresses.slice(0, LEARNED_MAX).reverse() : [];
    const found = several.map((address) => `${url} ${address}`);
    const kept = this.#urls.filter((it) => !it.startsWith(`${url} `) || found.includes(it));
    this.#urls = [...new Set([...kept, ...found])];
    return this.#urls.length > kept.length;
  }

  #prefer(url: string): void {
    if (url === this.#urls[0]) return;
    this.#urls = [url, ...this.#urls.filter((other) => other !== url)];
    // The race that has found it ends first.
    setTimeout(() => this.moves.emit());
  }
}

function split(choice: string): [url: string, address?: string] {
  return choice.split(' ') as [string, string?];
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
