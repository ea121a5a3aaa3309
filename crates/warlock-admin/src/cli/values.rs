//! Parsers for the values of arguments.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;

use warlock_client::internal::{Address, is_socket_path};
use warlock_resp::units::parse_duration;

/// The port of `peer.listen` by default.
const PEER_PORT: u16 = 7379;

/// The longest time: no clock overflows with it.
const TIME_MAX: Duration = Duration::from_secs(u32::MAX as u64 * 86_400);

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

/// Reads a peer address as `host:port`. No error repeats any of it.
pub(crate) fn peer_address(text: &str) -> Result<String, &'static str> {
    let node = Address::parse_with_port(text, PEER_PORT)?.node;
    match is_socket_path(&node) {
        true => Err("nodes reach each other by TCP: write it as HOST:PORT, such as node3:7379"),
        false => Ok(node),
    }
}

/// Parses pairs of a node and its peer address.
pub(super) fn moves(words: &[String]) -> Result<BTreeMap<u16, String>, String> {
    let parse = |pair: &[String]| {
        let id = node(&pair[0]).map_err(|mistake| format!("invalid node: {mistake}"))?;
        let address = pair.get(1).ok_or(format!("n{id} needs its new peer address"))?;
        Ok((id, peer_address(address).map_err(|it| format!("invalid peer address: {it}"))?))
    };
    let moves = words.chunks(2).map(parse).collect::<Result<BTreeMap<_, _>, String>>()?;
    if 2 * moves.len() == words.len() { Ok(moves) } else { Err("name each node once".to_owned()) }
}

/// Parses a node, written as `n3` or `3`.
pub(super) fn node(text: &str) -> Result<u16, String> {
    let number = text.strip_prefix(['n', 'N']).unwrap_or(text).parse().ok().filter(|id| *id > 0);
    number.ok_or_else(|| "write it as n3 or 3, from 1 to 65535".to_owned())
}

/// Parses a time of at least a millisecond, such as `1.5s` or `1m30s`. The default unit is `s`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let time = Some(wait(text)?).filter(|time| time.as_millis() > 0);
    time.ok_or_else(|| "the time must be at least 1ms".to_owned())
}

/// Parses a time that may be zero.
pub(super) fn wait(text: &str) -> Result<Duration, String> {
    match parse_duration(text, Duration::from_secs(1)) {
        Ok(time) if time <= TIME_MAX => Ok(time),
        Ok(_) => Err("the time is too large".to_owned()),
        Err(why) => Err(format!("the time {why}; write it like 500ms, 1.5s or 2m")),
    }
}

/// Parses the length of the master lease, or as zero a word for none. A number without a unit is
/// seconds or milliseconds, whichever gives a possible length.
pub(super) fn lease(text: &str) -> Result<Duration, String> {
    if ["reset", "default", "unset"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return Ok(Duration::ZERO);
    }
    let allowed = Duration::from_millis(50)..=Duration::from_secs(60);
    let readings = [Ok(wait(text)?), parse_duration(text, Duration::from_millis(1))];
    match readings.map(|it| it.ok().filter(|it| it.is_zero() || allowed.contains(it))) {
        [Some(one), Some(other)] if one != other => {
            Err(format!("it needs a unit: {text}s or {text}ms"))
        }
        [Some(length), _] | [None, Some(length)] => Ok(length),
        [None, None] => Err("it must be from 50ms to 60s, or `reset`".to_owned()),
    }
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
        assert_eq!(duration("1.5S"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("4294967295d"), Ok(TIME_MAX));
        assert_eq!(wait("0h"), Ok(Duration::ZERO));
        for wrong in ["", "s", "1w", "-1s", "1gb", "0ms", "999us", "4294967296d"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_lease_needs_a_unit_only_where_it_is_ambiguous() {
        let lengths = [("2s", 2000), ("2", 2000), ("2000", 2000), ("50ms", 50), ("1m", 60_000)];
        for (text, millis) in lengths.into_iter().chain([("reset", 0), ("0", 0)]) {
            assert_eq!(lease(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["50", "60", "49ms", "60001", "61s", "soon", ""] {
            assert!(lease(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_peer_address_has_the_peer_port_by_default() {
        for text in ["node3", "node3:7379", "redis://node3/", "tcp://node3:7379"] {
            assert_eq!(peer_address(text).as_deref(), Ok("node3:7379"), "{text}");
        }
        assert!(peer_address("/run/w.sock").is_err() && peer_address("node3:0").is_err());
    }
}
