/** The state of an app, which only whole operations change. */

import { isRecord, toJson } from '../util.js';
import { Draft } from './draft.js';

/** Characters of the state as JSON. A checkpoint must fit into a request. */
const LENGTH_MAX = 2 * 1024 * 1024;

/** An operation with its arguments. It can be run more than once. */
export type Step<State> = (state: State) => unknown;

export class AppState<State extends object> {
  #text: string;
  /** The state after further steps, those steps, and a bound on its length as JSON. */
  #ahead: { state: State; steps: Step<State>[]; length: number } | undefined;

  constructor(text: string) {
    this.#text = text;
  }

  /** As JSON, which is all that a page that starts from a checkpoint would have. */
  get text(): string {
    if (this.#ahead) [this.#text, this.#ahead] = [JSON.stringify(this.#ahead.state), undefined];
    return this.#text;
  }

  /** Runs a step on a copy, so one that throws changes nothing. Returns its result. */
  run(name: string, step: Step<State>): unknown {
    const state = JSON.parse(this.text) as State;
    const result = step(state);
    const text = toJson(state);
    const names = (it: object) => Object.keys(it).sort().join();
    const isNewState = isRecord(result) && result !== state && names(result) === names(state);
    if (result instanceof Promise || (isNewState && text === this.#text)) {
      throw new TypeError(`${name} must change the state in place, and must not be async`);
    } else if (text.length > LENGTH_MAX) {
      throw new RangeError(`the state has at most ${LENGTH_MAX} characters of JSON`);
    }
    this.#text = text;
    return result;
  }

  /** Has the effect of `run`, for a step whose outcome nobody waits for. It rarely copies. */
  replay(step: Step<State>): void {
    const length = this.#text.length;
    const ahead = (this.#ahead ??= { state: JSON.parse(this.#text) as State, steps: [], length });
    const draft = new Draft();
    try {
      const result = draft.run(ahead.state, step);
      if (result instanceof Promise) result.catch(() => undefined);
      else if (!draft.isSpoiled && (ahead.length += draft.growth) <= LENGTH_MAX) {
        return void ahead.steps.push(step);
      }
    } catch {
      // The draft may be the cause: `structuredClone` refuses it.
    }
    if (draft.hasWritten) {
      ahead.state = JSON.parse(this.#text) as State;
      ahead.steps.forEach((earlier) => new Draft().run(ahead.state, earlier));
    }
    try {
      this.run('', step);
    } catch {
      // Its caller gets the error.
    }
  }
}
