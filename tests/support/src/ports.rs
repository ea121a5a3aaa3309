//! Ports and other numbers that no other test or benchmark on this machine uses.

use std::net::{SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::{fs, iter};

use crate::{Error, Result};

/// The first ports of `warlockd dev` for clients, peers, metrics, gateways and etcd, from its base.
const LANES: [u16; 5] = [0, 100, 200, 300, 400];
/// Ports in each lane.
const NODES_MAX: u16 = 7;

/// A number that no other process gets until this is dropped or its process ends.
#[derive(Debug)]
pub struct Reserved {
    /// The number.
    pub number: u16,
    _socket: UnixDatagram,
}

/// Reserves the first of `numbers` that is free among those of the same `kind`.
pub fn reserve(kind: &str, mut numbers: impl Iterator<Item = u16>) -> Result<Reserved> {
    // The name of an abstract socket is a lock that needs no file and ends with its process.
    let take = |number| {
        let name = UnixAddress::from_abstract_name(format!("warlock-{kind}-{number}")).ok()?;
        Some(Reserved { number, _socket: UnixDatagram::bind_addr(&name).ok()? })
    };
    numbers.find_map(take).ok_or_else(|| Error::new(format!("no {kind} is free")))
}

/// Reserves a base port for a cluster on 127.0.0.1 with the layout of `warlockd dev`.
pub fn reserve_base_port() -> Result<Reserved> {
    // Below the range from which connections take their ports.
    let bases = (10_000..28_000).step_by(500);
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let all_free = |base: &u16| {
        LANES.iter().all(|lane| (0..NODES_MAX).all(|node| is_free(base + lane + node)))
    };
    // Reserve first: a probe of somebody else's port could keep their node from binding it.
    let mut reserved = bases.filter_map(|base| reserve("base-port", iter::once(base)).ok());
    reserved.find(|base| all_free(&base.number)).ok_or_else(|| Error::new("no ports are free"))
}

/// A loopback address whose port was free just now.
pub fn free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

/// Whether somebody listens on a port of 127.0.0.1. To find out by connecting may end in a
/// connection of the port with itself, which then keeps the server from listening.
pub fn is_listening(address: SocketAddr) -> Result<bool> {
    let wanted = format!(":{:04X} 00000000:0000 0A", address.port());
    Ok(fs::read_to_string("/proc/net/tcp")?.contains(&wanted))
}

#[cfg(test)]
mod tests {
    use super::reserve;

    #[test]
    fn a_reserved_number_is_not_given_twice() {
        let kind = format!("test-{}", std::process::id());
        let first = reserve(&kind, 1..3).unwrap();
        let second = reserve(&kind, 1..3).unwrap();
        assert_eq!((first.number, second.number), (1, 2));
        assert!(reserve(&kind, 1..3).is_err());
    }
}
