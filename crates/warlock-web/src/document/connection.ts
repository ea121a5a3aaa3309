/** Keeps the provider of a Yjs document connected, through failures and refusals. */

import { WarlockError } from '../client/error.js';
import { diagnose } from '../client/http/diagnosis.js';
import type { Http } from '../client/http/http.js';
import { isRefusal } from '../status.js';
import { inBackground, type Timer } from '../util.js';
import { errorOfClose, type FullProvider } from './provider.js';

/** y-websocket would wait for ever for the handshake of a node that hangs. */
const CONNECT_MAX_MS = 5000;

/** After so many failures, y-websocket makes its longest pause before it connects again. */
const SLOW_RECONNECTS = 5;

/** The gateway would refuse the same upload again, so only a change of the document can help. */
const REFUSALS_OF_CONTENT = ['invalid-message', 'message-too-large'];

export const serverUrlOf = (node: string): string => `${node.replace('http', 'ws')}/v1/yjs`;

export class DocumentConnection {
  #node: string;
  #handshakeTimer: Timer | undefined;
  #diagnosis: AbortController | undefined;
  #isRestarting = false;
  #awaitsChange = false;

  /** `lost` gets the reason whenever the provider has no connection. */
  constructor(
    private readonly provider: FullProvider,
    private readonly http: Http,
    private readonly lost: (error: WarlockError) => void,
  ) {
    this.#node = http.nodes.first;
    provider.shouldReconnect = () => !this.#awaitsChange;
    provider.on('status', () => this.#watchHandshake());
    provider.on('connection-close', (event) => this.#takeClose(event));
    const disconnect = provider.disconnect.bind(provider);
    provider.disconnect = () => {
      disconnect();
      this.#awaitsChange = false;
      this.#endDiagnosis();
      lost(new WarlockError('closed', 'the provider was disconnected'));
    };
    this.#watchHandshake();
  }

  /** Connects anew. The provider then uploads all that the cluster lacks. */
  restart(): void {
    if (!this.provider.wsconnected) return;
    this.#isRestarting = true;
    this.provider.ws?.close();
  }

  /** Tries a refused upload again, because the document has changed. */
  noteChange(): void {
    if (!this.#awaitsChange) return;
    this.#awaitsChange = false;
    this.provider.connect();
  }

  #watchHandshake(): void {
    const { ws, wsconnected } = this.provider;
    clearTimeout(this.#handshakeTimer);
    if (wsconnected) this.#endDiagnosis();
    else if (ws) this.#handshakeTimer = inBackground(() => ws.close(), CONNECT_MAX_MS);
  }

  #takeClose(event: unknown): void {
    const { provider, http } = this;
    const [error, isRestart] = [errorOfClose(event), this.#isRestarting];
    this.#isRestarting = false;
    this.#awaitsChange = REFUSALS_OF_CONTENT.includes(error?.code ?? '');
    if (!provider.shouldConnect) return;
    if (error && isRefusal(error)) {
      provider.wsUnsuccessfulReconnects = SLOW_RECONNECTS;
      return this.lost(error);
    } else if (isRestart) {
      return;
    }
    const ended = new WarlockError('unreachable', `the connection to ${this.#node} has ended`);
    http.nodes.demote(this.#node);
    provider.serverUrl = serverUrlOf((this.#node = http.nodes.first));
    // Further failed handshakes say less than the diagnosis.
    if (this.#diagnosis) return;
    this.#diagnosis = new AbortController();
    void this.#diagnose(this.#diagnosis.signal);
    this.lost(error ?? ended);
  }

  async #diagnose(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) await diagnose(this.http, signal, this.lost);
  }

  #endDiagnosis(): void {
    this.#diagnosis?.abort();
    this.#diagnosis = undefined;
  }
}
