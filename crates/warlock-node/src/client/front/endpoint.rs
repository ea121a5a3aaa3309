//! The address of one end of a client connection.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// One end of a client connection. Both ends of a Unix socket have the path of the listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// An IP address and a port.
    Tcp(SocketAddr),
    /// The path of a Unix socket.
    Unix(&'static str),
}

impl Endpoint {
    /// Whether it belongs to a Unix socket.
    #[must_use]
    pub const fn is_unix(self) -> bool {
        matches!(self, Self::Unix(_))
    }

    /// Whether a connection from here to `node` is local. A sidecar passes the connections of other
    /// machines on from a loopback address, so both ends count.
    #[must_use]
    pub const fn is_local_to(self, node: Self) -> bool {
        self.is_loopback() && node.is_loopback()
    }

    /// A socket that listens on `[::]` sees IPv4 clients at mapped addresses.
    const fn is_loopback(self) -> bool {
        match self {
            Self::Tcp(address) => address.ip().to_canonical().is_loopback(),
            Self::Unix(_) => true,
        }
    }

    /// The address under which its failed logins are counted (A8). All clients of a Unix socket
    /// share one that no TCP client has.
    pub(crate) const fn ip(self) -> IpAddr {
        match self {
            Self::Tcp(address) => address.ip(),
            Self::Unix(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        }
    }

    /// As `MONITOR` shows it.
    pub(crate) fn monitored(self) -> impl fmt::Display {
        fmt::from_fn(move |f| match self {
            Self::Tcp(address) => write!(f, "{address}"),
            Self::Unix(path) => write!(f, "unix:{path}"),
        })
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self::Tcp(address)
    }
}

impl fmt::Display for Endpoint {
    /// As `CLIENT LIST` of Redis shows it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "{path}:0"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_shown_in_the_two_ways_of_redis() {
        let socket = Endpoint::Unix("/run/w");
        assert_eq!(format!("{socket} {}", socket.monitored()), "/run/w:0 unix:/run/w");
    }

    #[test]
    fn loopback_is_local_in_each_of_its_forms() {
        let at = |host: &str| Endpoint::Tcp(format!("{host}:1").parse().unwrap());
        let is_local = |host: &str| at(host).is_local_to(at("127.0.0.1"));
        assert!(!at("127.0.0.6").is_local_to(at("192.0.2.1")));
        assert!(
            ["127.0.0.1", "127.0.0.2", "[::1]", "[::ffff:127.0.0.1]"].into_iter().all(is_local)
        );
        assert!(!["192.0.2.1", "[::ffff:192.0.2.1]", "[::127.0.0.1]"].into_iter().any(is_local));
    }
}
