//! The flags of `redis-server` and the directives of `redis.conf`, which have the same names.
//!
//! `directives` says what each means for a node. `conf` reads a file, and `translation`
//! writes the matching settings. `protections` finds what those must not lose silently.

mod conf;
mod directives;
mod protections;
mod translation;

pub use conf::{Includes, is_redis_conf};
pub(super) use directives::{Meaning, meaning};
pub use directives::{is_directive, setting_of, takes_several_words};
pub(super) use protections::UNDECIDED;
pub use translation::{Translation, advice, translate};

/// How far the default ports of peers and HTTP are from that of clients.
const PORT_DISTANCES: [(&str, u16); 2] = [("peer.listen", 1000), ("http.listen", 3000)];

/// The other ports of a node with this client port, so that nodes on one machine do not collide.
pub(super) fn other_ports(port: u16) -> [(&'static str, u16); 2] {
    PORT_DISTANCES.map(|(key, far)| (key, port.checked_add(far).unwrap_or_else(|| port - far)))
}

#[cfg(test)]
mod tests;
