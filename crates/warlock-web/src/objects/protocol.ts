/** The messages of `/v1/objects`. Tabs pass those about an object on to each other unchanged. */

import type { Problem } from '../client/error.js';
import { isRecord, isText } from '../util.js';

/** The limits of the gateway. */
export const OBJECTS_MAX = 256;
export const NAME_BYTES_MAX = 1024;
export const MEMBER_BYTES_MAX = 64 * 1024;

/** Stands for `SADD` and the other ordinary commands. */
export const STORE = 'store';

/** A serial number for each of some clients. */
export type Serials = Record<string, number>;

/** A member that is not UTF-8 is an object, and a page does not see it. */
export type Member = string | { base64: string };

export type Operation =
  | { add: string; seen: Serials }
  | { remove: string; seen: Serials }
  | { increment: number | string };

export interface State {
  kind: 'state';
  object: string;
  position: string;
  value: Member[] | number | string | null;
  tags: Serials[];
  serials: Serials;
  removals: [Member, string, number][];
}

export interface Event {
  kind: 'event';
  object: string;
  since: string;
  position: string;
  client: string;
  ops: (Operation & { serial: number })[];
  value?: number | string;
}

export interface Refused extends Problem {
  kind: 'refused';
  object: string;
  client: string | null;
}

/** What the follower of an object gets. */
export type Update = State | Event | Refused | { kind: 'synced'; object: string; position: string };

export interface Welcome {
  kind: 'welcome';
  user: string;
  secret: string | null;
  date: number;
  period: number;
}

export type FromStore =
  | Update
  | Welcome
  | { kind: 'ack'; object: string; client: string; through: number }
  | { kind: 'expected'; object: string; client: string; number: number }
  | { kind: 'pong' };

/** An operation that the store has not confirmed. */
export interface Entry {
  client: string;
  serial: number;
  op: Operation;
  /** It is known to be of this tab's user, so this tab may submit it. */
  isTrusted: boolean;
}

export function isClient(id: unknown): id is string {
  return typeof id === 'string' && /^[1-9]\d{12}-[0-9a-f]{16}$/.test(id);
}

/** Whether the gateway would take this entry of another tab. */
export function isEntry(entry: unknown): entry is Entry {
  if (!isRecord(entry) || !isClient(entry['client']) || !isSerial(entry['serial'])) return false;
  const { op } = entry;
  if (!isRecord(op)) return false;
  const names = Object.keys(op).sort().join();
  if (names === 'increment') return Number.isSafeInteger(op['increment']);
  if (!['add,seen', 'remove,seen'].includes(names) || !isRecord(op['seen'])) return false;
  const isTag = ([id, serial]: [string, unknown]) =>
    (id === STORE || isClient(id)) && isSerial(serial);
  const tags = Object.entries(op['seen']);
  return (
    isText(op['add'] ?? op['remove'], MEMBER_BYTES_MAX) && tags.length <= 256 && tags.every(isTag)
  );
}

function isSerial(serial: unknown): boolean {
  return Number.isSafeInteger(serial) && (serial as number) > 0;
}

/** The first of these entries that fit into one message. */
export function firstBatch(entries: readonly Entry[]): Entry[] {
  let [count, length] = [0, 0];
  while (count < Math.min(entries.length, 1000) && length < 100_000) {
    length += JSON.stringify(entries[count++]).length;
  }
  return entries.slice(0, count);
}
