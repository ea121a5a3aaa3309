/** Rooms: browser tabs that agree on one log among themselves. */

export { WarlockError } from '../client/error.js';
export { Room, type CreateOptions, type RoomOptions } from './room.js';
export type { Snapshots } from './log.js';
export type { Member, Status } from './status.js';
