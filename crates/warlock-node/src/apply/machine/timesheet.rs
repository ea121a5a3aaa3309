//! Measures how long the entries of each user take. Nothing in the state depends on it.
//!
//! The clock is read where the user changes, so a batch of one user costs two readings.

use std::collections::BTreeMap;

use warlock_paxos::{Instant, Span};
use warlock_store::entry::User;

use super::recorder::Recorder;

/// The times that the host has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Timesheet {
    /// The user of the entries that are being applied, and when the first began.
    running: Option<(User, Instant)>,
    /// Of all entries, from whatever node.
    pub(crate) totals: BTreeMap<User, Span>,
    /// Of each costly entry of this node's clients.
    pub(crate) costly: Vec<(User, Span)>,
}

impl Timesheet {
    #[inline]
    pub(super) fn user(&self) -> Option<User> {
        self.running.map(|(user, _)| user)
    }

    /// Ends the time of the present user, and begins that of the `next`.
    pub(super) fn switch(&mut self, next: Option<User>, recorder: &mut Recorder) {
        let (now, costly) = (recorder.now(), recorder.take_costly());
        if let Some((user, since)) = self.running {
            let total = self.totals.entry(user.tenant()).or_insert(Span::ZERO);
            *total = total.plus(now.since(since));
            self.costly.extend(costly.map(|took| (user.tenant(), took)));
        }
        self.running = next.map(|user| (user, now));
    }
}
