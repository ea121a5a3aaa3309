/** The status of shared objects, Yjs documents and apps. All three derive it here. */

import type { WarlockError } from './client/error.js';
import { Listeners } from './util.js';

/** The dropped changes that the status of one object keeps. */
const DROPPED_MAX = 1000;

/** Characters of a member or a name that the description of a change quotes. */
const QUOTED_MAX = 60;

/** Refusals that are not permanent: a full quota, a removed app, and the package's own codes. */
const REFUSALS = ['OOM', 'unknown-host', 'other-cluster', 'outdated', 'damaged', 'not-saved'];

/** Refusals that concern the client as a whole, so that their reason names no object. */
const CLIENT_REFUSALS = ['OOM', 'unknown-host', 'other-cluster', 'outdated', 'NOAUTH', 'WRONGPASS'];

/** The best state first. */
const STATES = ['saved', 'unsaved', 'offline', 'refused'] as const;

export interface SaveStatus {
  /**
   * - `saved`: the object is current, and no change of this tab waits for the cluster.
   * - `unsaved`: the object is current, and changes of this tab are on their way.
   * - `offline`: the object may be out of date, because no node serves it. Changes wait.
   * - `refused`: the cluster answers, but refuses to read or write the object.
   *
   * The package keeps trying in the last two states, and leaves them when the cause is gone.
   */
  readonly state: 'saved' | 'unsaved' | 'offline' | 'refused';
  /** The number of this tab's changes that wait for the cluster. */
  readonly unsaved: number;
  /** The state and the counts in a few English words, such as `Offline, 2 unsaved`. */
  readonly summary: string;
  /** Why the state is `offline` or `refused`, as a sentence. It is null while connecting. */
  readonly reason: string | null;
  /** The error behind `reason`. */
  readonly error: WarlockError | null;
  /**
   * The last 1,000 changes that the package has given up. A change leaves the list when this tab
   * makes it again, or with `clearDropped()`.
   */
  readonly dropped: readonly DroppedChange[];
}

export interface DroppedChange {
  /** The name of the object. */
  readonly object: string;
  /** The change in words, such as `add "milk"`. */
  readonly change: string;
  /** The cause. With the outcome `unknown`, an earlier attempt may have been executed. */
  readonly error: WarlockError;
}

/** A shared object, a Yjs document, an app, or several of them. */
export interface StatusSource {
  readonly status: SaveStatus;
  /** Calls `listener` once soon, and then at each change. Returns a function that removes it. */
  onStatus(listener: (status: SaveStatus) => void): () => void;
  /** Empties `status.dropped`, once the user has seen it. */
  clearDropped(): void;
}

/** One status for several objects: the worst state, all counts, and each reason once. */
export function combineStatus(...sources: StatusSource[]): StatusSource {
  if (sources.length === 0 || !sources.every((it) => typeof it?.onStatus === 'function')) {
    throw new TypeError('combineStatus() takes shared objects, apps and documentStatus(provider)');
  }
  const read = () => combine(sources.map((it) => it.status));
  const subscribe = (changed: () => void) => {
    const removers = sources.map((it) => it.onStatus(changed));
    return () => removers.forEach((remove) => remove());
  };
  return {
    get status() {
      return read();
    },
    onStatus: (listener) => watchStatus(read, subscribe, listener),
    clearDropped: () => sources.forEach((it) => it.clearDropped()),
  };
}

/** @internal What an object knows of itself. */
export interface Facts {
  name: string;
  /** Whether the changes of other clients reach the object now. */
  isCurrent: boolean;
  unsaved: number;
  /** What keeps the object from being current, or its changes from being saved. */
  error: WarlockError | undefined;
  dropped: readonly DroppedChange[];
}

/** @internal */
export function statusOf({ name, isCurrent, unsaved, error, dropped }: Facts): SaveStatus {
  if (error && isRefusal(error)) {
    const subject = CLIENT_REFUSALS.includes(error.code) ? '' : `Cannot use ${name}: `;
    const detail = error.code === 'WRONGTYPE' ? 'its key holds another type' : error.detail;
    const reason = sentence(subject + detail);
    return summarized({ state: 'refused', unsaved, reason, error, dropped });
  } else if (!isCurrent) {
    const detail = error?.code === 'unreachable' ? 'no node answers' : error?.detail;
    const reason = detail === undefined ? null : sentence(detail);
    return summarized({ state: 'offline', unsaved, reason, error: error ?? null, dropped });
  }
  const state = unsaved > 0 ? 'unsaved' : 'saved';
  return summarized({ state, unsaved, reason: null, error: null, dropped });
}

/** @internal Whether an error is an answer of the cluster that no failover would change. */
export function isRefusal(error: WarlockError): boolean {
  return error.isPermanent || REFUSALS.includes(error.code);
}

/** @internal Implements `onStatus` for an object that announces its possible changes. */
export function watchStatus(
  read: () => SaveStatus,
  subscribe: (changed: () => void) => () => void,
  listener: (status: SaveStatus) => void,
): () => void {
  const listeners = new Listeners<SaveStatus>();
  const remove = listeners.add(listener);
  let last: SaveStatus | undefined;
  const check = () => {
    const status = read();
    if (!last || !isSame(last, status)) listeners.emit((last = status));
  };
  const unsubscribe = subscribe(check);
  queueMicrotask(check);
  return () => (remove(), unsubscribe());
}

/** @internal The dropped changes of one object. */
export class DroppedChanges {
  /** Each change replaces the list, so a status that was handed out stays as it is. */
  list: readonly DroppedChange[] = [];

  constructor(private readonly object: string) {}

  add(changes: string[], error: WarlockError): void {
    const added = changes.map((change) => ({ object: this.object, change, error }));
    this.list = [...this.list, ...added].slice(-DROPPED_MAX);
  }

  /** Takes a change off the list, because the tab has made it again. */
  remove(change: string): void {
    const index = this.list.findIndex((it) => it.change === change);
    if (index >= 0) this.list = this.list.toSpliced(index, 1);
  }

  clear(): void {
    this.list = [];
  }
}

/** @internal Quotes the start of a text for the description of a change. */
export function quote(text: string): string {
  const isLong = text.length > QUOTED_MAX;
  return `"${isLong ? `${text.slice(0, QUOTED_MAX).toWellFormed()}...` : text}"`;
}

function combine(all: SaveStatus[]): SaveStatus {
  const state = STATES.findLast((state) => all.some((it) => it.state === state))!;
  const distinct = [...new Set(all.flatMap((it) => it.reason ?? []))];
  // A document gets only the first sentences of a long reason.
  const reasons = distinct.filter(
    (one) => !distinct.some((it) => it !== one && it.startsWith(one)),
  );
  return summarized({
    state,
    unsaved: all.reduce((sum, it) => sum + it.unsaved, 0),
    reason: reasons.join(' ') || null,
    error: all.find((it) => it.state === state && it.error)?.error ?? null,
    dropped: all.flatMap((it) => it.dropped),
  });
}

function summarized(status: Omit<SaveStatus, 'summary'>): SaveStatus {
  const { state, unsaved, error, dropped } = status;
  const parts = [
    state === 'refused' && 'Refused',
    state === 'offline' && (error ? 'Offline' : 'Connecting'),
    unsaved > 0 && `${unsaved} unsaved`,
    dropped.length > 0 && `${dropped.length} dropped`,
  ];
  return { ...status, summary: parts.filter(Boolean).join(', ') || 'Saved' };
}

function isSame(one: SaveStatus, other: SaveStatus): boolean {
  const hasSameWords = one.summary === other.summary && one.reason === other.reason;
  return hasSameWords && one.dropped.every((it, index) => it === other.dropped[index]);
}

function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1) + (text.endsWith('.') ? '' : '.');
}
