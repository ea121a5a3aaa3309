/** Finds out why no WebSocket opens. A browser hides the response to a handshake. */

import { pause } from '../../util.js';
import { WarlockError } from '../error.js';
import type { Http } from './http.js';

/** The first pause before a request, and the first timeout. */
const FIRST_MS = 1000;

/** The longest pause after a refused login. Each attempt counts as a failed login. */
const PAUSE_MAX_MS = 5000;

/** The longest timeout. A node delays its answers to a client with many failed logins. */
const TIMEOUT_MAX_MS = 10_000;

const PING = { method: 'POST', path: '/v1/command', body: ['PING'], isBackground: true };

/** Whether the gateways refuse every request of the client, for its login or its host. */
export function isLockout({ status }: WarlockError): boolean {
  return status === 401 || status === 421;
}

/**
 * Sends ordinary requests, and reports the error of each that fails. Resolves when `signal` aborts,
 * or when a lockout has ended.
 */
export async function diagnose(
  http: Http,
  signal: AbortSignal,
  report: (error: WarlockError) => void,
): Promise<void> {
  for (let [ms, isLockedOut] = [FIRST_MS, false]; ; ms = Math.min(2 * ms, TIMEOUT_MAX_MS)) {
    await pause(isLockedOut ? Math.min(ms, PAUSE_MAX_MS) : FIRST_MS, signal);
    if (signal.aborted) return;
    const request = { ...PING, timeoutMs: isLockedOut ? TIMEOUT_MAX_MS : ms, signal };
    const error: unknown = await http.read(request).catch((it: unknown) => it);
    const hasFailed = error instanceof WarlockError && error.code !== 'NOPERM';
    if (signal.aborted || (isLockedOut && !hasFailed)) return;
    if (!hasFailed) continue;
    isLockedOut ||= isLockout(error);
    report(error);
  }
}
