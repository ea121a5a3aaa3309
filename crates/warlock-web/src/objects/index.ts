/** Sets and counters that tabs share, also while the cluster is out of reach. */

export { connect } from '../client/warlock.js';
export { SharedCounter, SharedSet } from './handles.js';
export { Objects, type ObjectsOptions } from './objects.js';
export type { Unconfirmed } from './shared.js';
export {
  combineStatus,
  type DroppedChange,
  type SaveStatus,
  type StatusSource,
} from '../status.js';
