//! Decides how much of the log a node keeps, for its own recovery and for its peers.

use warlock_paxos::{Slot, mutant};

/// The watermarks of the snapshots and of the log on disk.
#[derive(Debug)]
pub(crate) struct LogRetention {
    /// The newest snapshot covers every slot below.
    covered: Slot,
    /// The same for the snapshot before it. If the newest is damaged, the node recovers from this
    /// one, which needs the log after it.
    fallback: Option<Slot>,
    /// The fallback that is being removed to free space.
    spared: Option<Slot>,
    /// The first slot of the log.
    start: Slot,
}

impl LogRetention {
    pub(crate) const fn new(covered: Slot, fallback: Option<Slot>, start: Slot) -> Self {
        Self { covered, fallback, spared: None, start }
    }

    /// Records a complete snapshot of this node.
    pub(crate) fn note_taken(&mut self, slot: Slot) {
        if slot > self.covered {
            let before = if mutant!(LogCutToNewest) { slot } else { self.covered };
            // An older snapshot is useful only if the log continues from it.
            self.fallback = Some(before).filter(|before| *before >= self.start);
            self.covered = slot;
        }
    }

    /// Records the installation of a peer's snapshot, which replaces the whole log.
    pub(crate) const fn note_installed(&mut self, slot: Slot) {
        (self.covered, self.fallback, self.start) = (slot, None, slot);
    }

    /// Records that the engine holds every slot below. It has no older state to fall back on.
    pub(crate) fn note_written_back(&mut self, slot: Slot) {
        self.covered = self.covered.max(slot);
        self.fallback = Some(slot);
    }

    pub(crate) fn note_damaged(&mut self, slot: Slot) {
        if slot == self.covered {
            self.covered = self.fallback.take().unwrap_or(Slot::FIRST);
        }
        self.fallback.take_if(|fallback| *fallback == slot);
    }

    /// Gives up the fallback to free space, if there is one. Returns the only snapshot to keep.
    pub(crate) fn give_up_fallback(&mut self) -> Option<Slot> {
        self.spared = Some(self.fallback.take_if(|_| self.covered > Slot::FIRST)?);
        Some(self.covered)
    }

    /// Records whether the only snapshot to keep is intact. If not, the fallback was not removed.
    /// Returns where to truncate the log.
    pub(crate) fn note_kept_only(&mut self, slot: Slot, is_intact: bool) -> Option<Slot> {
        let spared = self.spared.take();
        if !is_intact {
            self.fallback = self.fallback.or(spared);
            self.note_damaged(slot);
            return None;
        }
        self.advance(slot)
    }

    /// Returns where to truncate the log: at the fallback, or lower if slots are still `needed`.
    pub(crate) fn truncate(&mut self, needed: Option<Slot>) -> Option<Slot> {
        let fallback = self.fallback?;
        self.advance(fallback.min(needed.unwrap_or(fallback)))
    }

    pub(crate) const fn covered(&self) -> Slot {
        self.covered
    }

    /// The oldest stored state from which the log leads to the present.
    pub(crate) fn oldest_state(&self) -> Slot {
        self.fallback.unwrap_or(self.covered).max(self.start)
    }

    pub(crate) const fn start(&self) -> Slot {
        self.start
    }

    /// Whether damage to the newest snapshot would leave nothing to recover from.
    pub(crate) fn lacks_fallback(&self) -> bool {
        self.covered > Slot::FIRST && self.fallback.is_none()
    }

    fn advance(&mut self, slot: Slot) -> Option<Slot> {
        (slot > self.start).then(|| {
            self.start = slot;
            slot
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_snapshot_is_no_fallback() {
        let slot = Slot::new;
        let mut log = LogRetention::new(slot(10), Some(Slot::FIRST), Slot::FIRST);
        log.note_taken(slot(20));
        assert_eq!((log.covered, log.fallback), (slot(20), Some(slot(10))));
        log.note_damaged(slot(20));
        log.note_taken(slot(30));
        assert_eq!((log.covered, log.fallback), (slot(30), Some(slot(10))));
        log.note_damaged(slot(10));
        assert!(log.lacks_fallback());
        log.start = slot(25);
        log.note_damaged(slot(30));
        log.note_taken(slot(40));
        assert!(log.lacks_fallback(), "the log does not reach back to the first slot");
    }

    #[test]
    fn a_full_disk_keeps_what_the_newest_snapshot_lacks() {
        let slot = Slot::new;
        let mut log = LogRetention::new(slot(20), Some(slot(10)), slot(10));
        assert_eq!((log.give_up_fallback(), log.give_up_fallback()), (Some(slot(20)), None));
        assert!(log.lacks_fallback());
        log.note_taken(slot(30));
        assert_eq!((log.covered, log.fallback), (slot(30), Some(slot(20))));
        assert!(log.give_up_fallback().is_some());
        log.note_damaged(slot(30));
        assert_eq!((log.covered, log.fallback), (Slot::FIRST, None));
    }
}
