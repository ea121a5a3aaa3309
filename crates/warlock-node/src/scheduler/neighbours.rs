//! Tells whether a user has neighbours: other users who hold a lock, or have written lately (T1).

use std::sync::atomic::{AtomicUsize, Ordering};

use warlock_store::entry::User;

/// No tenant has these numbers.
const NOBODY: usize = User::ANONYMOUS.0;
const SEVERAL: usize = usize::MAX;

/// The number of the only active user, or [`NOBODY`], or [`SEVERAL`].
#[derive(Debug, Default)]
pub(crate) struct Neighbours(AtomicUsize);

impl Neighbours {
    /// Replaces the active users. They may repeat.
    pub(crate) fn publish(&self, mut active: impl Iterator<Item = User>) {
        let first = active.next().map_or(NOBODY, |it| it.0);
        let summary = if active.any(|it| it.0 != first) { SEVERAL } else { first };
        self.0.store(summary, Ordering::Relaxed);
    }

    pub(crate) fn exist_for(&self, user: User) -> bool {
        ![NOBODY, user.0].contains(&self.0.load(Ordering::Relaxed))
    }

    pub(crate) fn are_several(&self) -> bool {
        self.0.load(Ordering::Relaxed) == SEVERAL
    }
}
