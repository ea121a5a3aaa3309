/** Local apps: one state for all pages, which outlives the machine that serves them. */

import { App, type AppEvents, type AppOptions } from './app.js';
import type { Definition, Operation } from './history.js';

export { WarlockError } from '../client/error.js';
export {
  combineStatus,
  type DroppedChange,
  type SaveStatus,
  type StatusSource,
} from '../status.js';
export type { App, AppEvents, AppOptions };
export type { Context, Definition, Operation } from './history.js';

type AnyApp = App<object, Record<string, (state: object, params?: unknown) => unknown>>;

let registered: AnyApp | undefined;

/**
 * Starts to follow the state with this name. An app may have several. The calls are stored in the
 * stream `NAME:calls` below the app's prefix; deleting it resets the state on all pages.
 */
export function register<State extends object, Operations extends Record<string, Operation<State>>>(
  name: string,
  definition: Definition<State, Operations & Record<string, Operation<State>>>,
  options: AppOptions = {},
): App<State, Operations> {
  const app = new App<State, Operations>(name, definition, options);
  registered = app as unknown as AnyApp;
  return app;
}

/** `call` of the state that was registered last. */
export function call(operation: string, params?: unknown): Promise<unknown> {
  return last().call(operation, params);
}

/** `on` of the state that was registered last. */
export function on<Name extends keyof AppEvents<object>>(
  name: Name,
  listener: (value: AppEvents<object>[Name]) => void,
): () => void {
  return last().on(name, listener);
}

function last(): AnyApp {
  if (registered) return registered;
  throw new Error('call register() first');
}
