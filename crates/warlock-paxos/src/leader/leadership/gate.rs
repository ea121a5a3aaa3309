//! Withholds chosen slots from the master's replica while a holder of a read lease may lack them
//! (R4, R5). Whatever reveals a write, on any node, follows from a master applying it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::{Instant, NodeId, Slot};
use crate::wire::{Batch, Holder};

/// The slots of one ballot that wait for holders.
#[derive(Clone, Debug, Hash)]
pub(super) struct Gate {
    /// The holders that may have a lease of a lower ballot, and until when. They stop every slot.
    inherited: BTreeMap<Holder, Instant>,
    withheld: BTreeMap<Slot, Withheld>,
}

#[derive(Clone, Debug, Hash)]
struct Withheld {
    batch: Batch,
    is_chosen: bool,
}

impl Gate {
    /// `inherited` is what phase 1 found.
    pub(super) fn new(inherited: &BTreeMap<Holder, Instant>) -> Self {
        let mut inherited = inherited.clone();
        if mutant!(InheritedLeasesIgnored) {
            inherited.clear();
        }
        Self { inherited, withheld: BTreeMap::new() }
    }

    /// Takes charge of a slot that is being proposed.
    pub(super) fn withhold(&mut self, slot: Slot, batch: Batch) {
        let before = self.withheld.insert(slot, Withheld { batch, is_chosen: false });
        assert!(before.is_none(), "P3: {slot} is withheld twice");
    }

    pub(super) fn note_chosen(&mut self, slot: Slot) {
        if let Some(withheld) = self.withheld.get_mut(&slot) {
            withheld.is_chosen = true;
        }
    }

    /// Records that `holder` has given up the leases of all lower ballots.
    pub(super) fn note_yielded(&mut self, holder: Holder) {
        self.inherited.remove(&holder);
    }

    /// Stops waiting for the inherited leases that have run out, and returns their nodes.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<NodeId> {
        self.inherited.extract_if(.., |_, end| *end <= now).map(|(holder, _)| holder.node).collect()
    }

    /// Takes the chosen slots that this ballot's holders have, unless a lower ballot's may lack
    /// them.
    pub(super) fn pass(&mut self, is_held: impl Fn(Slot) -> bool) -> Vec<(Slot, Batch)> {
        if self.has_inherited() {
            return Vec::new();
        }
        let passing = self.withheld.extract_if(.., |slot, it| it.is_chosen && is_held(*slot));
        passing.map(|(slot, it)| (slot, it.batch)).collect()
    }

    /// The withheld slots from `first` on.
    pub(super) fn withheld(&self, first: Slot) -> impl Iterator<Item = (Slot, &Batch)> {
        self.withheld.range(first..).map(|(slot, it)| (*slot, &it.batch))
    }

    pub(super) fn withholds(&self, slot: Slot) -> bool {
        self.withheld.contains_key(&slot)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.withheld.is_empty()
    }

    pub(super) fn has_inherited(&self) -> bool {
        !self.inherited.is_empty()
    }

    /// When the first inherited lease runs out.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.inherited.values().copied().min()
    }
}
