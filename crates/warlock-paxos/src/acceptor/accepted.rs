//! The pvalues that an acceptor has accepted and that are not yet decided.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::limits::{
    ACCEPTED_BYTES_MAX, PROMISE_BYTES_MAX, PROMISE_PART_BYTES, PVALUE_OVERHEAD_BYTES,
};
use crate::base::{Ballot, Slot, SlotRange};
use crate::wire::{Batch, PValue};

/// The undecided end of the log. An unreadable slot is *unknown*, never empty (P6).
#[derive(Clone, Debug, Hash)]
pub(super) struct AcceptedLog {
    pvalues: BTreeMap<Slot, (Ballot, Batch)>,
    unknown: Vec<SlotRange>,
    /// The approximate memory use of `pvalues`.
    bytes: usize,
    bytes_max: usize,
    promise_bytes_max: usize,
}

impl AcceptedLog {
    pub(super) fn new(pvalues: Vec<PValue>, unknown: Vec<SlotRange>, decided: Slot) -> Self {
        let undecided = pvalues.into_iter().filter(|pvalue| pvalue.slot >= decided);
        let pvalues: BTreeMap<_, _> =
            undecided.map(|it| (it.slot, (it.ballot, it.batch))).collect();
        let bytes = pvalues.values().map(|(_, batch)| footprint(batch)).sum();
        Self {
            pvalues,
            unknown,
            bytes,
            bytes_max: ACCEPTED_BYTES_MAX,
            promise_bytes_max: PROMISE_BYTES_MAX,
        }
    }

    pub(super) const fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    pub(super) const fn limit_promise(&mut self, bytes_max: usize) {
        self.promise_bytes_max = bytes_max;
    }

    /// Accepts `pvalue`. If its slot was unknown, it is known again.
    pub(super) fn insert(&mut self, pvalue: PValue) {
        let PValue { ballot, slot, batch } = pvalue;
        self.bytes += footprint(&batch);
        if let Some((_, replaced)) = self.pvalues.insert(slot, (ballot, batch)) {
            self.bytes -= footprint(&replaced);
        }
        if !self.unknown.iter().any(|range| range.contains(slot)) {
            return;
        }
        for range in core::mem::take(&mut self.unknown) {
            if !range.contains(slot) {
                self.unknown.push(range);
                continue;
            }
            if range.first < slot {
                self.unknown.push(SlotRange { last: Slot::new(slot.position() - 1), ..range });
            }
            if slot < range.last {
                self.unknown.push(SlotRange { first: slot.next(), ..range });
            }
        }
    }

    /// Drops the slots below `decided`.
    pub(super) fn forget_below(&mut self, decided: Slot) {
        while let Some(first) = self.pvalues.first_entry().filter(|first| *first.key() < decided) {
            self.bytes -= footprint(&first.remove().1);
        }
        self.unknown.retain(|range| range.last >= decided);
        assert!(self.bytes == 0 || !self.pvalues.is_empty(), "an empty log counts bytes");
    }

    /// Keeps only the unknown slots that lie within `bounds`.
    pub(super) fn narrow_unknown(&mut self, bounds: SlotRange) {
        self.unknown.retain_mut(|range| {
            *range = SlotRange {
                first: range.first.max(bounds.first),
                last: range.last.min(bounds.last),
            };
            range.first <= range.last
        });
    }

    pub(super) fn get(&self, slot: Slot) -> Option<(Ballot, &Batch)> {
        self.pvalues.get(&slot).map(|(ballot, batch)| (*ballot, batch))
    }

    /// Whether `slot` is accepted under `ballot`.
    pub(super) fn has(&self, slot: Slot, ballot: Ballot) -> bool {
        self.get(slot).is_some_and(|(accepted, _)| accepted == ballot)
    }

    pub(super) fn ballots(&self) -> impl DoubleEndedIterator<Item = (Slot, Ballot)> {
        self.pvalues.iter().map(|(&slot, &(ballot, _))| (slot, ballot))
    }

    pub(super) fn unknown(&self) -> &[SlotRange] {
        &self.unknown
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max
    }

    /// The first slot from `first` on whose pvalue is left for another `P1b`.
    pub(super) fn end_of_part(&self, first: Slot) -> Option<Slot> {
        let beyond = |bytes_max: usize| {
            let mut bytes = 0;
            let mut pvalues = self.pvalues.range(first..).enumerate();
            pvalues.find_map(|(index, (&slot, (_, batch)))| {
                bytes += footprint(batch);
                (index > 0 && bytes > bytes_max).then_some(slot)
            })
        };
        beyond(self.promise_bytes_max).and(beyond(PROMISE_PART_BYTES.min(self.promise_bytes_max)))
    }

    /// The pvalues from `first` to below `end`.
    pub(super) fn pvalues(&self, first: Slot, end: Option<Slot>) -> Vec<PValue> {
        self.pvalues
            .range(first..)
            .take_while(|&(&slot, _)| end.is_none_or(|end| slot < end))
            .map(|(&slot, (ballot, batch))| PValue { ballot: *ballot, slot, batch: batch.clone() })
            .collect()
    }
}

/// The approximate memory use of an accepted batch.
fn footprint(batch: &Batch) -> usize {
    batch.as_bytes().len() + PVALUE_OVERHEAD_BYTES
}
