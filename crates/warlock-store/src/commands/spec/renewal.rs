//! Which requests renew a lease: that of a lock, a session or etcd keys.

use super::{CommandSpec, Group};

/// Whether a request renews a lease. [`CommandSpec::renewal`] tells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Renewal {
    /// It does not.
    Never,
    /// It does if its owner holds the lock, and otherwise waits for the lock.
    OrWait,
    /// It may, and it may change other things.
    Possible,
    /// It does nothing else.
    Only,
}

impl CommandSpec {
    /// Whether it may ask for, renew or end a lock, so that its entry needs an
    /// [`Arrival`](crate::entry::Arrival).
    #[must_use]
    #[inline]
    pub const fn concerns_locks(&self) -> bool {
        matches!(self.group, Group::Lock | Group::Scripting) || self.routing.target.is_some()
    }
}
