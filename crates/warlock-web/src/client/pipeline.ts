/**
 * Sends the calls that are made together in one request, and executes them in their order.
 *
 * One request is under way at a time. In one that has writes, each call has a serial, so that it
 * can be repeated as a whole. That puts its reads into the log too, so those before the first write
 * and after the last are sent apart.
 */

import { isGuard } from './commands.js';
import { WarlockError, type Problem } from './error.js';
import { errorOf, type Http } from './http.js';
import { Lanes, type Lane } from './lanes.js';

/** Calls of one request, and the characters of their words. A longer call goes alone. */
const CALLS_MAX = 512;
const LENGTH_MAX = 32 * 1024;

/** A `repeatable` call changes something, and does no harm twice. */
export type Kind = 'read' | 'repeatable' | 'write';

type Response = Record<string, unknown>;

interface Call {
  /** A command, or a list of them. */
  body: unknown[];
  kind: Kind;
  madeAt: number;
  resolve(response: Response): void;
  reject(error: unknown): void;
  isDone?: boolean;
  /** A `repeatable` call may have been executed. */
  isInDoubt?: boolean;
  /** It shares no request, because one that it was in has been refused as a whole. */
  isAlone?: boolean;
}

export class Pipeline {
  readonly #lanes: Lanes;
  #waiting: Call[] = [];
  #isDriving = false;
  /** When a node has last answered. A long queue that moves is no reason to fail. */
  #movedAt = 0;
  #last: Promise<unknown> | undefined;

  constructor(
    private readonly http: Http,
    private readonly timeoutMs = http.timeoutMs,
    /** Whether a request waits for the one before. Writes need that. */
    private readonly isOrdered = true,
  ) {
    this.#lanes = new Lanes(http);
  }

  /** Resolves with the outcome of a command or a transaction, or throws its error. */
  send(body: unknown[], kind: Kind): Promise<Response> {
    return (this.#last = new Promise<Response>((resolve, reject) =>
      this.#enter([], [{ body, kind, madeAt: Date.now(), resolve, reject }]),
    ));
  }

  /** Resolves when the calls that were made so far have ended. */
  async drained(): Promise<void> {
    await this.#last?.catch(() => undefined);
  }

  close(timeoutMs: number): Promise<void> {
    return this.#lanes.close(timeoutMs);
  }

  #enter(first: Call[], last: Call[]): void {
    this.#waiting.unshift(...first);
    this.#waiting.push(...last);
    if (!this.#isDriving) queueMicrotask(() => void this.#drive());
    this.#isDriving = true;
  }

  async #drive(): Promise<void> {
    while (this.#waiting.length > 0) {
      const running = this.#run(this.#take());
      if (this.isOrdered) await running;
    }
    this.#isDriving = false;
  }

  #take(): Call[] {
    let [count, length] = [0, 0];
    for (const call of this.#waiting) {
      length += call.isAlone ? Infinity : lengthOf(call.body);
      if (count === CALLS_MAX || (count > 0 && length > LENGTH_MAX)) break;
      count += 1;
    }
    const kinds = this.#waiting.slice(0, count).map((it) => it.kind);
    if (kinds.includes('write')) {
      while (kinds[count - 1] === 'read') count -= 1;
      count = kinds.findIndex((it) => it !== 'read') || count;
    }
    return this.#waiting.splice(0, count);
  }

  /** Ends the calls, or puts them back. */
  async #run(calls: Call[]): Promise<void> {
    let lane: Lane | undefined;
    const leftMs = () => this.#leftMs(calls[0]!);
    try {
      if (!this.#lanes.isSettled && calls.some(isGuardedRead)) {
        const refusal: unknown = await this.#lanes.settle(leftMs()).catch((it: unknown) => it);
        if (refusal instanceof WarlockError && !refusal.isPermanent) throw refusal;
        if (refusal) return calls.filter(isGuardedRead).forEach((it) => fail(it, refusal));
        this.#movedAt = Date.now();
      }
      if (calls.some((it) => it.kind === 'write')) {
        const known = this.#lanes.current;
        lane = known ?? (await this.#lanes.open(leftMs()));
        if (!known) this.#movedAt = Date.now();
      }
      const headers = lane && {
        'Warlock-Session': `${lane.id}`,
        'Warlock-Serial': `${lane.serial}`,
      };
      const [first, body] = [lane?.serial ?? 0, { pipeline: calls.map((it) => it.body) }];
      const inspect = ({ outcomes }: Response, isInDoubt: boolean) =>
        this.#conclude(calls, outcomes as Response[], isInDoubt, lane && [lane, first]);
      const timeoutMs = leftMs();
      await this.http.send({
        method: 'POST',
        path: '/v1/command',
        headers,
        body,
        timeoutMs,
        inspect,
      });
    } catch (error) {
      this.#fail(calls, error, lane);
    } finally {
      const rest = calls.filter((it) => !it.isDone);
      if (rest.length > 0) this.#enter(rest, []);
    }
  }

  #leftMs({ madeAt }: Call): number {
    return Math.max(madeAt, this.#movedAt) + this.timeoutMs - Date.now();
  }

  /** Takes the outcomes of one attempt. Throws if another node is to be asked for the rest. */
  #conclude(calls: Call[], outcomes: Response[], isInDoubt: boolean, serials?: [Lane, number]) {
    const [lane, first = 0] = serials ?? [];
    const errors = outcomes.map(({ problem }) => problem && errorOf(problem as Problem));
    for (const [place, call] of calls.entries()) {
      if (call.isDone) continue;
      const error = errors[place] as WarlockError | undefined;
      // Waiting for room would hold up the calls that make it.
      if (error && !error.isPermanent && error.code !== 'OOM') {
        const rest = errors.slice(place) as (WarlockError | undefined)[];
        const hasEffect = rest.some((it) => !it || it.outcome === 'unknown');
        throw WarlockError.of(error, hasEffect ? 'unknown' : 'not-executed');
      }
      this.#movedAt = Date.now();
      call.isInDoubt ||= isInDoubt && !lane;
      if (!error) {
        if (lane) lane.serial = first + place + 1;
        succeed(call, outcomes[place]!);
      } else if (!lane) {
        fail(call, error);
      } else if (isInDoubt) {
        // The refusal says nothing about the other attempt.
        this.#lanes.abandon(lane);
        if (call.kind === 'write') fail(call, WarlockError.of(error, 'unknown'));
        else call.isInDoubt = true;
      } else {
        const isLost =
          error.status === 410 || ['SERIAL', 'MISMATCH', 'NOSESSION'].includes(error.code);
        if (isLost) this.#lanes.abandon(lane);
        if (!isLost || first === 1) fail(call, error);
        // Its serial is unused, so none of the later calls was executed.
        return;
      }
    }
  }

  /** Handles the failure of a whole request. */
  #fail(all: Call[], error: unknown, lane: Lane | undefined): void {
    const calls = all.filter((it) => !it.isDone);
    if (!(error instanceof WarlockError)) return calls.forEach((it) => fail(it, error));
    const isInDoubt = error.outcome === 'unknown';
    const mayBeOfOne = all.length > 1 && [400, 413, 422].includes(error.status);
    const isFinal = !mayBeOfOne && (error.isPermanent || error.code === 'closed');
    if (lane && isInDoubt) this.#lanes.abandon(lane);
    for (const call of calls) {
      call.isInDoubt ||= isInDoubt;
      call.isAlone ||= mayBeOfOne;
      const isOver = !mayBeOfOne && (call === calls[0] || this.#leftMs(call) <= 0);
      if (isFinal || isOver || (isInDoubt && call.kind === 'write')) fail(call, error);
    }
    if (!error.isPermanent) {
      const late = this.#waiting.filter((it) => this.#leftMs(it) <= 0);
      late.forEach((it) => fail(it, error.unexecuted()));
      this.#waiting = this.#waiting.filter((it) => !it.isDone);
    }
  }
}

function succeed(call: Call, outcome: Response): void {
  const problem = outcome['error'] as Problem | undefined;
  call.isDone = true;
  if (!problem) return call.resolve(outcome);
  // A script may call a guard of its own.
  const isFenced =
    isGuard(call.body) && problem.detail.startsWith(`token ${String(call.body[2])} `);
  const hasNoEffect = call.kind !== 'write' || (isFenced && problem.code === 'FENCED');
  fail(call, WarlockError.of(problem, hasNoEffect ? 'not-executed' : 'executed'));
}

function fail(call: Call, error: unknown): void {
  call.isDone = true;
  if (!(error instanceof WarlockError) || call.kind === 'write') return call.reject(error);
  const isInDoubt = call.kind === 'repeatable' && call.isInDoubt;
  call.reject(WarlockError.of(error, isInDoubt ? 'unknown' : 'not-executed'));
}

function isGuardedRead({ kind, body }: Call): boolean {
  return kind === 'read' && isGuard(body);
}

/** About the characters of a command's JSON. */
function lengthOf(part: unknown): number {
  if (typeof part === 'string') return 8 + part.length;
  return Object.values(part as object).reduce((sum: number, it) => sum + lengthOf(it), 0);
}
