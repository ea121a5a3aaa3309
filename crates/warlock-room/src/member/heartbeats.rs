//! Which heartbeats a member sends. The roles address them to all members, which is more than the
//! tabs of a large room can handle.

use warlock_paxos::{Heartbeat, Instant, Membership, NodeId, Standing};

use super::lease;
use crate::presence::SERVER;

/// For how many thousandths of a lease an observer leaves an election to the voters.
const ELECTION_PER_MILLE: u64 = 1000;

/// How many thousandths of a lease the answer to a heartbeat may take.
const ANSWER_PER_MILLE: u64 = 500;

/// Rounds of heartbeats in a lease.
const ROUNDS: u64 = 4;

#[derive(Debug)]
pub(super) struct Heartbeats {
    own: NodeId,
    /// Since when this member has had no master.
    lost_at: Option<Instant>,
    /// The last master other than this member.
    pub(super) last_master: Option<NodeId>,
}

impl Heartbeats {
    pub(super) const fn new(now: Instant, own: NodeId) -> Self {
        Self { own, lost_at: Some(now), last_master: None }
    }

    pub(super) fn note_master(&mut self, now: Instant, master: Option<NodeId>) {
        self.lost_at = master.is_none().then(|| self.lost_at.unwrap_or(now));
        self.last_master = master.filter(|it| *it != self.own).or(self.last_master);
    }

    /// Whether `to` needs this heartbeat.
    pub(super) fn is_needed(
        &self,
        now: Instant,
        membership: &Membership,
        to: NodeId,
        heartbeat: &Heartbeat,
    ) -> bool {
        let is_with_master = match heartbeat.standing {
            Standing::Master { .. } => true,
            Standing::Follower { ballot, .. } => ballot.node == to,
            Standing::NoMaster => false,
        };
        let once_in_a_lease = heartbeat.round.is_multiple_of(ROUNDS);
        // A server hands over only to a tab that has reached a majority without interruption.
        let follows_server = matches!(heartbeat.standing, Standing::Follower { ballot, .. }
            if membership.member(ballot.node).is_some_and(|it| it.address == SERVER));
        is_with_master
            || match [self.own, to].map(|id| membership.is_elector(id)) {
                [true, true] => self.lost_at.is_some() || follows_server || once_in_a_lease,
                _ => self.is_lost_for(now, membership, ELECTION_PER_MILLE) && once_in_a_lease,
            }
    }

    /// Whether the voters have had time to answer this member, so that their silence counts.
    pub(super) fn has_asked_voters(&self, now: Instant, membership: &Membership) -> bool {
        let first_heartbeat = match membership.is_elector(self.own) {
            true => 0,
            false => ELECTION_PER_MILLE + 1000,
        };
        self.is_lost_for(now, membership, first_heartbeat + ANSWER_PER_MILLE)
    }

    fn is_lost_for(&self, now: Instant, membership: &Membership, per_mille: u64) -> bool {
        self.lost_at.is_some_and(|at| now.since(at) >= lease(membership).per_mille(per_mille))
    }
}
