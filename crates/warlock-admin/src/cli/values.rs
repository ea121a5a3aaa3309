//! Parsers for the values of arguments.

use std::net::Ipv6Addr;
use std::time::Duration;

use warlock_client::internal::Address;

/// Reads a client address, which may be a URL. No error repeats any of it.
pub(super) fn address(text: &str) -> Result<Address, String> {
    let address = Address::parse(text)?;
    Ok(Address { node: host_and_port(&address.node, "127.0.0.1:6379")?, ..address })
}

/// Checks a host without a port, and puts an IPv6 address in brackets.
pub(super) fn host(text: &str) -> Result<String, String> {
    let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(text);
    if bare.split('%').next().is_some_and(|it| it.parse::<Ipv6Addr>().is_ok()) {
        return Ok(format!("[{bare}]"));
    }
    if text.is_empty() || text.contains([':', ',', ' ']) {
        return Err("name one host, and its port with -p; or use --addr HOST:PORT".to_owned());
    }
    Ok(text.to_owned())
}

/// Checks a peer address.
pub(super) fn peer_address(text: &str) -> Result<String, String> {
    host_and_port(text, "node3:7379, with the peer port")
}

/// Checks `host:port`, with an IPv6 host in brackets.
pub(crate) fn host_and_port(text: &str, example: &str) -> Result<String, String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!("write it as host:port, without {scheme}://"));
    }
    let Some((host, port)) = text.trim().rsplit_once(':') else {
        return Err(format!("write it as host:port, such as {example}"));
    };
    if host.is_empty() || (host.contains(':') && !host.starts_with('[')) {
        return Err("write it as host:port, with an IPv6 address in brackets".to_owned());
    }
    match port.parse::<u16>() {
        Ok(1..) => Ok(text.trim().to_owned()),
        _ => Err("the port must be from 1 to 65535".to_owned()),
    }
}

/// Parses a node, written as `n3` or `3`.
pub(super) fn node(text: &str) -> Result<u16, String> {
    let number = text.strip_prefix('n').unwrap_or(text).parse().ok().filter(|id| *id > 0);
    number.ok_or_else(|| "write it as n3 or 3, from 1 to 65535".to_owned())
}

/// Parses a positive duration: a whole number with `ms`, `s`, `m` or `h`. The default unit is `s`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit_ms = match &text[digits.len()..] {
        "ms" => 1,
        "s" | "" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        unit => return Err(format!("write a number with the unit ms, s, m, h or d, not {unit:?}")),
    };
    match digits.parse::<u32>() {
        Ok(0) => Err("the time must be greater than zero".to_owned()),
        Ok(number) => Ok(Duration::from_millis(u64::from(number) * unit_ms)),
        Err(_) => Err("write a whole number and a unit, such as 500ms, 5s or 2m".to_owned()),
    }
}

/// Parses a duration that may be zero.
pub(super) fn wait(text: &str) -> Result<Duration, String> {
    if matches!(text, "0" | "0s" | "0ms" | "0m") { Ok(Duration::ZERO) } else { duration(text) }
}

/// Parses the TTL of a session.
pub(super) fn ttl(text: &str) -> Result<Duration, String> {
    if text.ends_with(|last: char| last.is_ascii_digit()) {
        return Err(format!("it needs a unit: {text}s or {text}ms"));
    }
    let allowed = Duration::from_secs(1)..=warlock_client::limits::SESSION_TTL_MAX;
    let ttl = Some(duration(text)?).filter(|ttl| allowed.contains(ttl));
    ttl.ok_or_else(|| "it must be from 1s to 24h".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_units() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("7"), Ok(Duration::from_secs(7)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(duration("1h"), Ok(Duration::from_secs(3600)));
        for wrong in ["", "s", "1w", "-1s", "1.5s", "0ms", "99999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for right in ["127.0.0.1:6379", "node-1.example:1", "[::1]:65535"] {
            assert_eq!(address(right).unwrap().node, right);
        }
        for wrong in ["localhost", ":6379", "host:0", "host:65536", "host:", "::1:6379"] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
        assert!(peer_address("node3").unwrap_err().contains("node3:7379"));
    }
}
