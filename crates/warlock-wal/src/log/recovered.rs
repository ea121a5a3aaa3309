//! The state that a node recovers from its disk at startup.

use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::{Ballot, MembershipRecord, Reconfiguration, Slot, SlotRange, mutant};

use crate::log::mark::Summary;
use crate::log::stored::StoredBatch;
use crate::snapshot::SnapshotMeta;

/// A pvalue whose batch stays in the log files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredPValue {
    /// The ballot under which it was accepted.
    pub ballot: Ballot,
    /// Its slot.
    pub slot: Slot,
    /// Its content.
    pub batch: StoredBatch,
}

/// Everything that acceptor and replica start from.
#[derive(Debug)]
pub struct Recovered {
    /// The highest ballot ever promised or accepted: the acceptor must never go below (P2).
    pub ballot: Ballot,
    /// The highest watermark on record: every slot below is decided, if not readable here.
    pub decided: Slot,
    /// Every slot below is decided, and is readable here or covered by the snapshot.
    pub held: Slot,
    /// The log counts from here on. Older records for slots below counted no more, readable or not:
    /// a snapshot had them, or a peer's did, and then they may be of ballots that lost. What was
    /// written for such slots afterwards, when that snapshot was gone, counts.
    pub floor: Slot,
    /// The log has all slots from `floor` to here. A snapshot may be ahead, as applying precedes
    /// writing.
    pub logged: Slot,
    /// The newest accepted pvalue of each slot that the snapshot does not cover, by slot.
    pub pvalues: Vec<StoredPValue>,
    /// Slots that were accepted after their decision, so their pvalue may not be the decided one.
    pub late: BTreeSet<Slot>,
    /// What was accepted for slots that are not known to be decided, if `state_lost` is set. No
    /// vote may come of it, but clients may have been told that it is done.
    pub forgotten: Vec<StoredPValue>,
    /// Decided batches that were learned after what `pvalues` has for their slots, by slot.
    pub learned: Vec<(Slot, StoredBatch)>,
    /// Slots at or above `held` that this node may hold but cannot read (P6): the acceptor must
    /// abstain for them. Ascending and disjoint.
    pub unknown: Vec<SlotRange>,
    /// The newest undamaged snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// The newest membership in force, from log or snapshot; `None` without a cluster.
    pub membership: Option<MembershipRecord>,
    /// What was accepted for the reconfiguration slot after it.
    pub reconfiguration: Option<Reconfiguration>,
    /// Promises may be lost, or were at an earlier start and no other node has told since what
    /// matters of them: the node must not vote (P2). Every slot that is not decided is unknown.
    pub state_lost: bool,
    /// How the log ends.
    pub tail: Tail,
    /// What an operator should know, in the order of the log.
    pub notes: Vec<Note>,
}

impl Recovered {
    /// The decided batches after the snapshot. Those beyond `held` count once the gap is filled.
    #[must_use]
    pub fn decided_batches(&self) -> BTreeMap<Slot, StoredBatch> {
        self.newest(|slot| slot < self.decided && !self.late.contains(&slot))
    }

    /// The newest batch of each slot that has one, decided or not, from the end of the snapshot on.
    #[must_use]
    pub fn batches(&self) -> BTreeMap<Slot, StoredBatch> {
        self.newest(|_| true)
    }

    /// The learned batches, and the accepted ones of the other slots that `count`.
    fn newest(&self, count: impl Fn(Slot) -> bool) -> BTreeMap<Slot, StoredBatch> {
        let accepted = self.pvalues.iter().filter(|pvalue| count(pvalue.slot));
        let mut newest: BTreeMap<_, _> = accepted.map(|it| (it.slot, it.batch)).collect();
        newest.extend(self.learned.iter().copied());
        newest
    }

    /// Every slot below has a record, accepted or learned, or is covered by the snapshot.
    #[must_use]
    pub fn recorded(&self) -> Slot {
        let (batches, mut recorded) = (self.batches(), self.held);
        while batches.contains_key(&recorded) {
            recorded = recorded.next();
        }
        recorded
    }

    /// The pvalues that an acceptor with the watermark `held` still needs.
    #[must_use]
    pub fn undecided_pvalues(&self) -> Vec<StoredPValue> {
        let undecided = self.pvalues.iter().filter(|pvalue| pvalue.slot >= self.held);
        undecided.copied().collect()
    }
}

/// How the log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// With a complete frame.
    Clean,
    /// With a frame of which a part was never written: power or process was lost before its sync
    /// returned, so nothing in it was acknowledged. It is dropped.
    Torn {
        /// Sequence of the frame.
        sequence: u64,
    },
    /// With a complete frame that was damaged later. Its unreadable slots are unknown.
    Damaged {
        /// Sequence of the frame.
        sequence: u64,
    },
    /// Too early: the log is known to have continued, or ends with something unreadable.
    Lost {
        /// Sequence of the first frame that may have been there.
        sequence: u64,
    },
}

/// Something that an operator should know.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Note {
    /// A frame is damaged, and its unreadable slots are unknown.
    #[error("{segment}: frame {sequence} is damaged, abstaining for its slots")]
    DamagedFrame {
        /// The segment.
        segment: String,
        /// Sequence of the frame.
        sequence: u64,
    },
    /// One of two copies of a frame's mark was damaged.
    #[error("{segment}: frame {sequence} is damaged in one place, nothing is lost")]
    RepairedFrame {
        /// The segment.
        segment: String,
        /// Sequence of the frame.
        sequence: u64,
    },
    /// Frames that were written cannot be found; the slots that they may hold are unknown.
    #[error(
        "{segment}: frames from {sequence} on are lost, abstaining for all slots that they may hold"
    )]
    LostFrames {
        /// The segment in which they should be, or the one after them.
        segment: String,
        /// Sequence of the first of them.
        sequence: u64,
    },
    /// The header of a segment is damaged.
    #[error("{segment}: {}", match .lost {
        true => "the header is damaged",
        false => "one copy of the header is damaged, nothing is lost",
    })]
    DamagedHeader {
        /// The segment.
        segment: String,
        /// Both copies are damaged.
        lost: bool,
    },
    /// A snapshot is damaged; an older one or none is used.
    #[error("{file} is damaged, or of another cluster, and not used")]
    DamagedSnapshot {
        /// The file.
        file: String,
    },
    /// The log ends with a frame that was never acknowledged and is dropped.
    #[error("{segment}: dropped the unfinished frame {sequence} at the end")]
    TornTail {
        /// The segment.
        segment: String,
        /// Sequence of the frame.
        sequence: u64,
    },
    /// The end of the log is gone or unreadable; see [`Tail::Lost`].
    #[error(
        "{segment}: the end of the log is gone from frame {sequence} on, and promises to other \
         nodes with it"
    )]
    LostEnd {
        /// The segment in which it should be.
        segment: String,
        /// Sequence of the first frame that may have been there.
        sequence: u64,
    },
    /// Segments before this one are gone although no snapshot covers what they held.
    #[error("{segment}: the log before is gone, abstaining for slots up to {highest}")]
    LostSegments {
        /// The oldest segment that is there.
        segment: String,
        /// The highest slot that they may have held.
        highest: Slot,
    },
    /// The machine lost power or was restarted while the node ran without syncs.
    #[error(
        "the machine was restarted, and [durability] had the node not write everything to disk: \
         promises to other nodes may be gone"
    )]
    LostPower,
    /// The log files are not the ones that this directory had last.
    #[error(
        "the files of the log are older than the rest of the directory, or come from another one: \
         promises to other nodes may be gone"
    )]
    OtherLog,
}

/// The newest events of each slot, gathered while the log is read in order.
#[derive(Debug)]
pub(crate) struct Slots {
    /// Slots below are covered by a snapshot and not gathered.
    base: Slot,
    accepted: BTreeMap<Slot, (Ballot, StoredBatch)>,
    learned: BTreeMap<Slot, StoredBatch>,
    /// Accepted when their slots were known to be decided, so perhaps not what was decided.
    late: BTreeSet<Slot>,
    unknown: Ranges,
}

impl Slots {
    pub(crate) fn new(base: Slot) -> Self {
        let (accepted, learned) = (BTreeMap::new(), BTreeMap::new());
        Self { base, accepted, learned, late: BTreeSet::new(), unknown: Ranges::default() }
    }

    /// A slot below `decided`, the watermark on record before, says nothing of what is decided: the
    /// node has lost that, and may hear of a ballot that lost.
    pub(crate) fn accept(&mut self, slot: Slot, ballot: Ballot, batch: StoredBatch, decided: Slot) {
        if slot >= self.base {
            if slot < decided {
                self.late.insert(slot);
            } else {
                self.late.remove(&slot);
                self.learned.remove(&slot);
            }
            self.unknown.remove(slot);
            self.accepted.insert(slot, (ballot, batch));
        }
    }

    /// What was accepted for slots from `first` on.
    pub(crate) fn accepted_from(&self, first: Slot) -> Vec<StoredPValue> {
        let accepted = self.accepted.range(first..);
        accepted.map(|(&slot, &(ballot, batch))| StoredPValue { ballot, slot, batch }).collect()
    }

    /// Records so far for slots below `floor` count no more.
    pub(crate) fn drop_below(&mut self, floor: Slot) {
        self.accepted = self.accepted.split_off(&floor);
        self.learned = self.learned.split_off(&floor);
        self.late = self.late.split_off(&floor);
    }

    /// A learned batch tells what is decided, but not what a lost record had accepted: a slot that
    /// was unknown to the acceptor stays so until it is below the first slot not held.
    pub(crate) fn learn(&mut self, slot: Slot, batch: StoredBatch) {
        if slot >= self.base {
            self.learned.insert(slot, batch);
        }
    }

    /// Notes that a record for any slot of `range` may be lost here. What older records say about
    /// these slots may have been replaced by it, so it counts no more.
    pub(crate) fn damage(&mut self, range: SlotRange) {
        let first = range.first.max(self.base);
        if first > range.last {
            return;
        }
        let range = SlotRange { first, ..range };
        self.accepted.retain(|slot, _| !range.contains(*slot));
        self.learned.retain(|slot, _| !range.contains(*slot));
        self.unknown.add(range);
    }

    /// Ends the reading, after which `summary` is true.
    pub(crate) fn finish(mut self, summary: &Summary) -> Recovered {
        let Summary { ballot, decided, floor, .. } = *summary;
        let base = self.base;
        let logged = decided.max(floor);
        let decided = logged.max(base);
        let mut held = base;
        let is_decided = |slot: Slot| {
            let late = self.late.contains(&slot) && !mutant!(LateAcceptIsDecided);
            let accepted = self.accepted.contains_key(&slot) && !late;
            self.learned.contains_key(&slot) || (slot < decided && accepted)
        };
        while is_decided(held) {
            held = held.next();
        }
        self.add_missing(held, decided, floor);
        self.unknown.remove_below(held);
        let pvalues = self.accepted.into_iter();
        Recovered {
            ballot,
            decided,
            held,
            floor,
            logged,
            pvalues: pvalues
                .map(|(slot, (ballot, batch))| StoredPValue { ballot, slot, batch })
                .collect(),
            late: self.late,
            forgotten: Vec::new(),
            learned: self.learned.into_iter().collect(),
            unknown: if mutant!(DamagedIsEmpty) { Vec::new() } else { self.unknown.0 },
            snapshot: None,
            membership: None,
            reconfiguration: None,
            state_lost: false,
            tail: Tail::Clean,
            notes: Vec::new(),
        }
    }

    /// Decided slots without any record are unknown too, for example those that only a damaged
    /// snapshot covered. What was accepted below `floor` is forgotten, also where the content was
    /// learned since.
    fn add_missing(&mut self, held: Slot, decided: Slot, floor: Slot) {
        let mut missing = held;
        let accepted = self.accepted.range(held..).map(|(slot, _)| *slot);
        let learned = self.learned.range(held.max(floor)..).map(|(slot, _)| *slot);
        let mut present: Vec<Slot> = accepted.chain(learned).chain([decided.max(held)]).collect();
        present.sort_unstable();
        for slot in present.into_iter().take_while(|slot| *slot <= decided) {
            if missing < slot {
                self.unknown.add(SlotRange { first: missing, last: before(slot) });
            }
            missing = slot.next();
        }
    }
}

/// Ascending, disjoint ranges of slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(Vec<SlotRange>);

impl Ranges {
    pub(crate) fn add(&mut self, range: SlotRange) {
        let mut merged = range;
        let mut kept = Vec::with_capacity(self.0.len() + 1);
        for other in self.0.drain(..) {
            let apart = other.last.position().saturating_add(1) < merged.first.position()
                || merged.last.position().saturating_add(1) < other.first.position();
            if apart {
                kept.push(other);
            } else {
                merged.first = merged.first.min(other.first);
                merged.last = merged.last.max(other.last);
            }
        }
        kept.push(merged);
        kept.sort_unstable();
        self.0 = kept;
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        let Some(index) = self.0.iter().position(|range| range.contains(slot)) else {
            return;
        };
        let SlotRange { first, last } = self.0[index];
        let left = (first < slot).then(|| SlotRange { first, last: before(slot) });
        let right = (slot < last).then(|| SlotRange { first: slot.next(), last });
        self.0.splice(index..=index, left.into_iter().chain(right));
    }

    fn remove_below(&mut self, slot: Slot) {
        self.0.retain(|range| range.last >= slot);
        if let Some(range) = self.0.first_mut() {
            range.first = range.first.max(slot);
        }
    }
}

/// The slot before `slot`, which is not the first.
pub(crate) fn before(slot: Slot) -> Slot {
    Slot::new(slot.position() - 1)
}

#[cfg(test)]
mod tests {
    use super::{Ranges, Slot, SlotRange};

    fn ranges(bounds: &[(u64, u64)]) -> Ranges {
        let mut ranges = Ranges::default();
        for (first, last) in bounds {
            ranges.add(SlotRange { first: Slot::new(*first), last: Slot::new(*last) });
        }
        ranges
    }

    fn text(ranges: &Ranges) -> String {
        let texts: Vec<String> = ranges.0.iter().map(ToString::to_string).collect();
        texts.join(" ")
    }

    #[test]
    fn ranges_that_touch_become_one() {
        assert_eq!(text(&ranges(&[(5, 6), (1, 2)])), "s1..s2 s5..s6");
        assert_eq!(text(&ranges(&[(5, 6), (1, 2), (3, 4)])), "s1..s6");
        assert_eq!(text(&ranges(&[(5, 9), (1, 6)])), "s1..s9");
        assert_eq!(text(&ranges(&[(1, 9), (3, 4)])), "s1..s9");
        assert_eq!(text(&ranges(&[(1, u64::MAX), (3, u64::MAX)])), format!("s1..s{}", u64::MAX));
    }

    #[test]
    fn removing_a_slot_splits_its_range() {
        let removed = |slot: u64| {
            let mut ranges = ranges(&[(3, 5), (9, 9)]);
            ranges.remove(Slot::new(slot));
            text(&ranges)
        };
        assert_eq!(removed(3), "s4..s5 s9..s9");
        assert_eq!(removed(4), "s3..s3 s5..s5 s9..s9");
        assert_eq!(removed(5), "s3..s4 s9..s9");
        assert_eq!(removed(9), "s3..s5");
        assert_eq!(removed(7), "s3..s5 s9..s9");
    }

    #[test]
    fn removing_below_cuts_the_first_range() {
        let mut ranges = ranges(&[(1, 2), (4, 8), (10, 10)]);
        ranges.remove_below(Slot::new(6));
        assert_eq!(text(&ranges), "s6..s8 s10..s10");
    }
}
