//! Tells the process which entry is being applied, so that it can name that entry when it dies.
//!
//! This is a callback because a step that panics or aborts returns nothing to its caller. No method
//! has a result, so a tracker cannot influence the state.

use std::collections::BTreeSet;
use std::fmt::Debug;

use warlock_paxos::{Batch, Slot};
use warlock_resp::{Request, RequestSpans};
use warlock_store::Outline;
pub use warlock_store::Position;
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

/// The names of the commands at a position of `batch`.
#[must_use]
pub fn names_at(position: Position, batch: &Batch) -> BTreeSet<String> {
    let (mut names, mut spans) = (BTreeSet::new(), RequestSpans::default());
    for (number, (_, commands)) in batch.entries().enumerate() {
        let mut entries = Entries::new(commands);
        for index in 0.. {
            let Some(Ok((head, request))) = entries.next(&mut spans) else { break };
            let is_there = match position {
                Position::Upkeep => false,
                Position::At(proposal, entry) => (number, index) == (proposal, entry),
                Position::From(proposal, entry) => (number, index) >= (proposal, entry),
            };
            if is_there {
                names.extend(command_names(head, request));
            }
        }
    }
    names
}

/// The names of the commands of an entry, such as `SET in LOCK.GUARD in EXEC`.
pub(crate) fn command_names(head: Head, request: Request<'_>) -> BTreeSet<String> {
    let name = |Outline { command, mut wrappers, .. }| {
        wrappers.dedup();
        wrappers.iter().rev().fold(command, |name: String, outer| name + " in " + outer)
    };
    Outline::of_entry(head, request).into_iter().map(name).collect()
}
