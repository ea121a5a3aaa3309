//! Chooses the address under which other machines reach this one.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use warlock_errors::ErrorCode;

use crate::output::failure::Failure;

/// How the interfaces of containers and virtual machines begin. No other machine reaches them.
const VIRTUAL: [&str; 10] =
    ["docker", "br-", "virbr", "vmnet", "vboxnet", "cni", "veth", "podman", "lxcbr", "lxdbr"];

/// An address, and the name of its interface.
type Choice = (IpAddr, String);

/// The only address of this machine. Of several, it is the one that leads to one of the `members`.
pub(crate) fn choose(members: &[String]) -> Result<String, Failure> {
    let routed = || members.iter().find_map(|member| source_for(member));
    pick(&choices(interfaces()), routed).map(as_host)
}

/// Checks the value of `--advertise`. Behind NAT, it is no address of this machine.
pub(crate) fn check(host: &str) -> Result<(), Failure> {
    let why = match ip_of(host) {
        Some(ip) if ip.is_unspecified() || ip.is_multicast() => "names no machine".to_owned(),
        Some(_) => return Ok(()),
        None => match (host, 0).to_socket_addrs() {
            Ok(_) => return Ok(()),
            Err(error) => format!("does not resolve ({error})"),
        },
    };
    Err(unclear(&format!("{host} {why}"), &choices(interfaces())))
}

/// Whether the host is an address of this machine, or the name of one.
pub(crate) fn is_local(host: &str) -> bool {
    let resolved = format!("{host}:0").to_socket_addrs();
    resolved.is_ok_and(|mut all| all.any(|it| UdpSocket::bind(it).is_ok()))
}

/// The host of `host:port`.
pub(crate) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// The IP address that a host is, unless it is a name.
pub(crate) fn ip_of(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// The address on which a node with this host listens. The network may come up after the node, so
/// that is every interface, unless the host is on loopback.
pub(crate) fn listening(host: &str) -> &str {
    let is_only_six = || {
        let resolved = (host, 0).to_socket_addrs();
        resolved.is_ok_and(|mut all| all.all(|it| it.is_ipv6()))
    };
    match ip_of(host) {
        Some(ip) if ip.is_loopback() => host,
        Some(IpAddr::V6(_)) => "[::]",
        None if is_only_six() => "[::]",
        Some(IpAddr::V4(_)) | None => "0.0.0.0",
    }
}

pub(crate) fn as_host(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

fn interfaces() -> Vec<Choice> {
    let all = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    all.filter(if_addrs::Interface::is_oper_up).map(|it| (it.ip(), it.name)).collect()
}

/// Real interfaces come before virtual ones, and then IPv4 before IPv6.
fn choices(mut all: Vec<Choice>) -> Vec<Choice> {
    all.retain(|(ip, _)| match ip {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unicast_link_local(),
    });
    let rank = |(ip, name): &Choice| (VIRTUAL.iter().any(|it| name.starts_with(it)), ip.is_ipv6());
    let best = all.iter().map(rank).min();
    all.retain(|it| Some(rank(it)) == best);
    all
}

fn pick(choices: &[Choice], routed: impl FnOnce() -> Option<IpAddr>) -> Result<IpAddr, Failure> {
    match (routed(), choices) {
        (Some(ip), _) | (None, &[(ip, _)]) => Ok(ip),
        (None, []) => Err(unclear("this machine is on no network", choices)),
        (None, _) => Err(unclear("this machine has several addresses", choices)),
    }
}

/// The address from which this machine would connect to `member`. No packet is sent.
fn source_for(member: &str) -> Option<IpAddr> {
    let target: SocketAddr = member.to_socket_addrs().ok()?.next()?;
    let socket = UdpSocket::bind(if target.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" }).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn unclear(why: &str, choices: &[Choice]) -> Failure {
    let lines = choices.iter().map(|(ip, name)| format!("\n  --advertise {ip}  (on {name})"));
    let lines = match lines.collect::<String>() {
        none if none.is_empty() => "\n  --advertise 127.0.0.1  (only this machine)".to_owned(),
        lines => lines,
    };
    Failure::new(ErrorCode::InvalidUsage, format!("{why}. The choices are:{lines}")).advise(
        "Pass --advertise with the address or host name at which other machines reach this one.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picked(interfaces: &[(&str, &str)], routed: Option<&str>) -> Result<String, String> {
        let all = interfaces.iter().map(|(ip, name)| (ip.parse().unwrap(), (*name).to_owned()));
        let routed = || routed.and_then(ip_of);
        pick(&choices(all.collect()), routed).map(as_host).map_err(|it| it.message)
    }

    #[test]
    fn only_addresses_that_others_can_reach_are_choices() {
        let others = [("127.0.0.1", "lo"), ("172.17.0.1", "docker0"), ("fe80::1", "eth0")];
        let with = |own: &[_]| picked(&[&others[..], own].concat(), None);
        assert_eq!(with(&[("fd00::1", "eth0"), ("10.0.0.1", "eth0")]).unwrap(), "10.0.0.1");
        assert_eq!(with(&[("fd00::1", "eth0")]).unwrap(), "[fd00::1]");
        assert!(picked(&others[..1], None).unwrap_err().contains("--advertise 127.0.0.1"));
    }

    #[test]
    fn several_addresses_are_listed_unless_one_leads_to_the_cluster() {
        let both = [("10.0.0.1", "eth0"), ("192.168.1.1", "wg0")];
        let message = picked(&both, None).unwrap_err();
        assert!(both.iter().all(|(ip, _)| message.contains(&format!("--advertise {ip} "))));
        assert_eq!(picked(&both, Some("192.168.1.1")).unwrap(), "192.168.1.1");
    }
}
