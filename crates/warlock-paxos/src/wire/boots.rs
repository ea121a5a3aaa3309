//! The boots of data directories, by which nodes detect copied or rolled-back directories (P7).
//!
//! The roles do not see boots. The host checks every message first, and delivers only those from
//! the accepted boot of their sender.

use alloc::vec::Vec;
use core::fmt;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::limits::STARTS_MAX;
use crate::base::{Ballot, NodeId, Slot};
use crate::wire::Record;

/// A bound that no real boot count reaches, so that counting cannot overflow.
const DROPPED_MAX: u64 = u64::MAX / 2;

/// One start of a node on its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Boot {
    /// The position among the boots of the directory, starting at 1.
    pub count: u64,
    /// A random number, so that the boots of two copies differ.
    pub number: u64,
}

impl fmt::Display for Boot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:016x}", self.count, self.number)
    }
}

/// The boots of one data directory, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Boots {
    /// How many older boots were dropped from the list.
    dropped: u64,
    numbers: Vec<u64>,
}

impl Boots {
    /// The boots of a directory that was never started.
    pub const NONE: Self = Self { dropped: 0, numbers: Vec::new() };

    /// The list of `numbers` after `dropped` older boots; `None` if it exceeds a limit.
    #[must_use]
    pub fn new(dropped: u64, numbers: Vec<u64>) -> Option<Self> {
        Some(Self { dropped, numbers }).filter(Self::is_well_formed)
    }

    const fn is_well_formed(&self) -> bool {
        self.numbers.len() <= STARTS_MAX && self.dropped <= DROPPED_MAX
    }

    /// Adds a boot with the random `number`, and drops the oldest if the list is full.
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

    /// The newest boot.
    #[must_use]
    pub fn newest(&self) -> Option<Boot> {
        self.numbers.last().map(|&number| Boot { count: self.count(), number })
    }

    /// Whether `start` is one of these boots. A boot older than the list counts as one, so that a
    /// node is not locked out merely for restarting often.
    #[must_use]
    pub fn contains(&self, start: Boot) -> bool {
        let Some(index) = start.count.checked_sub(self.dropped + 1) else { return true };
        let number = usize::try_from(index).ok().and_then(|index| self.numbers.get(index));
        number == Some(&start.number)
    }

    /// How many older boots were dropped from the list.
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

/// A lower bound on what a node has on disk. Neither field ever falls, unless the node's disk or
/// memory was rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Durable {
    /// The highest ballot promised or accepted.
    pub ballot: Ballot,
    /// The highest recorded slot.
    pub slot: Slot,
}

impl Durable {
    /// The bound for an empty directory.
    pub const NONE: Self = Self { ballot: Ballot::ZERO, slot: Slot::new(0) };

    /// Whether this disk has everything that `other` had.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.ballot >= other.ballot && self.slot >= other.slot
    }

    /// Raises the bound for a record that is written to this disk.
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

    /// Raises the bound because this disk has every slot below `end`.
    pub fn note_below(&mut self, end: Slot) {
        self.slot = self.slot.max(Slot::new(end.position().saturating_sub(1)));
    }

    /// Raises the bound to another one for the same disk.
    pub fn raise(&mut self, other: &Self) {
        self.ballot = self.ballot.max(other.ballot);
        self.slot = self.slot.max(other.slot);
    }
}

/// Reports the boot of each member that the sender has recorded.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Met {
    /// One entry for each member that the sender has ever met.
    pub members: Vec<MetMember>,
}

impl Met {
    pub(crate) fn is_well_formed(&self) -> bool {
        let mut lists = self.members.iter().filter_map(|met| met.starts.as_ref());
        lists.all(Boots::is_well_formed)
    }
}

/// The boot of one member that the sender of a [`Met`] has recorded.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct MetMember {
    /// The member.
    pub node: NodeId,
    /// The recorded boot.
    pub start: Boot,
    /// The sender may already have accepted messages from this boot.
    pub counted: bool,
    /// A lower bound on what the member had on disk.
    pub memory: Durable,
    /// All boots of the member, for a receiver that has recorded another boot and may be unable to
    /// reach the member.
    pub starts: Option<Boots>,
}

/// The history of a data directory, as its node reports it in a handshake.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct BootReport {
    /// The boots of the directory. The last one is the current boot.
    pub starts: Boots,
    /// What the node had on disk at the time of the report.
    pub memory: Durable,
    /// The node knows that it has lost acceptor state, and does not vote until it has recovered.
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
