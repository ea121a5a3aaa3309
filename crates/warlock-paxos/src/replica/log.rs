//! Serves decided slots to lagging peers: from memory, else from disk, else as a snapshot.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::base::limits::{LOG_BYTES_KEPT, LOG_BYTES_MAX};
use crate::base::{NodeId, Slot};
use crate::replica::portions::Portions;
use crate::role::{Emit, Notice, Outputs};
use crate::wire::{Batch, Learn, Learned, Message};

/// The applied log, as far as this node can still send it.
#[derive(Clone, Debug, Hash)]
pub(super) struct LogServer {
    /// The slot of the first batch in memory. The last one is the last that was applied.
    start: Slot,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// The size limit while no peer lags.
    bytes_kept: usize,
    bytes_max: usize,
    /// The first slot that the host can read back from its log on disk.
    disk_start: Slot,
    snapshot: Option<Slot>,
    /// The peers that wait for a slot to be decided.
    waiting: BTreeMap<NodeId, Slot>,
    /// The peers that get the slots below one only as a snapshot.
    withheld: BTreeMap<NodeId, Slot>,
    pub(super) portions: Portions,
}

impl LogServer {
    pub(super) fn new(start: Slot) -> Self {
        Self {
            start,
            batches: VecDeque::new(),
            bytes: 0,
            bytes_kept: LOG_BYTES_KEPT,
            bytes_max: LOG_BYTES_MAX,
            disk_start: Slot::new(u64::MAX),
            snapshot: (start > Slot::FIRST).then_some(start),
            waiting: BTreeMap::new(),
            withheld: BTreeMap::new(),
            portions: Portions::default(),
        }
    }

    pub(super) const fn limit(&mut self, kept: usize, max: usize) {
        (self.bytes_kept, self.bytes_max) = (kept, max);
    }

    pub(super) fn note_snapshot(&mut self, slot: Slot) {
        self.snapshot = self.snapshot.max(Some(slot));
    }

    pub(super) const fn note_disk_start(&mut self, slot: Slot) {
        self.disk_start = slot;
    }

    pub(super) fn withhold(&mut self, peer: NodeId, below: Slot) {
        self.withheld.insert(peer, below);
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.bytes += batch.as_bytes().len();
        self.batches.push_back(batch);
    }

    /// Empties the log, which continues at `start` after a snapshot.
    pub(super) fn restart_at(&mut self, start: Slot) {
        self.batches.clear();
        (self.start, self.bytes, self.snapshot) = (start, 0, Some(start));
    }

    /// Drops the oldest batches. Those from `needed` on stay until the hard limit is reached.
    pub(super) fn trim(&mut self, needed: Option<Slot>) {
        while self.bytes > self.bytes_max
            || (self.bytes > self.bytes_kept && needed.is_none_or(|slot| self.start < slot))
        {
            let Some(batch) = self.batches.pop_front() else { return };
            self.bytes -= batch.as_bytes().len();
            self.start = self.start.next();
        }
    }

    /// Answers with as many batches as fit into one `Learned`, or has the host read them from disk.
    pub(super) fn serve(&mut self, to: NodeId, learn: &Learn, out: &mut Outputs) {
        let (from, decided) = (learn.from, self.end());
        if learn.wait && from >= decided {
            self.waiting.insert(to, from);
            return;
        }
        if self.withheld.get(&to).is_some_and(|&below| from < below) {
            return self.serve_from_disk(to, from, Vec::new(), out);
        }
        let portion = self.portions.bytes(to);
        let Some(first) = self.index(from) else {
            return out.notify(Notice::ReadLog { to, from, bytes: portion });
        };
        let mut bytes = 0;
        let fits = |batch: &&Batch| {
            let is_first = bytes == 0;
            bytes += batch.as_bytes().len();
            is_first || bytes <= portion
        };
        let batches = self.batches.iter().skip(first).take_while(fits).cloned().collect();
        let snapshot = self.snapshot.filter(|_| mutant!(OlderSnapshotInstalled));
        out.send(to, Message::Learned(Learned { from, batches, decided, snapshot }));
    }

    /// Answers the waiting peers whose slot is now decided.
    pub(super) fn serve_waiting(&mut self, out: &mut Outputs) {
        for (node, from) in core::mem::take(&mut self.waiting) {
            self.serve(node, &Learn { from, wait: true }, out);
        }
    }

    /// Answers with the `batches` that the host has read, or offers a snapshot if there are none.
    pub(super) fn serve_from_disk(
        &self,
        to: NodeId,
        from: Slot,
        batches: Vec<Batch>,
        out: &mut Outputs,
    ) {
        // A snapshot is only of use if the log continues from it.
        let oldest = self.start.min(self.disk_start);
        let oldest = self.withheld.get(&to).map_or(oldest, |&below| below.max(oldest));
        let is_usable = |slot| slot > from && slot >= oldest;
        let snapshot = self.snapshot.filter(|&slot| {
            (batches.is_empty() && is_usable(slot)) || mutant!(OlderSnapshotInstalled)
        });
        if batches.is_empty() && snapshot.is_none() {
            out.notify(Notice::SnapshotWanted);
        }
        out.send(to, Message::Learned(Learned { from, batches, decided: self.end(), snapshot }));
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&Batch> {
        self.batches.get(self.index(slot)?)
    }

    pub(super) const fn start(&self) -> Slot {
        self.start
    }

    /// The slot after the last batch.
    pub(super) fn end(&self) -> Slot {
        Slot::new(self.start.position() + self.batches.len() as u64)
    }

    fn index(&self, slot: Slot) -> Option<usize> {
        (slot >= self.start)
            .then(|| usize::try_from(slot.distance_from(self.start)).unwrap_or(usize::MAX))
    }
}
