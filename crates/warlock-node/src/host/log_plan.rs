//! Which part of the log a node keeps for itself.

use warlock_paxos::{Slot, mutant};

/// How much of the log to keep.
#[derive(Debug)]
pub(super) struct LogPlan {
    /// The newest snapshot on disk covers every slot below.
    pub(super) covered: Slot,
    /// So does the one before it: should the newest be damaged, the node goes on from there, which
    /// takes the log behind it.
    pub(super) fallback: Option<Slot>,
    /// The log counts from here on.
    pub(super) start: Slot,
    /// Bytes beyond which what is covered is dropped, whoever needs it.
    pub(super) bytes_max: u64,
}

impl LogPlan {
    /// A further snapshot of this node is complete.
    pub(super) fn note_taken(&mut self, slot: Slot) {
        if slot > self.covered {
            let before = if mutant!(LogCutToNewest) { slot } else { self.covered };
            // The way from there leads through the log.
            self.fallback = Some(before).filter(|before| *before >= self.start);
            self.covered = slot;
        }
    }

    /// The engine holds every slot below. It has no older state to fall back on.
    pub(super) fn note_written_back(&mut self, slot: Slot) {
        self.covered = self.covered.max(slot);
        self.fallback = Some(slot);
    }

    /// A snapshot is no good any more.
    pub(super) fn note_damaged(&mut self, slot: Slot) {
        if slot == self.covered {
            self.covered = self.fallback.take().unwrap_or(Slot::FIRST);
        }
        self.fallback.take_if(|fallback| *fallback == slot);
    }

    /// The newest snapshot has to do, for want of space; gives the other way that there was.
    pub(super) fn spare(&mut self) -> Option<Slot> {
        self.fallback.take_if(|_| self.covered > Slot::FIRST)
    }

    /// There is another way after all, if there is none by now.
    pub(super) fn restore(&mut self, fallback: Option<Slot>) {
        self.fallback = self.fallback.or(fallback);
    }

    /// Whether nothing would be left if the newest snapshot were damaged.
    pub(super) fn hangs_by_one_snapshot(&self) -> bool {
        self.covered > Slot::FIRST && self.fallback.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_snapshot_is_nothing_to_fall_back_on() {
        let slot = Slot::new;
        let (covered, start) = (slot(10), Slot::FIRST);
        let mut plan = LogPlan { covered, fallback: Some(Slot::FIRST), start, bytes_max: 0 };
        plan.note_taken(slot(20));
        assert_eq!((plan.covered, plan.fallback), (slot(20), Some(slot(10))));
        plan.note_damaged(slot(20));
        plan.note_taken(slot(30));
        assert_eq!((plan.covered, plan.fallback), (slot(30), Some(slot(10))));
        plan.note_damaged(slot(10));
        assert!(plan.hangs_by_one_snapshot());
        plan.start = slot(25);
        plan.note_damaged(slot(30));
        plan.note_taken(slot(40));
        assert!(plan.hangs_by_one_snapshot(), "the log does not reach back to the first slot");
    }

    #[test]
    fn a_full_disk_keeps_what_the_newest_snapshot_lacks() {
        let slot = Slot::new;
        let (covered, start) = (slot(20), slot(10));
        let mut plan = LogPlan { covered, fallback: Some(slot(10)), start, bytes_max: 0 };
        assert_eq!((plan.spare(), plan.spare()), (Some(slot(10)), None));
        assert!(plan.hangs_by_one_snapshot());
        plan.note_taken(slot(30));
        assert_eq!((plan.covered, plan.fallback), (slot(30), Some(slot(20))));
        assert!(plan.spare().is_some());
        plan.note_damaged(slot(30));
        assert_eq!((plan.covered, plan.fallback), (Slot::FIRST, None));
    }
}
