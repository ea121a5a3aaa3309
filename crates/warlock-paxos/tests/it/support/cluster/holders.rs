//! Read leases in a run: who wants one, and that no holder could answer a stale read (R7).

use warlock_paxos::{Batch, Instant, Slot};

use super::{Cluster, Event, MILLISECOND};

/// What the host of a holder knows.
#[derive(Debug, Default)]
pub(super) struct Holding {
    pub(super) end: Option<Instant>,
    pub(super) pending: Vec<(Slot, Batch)>,
}

impl Cluster {
    /// The same cluster, in which most nodes want a read lease most of the time.
    pub(crate) fn with_holders(mut self) -> Self {
        self.weather.holders = true;
        // A lease needs some heartbeats in a row that come back.
        self.weather.fault_every *= 2;
        self.schedule(1, Event::Wish);
        self
    }

    pub(super) fn wish(&mut self) {
        if self.calm {
            return;
        }
        let delay = self.random.between(1, 600) * MILLISECOND;
        self.schedule(delay, Event::Wish);
        let (index, is_wanted) = (self.random.index(self.hosts.len()), self.random.chance(700));
        if self.time >= self.hosts[index].paused_until {
            self.wish_local_reads(index, is_wanted);
        }
    }

    pub(super) fn wish_local_reads(&mut self, index: usize, is_wanted: bool) {
        self.with(index, |node, _, _| {
            node.with_replica(|replica, out| replica.handle_local_reads(is_wanted, out));
        });
    }

    /// Whatever any node has applied is applied or pending on every holder, even a paused one.
    pub(super) fn check_holders(&mut self) {
        for host in &mut self.hosts {
            let (id, applied, now) = (host.id, host.applied(), host.clock.at(self.time));
            host.holding.pending.retain(|(slot, _)| *slot >= applied);
            if host.holding.end.is_none_or(|end| now >= end) {
                continue;
            }
            for slot in (applied.position()..self.checker.decided().position()).map(Slot::new) {
                let decided = self.checker.content(slot);
                let is_it = |(at, batch): &(Slot, Batch)| *at == slot && Some(batch) == decided;
                assert!(host.holding.pending.iter().any(is_it), "R7: the holder {id} lacks {slot}");
                self.checker.pending_revealed += 1;
            }
        }
    }
}
