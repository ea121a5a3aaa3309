//! The gateway as a RESP client of its own node (G1).

mod command;
mod connection;
mod identity;
mod lane;
mod listener;
mod pool;
mod reply;
mod subscription;
#[cfg(test)]
mod tests;
mod trunk;
#[cfg(test)]
mod trunk_tests;
mod weak_map;

use std::io;
use std::os::unix::net::UnixStream;

pub use command::{Access, Script};
pub use identity::{App, AppPort, CertificateNames, Identity, Peer};
pub(crate) use identity::{Login, Password, User};
pub use listener::{Interest, News};
pub use pool::{Exclusive, Pool};
pub(crate) use pool::{Links, Sharing};
pub use reply::{IntoResult, Reply};
pub use subscription::{Delivery, Subscription};
pub use warlock_resp::Command;
pub use weak_map::WeakMap;

/// The node that the gateway runs in.
pub trait Node: Send + Sync + 'static {
    /// A new RESP connection that the node treats as one of the gateway, for a client at `peer`.
    ///
    /// # Errors
    /// The node is stopping, or has no file or room for another client.
    fn connect(&self, peer: &Peer) -> io::Result<UnixStream>;

    /// The same for a link on which each request names its caller (G7).
    ///
    /// # Errors
    /// The same, or the node gives this API no such links.
    fn connect_shared(&self, _first: &Peer) -> io::Result<UnixStream> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether the command with this name runs no script and changes nothing.
    fn only_reads(&self, _name: &[u8]) -> bool {
        false
    }

    /// The user of a client at `peer` that shows no password or token.
    fn user_of(&self, _peer: &Peer) -> String {
        "default".to_owned()
    }

    /// Whether the scheduler may hold one of these encoded commands of a user back.
    fn may_pace(&self, _user: &str, _commands: &[u8]) -> bool {
        false
    }

    /// The feature version that is in force on the node.
    fn feature_version(&self) -> u32 {
        1
    }

    /// Whether slow commands of other clients are delaying requests.
    fn is_behind(&self) -> bool {
        false
    }

    /// Where a client at `peer` reaches the gateways of the members, each as `HOST:PORT`, and
    /// whether all members that are up have said so.
    fn gateways(&self, _peer: &Peer) -> (Vec<String>, bool) {
        (Vec::new(), true)
    }
}
