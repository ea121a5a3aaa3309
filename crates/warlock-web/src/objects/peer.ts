/**
 * Another tab of the group.
 *
 * Any tab may send operations, which are shown. Only one that has proven to be of the same user is
 * trusted: its operations are submitted, and it may pass on the state of the store.
 */

import { WarlockError, type Problem } from '../client/error.js';
import type { Link } from '../mesh/link.js';
import { isRecord, isText, utf8 } from '../util.js';
import { firstBatch, isClient, isEntry, NAME_BYTES_MAX, OBJECTS_MAX } from './protocol.js';
import type { Entry, Update, Welcome } from './protocol.js';
import type { Downstream, Upstream } from './source.js';

/** Pings without any message, after which a tab is not relied on, and after which it is dropped. */
const MISSED_UNFIT = 3;
const MISSED_MAX = 20;

/** Bytes of a message from a trusted tab, which may be the state of a large set. */
const TRUSTED_LENGTH_MAX = 64 * 1024 * 1024;

/** What a tab tells the others of itself. */
export interface Status {
  isOnline: boolean;
  /** The objects that it has open, and those of them that it needs itself. */
  open: string[];
  needed: string[];
}

export interface PeerEvents {
  /** Its status has changed. It has opened these objects since the last one. */
  changed(peer: Peer, opened: string[]): void;
  entries(peer: Peer, object: string, entries: Entry[]): void;
  dropped(peer: Peer, object: string, client: string, error?: WarlockError): void;
  follow(peer: Peer, object: string, since: string | undefined): void;
  leave(peer: Peer, object: string): void;
  update(peer: Peer, update: Update): void;
}

type Message = Record<string, unknown>;

export class Peer implements Upstream, Downstream {
  isTrusted = false;
  status: Status | undefined;
  /** It has failed to talk to the store for this tab, and is not asked to before this time. */
  unfitUntil = 0;
  #missed = 0;
  #told = '';
  /** The proof that the other end has to give. Messages wait for it, in both directions. */
  #proofs: { expected: string | null } | undefined;
  readonly #early: [incoming: string[], outgoing: Message[]] = [[], []];
  #hasGreeted = false;

  constructor(
    readonly id: string,
    readonly link: Link,
    private readonly user: Pick<Welcome, 'user' | 'secret'>,
    private readonly events: PeerEvents,
  ) {
    this.#greet().catch(() => link.close());
  }

  /** Whether it can talk to the store for this tab. */
  get isFit(): boolean {
    const isAwake = this.#missed < MISSED_UNFIT && Date.now() >= this.unfitUntil;
    return this.isTrusted && this.status?.isOnline === true && isAwake;
  }

  /** Called once a second. */
  tick(): void {
    if (++this.#missed > MISSED_MAX) this.link.close();
    this.#send({ kind: 'ping' });
  }

  tell(status: Status): void {
    const text = JSON.stringify(status);
    if (text !== this.#told) this.#send({ kind: 'status', ...status });
    this.#told = text;
  }

  sendEntries(object: string, entries: readonly Entry[]): void {
    if (!this.status?.open.includes(object)) return;
    for (let start = 0; start < entries.length;) {
      const list = firstBatch(entries.slice(start, start + 1000));
      this.#send({ kind: 'entries', object, list });
      start += list.length;
    }
  }

  sendDropped(object: string, client: string, error?: WarlockError): void {
    const problem = error && { code: error.code, detail: error.detail, status: error.status };
    if (this.status?.open.includes(object))
      this.#send({ kind: 'dropped', object, client, problem });
  }

  follow(object: string, since: string | undefined): void {
    this.#send({ kind: 'follow', object, since });
  }

  leave(object: string): void {
    this.#send({ kind: 'leave', object });
  }

  update(update: Update): void {
    this.#send({ kind: 'update', object: update.object, update });
  }

  /** Takes a message, and throws if it is malformed. */
  receive(text: string): void {
    this.#missed = 0;
    if (!this.#proofs) {
      if (this.#early[0].push(text) > 100) throw new Error('too many messages before the greeting');
      return;
    }
    const message: unknown = JSON.parse(text);
    if (!isRecord(message)) throw new Error('a message is no object');
    if (!this.#hasGreeted) {
      const isProven = message['proof'] === this.#proofs.expected && message['proof'] !== '';
      this.isTrusted = message['user'] === this.user.user && isProven;
      if (this.isTrusted) this.link.lengthMax = TRUSTED_LENGTH_MAX;
      this.#hasGreeted = true;
    } else if (message['kind'] === 'ping') {
      this.#send({ kind: 'pong' });
    } else if (message['kind'] === 'status') {
      this.#takeStatus(message);
    } else if (message['kind'] !== 'pong') {
      this.#takeAboutObject(message);
    }
  }

  #takeStatus({ isOnline, open, needed }: Message): void {
    if (!isNames(open) || !isNames(needed)) throw new Error('a status is malformed');
    const opened = open.filter((object) => !this.status?.open.includes(object));
    this.status = { isOnline: isOnline === true, open, needed };
    this.events.changed(this, opened);
  }

  #takeAboutObject({ kind, object, list, client, problem, since, update }: Message): void {
    if (!isText(object, NAME_BYTES_MAX)) throw new Error('a message names no object');
    if (kind === 'entries' && Array.isArray(list) && list.every(isEntry)) {
      const entries = list.map(({ client, serial, op, isTrusted }) => {
        return { client, serial, op, isTrusted: this.isTrusted && isTrusted === true };
      });
      this.events.entries(this, object, entries);
    } else if (kind === 'dropped' && isClient(client)) {
      const isFinal = this.isTrusted && isRecord(problem);
      const error = isFinal ? WarlockError.of(problem as unknown as Problem) : undefined;
      this.events.dropped(this, object, client, error);
    } else if (kind === 'follow' || kind === 'leave' || kind === 'update') {
      // It may trust this tab though this tab does not trust it.
      if (!this.isTrusted) return;
      if (kind === 'update') this.events.update(this, update as Update);
      else if (kind === 'leave') this.events.leave(this, object);
      else this.events.follow(this, object, since as string | undefined);
    } else {
      throw new Error('a message is malformed');
    }
  }

  /** A proof names the certificates of this link, so it is of no use on another. */
  async #greet(): Promise<void> {
    const [own, other] = this.link.fingerprints;
    const { user, secret } = this.user;
    const proofs = await Promise.all([
      sign(secret, `${own} ${other}`),
      sign(secret, `${other} ${own}`),
    ]);
    this.#proofs = { expected: proofs[1] };
    this.#send({ kind: 'greeting', user, proof: proofs[0] });
    this.#early[1].splice(0).forEach((message) => this.#send(message));
    this.#early[0].splice(0).forEach((text) => this.receive(text));
  }

  #send(message: Message): void {
    if (this.#proofs) this.link.send(utf8(JSON.stringify(message)));
    else this.#early[1].push(message);
  }
}

/**
 * Null for a user whom anybody can be. Empty on a page without TLS, which cannot prove anything.
 */
async function sign(secret: string | null, text: string): Promise<string | null> {
  if (secret === null) return null;
  if (!isSecureContext) return '';
  const algorithm = { name: 'HMAC', hash: 'SHA-256' };
  const key = await crypto.subtle.importKey('raw', utf8(secret), algorithm, false, ['sign']);
  return new Uint8Array(await crypto.subtle.sign('HMAC', key, utf8(text))).toHex();
}

function isNames(names: unknown): names is string[] {
  if (!Array.isArray(names) || names.length > OBJECTS_MAX) return false;
  return names.every((name) => isText(name, NAME_BYTES_MAX));
}
