//! Decides how long the lease is on this node: as long as the longest that a running member wishes.
//!
//! Safety does not depend on the nodes agreeing, because every grant states its own length (L1).
//! They must agree to stay out of needless elections: a node's heartbeats follow its own wish, so
//! they come often enough for every node that has heard that wish.

use alloc::collections::BTreeMap;

use super::{Context, Leader};
use crate::base::limits::LEASE_MAX;
use crate::base::{Instant, NodeId, Span, Timing};
use crate::role::{Emit, Notice, Outputs};
use crate::wire::{Heartbeat, LeaseLengths};

/// A shorter lease takes effect after its own length, and at the latest after this long. By then
/// the more frequent heartbeats have made their round trips.
const SETTLING_MAX: Span = Span::from_millis(2000);

/// The wishes of the members, and the length that follows from them.
#[derive(Clone, Debug, Hash)]
pub(super) struct LeaseLength {
    settings: Timing,
    lengths: LeaseLengths,
    /// What each peer calls for, and until when that counts without another heartbeat.
    others: BTreeMap<NodeId, (Span, Instant)>,
    /// The shorter length that all call for, and when it takes effect.
    shorter: Option<(Span, Instant)>,
}

impl LeaseLength {
    pub(super) const fn new(settings: Timing) -> Self {
        let lengths = LeaseLengths { wished: settings.lease(), in_force: settings.lease() };
        Self { settings, lengths, others: BTreeMap::new(), shorter: None }
    }

    /// Records a member's wish. A master calls for what it asks for, since it may hear a member
    /// that this node does not.
    pub(super) fn note_heartbeat(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        let Some(LeaseLengths { wished, in_force }) = heartbeat.lengths else { return };
        let length = if heartbeat.lease { in_force } else { wished }.min(LEASE_MAX);
        self.others.insert(from, (length, now.after(length)));
    }

    /// The timing at `now`. A longer lease takes effect at once.
    fn settle(&mut self, now: Instant) -> Timing {
        self.others.retain(|_, (_, until)| now < *until);
        let LeaseLengths { wished, in_force } = self.lengths;
        let longest = self.others.values().map(|(length, _)| *length).fold(wished, Span::max);
        let planned = self.shorter.take().filter(|(length, _)| *length == longest);
        let due = planned.map_or_else(|| now.after(longest.min(SETTLING_MAX)), |(_, due)| due);
        if longest < in_force && now < due {
            self.shorter = Some((longest, due));
        } else {
            self.lengths.in_force = longest;
        }
        self.settings.with_lease(wished).with_lease(self.lengths.in_force)
    }

    pub(super) const fn lengths(&self) -> LeaseLengths {
        self.lengths
    }

    /// The timing of a grant of this `length`. A peer that states none has this node's settings.
    pub(super) fn of_grant(&self, length: Option<Span>) -> Timing {
        length.map_or(self.settings, |it| self.settings.with_lease(it.min(LEASE_MAX)))
    }
}

impl Leader {
    /// Replaces this node's wish for the length of the lease, which is at first that of its
    /// settings.
    pub fn wish_lease(&mut self, now: Instant, length: Span, out: &mut Outputs) {
        self.context.lease_length.lengths.wished = length.min(LEASE_MAX);
        self.context.heartbeats.hasten(now);
        self.context.settle_lease(now, out);
    }
}

impl Context {
    /// Has every part follow the lease in force. The other roles hear of it by the next heartbeat.
    pub(super) fn settle_lease(&mut self, now: Instant, out: &mut Outputs) {
        let timing = self.lease_length.settle(now);
        if core::mem::replace(&mut self.timing, timing) != timing {
            self.detector.set_patience(timing.patience());
            self.health.set_timeout(timing.patience());
            self.candidacy.limit_wait(now, &timing);
            self.heartbeats.hasten(now);
            out.notify(Notice::Timing(timing));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::View;

    const fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn hear(length: &mut LeaseLength, now: u64, [wished, in_force]: [u64; 2], lease: bool) {
        let [wished, in_force] = [wished, in_force].map(Span::from_millis);
        let lengths = Some(LeaseLengths { wished, in_force });
        let heartbeat = Heartbeat { lengths, lease, ..Heartbeat::first(View::new(1)) };
        length.note_heartbeat(at(now), NodeId::new(2), &heartbeat);
    }

    /// The lease and the heartbeat in milliseconds.
    fn settled(length: &mut LeaseLength, now: u64) -> [u64; 2] {
        let timing = length.settle(at(now));
        [timing.lease(), timing.heartbeat()].map(Span::millis)
    }

    #[test]
    fn the_longest_wish_of_a_running_member_is_in_force() {
        let mut length = LeaseLength::new(Timing::DEFAULT);
        hear(&mut length, 0, [200, 9000], false);
        assert_eq!(settled(&mut length, 0), [500, 100], "an echo of a wish is none");
        hear(&mut length, 0, [3000, 3000], false);
        assert_eq!(settled(&mut length, 0), [3000, 100]);
        assert_eq!(settled(&mut length, 3000), [3000, 100]);
        assert_eq!(settled(&mut length, 3500), [500, 100], "that member is down");
        hear(&mut length, 3500, [500, u64::MAX], true);
        assert_eq!(settled(&mut length, 3500), [LEASE_MAX.millis(), 100]);
    }

    #[test]
    fn heartbeats_get_faster_before_the_lease_gets_shorter() {
        let mut length = LeaseLength::new(Timing::DEFAULT);
        length.lengths.wished = Span::from_millis(200);
        hear(&mut length, 0, [500, 500], false);
        assert_eq!(settled(&mut length, 0), [500, 50]);
        hear(&mut length, 100, [200, 500], false);
        assert_eq!(settled(&mut length, 100), [500, 50]);
        assert_eq!(settled(&mut length, 299), [500, 50]);
        assert_eq!(settled(&mut length, 300), [200, 50]);
    }
}
