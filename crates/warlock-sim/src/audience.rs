//! Clients that wait, listen, cache and lock, and those that give them something to.
//!
//! An [`Actor`] is one connection after the other, without sockets or clocks: it says what to send
//! and when, is given what comes back, and writes what that means into a [`Journal`], which
//! [`judge_journal`](crate::check::judge_journal) reads. The simulator and the runners of real
//! processes only carry bytes.
//!
//! Every element, message and value is the number of the [`Deed`] that made it, so that whatever a
//! client is given says where it came from.

mod actor;
mod contender;
mod journal;
mod roles;

pub use actor::{Actor, Pace, Step};
pub use contender::{Claim, Effort, Move};
pub use journal::{Deed, DeedId, Fate, Heard, Hearing, Journal, Phase, Queue, Tally, What};
pub use roles::Role;

/// How many keys clients cache.
pub(crate) const CACHED_KEYS: usize = 3;

/// How long a lock is taken for, in milliseconds: longer than any run.
pub(crate) const LOCK_MS: u64 = 86_400_000;
