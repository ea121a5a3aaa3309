/** A WebRTC data channel to one other tab, for text messages of any length. */

import { Deferred } from '../util.js';

/** Characters of one part of a message. Every browser takes 64 KiB. */
const PART_LENGTH = 16_000;

/** The first character of a part. */
const [MORE, LAST] = ['+', '.'];

/** Bytes that are handed to the browser at a time. */
const BUFFERED_MAX = 1024 * 1024;

/** Characters that may wait for a slow peer. */
const QUEUED_MAX = 64 * 1024 * 1024;

/** How long two tabs may take to connect. */
const OPENING_MS = 15_000;

/** What the two ends tell each other through the gateway. */
export interface Signal {
  description?: RTCSessionDescriptionInit;
  candidate?: RTCIceCandidateInit;
}

export interface LinkEvents {
  signal(signal: Signal): void;
  opened(): void;
  /** A message that makes this throw closes the link. */
  received(text: string): void;
  closed(): void;
}

export class Link {
  /** Characters of a message from the peer. */
  lengthMax = 1024 * 1024;
  readonly #connection: RTCPeerConnection;
  readonly #channel: RTCDataChannel;
  readonly #described = new Deferred<void>();
  readonly #timer = setTimeout(() => this.close(), OPENING_MS);
  readonly #queue: string[] = [];
  #queued = 0;
  #incoming = '';
  #isClosed = false;

  constructor(
    configuration: RTCConfiguration,
    isOffering: boolean,
    private readonly events: LinkEvents,
  ) {
    const connection = (this.#connection = new RTCPeerConnection(configuration));
    const channel = (this.#channel = connection.createDataChannel('', { negotiated: true, id: 0 }));
    connection.onicecandidate = ({ candidate }) =>
      candidate && events.signal({ candidate: candidate.toJSON() });
    connection.onconnectionstatechange = () =>
      connection.connectionState === 'failed' && this.close();
    channel.bufferedAmountLowThreshold = BUFFERED_MAX / 2;
    channel.onbufferedamountlow = () => this.#flush();
    channel.onclose = () => this.close();
    channel.onmessage = ({ data }) => this.#guarded(() => this.#take(data));
    channel.onopen = () => {
      clearTimeout(this.#timer);
      events.opened();
    };
    if (isOffering) this.#describe().catch(() => this.close());
  }

  get isOpen(): boolean {
    return this.#channel.readyState === 'open';
  }

  /** Those of the certificates of this end and of the other, which no third tab can have. */
  get fingerprints(): [own: string, other: string] {
    const of = (it: RTCSessionDescription | null) =>
      [...new Set(it?.sdp.match(/^a=fingerprint:.*$/gim))].join().toLowerCase();
    return [of(this.#connection.localDescription), of(this.#connection.remoteDescription)];
  }

  /** Takes a signal of the other end. */
  async hear({ description, candidate }: Signal): Promise<void> {
    try {
      // The fingerprints must not change afterwards.
      if (description && !this.#connection.remoteDescription) {
        await this.#connection.setRemoteDescription(description);
        this.#described.resolve();
        if (description.type === 'offer') await this.#describe();
      } else if (candidate) {
        await this.#described.promise;
        // A candidate may be of a kind that this browser cannot use.
        await this.#connection.addIceCandidate(candidate).catch(() => undefined);
      }
    } catch {
      this.close();
    }
  }

  send(text: string): void {
    for (let start = 0, end = 0; end < text.length; start = end) {
      // A part must not end within a surrogate pair.
      end =
        start + PART_LENGTH + ((text.codePointAt(start + PART_LENGTH - 1) ?? 0) > 0xffff ? 1 : 0);
      this.#queue.push((end < text.length ? MORE : LAST) + text.slice(start, end));
    }
    this.#queued += text.length;
    if (this.#queued > QUEUED_MAX) this.close();
    this.#flush();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#connection.close();
    // The caller may be going through its links.
    queueMicrotask(() => this.events.closed());
  }

  async #describe(): Promise<void> {
    await this.#connection.setLocalDescription();
    const { type, sdp } = this.#connection.localDescription!;
    this.events.signal({ description: { type, sdp } });
  }

  #flush(): void {
    this.#guarded(() => {
      while (this.isOpen && this.#queue.length > 0 && this.#channel.bufferedAmount < BUFFERED_MAX) {
        const part = this.#queue.shift()!;
        this.#queued -= part.length - 1;
        this.#channel.send(part);
      }
    });
  }

  #take(part: unknown): void {
    if (typeof part !== 'string' || ![MORE, LAST].includes(part.charAt(0))) {
      throw new Error('a part of a message is malformed');
    }
    this.#incoming += part.slice(1);
    if (this.#incoming.length > this.lengthMax) throw new Error('a message is too long');
    if (part.startsWith(MORE)) return;
    const text = this.#incoming;
    this.#incoming = '';
    this.events.received(text);
  }

  #guarded(work: () => void): void {
    try {
      if (!this.#isClosed) work();
    } catch (error) {
      console.warn('warlock: closing the link to another tab:', error);
      this.close();
    }
  }
}
