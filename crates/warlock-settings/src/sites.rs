//! Parses the addresses, host names and origins in the settings of the gateway.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::address::{self, Listen, Resolver, Service, is_host_name};
use super::given::{Given, without_login};
use super::value::switch;

/// The address of `gateway.listen` or `etcd.listen`, or none. A switch turns it on or off.
pub(crate) fn listen(
    given: &Given,
    service: Service,
    below: &[Listen],
    resolver: Option<Resolver>,
) -> Result<Vec<Listen>, String> {
    // It supplies the host or the port that the setting leaves out.
    let port = if service == Service::Etcd { 2379 } else { 8379 };
    let usual = [Listen { address: (Ipv4Addr::LOCALHOST, port).into(), is_optional: false }];
    let below = if below.is_empty() { &usual } else { below };
    let words = given.words().map(|words| words.join(",").to_lowercase());
    match words.as_deref().map(|word| (word, switch(word))) {
        Some(("" | "none", _) | (_, Some(false))) => Ok(Vec::new()),
        Some((_, Some(true))) => Ok(below.to_vec()),
        Some((_, None)) | None => address::listen(given, service, below, resolver),
    }
}

/// One entry of `gateway.hosts`. Only the name counts, so a scheme and a port are dropped.
pub(crate) fn host(word: &str) -> Result<String, String> {
    let lower = word.to_ascii_lowercase();
    let rest = lower.strip_prefix("http://").or_else(|| lower.strip_prefix("https://"));
    let rest = rest.unwrap_or(&lower).trim_end_matches('/');
    if rest == "*" || rest.parse::<Ipv6Addr>().is_ok() {
        return Ok(rest.to_owned());
    }
    let host = authority(rest).map(|(host, _)| host.trim_matches(['[', ']']).to_owned());
    host.ok_or_else(|| {
        let word = without_login(word);
        format!("{word:?} must be a host name like \"api.example.com\" or \"*.example.com\"")
    })
}

/// One entry of `gateway.origins`, as a browser would send it.
pub(crate) fn origin(word: &str) -> Result<String, String> {
    let (lower, shown) = (word.to_ascii_lowercase(), without_login(word));
    let (scheme, rest) = match (&*lower, lower.split_once("://")) {
        ("*", _) => return Ok("*".to_owned()),
        ("null", _) | (_, Some(("file", _))) => {
            let why = "any site can send the origin of a local file: serve the page over HTTP";
            return Err(format!("{shown:?} is not allowed, because {why}"));
        }
        (_, None) => {
            return Err(format!("{shown:?} needs its scheme: put https:// or http:// before it"));
        }
        (_, Some(parts)) => parts,
    };
    let of_scheme = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    let is_scheme = !scheme.is_empty() && scheme.bytes().all(of_scheme);
    let Some((host, port)) = authority(rest.trim_end_matches('/')).filter(|_| is_scheme) else {
        return Err(format!(
            "{shown:?} must be a scheme, a host and perhaps a port, without a path, like \
             \"https://app.example.com\""
        ));
    };
    Ok(match (scheme, port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{host}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}"),
    })
}

/// The host, in brackets if it is an IPv6 address, and the port.
fn authority(text: &str) -> Option<(String, Option<u16>)> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    if let Some(six) = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        return Some((format!("[{}]", six.parse::<Ipv6Addr>().ok()?), port));
    }
    let host = host.trim_end_matches('.');
    is_host_name(host.strip_prefix("*.").unwrap_or(host)).then(|| (host.to_owned(), port))
}
