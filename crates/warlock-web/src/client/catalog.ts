/** What the cluster tells about commands. */

import type { Dispatcher } from './dispatcher.js';
import { hasCode } from './error.js';
import { toText, type Command } from './values.js';

export class Catalog {
  /** The name of each read in lower case, by that name and by the one in upper case. */
  #reads: Map<string, string> | undefined;
  #loading: Promise<void> | undefined;

  constructor(private readonly dispatcher: Dispatcher) {}

  get isLoaded(): boolean {
    return this.#reads !== undefined;
  }

  /** Fetches the names of the commands that only read. Without the right to them, none counts. */
  load(deadline?: number): Promise<void> {
    return (this.#loading ??= this.dispatcher.read(['LOCK.READCOMMANDS'], { deadline }).then(
      (names) => void (this.#reads = new Map((names as string[]).flatMap(spellingsOf))),
      (error: unknown) => {
        if (hasCode(error, 'NOPERM')) return void (this.#reads = new Map());
        this.#loading = undefined;
        throw error;
      },
    ));
  }

  /** Whether a command changes nothing and does not wait. Needs `load`. */
  isRead(command: Command): boolean {
    const name = this.#readOf(command);
    if (name !== 'xread') return name !== undefined;
    return !command.some((it) => toText(it).toUpperCase() === 'BLOCK');
  }

  /** Whether a command is no read, and concerns keys. Needs `load`. */
  async mayWriteKeys(command: Command): Promise<boolean> {
    if (this.#readOf(command)) return false;
    return (await this.keysOf(command))?.length !== 0;
  }

  /** The keys of a command, or null if it concerns keys that it does not name. */
  async keysOf(command: Command): Promise<string[] | null> {
    const keys = await this.dispatcher.read(['LOCK.GETKEYS', ...command]);
    return keys === null ? null : (keys as Command).map(toText);
  }

  #readOf(command: Command): string | undefined {
    const name = toText(command[0]!);
    return this.#reads!.get(name) ?? this.#reads!.get(name.toLowerCase());
  }
}

function spellingsOf(name: string): [string, string][] {
  return [name, name.toUpperCase()].map((it) => [it, name]);
}
