/**
 * Runs operations on one state in place, at the cost of what they touch.
 *
 * After each operation the state is what `JSON.parse(JSON.stringify(state))` would give: it has no
 * shared objects and nothing that JSON lacks. Only the values that were written need that step.
 */

import { toJson } from '../util.js';

type Node = Record<string, unknown>;

/** Characters that a member takes in JSON besides its name and its value. */
const PUNCTUATION = 4;

/** An array must be shorter than this, so that a stray index costs little. */
const LENGTH_MAX = 1 << 20;

export class Draft {
  /** At most so many characters have been added to the JSON of the state. */
  growth = 0;
  /** The operation has done something that a draft cannot follow. The state is then unusable. */
  isSpoiled = false;
  readonly #proxies = new WeakMap<object, object>();
  readonly #written = new Map<Node, Set<string>>();
  #isOver = false;

  /** Whether the operation has changed the state, or may have. */
  get hasWritten(): boolean {
    return this.#written.size > 0;
  }

  /** Runs one operation. If it throws, so does this. */
  run<State extends object>(state: State, operation: (state: State) => unknown): unknown {
    try {
      const result = operation(this.#wrap(state) as State);
      this.#normalize();
      return result;
    } finally {
      this.#isOver = true;
    }
  }

  #wrap(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value;
    if (!this.#proxies.has(value)) this.#proxies.set(value, new Proxy(value, this.#traps));
    return this.#proxies.get(value);
  }

  /** What the operation has written stays its own object. */
  #read(node: Node, key: string | symbol): unknown {
    const value: unknown = Reflect.get(node, key);
    const isOfState = Object.hasOwn(node, key) && !this.#written.get(node)?.has(key as string);
    return isOfState ? this.#wrap(value) : value;
  }

  #note(node: Node, key: string | symbol, value?: unknown): void {
    const index = Number(key === 'length' ? value : String(key));
    const fitsArray = index >>> 0 < LENGTH_MAX && (key === 'length' || `${index >>> 0}` === key);
    const isSpecial = typeof key === 'symbol' || key === '__proto__' || key === 'toJSON';
    if (this.#isOver || isSpecial || (Array.isArray(node) && !fitsArray)) return this.#spoil();
    this.#written.set(node, (this.#written.get(node) ?? new Set<string>()).add(key));
  }

  readonly #spoil = (): never => {
    this.isSpoiled = true;
    throw new TypeError('the state is JSON, and can be changed only during an operation');
  };

  readonly #traps: ProxyHandler<object> = {
    get: (node, key) => this.#read(node as Node, key),
    getOwnPropertyDescriptor: (node, key) => {
      const found = Reflect.getOwnPropertyDescriptor(node, key);
      return found && { ...found, value: this.#read(node as Node, key) };
    },
    set: (node, key, value, receiver) => {
      if (receiver !== this.#proxies.get(node)) this.#spoil();
      this.#note(node as Node, key, value);
      return Reflect.set(node, key, value);
    },
    deleteProperty: (node, key) => {
      this.#note(node as Node, key);
      return Reflect.deleteProperty(node, key);
    },
    defineProperty: this.#spoil,
    preventExtensions: this.#spoil,
    setPrototypeOf: this.#spoil,
  };

  /** Encodes all written values before it replaces any, because they may contain each other. */
  #normalize(): void {
    const encoded = [...this.#written].flatMap(([node, keys]) =>
      [...keys]
        .filter((key) => Object.hasOwn(node, key))
        .map((key) => ({ node, key, text: toJson({ [key]: node[key] }) })),
    );
    for (const { node, key, text } of encoded) {
      const copy = JSON.parse(text) as Node;
      if (Object.hasOwn(copy, key)) node[key] = copy[key];
      else Reflect.deleteProperty(node, key);
      this.growth += text.length + PUNCTUATION;
    }
    for (const node of this.#written.keys()) {
      if (!Array.isArray(node)) continue;
      for (let place = 0; place < node.length; place += 1) {
        if (node[place] !== undefined) continue;
        node[place] = null;
        this.growth += 'null,'.length;
      }
    }
  }
}
