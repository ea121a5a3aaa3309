//! Chooses the ports of a cluster for `--base-port 0`.

use std::fs;
use std::net::TcpListener;
use std::ops::{Range, RangeInclusive};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use super::{NODES_MAX, PORT_SPAN, loopback};

/// Clients, peers, HTTP, the gateway and the etcd API.
const LANES: u16 = 5;
const BLOCK: u16 = LANES * PORT_SPAN;

/// No service has a registered port here, and by default Linux gives none to a connection.
const PREFERRED: Range<u16> = 61_000..65_500;
const OTHERS: Range<u16> = 10_000..61_000;

/// Ports that no other `warlockd dev` chooses while this exists, even if their node is down.
pub(super) struct FreePorts {
    pub(super) base: u16,
    /// The name of an abstract socket is a lock that ends with its process.
    _reservation: UnixDatagram,
}

impl FreePorts {
    pub(super) fn choose() -> Option<Self> {
        let ephemeral = ephemeral_ports().unwrap_or(32_768..=60_999);
        // At random, so that a client of the previous cluster is unlikely to find the next.
        let draw = getrandom::u32().unwrap_or_else(|_| std::process::id());
        candidates(&ephemeral, draw as usize).into_iter().find_map(Self::reserve)
    }

    fn reserve(base: u16) -> Option<Self> {
        let name = SocketAddr::from_abstract_name(format!("warlock-dev-ports-{base}")).ok()?;
        // Before the probes, which could keep another cluster's node from binding.
        let reserved = Self { base, _reservation: UnixDatagram::bind_addr(&name).ok()? };
        ports(base).all(|port| TcpListener::bind(loopback(port)).is_ok()).then_some(reserved)
    }
}

/// Base ports, the best first. No two of them share a port.
fn candidates(ephemeral: &RangeInclusive<u16>, draw: usize) -> Vec<u16> {
    let in_block = |first: u16| (first..first + PORT_SPAN - NODES_MAX).step_by(NODES_MAX.into());
    let in_range = |range: Range<u16>| {
        let mut bases = Vec::from_iter(range.step_by(BLOCK.into()).flat_map(in_block));
        let first = draw % bases.len();
        bases.rotate_left(first);
        bases
    };
    let mut bases = [PREFERRED, OTHERS].map(in_range).concat();
    bases.sort_by_cached_key(|base| ports(*base).any(|port| ephemeral.contains(&port)));
    bases
}

fn ports(base: u16) -> impl Iterator<Item = u16> {
    (0..LANES).map(move |lane| base + lane * PORT_SPAN).flat_map(|first| first..first + NODES_MAX)
}

/// The ports that the kernel gives to outgoing connections.
fn ephemeral_ports() -> Option<RangeInclusive<u16>> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
    let mut ends = text.split_whitespace().map(|end| end.parse().ok());
    Some(ends.next()??..=ends.next()??)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn clusters_share_no_port_and_avoid_those_of_connections() {
        for ephemeral in [32_768..=60_999, 20_000..=65_535] {
            let (bases, mut seen) = (candidates(&ephemeral, 1234), BTreeSet::new());
            let mut best = bases[..200].iter().copied().flat_map(ports);
            assert!(best.all(|port| !ephemeral.contains(&port)));
            assert!(bases.into_iter().flat_map(ports).all(|port| seen.insert(port)));
        }
    }

    #[test]
    fn ports_that_are_reserved_or_in_use_are_not_chosen() {
        let chosen = FreePorts::choose().unwrap();
        let base = chosen.base;
        assert!(FreePorts::reserve(base).is_none());
        let _taken = TcpListener::bind(loopback(base + 4 * PORT_SPAN));
        drop(chosen);
        assert!(FreePorts::reserve(base).is_none());
    }
}
