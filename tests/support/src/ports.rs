//! Addresses, ports and other numbers that no other test or benchmark on this machine uses.

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::sync::{Mutex, PoisonError};
use std::{fs, iter, process};

use crate::{Error, Result};

/// The first ports of `warlockd dev` for clients, peers, metrics, gateways and etcd, from its base.
const LANES: [u16; 5] = [0, 100, 200, 300, 400];
/// Ports in each lane.
const NODES_MAX: u16 = 7;
/// The two middle bytes of a [`free_address`]. The clusters of the integration tests are above.
const SUBNETS: Range<u16> = 0x0100..0x8000;
/// The ports of a [`free_address`], below the range from which connections take theirs.
const PORTS: Range<u16> = 4_100..4_200;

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

/// An address at which nobody listens, on a loopback IP address that no other call returns.
///
/// A client that outlives its server therefore reaches nobody, and the caller may use any port.
pub fn free_address() -> Result<SocketAddr> {
    static UNUSED: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
    let mut unused = UNUSED.lock().unwrap_or_else(PoisonError::into_inner);
    if unused.is_empty() {
        *unused = reserve_addresses()?;
    }
    Ok(unused.pop().expect("a subnet has addresses"))
}

/// Reserves the addresses of a loopback subnet until this process ends.
fn reserve_addresses() -> Result<Vec<SocketAddr>> {
    // Start at a number of this process, because closed connections outlast the previous one.
    let subnets = SUBNETS.cycle().skip(process::id() as usize % SUBNETS.len()).take(SUBNETS.len());
    let [high, low] = Box::leak(Box::new(reserve("loopback", subnets)?)).number.to_be_bytes();
    let address = |host, port| SocketAddr::from(([127, high, low, host], port));
    // Another program may listen on all addresses.
    let port = PORTS.into_iter().find(|port| TcpListener::bind(address(1, *port)).is_ok());
    let port = port.ok_or_else(|| Error::new("no port is free"))?;
    Ok((2..u8::MAX).map(|host| address(host, port)).collect())
}

/// Whether somebody listens at an IPv4 address. To find out by connecting may end in a connection
/// of the port with itself, which then keeps the server from listening.
pub fn is_listening(address: SocketAddr) -> Result<bool> {
    let IpAddr::V4(ip) = address.ip() else { return Err(Error::new("it is no IPv4 address")) };
    let table = fs::read_to_string("/proc/net/tcp")?;
    let has =
        |ip: u32| table.contains(&format!("{ip:08X}:{:04X} 00000000:0000 0A", address.port()));
    Ok(has(ip.to_bits().to_be()) || has(0))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_address_has_its_own_host() {
        let addresses = Vec::from_iter((0..600).map(|_| free_address().unwrap()));
        assert_eq!(BTreeSet::from_iter(addresses.iter().map(SocketAddr::ip)).len(), 600);
        let _listener = TcpListener::bind(addresses[0]).unwrap();
        assert!(is_listening(addresses[0]).unwrap() && !is_listening(addresses[1]).unwrap());
    }

    #[test]
    fn a_reserved_number_is_not_given_twice() {
        let kind = format!("test-{}", process::id());
        let first = reserve(&kind, 1..3).unwrap();
        let second = reserve(&kind, 1..3).unwrap();
        assert_eq!((first.number, second.number), (1, 2));
        assert!(reserve(&kind, 1..3).is_err());
    }
}
