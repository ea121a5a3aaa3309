//! The address of a node, which may be a URL with a login.

use std::fmt;
use std::net::Ipv6Addr;

use percent_encoding::percent_decode_str;

/// The port of a URL that names none.
const PORT_DEFAULT: u16 = 6379;

/// `HOST:PORT`, or `redis[s]://[USER[:PASSWORD]@]HOST[:PORT]`. It is shown without the password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Address {
    /// `host:port`, with an IPv6 host in brackets.
    pub node: String,
    /// Whether the scheme asks for TLS.
    pub tls: bool,
    /// Never empty.
    pub user: Option<Vec<u8>>,
    /// Never empty.
    pub password: Option<Vec<u8>>,
}

impl Address {
    /// Reads an address. What is not a URL is left to the resolver.
    ///
    /// # Errors
    /// What is wrong with it. The text repeats nothing of the address, which may hold a password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let (tls, rest) = match text.trim().split_once("://") {
            None if text.contains('@') => {
                return Err("an address with a user must begin with redis:// or rediss://, and a \
                            comma in a password is written as %2C");
            }
            None => return Ok(Self { node: text.to_owned(), ..Self::default() }),
            Some((scheme, rest)) => match scheme.to_ascii_lowercase().as_str() {
                "redis" | "valkey" => (false, rest),
                "rediss" | "valkeys" => (true, rest),
                _ => return Err("the scheme of an address must be redis:// or rediss://"),
            },
        };
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let decode = |text: &str| (!text.is_empty()).then(|| percent_decode_str(text).collect());
        Ok(Self { node: node(place)?, tls, user: decode(user), password: decode(password) })
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, tls, user, password } = self;
        let scheme = if *tls { "rediss://" } else { "redis://" };
        let hidden = if password.is_some() { ":***" } else { "" };
        match (user, password) {
            (None, None) => write!(f, "\"{}{node}\"", if *tls { scheme } else { "" }),
            _ => {
                let user = user.as_deref().unwrap_or_default().escape_ascii();
                write!(f, "\"{scheme}{user}{hidden}@{node}\"")
            }
        }
    }
}

/// The `host:port` of the part of a URL behind the login.
fn node(place: &str) -> Result<String, &'static str> {
    // Database 0 is the default, and many tools write it.
    let place = place.strip_suffix("/0").unwrap_or(place).trim_end_matches('/');
    if place.contains(['/', '?', '#']) {
        return Err("an address must end after its port, without a database or a query");
    }
    let (host, port) = match place.rsplit_once(':').filter(|_| !place.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)),
        None => (place, Some(PORT_DEFAULT)),
    };
    let port = port.ok_or("the port of an address must be from 1 to 65535")?;
    // A URL writes the zone of an IPv6 address behind `%25`.
    let host = host.replacen("%25", "%", 1);
    let is_sound = match host.starts_with('[') && host.ends_with(']') {
        true => host_of(&host).parse::<Ipv6Addr>().is_ok(),
        false => !host.is_empty() && !host.contains([':', '[', ']', ' ']),
    };
    match is_sound {
        true => Ok(format!("{host}:{port}")),
        false => Err("an address needs a host, with an IPv6 address in brackets"),
    }
}

/// The name that the certificate of the node at `host:port` must have.
pub(crate) fn host_of(node: &str) -> &str {
    match node.strip_prefix('[') {
        Some(rest) => rest.split([']', '%']).next().unwrap_or(rest),
        None => node.rsplit_once(':').map_or(node, |(host, _)| host),
    }
}

#[cfg(test)]
mod tests {
    use super::{Address, host_of};

    #[test]
    fn urls_name_transport_user_and_password() {
        let read = |text| {
            let Address { node, tls, user, password } = Address::parse(text).unwrap();
            let show =
                |it: Option<Vec<u8>>| it.map_or("-".into(), |it| it.escape_ascii().to_string());
            format!("{node} {tls} {} {}", show(user), show(password))
        };
        assert_eq!(read("host:1"), "host:1 false - -");
        assert_eq!(read("redis://host"), "host:6379 false - -");
        assert_eq!(read("REDISS://me@host:2/0"), "host:2 true me -");
        assert_eq!(read("redis://:a@b/c@host:1/"), "host:1 false - a@b/c");
        assert_eq!(read("rediss://m%3Ae:%40%ff:%2@[::1]"), "[::1]:6379 true m:e @\\xff:%2");
        assert_eq!(read("rediss://[fe80::1%252]:7"), "[fe80::1%2]:7 true - -");
    }

    #[test]
    fn mistakes_are_refused() {
        for wrong in [
            "http://h",
            "me:secret@h:1",
            "redis://",
            "redis://me:secret",
            "redis://h:0",
            "redis://h:65536",
            "redis://h/3",
            "redis://h?ssl=true",
            "redis://::1",
            "redis://[h]:1",
        ] {
            assert!(Address::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn debug_hides_the_password() {
        let shown = format!("{:?}", Address::parse("rediss://me:secret@h").unwrap());
        assert_eq!(shown, "\"rediss://me:***@h:6379\"");
    }

    #[test]
    fn certificates_name_the_bare_host() {
        assert_eq!(["h:1", "[::1]:1", "[fe80::1%2]:1"].map(host_of), ["h", "::1", "fe80::1"]);
    }
}
