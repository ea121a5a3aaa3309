/** A session that renews itself, on the connection of its stream. */

import { Ending, inBackground, keepCurrent, keepProgram, onAbort, pause } from '../util.js';
import type { Signal, Timer } from '../util.js';
import { now } from './clock.js';
import { hasCode, WarlockError } from './error.js';
import type { Lease } from './lease.js';
import type { Endpoint } from './nodes.js';
import { Serials } from './serials.js';
import type { Sessions } from './sessions.js';
import type { SessionEvent, Stream } from './transport.js';

/** Timers stand still while the device sleeps, so the clock is read this often. */
const CHECK_MS = 250;

/** Without a lock or a waiter, nobody needs to hear of the end at once. */
const IDLE_CHECK_MS = 1000;

/** The shortest time between two new streams. */
const RECONNECT_PAUSE_MS = 20;

export interface SessionOptions {
  /**
   * Milliseconds after the last renewal at which the cluster ends it. The default is 30,000, and
   * the minimum 1,000.
   */
  ttl?: number;
  /** A label for operators. */
  name?: string;
}

/** The locks of a session. */
export interface Observer {
  onEvent(event: SessionEvent): void;
  /** Ends what is due, and returns the milliseconds until more is. */
  check(): number;
}

/** Keeps keys and locks for as long as this program runs and reaches the cluster. */
export class Session {
  readonly id: number;
  /** @internal */
  readonly serials: Serials;
  /** @internal */
  observer: Observer | undefined;
  /** @internal The log time of the latest renewal, and when its request was sent. */
  sample: { logTime: number; sentAt: number } | undefined;
  /** @internal The error of the latest attempt to renew, if that has failed. */
  failure: WarlockError | undefined;
  readonly #ending = new AbortController();
  #isOver = false;
  /** Why the session is over, for the history. */
  #reason = '';
  #timer: Timer | undefined;
  /** Whether somebody relies on the session, which then keeps Node from exiting. */
  #isUsed = true;
  #isTimerIdle = false;
  /** Whether the next renewal waits for its time. */
  #isResting = false;
  #current: { endpoint: Endpoint; stream: Stream; omitsOwn: boolean } | undefined;
  #omitsOwn = true;
  /** Aborts when a renewal is wanted at once. */
  #hurry = new Ending();
  /** Aborts when a renewal that is sent from now on is confirmed. */
  #renewed = new Ending();
  /** When the holders of a lost session have had time to stop, by `performance.now()`. */
  #stoppedAt = 0;

  /** @internal */
  constructor(
    private readonly owner: Sessions,
    id: number,
    /** @internal */
    readonly lease: Lease,
  ) {
    this.id = id;
    this.serials = new Serials(id, (...args) => this.#raise(...args), owner.unsettled);
    keepCurrent(this.signal, () => this.isAlive);
  }

  /** Aborts when the session has ended, or may have. Its `reason` tells why. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /** Whether the cluster still has it. */
  get isAlive(): boolean {
    if (!this.#isOver) this.owner.standby.catchUp();
    if (!this.#isOver && !this.lease.lasts) {
      const { message, status } = this.failure ?? this.owner.transport.nodes.failure;
      this.lose(
        `no renewal was confirmed in time (${message})`,
        status === 401 ? 'denied' : 'outage',
      );
    }
    return !this.#isOver;
  }

  /** Ends the session, which deletes its keys and releases its locks. */
  close(): Promise<void> {
    return this.closeFor('shutdown: the program has closed the session');
  }

  /** @internal A session that was lost before keeps that reason. */
  async closeFor(reason: string): Promise<void> {
    this.#reason ||= reason;
    this.#end('it was closed');
    clearTimeout(this.#timer);
    const closed = this.owner.closeOnCluster(this.serials, this.#reason);
    await closed.finally(() => this.owner.forget(this));
  }

  /** @internal */
  start(): void {
    this.check();
    // Nobody may rely on a session that nothing renews.
    this.#keep().catch((error: unknown) => {
      this.lose(`its renewals have failed: ${String(error)}`, 'failure');
    });
  }

  /** @internal Sets whether somebody relies on the session. */
  setUsed(isUsed: boolean): void {
    this.#isUsed = isUsed;
    if (isUsed && this.#isTimerIdle) this.#startTimer(CHECK_MS);
    else keepProgram(this.#timer, isUsed && !this.#isOver);
  }

  /** @internal Reads the clock now, and again when something is due. */
  check(): void {
    const dueMs = this.observer?.check() ?? Infinity;
    if (!this.isAlive) return;
    if (this.#isResting && this.#renewalDueMs <= 0) this.#hurry.abort();
    this.#startTimer(dueMs);
  }

  /** @internal Takes an event of any stream, also of one that lags behind another. */
  receive(event: SessionEvent): void {
    if (this.#isOver) return;
    if (event.kind !== 'over') return this.observer?.onEvent(event);
    this.lose(event.cause === 'session-expired' ? 'it has expired' : 'somebody else has closed it');
  }

  /** @internal Has the stream report the changes that replies report, because one was missed. */
  watchAll(): void {
    if (this.#omitsOwn) this.#hurry.abort();
    this.#omitsOwn = false;
  }

  /** @internal Waits for up to `ms` until the stream has brought all changes so far. */
  async catchUp(ms: number): Promise<void> {
    this.#hurry.abort();
    await pause(ms, this.#renewed);
  }

  /** @internal Ends the session here, and on the cluster once its holders have had time to stop. */
  lose(reason: string, kind: 'outage' | 'denied' | 'failure' = 'outage'): void {
    if (this.#isOver) return;
    this.#reason = `${kind}: ${reason}`;
    const graceMs = this.lease.ttl - this.lease.trustedMs;
    this.#stoppedAt = performance.now() + graceMs;
    this.#end(reason);
    this.#timer = inBackground(() => void this.close().catch(() => undefined), graceMs);
  }

  #startTimer(dueMs: number): void {
    if (this.#isOver) return;
    clearTimeout(this.#timer);
    this.#isTimerIdle = !this.#isUsed;
    const ms = Math.min(this.lease.leftMs, dueMs, this.#isUsed ? CHECK_MS : IDLE_CHECK_MS);
    this.#timer = (this.#isUsed ? setTimeout : inBackground)(() => this.check(), ms);
  }

  get #renewalDueMs(): number {
    const { leftMs, trustedMs, ttl } = this.lease;
    return leftMs - trustedMs + ttl / 3;
  }

  #end(reason: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.serials.isUsable = false;
    this.lease.end();
    clearTimeout(this.#timer);
    this.#current?.stream.close();
    this.#hurry.abort();
    this.#renewed.abort();
    this.#ending.abort(new WarlockError('lost', `the session is over: ${reason}`));
  }

  async #keep(): Promise<void> {
    const { lease, signal } = this;
    while (this.isAlive) {
      const dueMs = this.#renewalDueMs;
      if (this.#current && !this.#hurry.aborted && dueMs > 0) {
        this.#isResting = true;
        await pause(dueMs, this.#hurry, true);
        this.#isResting = false;
        continue;
      }
      const [renewed, isNew] = [this.#renewed, !this.#current];
      [this.#hurry, this.#renewed] = [new Ending(), new Ending()];
      try {
        this.owner.standby.cover(this);
        await this.#renew();
        this.owner.standby.cover(this);
        this.check();
      } catch (error) {
        if (!(error instanceof WarlockError)) throw error;
        if (hasCode(error, 'NOSESSION')) this.lose('the cluster no longer has it');
        if (hasCode(error, 'NOPERM')) this.lose(error.message, 'denied');
        // A new password may still be on its way to the file.
        await pause(lease.ttl / 16, signal, true);
      }
      renewed.abort();
      if (isNew) await pause(RECONNECT_PAUSE_MS, signal, true);
    }
  }

  /** A silent stream stays open while others are tried. The first one that answers is kept. */
  async #renew(): Promise<void> {
    const { transport } = this.owner;
    const [old, omitsOwn] = [this.#current, this.#omitsOwn];
    let reusable = old?.omitsOwn === omitsOwn ? old : undefined;
    const closed = new Set<Stream>();
    const watch = (endpoint: Endpoint) => {
      const stream = transport.watch(endpoint, {
        session: this.id,
        omitsOwn,
        onEvent: (event) => this.receive(event),
        onClose: () => {
          closed.add(stream);
          this.#drop(stream);
        },
      });
      return stream;
    };
    const attempt = async (endpoint: Endpoint, over: Signal) => {
      const stream = reusable?.endpoint === endpoint ? reusable.stream : watch(endpoint);
      if (stream === reusable?.stream) reusable = undefined;
      const [sentAt, { lowest }] = [now(), this.serials];
      const undo = onAbort([over], () => this.#drop(stream));
      try {
        const logTime = await stream.renew(lowest > 1 ? lowest : 0);
        if (over.aborted || this.#isOver) return this.#drop(stream);
        this.lease.renew(sentAt);
        [this.sample, this.failure] = [{ logTime, sentAt }, undefined];
        if (this.#current?.stream !== stream) this.#current?.stream.close();
        this.#current = closed.has(stream) ? undefined : { endpoint, stream, omitsOwn };
      } catch (error) {
        // A gateway throttles logins after it has refused some, and the refusal says more.
        const isThrottled = hasCode(error, 'too-many-logins') && this.failure?.status === 401;
        if (!over.aborted && !isThrottled && error instanceof WarlockError) this.failure = error;
        this.#drop(stream);
        throw error;
      } finally {
        undo();
      }
    };
    const hedgeMs = Math.min(transport.hedgeMs, this.lease.ttl / 8);
    const limits = { hedgeMs, repeatMs: hedgeMs, timeoutMs: Infinity, signal: this.signal };
    await transport.nodes.race(attempt, { ...limits, first: old?.endpoint, isBackground: true });
  }

  #drop(stream: Stream): void {
    stream.close();
    if (this.#current?.stream !== stream) return;
    this.#current = undefined;
    this.#hurry.abort();
  }

  /** A lost session must not be renewed, so it is closed instead. */
  async #raise(lowest: number, deadline: number): Promise<void> {
    if (this.isAlive) return this.owner.raiseOnCluster(this.id, lowest, deadline);
    await pause(Math.min(this.#stoppedAt, deadline) - performance.now(), this.owner.closing);
    if (deadline < this.#stoppedAt) throw this.owner.transport.nodes.failure;
    await this.owner.closeOnCluster(this.serials, this.#reason, deadline);
  }
}
