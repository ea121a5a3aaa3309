//! The lock events that a client passes to its hook.

use std::sync::Arc;
use std::time::Duration;

use crate::claims::Token;

/// The function that [`Client::with_lock_hook`](crate::Client::with_lock_hook) takes.
pub(crate) type Hook = Arc<dyn Fn(&LockEvent) + Send + Sync>;

/// A grant, or its end. Each grant is followed by one release or one loss.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LockEvent {
    /// What has happened.
    pub kind: LockEventKind,
    /// The name of the lock; the first, if it has several.
    pub name: Vec<u8>,
    /// The fencing token.
    pub token: Token,
    /// The time from the request to the grant.
    pub waited: Duration,
    /// The time since the grant.
    pub held: Duration,
    /// The [cause](crate::Guard::explain) of a loss; otherwise empty.
    pub cause: String,
}

/// What has happened to a lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockEventKind {
    /// The client has got the lock.
    Granted,
    /// The holder has given the lock back.
    Released,
    /// The lock has ended in another way.
    Lost,
}
