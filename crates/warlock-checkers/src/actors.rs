//! Client actors: clients that block, subscribe, cache and lock, and the writers that feed them.
//!
//! An [`Actor`] drives one connection at a time, without sockets or clocks. It returns what to send
//! and when, receives the replies, and records their meaning in a [`Journal`], which
//! [`judge_journal`](crate::check::judge_journal) checks. The simulator and the tests with real
//! processes only carry the bytes.
//!
//! Every element, message and value is the number of the [`Deed`] that wrote it, so anything that a
//! client receives can be traced to its source.

mod actor;
pub(crate) mod caller;
mod contender;
pub mod etcd;
mod feeds;
pub(crate) mod holder;
mod journal;
mod repeater;
mod roles;
pub mod sharer;
mod single;

pub use actor::{Actor, Pace, Step};
pub use caller::CallerLog;
pub use contender::{Claim, Effort, Move};
pub use feeds::Edit;
pub use feeds::{EXPIRING, Entry, Reading};
pub use holder::{HolderLog, HolderTally};
pub use journal::{Deed, DeedId, Fate, Heard, Hearing, Journal, Phase, Queue, Tally, What};
#[cfg(test)]
pub(crate) use repeater::Attempt;
pub use repeater::{Answer, Told};
pub use roles::Role;
pub use single::SingleCall;

/// How many keys clients cache.
pub(crate) const CACHED_KEYS: usize = 3;

/// How long a lock is taken for, in milliseconds: longer than any run.
pub const LOCK_MS: u64 = 86_400_000;
