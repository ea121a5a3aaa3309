//! Schedules the comparison of state digests, and fences a state that differs from its peers'.

use std::mem;

use warlock_paxos::{Fault, Instant, LogTime, Slot, Span};

/// Replicas compare digests at the first slot of each such interval of log time, which is the same
/// slot on all of them, and at the end of an idle log. In microseconds.
const DIGEST_INTERVAL: u64 = 1_000_000;

/// How long a fenced node waits before it recomputes its state without knowing that this helps.
const FENCED_MAX: Span = Span::from_millis(30_000);

/// A backing Redis that differs again this soon after a reset is not repaired: the cause remains.
const RESETS_APART: Span = Span::from_millis(3_600_000);

/// What a node does about a state that differs from its peers'.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repair {
    /// Restart, and rebuild the state from disk.
    Recompute,
    /// Discard the state, and fetch it from the peers.
    Reset,
    /// Wait for peers or an operator. The text says what to do.
    Wait(&'static str),
}

/// Tracks whether the state of this node can be trusted.
#[derive(Debug, Default)]
pub(crate) struct Divergence {
    /// The backend may come to another result each time that it executes the log.
    may_vary: bool,
    /// This process began by discarding the state.
    follows_reset: bool,
    /// The first tick.
    began: Option<Instant>,
    /// The slot of the last digest that was reported to the leader.
    reported: Option<Slot>,
    /// The applied watermark at the last tick.
    seen: Option<Slot>,
    /// Since when the state is known or suspected to be wrong, and is not served.
    fenced: Option<Instant>,
    /// The last decision about the fenced state.
    repair: Option<Repair>,
    is_restarting: bool,
}

impl Divergence {
    pub(crate) fn new(may_vary: bool, follows_reset: bool) -> Self {
        Self { may_vary, follows_reset, ..Self::default() }
    }

    /// Whether a digest is due after a batch that moved the log time from `before` to `after`.
    pub(crate) const fn is_due_between(before: LogTime, after: LogTime) -> bool {
        before.micros() / DIGEST_INTERVAL != after.micros() / DIGEST_INTERVAL
    }

    /// Whether a digest is due because nothing was applied since the last tick.
    pub(crate) fn is_due_at_tick(&mut self, now: Instant, applied: Slot) -> bool {
        self.began.get_or_insert(now);
        self.seen.replace(applied) == Some(applied) && self.reported != Some(applied)
    }

    pub(crate) const fn note_reported(&mut self, applied: Slot) {
        self.reported = Some(applied);
    }

    /// Fences the state, and decides how to repair it.
    ///
    /// A state that was `right` at some slot since the start was damaged in memory. Recomputing
    /// fixes it, unless the snapshot, which `covers` the slots below, was taken after that slot.
    /// Otherwise the disk is wrong too, and only peers can help. A node that stays fenced restarts
    /// even so: its memory may have been damaged right after the start.
    ///
    /// With a backing Redis the likely cause is a command, which would differ again at every start.
    /// Such a node never recomputes its state, and fetches it only once.
    pub(crate) fn fence(
        &mut self,
        now: Instant,
        fault: Fault,
        right: Option<Slot>,
        covers: Slot,
    ) -> Repair {
        let since = *self.fenced.get_or_insert(now);
        let may_help = right.is_some_and(|right| covers <= right) || now.since(since) > FENCED_MAX;
        let recurs =
            self.follows_reset && self.began.is_none_or(|at| since.since(at) < RESETS_APART);
        // Only if a majority contradicts this node is it known whose state is right.
        let repair = match (self.may_vary, fault == Fault::Contradicted) {
            (false, _) if may_help => Repair::Recompute,
            (false, false) => Repair::Wait(NO_MAJORITY),
            (true, false) => Repair::Wait(SERVERS_DIFFER),
            (true, true) if recurs => Repair::Wait(DIFFERS_AGAIN),
            (_, true) => Repair::Reset,
        };
        *self.repair.insert(repair)
    }

    /// Whether the state is about to be discarded. A reset needs the other voters to hold all that
    /// the last snapshot covers, which they never do if snapshots follow each other closely.
    pub(crate) fn awaits_reset(&self) -> bool {
        self.repair == Some(Repair::Reset)
    }

    pub(crate) const fn unfence(&mut self) {
        (self.fenced, self.repair) = (None, None);
    }

    /// Records the decision to restart. Returns false if it was taken before.
    pub(crate) const fn begin_restart(&mut self) -> bool {
        !mem::replace(&mut self.is_restarting, true)
    }

    pub(crate) const fn is_fenced(&self) -> bool {
        self.fenced.is_some()
    }
}

const NO_MAJORITY: &str = "Start the members that are down, so that a majority can decide; or \
                           remove the node that is wrong, and let it join with a new data \
                           directory";
const SERVERS_DIFFER: &str = "The backing Redis servers came to different results. Start the \
                              members that are down. If all are up, run `warlock-admin reset` on \
                              one follower, which then copies a peer, and take the command that \
                              is not deterministic out of module-commands";
const DIFFERS_AGAIN: &str = "Its backing Redis differs again since its last reset. Give it the \
                             version, modules and configuration of its peers, or take the command \
                             that is not deterministic out of module-commands. Then run \
                             `warlock-admin reset` on this node";

#[cfg(test)]
mod tests {
    use super::*;

    /// The repairs at once and a day later, when the state differs so long after the start.
    fn repairs(mut divergence: Divergence, fault: Fault, after: Span) -> [Repair; 2] {
        let (start, slot) = (Instant::from_nanos(0), Slot::new(9));
        divergence.is_due_at_tick(start, slot);
        let times = [start.after(after), start.after(after).after(Span::from_millis(86_400_000))];
        times.map(|now| divergence.fence(now, fault, Some(slot), Slot::FIRST))
    }

    #[test]
    fn damaged_memory_is_recomputed() {
        for fault in [Fault::Contradicted, Fault::InDoubt] {
            let repairs = repairs(Divergence::new(false, true), fault, Span::ZERO);
            assert_eq!(repairs, [Repair::Recompute; 2]);
        }
    }

    #[test]
    fn only_a_contradicted_state_awaits_a_reset() {
        let (mut divergence, now) = (Divergence::new(false, false), Instant::from_nanos(0));
        for (fault, awaits) in [(Fault::InDoubt, false), (Fault::Contradicted, true)] {
            divergence.fence(now, fault, None, Slot::FIRST);
            assert_eq!(divergence.awaits_reset(), awaits);
        }
        divergence.unfence();
        assert!(!divergence.awaits_reset());
    }

    #[test]
    fn a_backing_redis_is_never_recomputed_and_fetched_once() {
        let of = |follows_reset, fault, after| {
            repairs(Divergence::new(true, follows_reset), fault, after)
        };
        assert_eq!(of(false, Fault::InDoubt, Span::ZERO), [Repair::Wait(SERVERS_DIFFER); 2]);
        assert_eq!(of(false, Fault::Contradicted, Span::ZERO), [Repair::Reset; 2]);
        assert_eq!(of(true, Fault::Contradicted, Span::ZERO), [Repair::Wait(DIFFERS_AGAIN); 2]);
        assert_eq!(of(true, Fault::Contradicted, RESETS_APART), [Repair::Reset; 2]);
    }
}
