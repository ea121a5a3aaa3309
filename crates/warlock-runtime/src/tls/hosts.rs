//! The host names and IP addresses that a node's built-in certificate names.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::net::{IpAddr, Ipv6Addr};

use rustls::pki_types::ServerName;
use warlock_settings::Settings;

use super::limits::MACHINE_ADDRESSES_MAX;

/// Bytes that are read of a table of the kernel. A router's has millions of lines.
const TABLE_LENGTH_MAX: u64 = 1 << 20;

/// The names under which clients may reach a node.
#[derive(Debug)]
pub(super) struct Hosts {
    fixed: BTreeSet<String>,
    /// The node listens on every interface, so the machine's names count too.
    is_everywhere: bool,
}

impl Hosts {
    pub(super) fn of(settings: &Settings) -> Self {
        let listen =
            settings.client.addresses().chain([settings.peer.listen, settings.http.listen]);
        let listen = listen.chain(settings.gateway.listen).chain(settings.etcd.listen);
        let listen: Vec<IpAddr> = listen.map(|address| address.ip().to_canonical()).collect();
        let is_everywhere = listen.iter().any(IpAddr::is_unspecified);
        let is_on_loopback = is_everywhere || listen.iter().any(IpAddr::is_loopback);
        let loopback = ["localhost", "127.0.0.1", "::1"].into_iter().filter(|_| is_on_loopback);
        let given = listen.iter().map(IpAddr::to_string).chain(settings.advertised_hosts());
        let given =
            given.chain(settings.gateway.hosts.clone()).chain(settings.etcd.advertised_host());
        let all = given.chain(loopback.map(str::to_owned)).chain(settings.tls.names.clone());
        Self { fixed: all.filter_map(|host| normal(&host)).collect(), is_everywhere }
    }

    /// All names, sorted. Those of the machine may change while the node runs.
    pub(super) fn list(&self) -> Vec<String> {
        let mut all = self.fixed.clone();
        if self.is_everywhere {
            all.extend(normal(table("/proc/sys/kernel/hostname").trim()));
            let (four, six) = (table("/proc/self/net/fib_trie"), table("/proc/self/net/if_inet6"));
            all.extend(addresses(&four, &six).iter().map(IpAddr::to_string));
        }
        all.into_iter().collect()
    }
}

/// The form in which a certificate names `host`, if it can.
fn normal(host: &str) -> Option<String> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return (!address.is_unspecified()).then(|| address.to_string());
    }
    let host = host.trim_end_matches('.');
    ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)).ok()?;
    Some(host.to_ascii_lowercase())
}

/// A table that cannot be read is empty: `tls.names` fills the gap.
fn table(path: &str) -> String {
    let mut text = String::new();
    let _ = File::open(path).and_then(|it| it.take(TABLE_LENGTH_MAX).read_to_string(&mut text));
    text
}

/// The machine's addresses, from the kernel's IPv4 routes and its IPv6 addresses.
fn addresses(routes: &str, interfaces: &str) -> Vec<IpAddr> {
    let mut all = BTreeSet::<IpAddr>::new();
    let mut leaf = None;
    for line in routes.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            leaf = address.parse::<IpAddr>().ok();
        } else if line.starts_with("/32 host LOCAL") {
            all.extend(leaf);
        }
    }
    let six = interfaces.lines().filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok());
    all.extend(six.map(Ipv6Addr::from).filter(|it| !it.is_unicast_link_local()).map(IpAddr::V6));
    all.into_iter().take(MACHINE_ADDRESSES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::settings;

    #[test]
    fn the_listen_and_advertised_addresses_are_named() {
        let mut flags = vec![
            ("client.listen", "192.0.2.1:6379"),
            ("client.advertise", "DB.test.:6379"),
            ("peer.listen", "[2001:db8::1]:7379"),
            ("peer.advertise", "[2001:db8::2]:7379"),
            ("tls.names", "*.db.test"),
        ];
        let names = ["*.db.test", "192.0.2.1", "2001:db8::1", "2001:db8::2", "db.test"];
        let with_loopback = Hosts::of(&settings(&flags)).list();
        flags.push(("http.listen", "192.0.2.1:9379"));
        assert_eq!(Hosts::of(&settings(&flags)).list(), names);
        let further: Vec<_> = with_loopback.iter().filter(|it| !names.contains(&&***it)).collect();
        assert_eq!(further, ["127.0.0.1", "::1", "localhost"]);
    }

    #[test]
    fn a_node_on_every_interface_is_named_like_its_machine() {
        let names = Hosts::of(&settings(&[("client.listen", "0.0.0.0:6379")])).list();
        let machine = table("/proc/sys/kernel/hostname");
        assert!(!machine.is_empty());
        assert!(normal(machine.trim()).is_none_or(|name| names.contains(&name)), "{names:?}");
        assert!(!names.contains(&"0.0.0.0".to_owned()));
    }

    #[test]
    fn only_the_machines_own_addresses_are_taken_from_the_kernel() {
        let routes = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 192.0.2.0\n        /24 link UNICAST\n\
                      |-- 192.0.2.7\n /32 link UNICAST\n /32 host LOCAL\n\
                      |-- 192.0.2.255\n /32 link BROADCAST\n|-- 127.0.0.0\n /8 host LOCAL\n";
        let interfaces = "20010db8000000000000000000000007 02 40 00 80 eth0\n\
                          fe800000000000000000000000000007 02 40 20 80 eth0\n";
        let found: Vec<_> = addresses(routes, interfaces).iter().map(IpAddr::to_string).collect();
        assert_eq!(found, ["192.0.2.7", "2001:db8::7"]);
        let many: String =
            (0..99).map(|it| format!("|-- 192.0.2.{it}\n/32 host LOCAL\n")).collect();
        assert_eq!(addresses(&many, "").len(), MACHINE_ADDRESSES_MAX);
    }
}
