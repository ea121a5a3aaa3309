//! Whatever happened to a node after a flush, the state that it has kept from before is the one
//! that all replicas had there.

use warlock_checkers::check::Violation;
use warlock_node::{History, RecoveryError, UndoLimits};
use warlock_paxos::{Slot, Span};
use warlock_wal::FaultyDisk;

use super::super::World;
use super::super::queue::NodeIndex;

/// The start of a time without faults.
#[derive(Clone, Copy)]
pub(super) struct Calm {
    slot: Slot,
    /// Starts and installed snapshots until then.
    upsets: u64,
}

impl World {
    /// Most nodes keep their undo points. The others drop them for their age or their size.
    pub(in super::super) const fn undo_limits(index: NodeIndex) -> UndoLimits {
        let millis = if index == 3 { 3_000 } else { 86_400_000 };
        let bytes_max = if index == 2 { 1 << 20 } else { u64::MAX };
        UndoLimits { time: Span::from_millis(millis), bytes_max }
    }

    /// On a copy of each disk, computes the state before one flush that only an undo point reaches.
    pub(super) fn undo_flushes(&mut self, calm: Calm) -> Result<(), Violation> {
        // A state that was stored with a flipped bit keeps it.
        if self.counters.memory_flip > 0 {
            return Ok(());
        }
        for id in self.voting() {
            let index = Self::index_of(id);
            let process = self.nodes[index].process.as_ref();
            let Some(mut reach) = process.and_then(|it| it.shared.rollback.lock().clone()) else {
                continue;
            };
            reach.flushes.retain(|flush| flush.slot < reach.oldest_slot);
            if reach.flushes.is_empty() {
                continue;
            }
            let slot = Slot::new(reach.flushes[self.random.index(reach.flushes.len())].slot);
            match self.digest_before(index, slot) {
                Ok(digest) => {
                    self.counters.flushes_undone += 1;
                    self.checks.digests.observe_digest(id, slot, digest)?;
                }
                Err(RecoveryError::OutOfReach(..)) if self.may_lack(index, slot, calm) => {}
                Err(error) => {
                    let sentence = format!("{id} offers to undo the flush in {slot}, but {error}");
                    return Err(Violation::safety("undo points", &[id], sentence));
                }
            }
        }
        Ok(())
    }

    fn digest_before(&mut self, index: NodeIndex, slot: Slot) -> Result<u64, RecoveryError> {
        let (disk, seed) =
            (FaultyDisk::from_image(&self.nodes[index].disk.image(), 1), self.new_seed());
        let options = self.recovery_options(index, 0, seed);
        History::open(&disk, &options)?.0.digest_before(slot, &options)
    }

    pub(super) fn calm_since_now(&self) -> Calm {
        let upsets = self.counters.starts + self.counters.snapshots_installed;
        Calm { slot: self.decided(), upsets }
    }

    /// A node does not notice damage to its kept files, or that a fault kept the decision of the
    /// flush out of its log. It must then refuse, and never compute another state.
    fn may_lack(&self, index: NodeIndex, flush: Slot, calm: Calm) -> bool {
        let is_calm = flush >= calm.slot && self.calm_since_now().upsets == calm.upsets;
        let has_lost_state = self.counters.snapshot_spoilt + self.counters.reset > 0;
        !is_calm || has_lost_state || self.nodes[index].is_unreliable
    }
}
