//! Finds out whether the cluster is paused, before this node serves.
//!
//! A pause is confirmed without the members that are down, and a restart forgets it. So a node
//! queries its peers after it has started, has been cut off, or has stalled. One answer of a peer
//! that knows the pauses is enough. If no peer knows them, as after a restart of all, the node
//! needs a master, and the answers of a majority and of every member that it hears.

use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::{Instant, NodeId, Span};

use super::Situation;
use super::message::{Head, Outbox};
use crate::api::queries::QueryId;

/// A time that never comes.
pub(crate) const FOREVER: Instant = Instant::from_nanos(u64::MAX);

/// The node number in the id of an inquiry's probes. No member has this number.
const INQUIRER: u16 = 0;

/// The shortest gap between calls that counts as a stall. A running host is called more often,
/// however short the lease is.
const STANDSTILL_MIN: Span = Span::from_millis(250);

#[derive(Debug)]
pub(super) struct Inquiry {
    /// The current round of probes; `None` while this node knows the pauses.
    round: Option<Round>,
    /// The time by which the host must be called again. After that, its peers may have considered
    /// it down.
    valid_until: Instant,
}

/// The answers to the probes since `began`.
#[derive(Debug)]
struct Round {
    began: Instant,
    answered: BTreeSet<NodeId>,
    has_informed_answer: bool,
    /// When each peer first answered without a list of pauses.
    first_bare_answers: BTreeMap<NodeId, Instant>,
}

impl Round {
    const fn new(began: Instant) -> Self {
        Self {
            began,
            answered: BTreeSet::new(),
            has_informed_answer: false,
            first_bare_answers: BTreeMap::new(),
        }
    }
}

impl Default for Inquiry {
    fn default() -> Self {
        let zero = Instant::from_nanos(0);
        Self { round: Some(Round::new(zero)), valid_until: zero }
    }
}

impl Inquiry {
    /// Begins again if this node may have missed a pause. Call it before any other method.
    pub(super) fn follow(&mut self, at: &Situation<'_>) {
        if at.membership.everyone()[..] == [at.local] {
            (self.round, self.valid_until) = (None, FOREVER);
            return;
        }
        if !is_in_touch(at) || at.now >= self.valid_until {
            self.round = Some(Round::new(at.now));
        }
        // The last heartbeat may have left a quarter of a lease earlier.
        self.valid_until = at.now.after(at.down_after.per_mille(600).max(STANDSTILL_MIN));
    }

    /// Takes an [awaited](Self::awaits) answer, whose pauses this node follows by now.
    /// `is_informed` is `None` if the answer lists no pauses, as that of release 0.6.0.
    pub(super) fn note_answer(
        &mut self,
        now: Instant,
        id: QueryId,
        from: NodeId,
        is_informed: Option<bool>,
    ) {
        let asked = Instant::from_nanos(id.at);
        let Some(round) = self.round.as_mut() else { return };
        // Every peer repeats its pauses without a request, which takes one more round trip.
        let is_informed = is_informed.or_else(|| {
            (*round.first_bare_answers.entry(from).or_insert(now) < asked).then_some(true)
        });
        if let Some(is_informed) = is_informed {
            round.answered.insert(from);
            round.has_informed_answer |= is_informed;
        }
    }

    /// Ends the round if its answers are enough. All workers must follow the pauses in them.
    pub(super) fn conclude(&mut self, at: &Situation<'_>) {
        self.round.take_if(|round| {
            let has_answered = |node| node == at.local || round.answered.contains(&node);
            let is_late = at.now.since(round.began) >= at.patience();
            let has_all = is_late || at.heard.iter().copied().all(has_answered);
            round.has_informed_answer
                || (at.has_master && has_all && at.membership.is_quorum(has_answered))
        });
    }

    /// Probes the other members, if this node does not know the pauses and could learn them.
    pub(super) fn probe(&self, at: &Situation<'_>, outbox: &mut Outbox) {
        if self.round.is_some() && is_in_touch(at) {
            let id = QueryId { node: INQUIRER, at: at.now.nanos() };
            let peers = at.membership.everyone().iter().filter(|node| **node != at.local);
            peers.for_each(|node| outbox.send(*node, Head::Probe { id }));
        }
    }

    /// Whether the answers to this probe count.
    pub(super) fn awaits(&self, probe: QueryId) -> bool {
        self.round.as_ref().is_some_and(|round| round.began.nanos() <= probe.at)
    }

    /// Until when this node knows every confirmed pause; `None` if it does not now.
    pub(super) fn known_until(&self) -> Option<Instant> {
        self.round.is_none().then_some(self.valid_until)
    }
}

/// Whether `id` is that of an inquiry's probe.
pub(super) const fn is_inquiry(id: QueryId) -> bool {
    id.node == INQUIRER
}

/// Whether this node is in contact with the cluster, so that no pause can be confirmed without it.
fn is_in_touch(at: &Situation<'_>) -> bool {
    at.has_master || at.membership.is_quorum(|node| at.heard.contains(&node))
}
