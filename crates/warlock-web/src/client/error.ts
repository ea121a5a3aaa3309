/**
 * What became of a call that has failed.
 *
 * - `not-executed`: nothing has changed.
 * - `executed`: the command ran and returned an error. Other writes of the call stay.
 * - `unknown`: no node could tell within `timeout`. The write takes effect once or not at all.
 */
export type Outcome = 'not-executed' | 'unknown' | 'executed';

/** The members of an error in a response of the gateway. */
export interface Problem {
  code: string;
  detail: string;
  status?: number;
  final?: boolean;
}

/**
 * A refusal by the cluster, or a failure to reach it. A wrong argument or an unknown option throws
 * a `TypeError` or a `RangeError` instead.
 */
export class WarlockError extends Error {
  override readonly name = 'WarlockError';

  constructor(
    /**
     * A code of the manual's list of errors, or one of the package:
     *
     * - `unreachable`: no node has answered within `timeout`. In a browser, a page that
     *   `gateway.origins` lacks gets this too.
     * - `lost`: a lock or session has ended, or may have.
     * - `aborted`: the call's signal has aborted.
     * - `closed`: the client or object is closed.
     *
     * `Unconfirmed`, `saved` of Yjs, `App` and `Room` describe their own codes.
     */
    readonly code: string,
    /** The message, without the code. */
    readonly detail: string,
    /** With `unknown`, the call may have taken effect or may still. */
    readonly outcome: Outcome = 'not-executed',
    /** The HTTP status, or 0 without a response. */
    readonly status = 0,
  ) {
    super(`${code}: ${detail}${outcome === 'unknown' ? ' (the outcome is unknown)' : ''}`);
  }

  static of({ code, detail, status = 0 }: Problem, outcome?: Outcome): WarlockError {
    const advice = detail.replace('send this command by itself', 'send this one with read()');
    return new WarlockError(code, advice, outcome, status);
  }

  /** @internal The same error, for a call that is known to have changed nothing. */
  unexecuted(): WarlockError {
    return new WarlockError(this.code, this.detail, 'not-executed', this.status);
  }

  /** Whether another node would refuse the call too. */
  get isPermanent(): boolean {
    return this.status >= 400 && this.status < 500 && ![408, 421, 429].includes(this.status);
  }
}

export function closedError(): WarlockError {
  return new WarlockError('closed', 'it was closed');
}
