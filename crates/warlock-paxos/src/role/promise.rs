//! One acceptor's promise as the scout knows it, assembled from one or more `P1b`.
//!
//! The parts are read at different times, but describe one state: from its promise on, an acceptor
//! accepts nothing under a lower ballot. It only drops pvalues that its watermark then covers, or
//! that it then reports as unknown (P6).

use alloc::vec::Vec;

use crate::base::{Instant, LogTime, Slot, SlotRange};
use crate::wire::{Holder, P1b, PValue, Reconfiguration};

/// The content of a promise, for all slots below `end`.
#[derive(Clone, Debug, Hash)]
pub(super) struct Promise {
    pub(super) decided: Slot,
    pub(super) known: Slot,
    pub(super) pvalues: Vec<PValue>,
    pub(super) unknown: Vec<SlotRange>,
    /// The lower bound on the log clock, and when it arrived.
    pub(super) log_clock: Option<(LogTime, Instant)>,
    pub(super) reconfiguration: Option<Reconfiguration>,
    /// The holders of read leases, and until when (R5).
    pub(super) holders: Vec<(Holder, Instant)>,
    /// The first slot that no part has covered.
    pub(super) end: Slot,
}

/// What a part added to a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Added {
    /// The part is a duplicate, or does not continue the promise.
    Nothing,
    /// The promise grew, and more parts follow.
    Part,
    /// The promise is complete.
    Last,
}

impl Promise {
    /// An empty promise to a candidate that has decided every slot below `decided`.
    pub(super) const fn new(decided: Slot) -> Self {
        Self {
            decided: Slot::FIRST,
            known: Slot::FIRST,
            pvalues: Vec::new(),
            unknown: Vec::new(),
            log_clock: None,
            reconfiguration: None,
            holders: Vec::new(),
            end: decided,
        }
    }

    pub(super) fn add(&mut self, now: Instant, part: P1b) -> Added {
        let leaves_gap = part.first > self.end.max(part.decided);
        if leaves_gap || part.rest.is_some_and(|rest| rest <= self.end) {
            return Added::Nothing;
        }
        self.decided = self.decided.max(part.decided);
        self.known = self.known.max(part.known);
        let end = self.end;
        self.pvalues.extend(part.pvalues.into_iter().filter(|pvalue| pvalue.slot >= end));
        for range in part.unknown {
            if !self.unknown.contains(&range) {
                self.unknown.push(range);
            }
        }
        self.log_clock = part.log_time.map(|time| (time, now));
        self.reconfiguration = part.reconfiguration.or_else(|| self.reconfiguration.take());
        // Any part will do: the acceptor learns of no holder of a lower ballot after its promise.
        self.holders = part.holders.iter().map(|(holder, it)| (*holder, now.after(*it))).collect();
        let after_last = self.pvalues.last().map_or(end, |pvalue| pvalue.slot.next());
        self.end = part.rest.unwrap_or(after_last);
        match part.rest.is_none() || mutant!(FirstPartIsWholePromise) {
            true => Added::Last,
            false => Added::Part,
        }
    }

    /// Whether the acceptor can read `slot` (P6).
    pub(super) fn reads(&self, slot: Slot) -> bool {
        !self.unknown.iter().any(|range| range.contains(slot))
    }
}
