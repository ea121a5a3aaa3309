//! Addresses to listen on and to connect to. An error says what is allowed.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::given::Given;

/// The most addresses of `client.listen`, as in Redis.
pub(crate) const LISTEN_MAX: usize = 16;

/// The port of a `redis://` URL that names none.
const REDIS_PORT: u16 = 6379;

const PORT: &str = "must have a port from 1 to 65535";

/// Finds the IP addresses of a host name.
pub type Resolver = fn(&str) -> io::Result<Vec<IpAddr>>;

/// The [`Resolver`] of the system.
///
/// # Errors
/// If the name has no address.
pub fn look_up(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok(std::net::ToSocketAddrs::to_socket_addrs(&(host, 0))?.map(|it| it.ip()).collect())
}

/// Whom a port serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Clients,
    Peers,
    Http,
    Gateway,
    Etcd,
}

/// One address to listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The IP address and the port.
    pub address: SocketAddr,
    /// It is skipped if the machine does not have it.
    pub is_optional: bool,
}

/// An address, of which a part may be missing.
struct Parts<'a> {
    /// Without brackets; `*` for every interface.
    host: Option<&'a str>,
    port: Option<u16>,
}

/// The addresses of a `listen` key. A missing host or port is that of `below`, the value that this
/// one replaces. The first address is the one to tell others.
pub(crate) fn listen(
    given: &Given,
    service: Service,
    below: &[Listen],
    resolver: Option<Resolver>,
) -> Result<Vec<Listen>, String> {
    let words = given.words().filter(|words| !words.is_empty());
    let words = words.ok_or("must be a host and a port, like \"127.0.0.1:6379\"")?;
    let most = if service == Service::Clients { LISTEN_MAX } else { 1 };
    let mut all = Vec::new();
    for word in words.iter().take(most + 1) {
        let (word, is_optional) = match word.strip_prefix('-') {
            Some(rest) if rest.parse::<u64>().is_err() => (rest, true),
            Some(_) | None => (*word, false),
        };
        let found = listen_one(word, service, below, resolver)?;
        all.extend(
            found.into_iter().map(|it| Listen { is_optional: it.is_optional | is_optional, ..it }),
        );
    }
    if all.len() > most {
        return Err(match most {
            1 => "must be one address. To listen on every interface, use 0.0.0.0".to_owned(),
            _ => format!("must have at most {most} addresses"),
        });
    }
    Ok(in_order(all))
}

fn listen_one(
    word: &str,
    service: Service,
    below: &[Listen],
    resolver: Option<Resolver>,
) -> Result<Vec<Listen>, String> {
    let required = |address| vec![Listen { address, is_optional: false }];
    // Only this form keeps the zone of an IPv6 address.
    if let Some(address) = word.parse::<SocketAddr>().ok().filter(|it| it.port() != 0) {
        return Ok(required(address));
    }
    let lower = word.to_ascii_lowercase();
    if service == Service::Clients
        && (word.contains('/') && !word.contains(':') || lower.starts_with("unix:"))
    {
        return Err("is a TCP address: the path of a Unix socket is client.unix_socket".to_owned());
    }
    if lower.starts_with("rediss://") || lower.starts_with("https://") {
        return Err(
            "must be without that scheme: the port serves both plain and TLS connections, \
                    until `warlock-admin secure` requires TLS"
                .to_owned(),
        );
    }
    let Parts { host, port } = split(word, service)?;
    let port = port.or(below.first().map(|it| it.address.port())).ok_or(PORT)?;
    let Some(host) = host else {
        let mut moved = below.to_vec();
        moved.iter_mut().for_each(|it| it.address.set_port(port));
        return Ok(moved);
    };
    Ok(required(SocketAddr::new(resolve(host, resolver)?, port)))
}

/// Drops the addresses that others cover. Puts a required one first, and one that other machines
/// reach if there is one.
fn in_order(mut all: Vec<Listen>) -> Vec<Listen> {
    all.sort_by_key(|it| (it.is_optional, it.address.ip().is_loopback()));
    let covers = |wide: SocketAddr, it: SocketAddr| {
        let is_like = wide.port() == it.port() && wide.is_ipv4() == it.is_ipv4();
        is_like && wide.ip().is_unspecified() && !it.ip().is_unspecified()
    };
    let mut kept: Vec<Listen> = Vec::new();
    for it in &all {
        let is_covered = all.iter().any(|wide| covers(wide.address, it.address));
        if !is_covered && kept.iter().all(|other| other.address != it.address) {
            kept.push(*it);
        }
    }
    kept.iter_mut().take(1).for_each(|first| first.is_optional = false);
    kept
}

/// A name that has both kinds of address stands for its IPv4 address.
fn resolve(host: &str, resolver: Option<Resolver>) -> Result<IpAddr, String> {
    if let Ok(address) = host.parse() {
        return Ok(address);
    }
    match &*host.to_ascii_lowercase() {
        "*" => return Ok(Ipv4Addr::UNSPECIFIED.into()),
        "::*" => return Ok(Ipv6Addr::UNSPECIFIED.into()),
        "localhost" => return Ok(Ipv4Addr::LOCALHOST.into()),
        _ => {}
    }
    // The system would read 10.0.1 as 10.0.0.1.
    let is_numeric = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if is_numeric || !is_host_name(host) {
        return Err(format!("{host:?} is neither an IP address nor a host name"));
    }
    let found = resolver.map_or_else(|| Ok(Vec::new()), |resolve| resolve(host));
    let why = found.as_ref().err().map(|error| format!(" ({error})")).unwrap_or_default();
    found.unwrap_or_default().into_iter().min_by_key(IpAddr::is_ipv6).ok_or_else(|| {
        format!("the name {host:?} does not resolve{why}: give an IP address of this machine")
    })
}

/// `host:port` that others can connect to. An address that stands for every interface is none.
pub(crate) fn remote(word: &str, service: Service) -> Result<String, String> {
    let allowed = "must be \"host:port\" that others can connect to, port 1 to 65535";
    let text = match word.parse::<SocketAddr>() {
        Ok(_) => word.to_owned(),
        Err(_) => {
            let Parts { host, port } = split(word, service)?;
            let is_url = word.to_ascii_lowercase().starts_with("redis") && word.contains("://");
            match (host, port.or(is_url.then_some(REDIS_PORT))) {
                (Some(host), Some(port)) if host.contains(':') => format!("[{host}]:{port}"),
                // Founders compare the texts, so one that needs no change gets none.
                (Some(host), Some(_))
                    if word.starts_with(&format!("{host}:")) && !word.contains('/') =>
                {
                    word.to_owned()
                }
                (Some(host), Some(port)) => format!("{host}:{port}"),
                (Some(_), None) => return Err(format!("{allowed}; add the port")),
                (None, _) => return Err(format!("{allowed}; add the host")),
            }
        }
    };
    let is_reachable = match text.parse::<SocketAddr>() {
        Ok(address) => address.port() != 0 && !address.ip().is_unspecified(),
        Err(_) => text.rsplit_once(':').is_some_and(|(host, _)| is_host_name(host)),
    };
    is_reachable.then_some(text).ok_or_else(|| allowed.to_owned())
}

/// The address of a backing Redis: `host:port`, or the absolute path of a socket.
pub(crate) fn server(word: &str) -> Result<String, String> {
    let path = word.strip_prefix("unix://").or_else(|| word.strip_prefix("unix:")).unwrap_or(word);
    if word.starts_with('/') || (path.starts_with('/') && !path.contains('?')) {
        return Ok(path.to_owned());
    }
    if word.to_ascii_lowercase().starts_with("rediss://") {
        return Err("must be without TLS: run the backing Redis beside the node".to_owned());
    }
    remote(word, Service::Clients).map_err(|why| match word.contains('@') {
        true => "must be without a login: put the password into backend.password_file".to_owned(),
        false => format!("{why}. The absolute path of a socket is allowed too"),
    })
}

pub(crate) fn is_host_name(host: &str) -> bool {
    let of_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (1..=253).contains(&host.len()) && host.bytes().all(of_name)
}

fn split(word: &str, service: Service) -> Result<Parts<'_>, String> {
    let text = without_scheme(word, service)?;
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let is_six = |text: &str| text == "::*" || text.parse::<Ipv6Addr>().is_ok();
    let (host, port) = match text.rsplit_once(':') {
        None if is_number(text.trim_start_matches('-')) => (None, Some(text)),
        None => (Some(text), None),
        Some(_) if text.ends_with(']') => (Some(text), None),
        Some((host, port)) if is_six(text) && is_six(host) && is_number(port) => {
            return Err(format!(
                "is ambiguous: write \"[{host}]:{port}\" if {port} is the port, or \"[{text}]\""
            ));
        }
        Some(_) if is_six(text) => (Some(text), None),
        Some(("", port)) => (Some("*"), Some(port)),
        Some((host, port)) => (Some(host), Some(port)),
    };
    let number = |port: &str| port.parse().ok().filter(|it| *it != 0 && is_number(port));
    let port = port.map(|port| number(port).ok_or(PORT)).transpose()?;
    let host =
        host.map(|it| it.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(it));
    Ok(Parts { host, port })
}

/// The host and port of a URL whose scheme suits the service. Any other text stays as it is.
fn without_scheme(word: &str, service: Service) -> Result<&str, String> {
    let Some((scheme, rest)) = word.split_once("://") else { return Ok(word) };
    match (&*scheme.to_ascii_lowercase(), service) {
        ("tcp", _)
        | ("redis" | "rediss", Service::Clients)
        | ("http", Service::Http | Service::Gateway)
        | ("http" | "https", Service::Etcd) => {}
        ("redis" | "rediss", Service::Peers) => {
            return Err("is a client address: give the peer address, as \"host:7379\"".to_owned());
        }
        _ => return Err("must be \"host:port\", without that scheme".to_owned()),
    }
    match rest.split_once('/').unwrap_or((rest, "")) {
        _ if rest.contains(['@', '?']) => Err("must be without a login or options".to_owned()),
        (address, "" | "0") => Ok(address),
        _ => Err("must be without a database or path".to_owned()),
    }
}
