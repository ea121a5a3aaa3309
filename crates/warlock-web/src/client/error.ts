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
  /** Which write of a section has failed, counted from 1. */
  declare failedWrite?: number;

  constructor(
    /**
     * A code of the manual's list of errors, or one of the package:
     *
     * - `unreachable`: no node has answered within `timeout`. In a browser, a page that
     *   `gateway.origins` lacks gets this too.
     * - `lost`: a lock or session has ended, or may have.
     * - `deadlock`: a call would wait for a lock that its caller holds.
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
    /** The HTTP status, or its equivalent for a `redis://` node. It is 0 without a response. */
    readonly status = 0,
  ) {
    super(`${code}: ${detail}${outcome === 'unknown' ? ' (the outcome is unknown)' : ''}`);
  }

  static of({ code, detail, status = 0 }: Problem, outcome?: Outcome): WarlockError {
    return new WarlockError(code, detail, outcome, status);
  }

  /** @internal A copy of the error with another outcome. */
  withOutcome(outcome: Outcome): WarlockError {
    return new WarlockError(this.code, this.detail, outcome, this.status);
  }

  /** Whether another node would refuse the call too. */
  get isPermanent(): boolean {
    return this.status >= 400 && this.status < 500 && ![408, 421, 429].includes(this.status);
  }
}

export function closedError(): WarlockError {
  return new WarlockError('closed', 'it was closed');
}

export function abortedError(): WarlockError {
  return new WarlockError('aborted', 'the call was aborted');
}

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof WarlockError && codes.includes(error.code);
}

/** Refuses a node that lacks the lock protocol of this package. */
export function checkFeatureVersion(url: string, version: unknown): void {
  if (typeof version === 'number' && version >= 7) return;
  const detail =
    `${url} lacks feature version 7, and this package needs Warlock 0.7.0 on all nodes: ` +
    'finish the upgrade, see `warlock-admin upgrade status`';
  throw new WarlockError('feature-not-enabled', detail, 'not-executed', 503);
}

/** The code of Node's error, and whether the error is about a certificate. */
export function describeCause(error: unknown): { code?: string; isUntrusted: boolean } {
  const code = (error as { code?: unknown } | undefined)?.code;
  if (typeof code !== 'string') return { isUntrusted: false };
  return { code, isUntrusted: /CERT|SIGNATURE/.test(code) };
}
