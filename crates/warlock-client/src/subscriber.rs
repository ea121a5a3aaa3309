//! The receiver of what a node pushes on a connection.

use warlock_resp::Value;

use crate::command::Command;
use crate::error::Error;

/// Subscribes on each connection of a client. Its methods must not wait. While the client changes
/// nodes, two connections may be subscribed at a time.
pub(crate) trait Subscriber: Send + Sync {
    /// The command that subscribes a new connection.
    fn command(&self) -> Command;

    /// Takes the reply to `command`, before any push. After an error the connection is not used.
    fn begin(&self, command: &Command, reply: Result<Value, Error>) -> Result<(), Error>;

    /// Takes the parts of a push.
    fn push(&self, parts: Vec<Value>);

    /// A subscribed connection has ended.
    fn end(&self);
}
