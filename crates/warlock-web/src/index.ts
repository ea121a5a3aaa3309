/** Keys, locks, sessions and feeds of a Warlock cluster, from a browser or from Node. */

export { connect, Warlock, type Options, type SetOptions } from './client/warlock.js';
export { WarlockError, type Outcome } from './client/error.js';
export type { CampaignOptions, Election, Leader } from './client/election.js';
export type { LockEvent } from './client/events.js';
export type { Change, Feed, FeedOptions } from './client/feed.js';
export type { Lock, LockOptions, ReleaseOptions, SectionOptions } from './client/lock.js';
export type { Session, SessionOptions } from './client/session.js';
export type { Reply, Word } from './client/values.js';
export type { OnceOptions, WithLockOptions } from './client/work.js';
export type { Objects, SharedCounter, SharedSet, Unconfirmed } from './objects/index.js';
export type { Section } from './client/section.js';
export { combineStatus, type DroppedChange, type SaveStatus, type StatusSource } from './status.js';
