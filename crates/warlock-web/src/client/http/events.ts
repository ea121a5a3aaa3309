/** Reads server-sent events. */

import { inBackground } from '../../util.js';

/** The gateway sends a sign of life every 10 seconds. */
const SILENCE_MAX_MS = 15_000;

export interface ServerEvent {
  id: string | undefined;
  data: string | undefined;
}

export class EventReader {
  readonly #reader: ReadableStreamDefaultReader<string>;
  #text = '';

  constructor(body: NonNullable<Response['body']>) {
    this.#reader = body.pipeThrough(new TextDecoderStream()).getReader();
  }

  /** The events that have arrived, or undefined if the stream has ended or is silent. */
  async read(): Promise<ServerEvent[] | undefined> {
    const cancel = () => void this.#reader.cancel().catch(() => undefined);
    const timer = inBackground(cancel, SILENCE_MAX_MS);
    const { value } = await this.#reader.read().catch(() => ({ value: undefined }));
    clearTimeout(timer);
    if (value === undefined) return undefined;
    const messages = (this.#text + value).split('\n\n');
    this.#text = messages.pop() ?? '';
    return messages.map((message) => {
      const lines = message.split('\n');
      const field = (name: string) => lines.find((it) => it.startsWith(name))?.slice(name.length);
      return { id: field('id: '), data: field('data: ') };
    });
  }
}
