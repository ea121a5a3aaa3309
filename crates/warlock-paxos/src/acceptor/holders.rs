//! The acceptor's memory of the holders of read leases (R3).
//!
//! A grant of the master's lease can end early, but a read lease within it cannot. So each holder
//! is remembered for the full length of the grant, whatever becomes of that grant.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::limits::HOLDERS_MAX;
use crate::base::{Instant, NodeId, Span, Timing};
use crate::wire::{Holder, Named};

/// The holders that granted heartbeats have named, and until when each may have a lease.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct NamedHolders(BTreeMap<Holder, Instant>);

impl NamedHolders {
    /// Forgets the holders whose time is over, and returns whether `named` fit beside the others.
    /// If not, their heartbeat must not be granted.
    pub(super) fn make_room(&mut self, now: Instant, named: &[Named]) -> bool {
        self.0.retain(|_, end| now < *end);
        let new = named.iter().filter(|it| !self.0.contains_key(&it.holder)).count();
        self.0.len() + new <= HOLDERS_MAX
    }

    /// Remembers `named` until `end` at least.
    pub(super) fn remember(&mut self, named: &[Named], end: Instant) {
        for Named { holder, .. } in named {
            let known = self.0.entry(*holder).or_insert(end);
            *known = end.max(*known);
        }
        assert!(self.0.len() <= HOLDERS_MAX, "R3: a promise could not name all holders");
    }

    /// Until when any process of `node` is remembered.
    pub(super) fn end(&self, node: NodeId) -> Option<Instant> {
        self.0.iter().filter(|(holder, _)| holder.node == node).map(|(_, end)| *end).max()
    }

    /// Each holder that may have a lease, with a span that outlasts it on any node's clock.
    pub(super) fn remaining(&self, now: Instant, timing: &Timing) -> Vec<(Holder, Span)> {
        let running = self.0.iter().filter(|(_, end)| now < **end);
        running.map(|(holder, end)| (*holder, timing.most_elsewhere(end.since(now)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn named(boot: u64) -> Named {
        Named { holder: Holder { node: NodeId::new(2), boot }, is_leased: false }
    }

    #[test]
    fn a_shorter_grant_does_not_shorten_the_memory() {
        let mut holders = NamedHolders::default();
        holders.remember(&[named(1)], at(1050));
        holders.remember(&[named(1)], at(600));
        let [(_, span)] = holders.remaining(at(100), &Timing::DEFAULT)[..] else { panic!() };
        assert_eq!(span.millis(), 1050, "950 ms on the slowest clock are 1050 on the fastest");
        assert_eq!(holders.remaining(at(1050), &Timing::DEFAULT), []);
    }

    #[test]
    fn there_is_room_for_a_limited_number() {
        let mut holders = NamedHolders::default();
        let all: Vec<Named> = (0..HOLDERS_MAX as u64).map(named).collect();
        assert!(holders.make_room(at(0), &all));
        holders.remember(&all, at(500));
        assert!(holders.make_room(at(499), &all));
        assert!(!holders.make_room(at(499), &[named(u64::MAX)]));
        assert!(holders.make_room(at(500), &[named(u64::MAX)]));
    }
}
