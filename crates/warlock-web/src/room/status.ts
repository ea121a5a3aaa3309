/** What a page shows of its room. */

import type { WarlockError } from '../client/error.js';
import type { View } from './engine.js';

export interface Member {
  /** The author of its entries. */
  id: number;
  votes: boolean;
  isMaster: boolean;
  isServer: boolean;
  isSelf: boolean;
}

export interface Status {
  /**
   * Entries are decided only while it is `ready`. In the others but `closed`, they wait. Each
   * change of the members passes through `electing` for a moment.
   */
  phase: 'joining' | 'ready' | 'electing' | 'no-majority' | 'closed';
  members: Member[];
  /** That of the master, or null without one. */
  ballot: string | null;
  /** How many voters may crash at once. One that has just crashed counts until it is removed. */
  survives: number;
  /** Why this tab cannot append now, as a sentence. */
  reason: string | null;
  /** What has closed the room for this tab. */
  error: WarlockError | null;
}

export function statusOf(view: View, own: string): Status {
  const members = view.members.map(({ peer, id, author, votes, isServer }) => {
    return { id: author, votes, isMaster: id === view.master, isServer, isSelf: peer === own };
  });
  const voters = members.filter(({ votes }) => votes).length;
  const [majority, phase] = [Math.floor(voters / 2) + 1, view.phase as Status['phase']];
  const reached = `${view.heard} of ${voters} voters`;
  const reasons: Partial<Record<Status['phase'], string>> = {
    joining: 'This tab is joining the room.',
    electing: 'The room is electing a master.',
    'no-majority': `There is no majority: this tab reaches ${reached}, and needs ${majority}.`,
  };
  const survives = phase === 'no-majority' ? 0 : Math.max(voters - majority, 0);
  const reason = reasons[phase] ?? null;
  return { phase, members, ballot: view.ballot || null, survives, reason, error: null };
}
