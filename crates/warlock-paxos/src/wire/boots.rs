//! The starts of data directories, and what nodes tell each other about them (P7).
//!
//! Roles know nothing of it: the host looks at every message before a role sees it, and lets pass
//! only those of a start that counts.

use alloc::vec::Vec;
use core::fmt;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::ids::{Ballot, NodeId, Slot};
use crate::base::limits::STARTS_MAX;
use crate::wire::record::Record;

/// Nobody starts so often.
const DROPPED_MAX: u64 = u64::MAX / 2;

/// One start of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Boot {
    /// Its position among the starts of the directory, from 1.
    pub count: u64,
    /// A random number that it drew, so that two starts of two copies differ.
    pub number: u64,
}

impl fmt::Display for Boot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:016x}", self.count, self.number)
    }
}

/// The starts of one data directory, the newest last.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Boots {
    /// So many are not in the list any more.
    dropped: u64,
    numbers: Vec<u64>,
}

impl Boots {
    /// Those of a directory that was never started.
    pub const NONE: Self = Self { dropped: 0, numbers: Vec::new() };

    /// The list of `numbers` behind `dropped` older ones; `None` if there can be no such list.
    #[must_use]
    pub fn new(dropped: u64, numbers: Vec<u64>) -> Option<Self> {
        Some(Self { dropped, numbers }).filter(Self::is_well_formed)
    }

    const fn is_well_formed(&self) -> bool {
        self.numbers.len() <= STARTS_MAX && self.dropped <= DROPPED_MAX
    }

    /// Adds a start that drew `number`, and drops the oldest if there are too many.
    pub fn push(&mut self, number: u64) {
        if self.numbers.len() >= STARTS_MAX {
            self.numbers.remove(0);
            self.dropped = (self.dropped + 1).min(DROPPED_MAX);
        }
        self.numbers.push(number);
    }

    /// How often the directory was started.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.dropped + self.numbers.len() as u64
    }

    /// The newest start.
    #[must_use]
    pub fn newest(&self) -> Option<Boot> {
        self.numbers.last().map(|&number| Boot { count: self.count(), number })
    }

    /// Whether `start` is one of them. One that is older than the list reaches passes for one: a
    /// node that was merely restarted often must not be locked out.
    #[must_use]
    pub fn contains(&self, start: Boot) -> bool {
        let Some(index) = start.count.checked_sub(self.dropped + 1) else { return true };
        let number = usize::try_from(index).ok().and_then(|index| self.numbers.get(index));
        number == Some(&start.number)
    }

    /// Those that are not in the list any more.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.dropped
    }

    /// The numbers in the list.
    #[must_use]
    pub fn numbers(&self) -> &[u64] {
        &self.numbers
    }
}

/// What a node has on disk, at least: neither part ever falls, unless the disk or the memory of the
/// machine was set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Durable {
    /// The highest ballot promised or accepted.
    pub ballot: Ballot,
    /// The highest slot on record.
    pub slot: Slot,
}

impl Durable {
    /// That of an empty directory.
    pub const NONE: Self = Self { ballot: Ballot::ZERO, slot: Slot::new(0) };

    /// Whether it holds all that `other` did.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.ballot >= other.ballot && self.slot >= other.slot
    }

    /// Takes in what is written to the same disk.
    pub fn note(&mut self, record: &Record) {
        let (ballot, slot) = match record {
            Record::Promise { ballot } => (*ballot, self.slot),
            Record::Accept(pvalue) => (pvalue.ballot, pvalue.slot),
            Record::Learn { slot, .. } => (self.ballot, *slot),
            Record::AcceptView(accepted) => (accepted.ballot, self.slot),
            Record::Decided { .. } | Record::InForce(_) | Record::Probe | Record::Reminded(_) => {
                return;
            }
        };
        self.raise(&Self { ballot, slot });
    }

    /// Takes in that every slot below `end` is on the same disk.
    pub fn note_below(&mut self, end: Slot) {
        self.slot = self.slot.max(Slot::new(end.position().saturating_sub(1)));
    }

    /// Takes in what is known to be on the same disk.
    pub fn raise(&mut self, other: &Self) {
        self.ballot = self.ballot.max(other.ballot);
        self.slot = self.slot.max(other.slot);
    }
}

/// Tells which start of each member the sender has on record.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Met {
    /// One for each member that the sender ever met.
    pub members: Vec<MetMember>,
}

impl Met {
    pub(crate) fn is_well_formed(&self) -> bool {
        let mut lists = self.members.iter().filter_map(|met| met.starts.as_ref());
        lists.all(Boots::is_well_formed)
    }
}

/// Which start of a member the sender of a [`Met`] has on record.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct MetMember {
    /// The member.
    pub node: NodeId,
    /// The start.
    pub start: Boot,
    /// It may have counted already with the sender.
    pub counted: bool,
    /// What it had on disk at least, as far as the sender knows.
    pub memory: Durable,
    /// All its starts, for an addressee that has another one on record: it may be cut off from the
    /// member.
    pub starts: Option<Boots>,
}

/// What a node says of the life of its data directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct BootReport {
    /// Its starts; the present one is the last.
    pub starts: Boots,
    /// What it had on disk when it said so.
    pub memory: Durable,
    /// It knows that it had more once, and does not vote before others have told it what.
    pub state_lost: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(count: u64) -> Boots {
        let mut starts = Boots::NONE;
        (1..=count).for_each(|number| starts.push(number * 7));
        starts
    }

    #[test]
    fn a_copy_lacks_the_later_starts_and_has_others() {
        let (mut original, mut copy) = (starts(3), starts(3));
        let before = original.newest().unwrap();
        original.push(100);
        copy.push(200);
        let (here, there) = (original.newest().unwrap(), copy.newest().unwrap());
        assert_eq!((here.count, there.count), (4, 4));
        assert!(original.contains(before) && copy.contains(before));
        assert!(!original.contains(there) && !copy.contains(here));
        copy.push(201);
        assert!(!copy.contains(here), "it stays a copy however often it starts");
        assert!(!original.contains(copy.newest().unwrap()));
    }

    #[test]
    fn at_the_limit_the_oldest_is_dropped_and_passes() {
        let limit = STARTS_MAX as u64;
        let full = starts(limit);
        let (first, other) = (Boot { count: 1, number: 7 }, Boot { count: 1, number: 8 });
        assert!(full.contains(first) && !full.contains(other));
        let beyond = starts(limit + 1);
        assert_eq!((beyond.numbers().len(), beyond.count()), (STARTS_MAX, limit + 1));
        assert!(beyond.contains(first) && beyond.contains(other), "nobody can tell any more");
        assert!(beyond.contains(Boot { count: 2, number: 14 }));
        assert!(!beyond.contains(Boot { count: 2, number: 15 }));
        assert_eq!(Boots::new(0, alloc::vec![0; STARTS_MAX + 1]), None);
    }
}
