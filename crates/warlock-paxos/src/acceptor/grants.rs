//! The acceptor's side of the master lease.
//!
//! While a grant lasts, the acceptor promises no ballot of another node (L1). Grants are not
//! durable, so after a restart it is *silent*: it promises no new ballot for as long as a grant
//! could last (L2).

use crate::base::{Ballot, Instant, NodeId, Span, Timing};

/// The reasons for which an acceptor refuses a higher ballot.
#[derive(Clone, Debug, Hash)]
pub(super) struct Grants {
    /// The ballot of the newest grant, and its end.
    grant: Option<(Ballot, Instant)>,
    silent_until: Option<Instant>,
}

impl Grants {
    /// `earlier` is the longest grant that an earlier process of this node may have made.
    pub(super) fn new(now: Instant, earlier: Option<Span>, timing: &Timing) -> Self {
        let earlier = earlier.filter(|_| !mutant!(NoSilenceAfterRestart));
        Self { grant: None, silent_until: earlier.map(|span| now.after(span.max(timing.grant()))) }
    }

    /// Grants the lease to `ballot` unless a higher ballot has it. Returns whether it did.
    pub(super) fn grant(&mut self, now: Instant, ballot: Ballot, timing: &Timing) -> bool {
        if self.granted_to(now) > Some(ballot) {
            return false;
        }
        let span = if mutant!(LeaseWithoutMargin) { timing.lease() } else { timing.grant() };
        self.grant = Some((ballot, now.after(span)));
        true
    }

    pub(super) fn release(&mut self, ballot: Ballot) {
        self.grant.take_if(|(granted, _)| *granted == ballot);
    }

    /// Whether the higher `ballot` must not be promised now. A master may raise its own ballot,
    /// because that gives up the lease of the lower one.
    pub(super) fn excludes(&self, now: Instant, ballot: Ballot) -> bool {
        let overridden =
            |granted: Ballot| mutant!(HigherViewEndsGrant) && granted.view < ballot.view;
        let leased =
            self.granted_to(now).is_some_and(|it| it.node != ballot.node && !overridden(it));
        self.is_silent(now) || (leased && !mutant!(PromiseDuringGrant))
    }

    pub(super) fn granted_to(&self, now: Instant) -> Option<Ballot> {
        self.grant.filter(|&(_, end)| now < end).map(|(ballot, _)| ballot)
    }

    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.silent_until.is_some_and(|end| now < end)
    }

    /// The ends of the grant and of the silence. With a `holder`, only a grant to that node counts.
    pub(super) fn ends(&self, holder: Option<NodeId>) -> impl Iterator<Item = Instant> {
        let grant = self.grant.filter(|(ballot, _)| holder.is_none_or(|node| ballot.node == node));
        grant.map(|(_, end)| end).into_iter().chain(self.silent_until)
    }
}
