/** A WebRTC data channel to one other tab, for messages of any length. */

import { concat } from '../util.js';

/** Bytes of one part of a message. Every browser takes 64 KiB. */
const PART_LENGTH = 60_000;

/** The first byte of a part. */
const [MORE, LAST] = [0, 1];

/** Bytes that are handed to the browser at a time. */
const BUFFERED_MAX = 1024 * 1024;

/** Bytes that may wait for a slow peer. */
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
  received(message: Uint8Array<ArrayBuffer>): void;
  closed(): void;
}

export class Link {
  /** Bytes of a message from the peer. */
  lengthMax = 1024 * 1024;
  readonly #connection: RTCPeerConnection;
  readonly #channel: RTCDataChannel;
  readonly #described = Promise.withResolvers<void>();
  readonly #timer = setTimeout(() => this.close(), OPENING_MS);
  readonly #queue: Uint8Array<ArrayBuffer>[] = [];
  #queued = 0;
  #incoming = { parts: [] as Uint8Array[], length: 0 };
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
    channel.binaryType = 'arraybuffer';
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

  send(message: Uint8Array): void {
    for (let start = 0; start < message.length; start += PART_LENGTH) {
      const end = start + PART_LENGTH;
      const head = Uint8Array.of(end < message.length ? MORE : LAST);
      this.#queue.push(concat([head, message.subarray(start, end)]));
    }
    this.#queued += message.length;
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

  #take(data: unknown): void {
    const part = new Uint8Array(data instanceof ArrayBuffer ? data : new ArrayBuffer(0));
    if (part.length < 2 || part[0]! > LAST) throw new Error('a part of a message is malformed');
    const { parts, length } = this.#incoming;
    parts.push(part.subarray(1));
    if (length + part.length - 1 > this.lengthMax) throw new Error('a message is too long');
    const isLast = part[0] === LAST;
    this.#incoming = isLast
      ? { parts: [], length: 0 }
      : { parts, length: length + part.length - 1 };
    if (isLast) this.events.received(concat(parts));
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
