//! The right of a connection to read local state (L3).
//!
//! The host publishes until when the node was the master. A connection that was opened before that
//! time gets linearizable reads despite plain `READONLY`, even if it was idle during the whole
//! term.

use warlock_paxos::{Instant, mutant};
use warlock_store::Outlook;

use super::queues::deferred::Deferred;
use crate::api::shared::Shared;
use crate::client::front::Front;
use crate::client::state::ReadLevel;

/// Proof that a read may see local state. Only [`ReadGrant::permit`] creates one.
pub(super) struct Permit<'a> {
    basis: Basis,
    /// The pending batches, if the proof holds only for what they cannot change.
    outlook: Option<Outlook<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    MasterLease,
    ReadLease,
    /// A ticket that was requested after the read arrived.
    Ticket,
    /// The client accepts stale data.
    Staleness,
}

impl<'a> Permit<'a> {
    /// Whether the proof is the master lease.
    pub(super) fn needs_lease(&self) -> bool {
        self.basis == Basis::MasterLease
    }

    /// Whether the proof is a read lease, and the read has not waited.
    pub(super) fn is_leased(&self) -> bool {
        self.basis == Basis::ReadLease
    }

    /// Whether the read is linearizable.
    pub(super) fn is_exact(&self) -> bool {
        self.basis != Basis::Staleness
    }

    /// What has to judge the read. Without it, the proof holds for the whole state.
    pub(super) const fn outlook(&self) -> Option<&Outlook<'a>> {
        self.outlook.as_ref()
    }

    /// The pending batches that keep the proof from holding for what the read has looked at.
    #[inline]
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let outlook = self.outlook.as_ref()?;
        let (awaited, horizon) = (outlook.awaited()?, outlook.horizon());
        // A key that is written all the time must not be waited for again and again.
        Some(Obstacle { awaited, horizon: Some(horizon).filter(|it| *it > awaited) })
    }
}

/// The pending batches that one read waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Obstacle {
    /// They are below this slot.
    pub(super) awaited: u64,
    /// Afterwards the read is judged again by the others below this slot, if there are any.
    horizon: Option<u64>,
}

/// Tracks the read index that the first deferred requests of a connection wait for.
#[derive(Debug)]
pub(super) struct ReadGrant {
    stage: Stage,
    /// The earliest time at which the client may have connected.
    connected: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    /// The connection waits for the worker to request a ticket: one for the obstacle of its first
    /// request, or else one that covers every write.
    Wanted(Option<Obstacle>),
    /// The ticket was requested when `covered` deferred requests preceded the first write.
    Asked {
        ticket: u64,
        covered: usize,
        obstacle: Option<Obstacle>,
    },
    /// The ticket was answered for the first `covered` deferred requests.
    Answered {
        covered: usize,
        allowed: bool,
    },
    /// The obstacle of the first request is gone. No batch from `horizon` on had been revealed when
    /// the request arrived.
    Resumed {
        horizon: u64,
    },
}

impl ReadGrant {
    pub(super) const fn new(connected: Instant) -> Self {
        Self { stage: Stage::Idle, connected }
    }

    /// The level that applies to a connection that has asked for `level`.
    ///
    /// A master of Redis ignores `READONLY`, so some cluster clients send it on every connection.
    /// A client that may take this node for the master has not asked for stale reads.
    pub(super) fn level_in_force(&self, level: ReadLevel, shared: &Shared) -> ReadLevel {
        let is_ignored =
            level == ReadLevel::Bounded && shared.freshness.mastership.held_after(self.connected);
        if is_ignored { ReadLevel::Linearizable } else { level }
    }

    /// The only place that lets a read see local state.
    #[inline(always)]
    pub(super) fn permit<'a>(
        &self,
        level: ReadLevel,
        front: &Front,
        shared: &'a Shared,
    ) -> Option<Permit<'a>> {
        let may_be_stale = || match self.level_in_force(level, shared) {
            ReadLevel::Linearizable => false,
            ReadLevel::Bounded => {
                shared.freshness.within(shared.lease.length.in_force(), || front.now())
            }
            ReadLevel::Any => true,
        };
        let (basis, outlook) = match self.stage {
            Stage::Idle if shared.reads_under_lease(|| front.now()) => (Basis::MasterLease, None),
            Stage::Idle if !shared.allows_trust_in_clocks() => {
                (level == ReadLevel::Any).then_some((Basis::Staleness, None))?
            }
            Stage::Idle if may_be_stale() => (Basis::Staleness, None),
            // Whatever was revealed while the lease lasted is applied or pending by now.
            Stage::Idle if shared.read_lease.held(|| front.now()).is_some() => {
                (Basis::ReadLease, shared.store.outlook(u64::MAX))
            }
            Stage::Resumed { horizon } => (Basis::Ticket, shared.store.outlook(horizon)),
            Stage::Answered { allowed: true, .. } => (Basis::Ticket, None),
            Stage::Idle | Stage::Wanted(_) | Stage::Asked { .. } | Stage::Answered { .. } => {
                return None;
            }
        };
        Some(Permit { basis, outlook })
    }

    /// Starts waiting for a ticket. Returns false if the connection already does.
    pub(super) const fn want(&mut self, obstacle: Option<Obstacle>) -> bool {
        let is_new = matches!(self.stage, Stage::Idle | Stage::Resumed { .. });
        if is_new {
            self.stage = Stage::Wanted(obstacle);
        }
        is_new
    }

    /// Wants a ticket that covers every write instead of one obstacle. Returns whether that is new.
    pub(super) const fn widen(&mut self) -> bool {
        let is_narrow = matches!(self.stage, Stage::Wanted(Some(_)));
        if is_narrow {
            self.stage = Stage::Wanted(None);
        }
        is_narrow
    }

    /// Assigns the deferred reads to `ticket`, which is about to be requested. Returns whether any
    /// were waiting for one.
    pub(super) fn cover(&mut self, ticket: u64, deferred: Option<&Deferred>) -> bool {
        let Stage::Wanted(obstacle) = self.stage else { return false };
        let deferred =
            deferred.filter(|it| it.len() > 0).expect("a ticket is wanted for a request");
        // The first request may be a write that was allowed when it was deferred, and no longer is.
        let covered = if obstacle.is_some() { 1 } else { deferred.before_barrier().max(1) };
        self.stage = Stage::Asked { ticket, covered, obstacle };
        true
    }

    /// Takes the answer to `ticket`, when the state lacks the slots from `next_slot` on. Returns
    /// whether the connection was waiting for it.
    pub(super) fn answer(
        &mut self,
        (ticket, allowed): (u64, bool),
        next_slot: u64,
        later: Option<&Deferred>,
    ) -> bool {
        let Stage::Asked { ticket: asked, covered, obstacle } = self.stage else { return false };
        if asked == ticket {
            // While the obstacle stays, only a master allows a read, and it vouches for all writes.
            let horizon = obstacle.filter(|it| it.awaited <= next_slot).and_then(|it| it.horizon);
            let absorbed = later.filter(|_| mutant!(LaterReadsAbsorbed));
            let covered = absorbed.map_or(covered, Deferred::before_barrier);
            self.stage = match horizon {
                Some(horizon) if allowed => Stage::Resumed { horizon },
                Some(_) | None => Stage::Answered { covered, allowed },
            };
        }
        asked == ticket
    }

    /// Records that one of the covered requests has run.
    pub(super) const fn spend(&mut self) {
        match &mut self.stage {
            Stage::Asked { covered: 0 | 1, .. }
            | Stage::Answered { covered: 0 | 1, .. }
            | Stage::Wanted(Some(_))
            | Stage::Resumed { .. } => self.revoke(),
            Stage::Asked { covered, .. } | Stage::Answered { covered, .. } => *covered -= 1,
            Stage::Idle | Stage::Wanted(None) => {}
        }
    }

    /// Forgets the ticket, so that the next read needs a proof of its own.
    pub(super) const fn revoke(&mut self) {
        self.stage = Stage::Idle;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.stage == Stage::Idle
    }

    /// Whether the first deferred request has waited for a ticket in vain.
    pub(super) const fn is_refused(&self) -> bool {
        matches!(self.stage, Stage::Answered { allowed: false, .. })
    }

    pub(super) const fn is_answered(&self) -> bool {
        matches!(self.stage, Stage::Answered { .. })
    }
}
