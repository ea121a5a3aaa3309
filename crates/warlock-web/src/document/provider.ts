/** The parts of y-websocket's `WebsocketProvider` that the package uses. */

import { WarlockError } from '../client/error.js';
import { utf8 } from '../util.js';

/** The gateway closes a connection with this code plus an HTTP status. */
const CLOSE_CODES = 4000;

/** The gateway cuts the reason of a close after 123 bytes, at the end of a character. */
const CUT_REASON_BYTES = 120;

/** What `saved` uses of a `WebsocketProvider`. */
export interface Provider {
  serverUrl: string;
  shouldConnect: boolean;
  readonly synced: boolean;
  readonly doc?: { readonly isDestroyed?: boolean };
  ws: { send(data: Uint8Array<ArrayBuffer>): void } | null;
  messageHandlers: unknown[];
  on(name: 'sync' | 'connection-close', listener: (event: unknown) => void): unknown;
  disconnect?(): void;
  destroy(): void;
}

/** @internal The further members that `openDocument` uses. */
export type FullProvider = Provider & {
  doc: {
    store: { clients: ReadonlyMap<number, unknown> };
    on(name: 'update', listener: (update: Uint8Array, origin: unknown) => void): unknown;
    on(name: 'destroy', listener: () => void): unknown;
    off(name: 'update', listener: (update: Uint8Array, origin: unknown) => void): unknown;
  };
  ws: { close(): void } | null;
  wsconnected: boolean;
  /** The exponent of the pause before the next connection. */
  wsUnsuccessfulReconnects: number;
  shouldReconnect(event: CloseEvent): boolean;
  bcChannel: string;
  bcconnected: boolean;
  connectBc(): void;
  disconnectBc(): void;
  connect(): void;
  disconnect(): void;
  on(name: 'status', listener: (event: { status: string }) => void): unknown;
};

/** @internal The error with which a gateway has closed a connection, if it has. */
export function errorOfClose(event: unknown): WarlockError | undefined {
  const { code = 0, reason = '' } = (event ?? {}) as Partial<CloseEvent>;
  const [, name, detail] = /^(\S+): (.*)/s.exec(reason) ?? [];
  if (code < CLOSE_CODES || name === undefined) return undefined;
  const isCut = utf8(reason).length >= CUT_REASON_BYTES;
  const text = isCut ? (/^.*\.(?= )/s.exec(detail!)?.[0] ?? `${detail}...`) : detail!;
  return new WarlockError(name, text, 'not-executed', code - CLOSE_CODES);
}
