//! The right of a connection to read local state (L3).

use warlock_paxos::mutant;

use super::deferred::Deferred;
use crate::api::shared::{LeaseHeld, Shared};
use crate::client::front::Front;
use crate::client::state::ReadLevel;

/// Proof that a read may see local state. Only [`ReadGrant::permit`] creates one.
pub(super) struct Permit<'a> {
    /// The master lease, if that is the proof. Otherwise a master confirmed the read after it
    /// arrived, or the client accepts stale data.
    lease: Option<LeaseHeld<'a>>,
}

impl Permit<'_> {
    pub(super) const fn needs_lease(&self) -> bool {
        self.lease.is_some()
    }
}

/// Tracks the read index that the first deferred requests of a connection wait for.
#[derive(Debug, Default)]
pub(super) struct ReadGrant(Stage);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    /// The connection waits for the worker to request a ticket.
    Wanted,
    /// The ticket was requested when `covered` deferred requests preceded the first write.
    Asked { ticket: u64, covered: usize },
    /// The ticket was answered for the first `covered` deferred requests.
    Answered { covered: usize, allowed: bool },
}

impl ReadGrant {
    /// The only place that lets a read see local state.
    #[inline]
    pub(super) fn permit<'a>(
        &self,
        level: ReadLevel,
        front: &Front,
        shared: &'a Shared,
    ) -> Option<Permit<'a>> {
        if self.0 != Stage::Idle {
            let is_confirmed = matches!(self.0, Stage::Answered { allowed: true, .. });
            return is_confirmed.then_some(Permit { lease: None });
        }
        let lease = shared.lease.held(|| front.now());
        let may_be_stale = || match level {
            ReadLevel::Linearizable => false,
            ReadLevel::Bounded => {
                shared.freshness.within(shared.lease.length.in_force(), || front.now())
            }
            ReadLevel::Any => true,
        };
        (lease.is_some() || may_be_stale()).then_some(Permit { lease })
    }

    /// Starts waiting for a ticket. Returns false if the connection already does.
    pub(super) fn want(&mut self) -> bool {
        let is_new = self.is_idle();
        if is_new {
            self.0 = Stage::Wanted;
        }
        is_new
    }

    /// Assigns the deferred reads to `ticket`, which is about to be requested. Returns whether any
    /// were waiting for one.
    pub(super) fn cover(&mut self, ticket: u64, deferred: Option<&Deferred>) -> bool {
        if self.0 != Stage::Wanted {
            return false;
        }
        let deferred =
            deferred.filter(|it| it.len() > 0).expect("a ticket is wanted for a request");
        // The first request may be a write that was allowed when it was deferred, and no longer is.
        let covered = deferred.before_barrier().max(1);
        self.0 = Stage::Asked { ticket, covered };
        true
    }

    /// Takes the answer to `ticket`. Returns whether the connection was waiting for it.
    pub(super) fn answer(&mut self, ticket: u64, allowed: bool, later: Option<&Deferred>) -> bool {
        let Stage::Asked { ticket: asked, covered } = self.0 else { return false };
        if asked == ticket {
            let absorbed = later.filter(|_| mutant!(LaterReadsAbsorbed));
            let covered = absorbed.map_or(covered, Deferred::before_barrier);
            self.0 = Stage::Answered { covered, allowed };
        }
        asked == ticket
    }

    /// Records that one of the covered requests has run.
    pub(super) const fn spend(&mut self) {
        match &mut self.0 {
            Stage::Asked { covered: 0 | 1, .. } | Stage::Answered { covered: 0 | 1, .. } => {
                self.revoke();
            }
            Stage::Asked { covered, .. } | Stage::Answered { covered, .. } => *covered -= 1,
            Stage::Idle | Stage::Wanted => {}
        }
    }

    /// Forgets the ticket, so that the next read needs a proof of its own.
    pub(super) const fn revoke(&mut self) {
        self.0 = Stage::Idle;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.0 == Stage::Idle
    }

    pub(super) const fn is_answered(&self) -> bool {
        matches!(self.0, Stage::Answered { .. })
    }
}
