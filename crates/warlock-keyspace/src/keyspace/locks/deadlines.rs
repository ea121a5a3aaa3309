//! Orders claims and sessions by the time at which they are due.
//!
//! The index is derived from the database of locks, and is rebuilt after a snapshot is installed.
//! It decides what expires, so a step that is undone takes its changes back too.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::keyspace::state::State;

/// What has a deadline, with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lease {
    Claim(u64),
    Session(u64),
}

/// The latest come first, because most changes concern those, and a search begins in front.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LockDeadlines(BTreeSet<Reverse<Entry>>);

/// Milliseconds of log time, a bit for sessions, and the number: one comparison orders all three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(u128);

const IS_SESSION: u64 = 1 << 63;

impl Entry {
    fn new(lease: Lease, ms: u64) -> Reverse<Self> {
        let low = match lease {
            Lease::Claim(number) => number,
            Lease::Session(id) => id | IS_SESSION,
        };
        Reverse(Self(u128::from(ms) << u64::BITS | u128::from(low)))
    }

    #[expect(clippy::cast_possible_truncation, reason = "it takes the two halves apart")]
    const fn parts(self) -> (Lease, u64) {
        let (ms, low) = ((self.0 >> u64::BITS) as u64, self.0 as u64);
        (if low < IS_SESSION { Lease::Claim(low) } else { Lease::Session(low - IS_SESSION) }, ms)
    }
}

/// A lease, and when it was due before and is due after a change.
pub(crate) type DeadlineChange = (Lease, Option<u64>, Option<u64>);

impl LockDeadlines {
    pub(crate) fn first(&self) -> Option<(Lease, u64)> {
        self.0.last().map(|entry| entry.0.parts())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (Lease, u64)> {
        self.0.iter().map(|entry| entry.0.parts())
    }

    pub(crate) fn apply(&mut self, (lease, old_ms, new_ms): DeadlineChange) {
        let was_there = old_ms.is_none_or(|ms| self.0.remove(&Entry::new(lease, ms)));
        assert!(was_there, "the index has the deadline of {lease:?}");
        if let Some(ms) = new_ms {
            self.0.insert(Entry::new(lease, ms));
        }
    }
}

impl FromIterator<(Lease, u64)> for LockDeadlines {
    fn from_iter<I: IntoIterator<Item = (Lease, u64)>>(leases: I) -> Self {
        Self(leases.into_iter().map(|(lease, ms)| Entry::new(lease, ms)).collect())
    }
}

impl State {
    pub(crate) fn move_lock_deadline(&mut self, lease: Lease, old: Option<u64>, new: Option<u64>) {
        if old == new {
            return;
        }
        self.lock_deadlines.apply((lease, old, new));
        if let Some(undo) = &mut self.undo {
            undo.lock_deadlines.push((lease, new, old));
        }
    }
}
