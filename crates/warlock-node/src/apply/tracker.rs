//! Tells the process which entry is being applied, so that it can name that entry when it dies.
//!
//! This is a callback because a step that panics or aborts returns nothing to its caller. No method
//! has a result, so a tracker cannot influence the state.

use std::collections::BTreeSet;
use std::fmt::Debug;

use warlock_paxos::{Batch, Slot};
use warlock_resp::{Request, RequestSpans};
use warlock_store::Outline;
use warlock_store::entry::{Entries, Head};

/// Follows the application of batches. The calls from `begin` to `end` come from one thread.
pub trait Tracker: Debug + Send {
    /// The thread starts or resumes a batch, at [`Position::Upkeep`].
    fn begin(&mut self, slot: Slot, batch: &Batch);

    /// The thread has moved on. This is called for every command, so it must be cheap.
    fn reach(&mut self, position: Position);

    /// The current entry executes a command with these names, which was stored: in parts, or
    /// because it was postponed.
    fn reach_assembled(&mut self, names: BTreeSet<String>);

    /// The thread has completed the batch, or leaves the rest to another thread.
    fn end(&mut self);
}

/// The tracker of a machine that was given none.
#[derive(Debug)]
pub struct Untracked;

impl Tracker for Untracked {
    fn begin(&mut self, _: Slot, _: &Batch) {}

    fn reach(&mut self, _: Position) {}

    fn reach_assembled(&mut self, _: BTreeSet<String>) {}

    fn end(&mut self) {}
}

/// A place in a batch. The numbers are the index of a proposal, and that of an entry in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Position {
    /// Before the first entry or after the last, where keys and locks expire and keys are evicted.
    Upkeep,
    /// At this entry.
    At(usize, usize),
    /// At this entry or a later one: a backing Redis gets several together.
    From(usize, usize),
}

impl Position {
    /// Any entry of the batch.
    pub const ANYWHERE: Self = Self::From(0, 0);

    /// The names of the commands at this position of `batch`.
    #[must_use]
    pub fn command_names(self, batch: &Batch) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        let mut spans = RequestSpans::default();
        for (number, proposal) in batch.proposals().iter().enumerate() {
            let mut entries = Entries::new(&proposal.commands);
            for index in 0.. {
                let Some(Ok((head, request))) = entries.next(&mut spans) else { break };
                if self.includes((number, index)) {
                    names.extend(command_names(head, request));
                }
            }
        }
        names
    }

    fn includes(self, place: (usize, usize)) -> bool {
        match self {
            Self::Upkeep => false,
            Self::At(proposal, entry) => place == (proposal, entry),
            Self::From(proposal, entry) => place >= (proposal, entry),
        }
    }
}

/// The names of the commands of an entry, such as `SET in LOCK.GUARD in EXEC`.
pub(crate) fn command_names(head: Head, request: Request<'_>) -> BTreeSet<String> {
    let name = |Outline { command, mut wrappers, .. }| {
        wrappers.dedup();
        wrappers.iter().rev().fold(command, |name: String, outer| name + " in " + outer)
    };
    Outline::of_entry(head, request).into_iter().map(name).collect()
}
