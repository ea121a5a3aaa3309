/** The consensus core, as `wasm/src/lib.rs` exports it, and what a page and its worker exchange. */

type Bytes = Uint8Array<ArrayBuffer>;

/** A room as the core sees it. Ids count from 1, so 0 is none. */
export interface View {
  phase: 'joining' | 'ready' | 'electing' | 'no-majority' | 'room-full' | 'no-id-left';
  heard: number;
  author: number;
  master: number;
  ballot: string;
  members: { peer: string; id: number; author: number; votes: boolean; isServer: boolean }[];
}

/** A peer is named by 16 hexadecimal digits. With 0 voters, the tab joins. */
export type Input =
  | { kind: 'start'; peer: string; voters: number }
  | { kind: 'opened' | 'closed'; peer: string }
  | { kind: 'packet'; peer: string; bytes: Bytes }
  | { kind: 'append'; bytes: Bytes }
  | { kind: 'snapshot'; through: number; bytes: Bytes };

/** The events of `warlock-room`, and those of the worker. They must be carried out in order. */
export type Output =
  | { kind: 'send'; peer: string; bytes: Bytes }
  | { kind: 'farewell'; bytes: Bytes }
  | { kind: 'entry'; index: number; author: number; bytes: Bytes }
  | { kind: 'snapshot'; through: number; bytes: Bytes }
  | { kind: 'appended'; serial: number }
  | { kind: 'snapshot-due'; trimTo: number }
  | { kind: 'view'; view: View }
  | { kind: 'refused'; peer: string; reason: string }
  | { kind: 'failed'; reason: string }
  | { kind: 'tick' };

interface Exports {
  memory: WebAssembly.Memory;
  start(now: number, own: bigint, voters: number): void;
  input(length: number): number;
  link_opened(now: number, peer: bigint): number;
  link_closed(now: number, peer: bigint): void;
  receive(now: number, peer: bigint): number;
  append(): number;
  snapshot(through: bigint): number;
  next_timeout(): number;
  turn(now: number): number;
}

const MALFORMED = [undefined, 'its packet is malformed', 'it runs another version of Warlock'];

/** Bytes in front of those of an event. */
const HEAD = 15;

export class Engine {
  readonly #core: Exports;
  readonly #outputs: Output[] = [];

  constructor(instance: WebAssembly.Instance) {
    this.#core = instance.exports as unknown as Exports;
  }

  get nextTimeout(): number {
    return this.#core.next_timeout();
  }

  take(now: number, input: Input): void {
    const core = this.#core;
    if ('bytes' in input) {
      // The call may move the memory.
      const address = core.input(input.bytes.length);
      new Uint8Array(core.memory.buffer).set(input.bytes, address);
    }
    if (input.kind === 'append' || input.kind === 'snapshot') {
      const isTaken =
        input.kind === 'append' ? core.append() : core.snapshot(BigInt(input.through));
      if (!isTaken) throw new Error(`the core has refused an ${input.kind} of this page`);
      return;
    }
    const id = BigInt(`0x${input.peer}`);
    let reason: string | undefined;
    if (input.kind === 'start') core.start(now, id, input.voters);
    else if (input.kind === 'packet') reason = MALFORMED[core.receive(now, id)];
    else if (input.kind === 'closed') core.link_closed(now, id);
    else if (!core.link_opened(now, id)) reason = 'this tab has too many links';
    if (reason) this.#outputs.push({ kind: 'refused', peer: input.peer, reason });
  }

  turn(now: number): Output[] {
    const address = this.#core.turn(now);
    const events = new DataView(this.#core.memory.buffer, address);
    for (let at = 0; events.getUint8(at) !== 0;) {
      const [start, length] = [address + at + HEAD, events.getUint32(at + 11, true)];
      const bytes = new Uint8Array(this.#core.memory.buffer, start, length).slice();
      const [number, author] = [events.getBigUint64(at + 1, true), events.getUint16(at + 9, true)];
      this.#outputs.push(output(events.getUint8(at), number, author, bytes));
      at += HEAD + length;
    }
    return this.#outputs.splice(0);
  }
}

function output(kind: number, number: bigint, author: number, bytes: Bytes): Output {
  switch (kind) {
    case 1:
      return { kind: 'send', peer: number.toString(16).padStart(16, '0'), bytes };
    case 2:
      return { kind: 'farewell', bytes };
    case 3:
      return { kind: 'entry', index: Number(number), author, bytes };
    case 4:
      return { kind: 'snapshot', through: Number(number), bytes };
    case 5:
      return { kind: 'appended', serial: Number(number) };
    case 6:
      return { kind: 'snapshot-due', trimTo: Number(number) };
    default:
      return { kind: 'view', view: JSON.parse(new TextDecoder().decode(bytes)) as View };
  }
}
