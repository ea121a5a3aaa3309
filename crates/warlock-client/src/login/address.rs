//! The address of a node, which may be a URL with a login.

use std::fmt;
use std::net::Ipv6Addr;

use percent_encoding::percent_decode_str;

/// The port of an address that names none.
const PORT_DEFAULT: u16 = 6379;

/// The host of an address that names none.
const HOST_DEFAULT: &str = "127.0.0.1";

/// `[HOST][:PORT]`, `redis[s]://[USER[:PASSWORD]@]HOST[:PORT][/DB]`, the path of a Unix socket, or
/// `unix://[USER[:PASSWORD]@]/PATH[?db=DB]`. It is shown without the password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Address {
    /// `host:port`, with an IPv6 host in brackets, or [the path of a socket](is_socket_path).
    pub node: String,
    /// Whether the scheme asks for TLS.
    pub tls: bool,
    /// Never empty.
    pub user: Option<Vec<u8>>,
    /// Never empty.
    pub password: Option<Vec<u8>>,
    /// Never 0, which is the default and which many tools write.
    pub database: Option<u8>,
}

impl Address {
    /// Reads the address of a node for clients.
    ///
    /// # Errors
    /// What is wrong with it. The text repeats nothing of the address, which may hold a password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        Self::parse_with_port(text, PORT_DEFAULT)
    }

    /// The same with another port for an address that names none.
    ///
    /// # Errors
    /// As for [`parse`](Self::parse).
    pub fn parse_with_port(text: &str, port: u16) -> Result<Self, &'static str> {
        let text = text.trim();
        let (scheme, rest) = match text.split_once(":/") {
            _ if ["/", "./", "../"].iter().any(|start| text.starts_with(start)) => {
                return Ok(Self::of_socket(text));
            }
            Some((scheme, rest)) => match rest.strip_prefix('/') {
                Some(rest) => (scheme.to_ascii_lowercase(), rest),
                None if scheme.eq_ignore_ascii_case("unix") => ("unix".to_owned(), &text[5..]),
                None => return Err(SCHEMES),
            },
            None if text.contains('@') => {
                return Err("an address with a user must begin with redis:// or rediss://, and a \
                            comma in a password is written as %2C");
            }
            None if text.ends_with(".sock") => return Ok(Self::of_socket(text)),
            None => ("redis".to_owned(), text),
        };
        match scheme.as_str() {
            "redis" | "valkey" | "tcp" => Self::of_url(rest, false, port),
            "rediss" | "valkeys" | "tls" => Self::of_url(rest, true, port),
            "unix" | "redis+unix" | "valkey+unix" | "redis+socket" => Self::of_socket_url(rest),
            _ => Err(SCHEMES),
        }
    }

    /// Reads what follows the scheme.
    fn of_url(text: &str, tls: bool, port: u16) -> Result<Self, &'static str> {
        let (login, rest) = text.rsplit_once('@').unwrap_or(("", text));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (place, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (node, database) = (node(place, port)?, database(path.trim_end_matches('/'))?);
        Self { node, tls, database, ..Self::default() }.with(login, query)
    }

    fn of_socket_url(text: &str) -> Result<Self, &'static str> {
        // A path may have an at sign too.
        let login = text.split_once("@/").filter(|_| !text.starts_with(['/', '.']));
        let (login, rest) =
            login.map_or(("", text), |(login, _)| (login, &text[login.len() + 1..]));
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        if !path.starts_with(['/', '.']) {
            return Err("a socket is written as unix:///PATH, with three slashes");
        }
        Self::of_socket(&percent_decode_str(path).decode_utf8_lossy()).with(login, query)
    }

    fn of_socket(path: &str) -> Self {
        let node = if is_socket_path(path) { path.to_owned() } else { format!("./{path}") };
        Self { node, ..Self::default() }
    }

    /// Adds what stands before the `@` and behind the `?` of a URL.
    fn with(mut self, login: &str, query: &str) -> Result<Self, &'static str> {
        let decode = |text: &str| (!text.is_empty()).then(|| percent_decode_str(text).collect());
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        (self.user, self.password) = (decode(user), decode(password));
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            match pair.split_once('=') {
                Some(("db", number)) => self.database = database(number)?,
                Some(("user" | "username", user)) => self.user = decode(user),
                Some(("pass" | "password", password)) => self.password = decode(password),
                Some(("protocol", _)) => {}
                // Another option may ask for protection that it would not get.
                _ => return Err("the query of an address may only have db, username and password"),
            }
        }
        Ok(self)
    }
}

const SCHEMES: &str = "the scheme of an address must be redis://, rediss:// or unix://";

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, tls, user, password, .. } = self;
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

/// Whether the [`node`](Address::node) of an address is the path of a Unix socket.
#[must_use]
pub fn is_socket_path(node: &str) -> bool {
    node.contains('/')
}

fn database(text: &str) -> Result<Option<u8>, &'static str> {
    let number = if text.is_empty() { Some(0) } else { text.parse().ok().filter(|it| *it < 16) };
    let number = number.ok_or("only a database from 0 to 15 may follow the port of an address")?;
    Ok((number > 0).then_some(number))
}

/// The `host:port` of a host, a port, or both.
fn node(place: &str, default_port: u16) -> Result<String, &'static str> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let is_six = |text: &str| text.parse::<Ipv6Addr>().is_ok();
    let (host, port) = match place.rsplit_once(':').filter(|_| !place.ends_with(']')) {
        Some((host, port)) if is_six(place) && !(is_six(host) && is_number(port)) => {
            return Ok(format!("[{place}]:{default_port}"));
        }
        Some(("", port)) => (HOST_DEFAULT, port.parse().ok()),
        Some((host, port)) => (host, port.parse().ok()),
        None if is_number(place) => (HOST_DEFAULT, place.parse().ok()),
        None => (place, Some(default_port)),
    };
    let port = port.filter(|it| *it > 0).ok_or("the port of an address must be from 1 to 65535")?;
    // A URL writes the zone of an IPv6 address behind `%25`.
    let host = host.replacen("%25", "%", 1);
    let is_sound = match host.starts_with('[') && host.ends_with(']') {
        true => host_of(&host).parse::<Ipv6Addr>().is_ok(),
        false => !host.is_empty() && !host.contains([':', '[', ']', ' ', '#']),
    };
    match is_sound {
        true => Ok(format!("{host}:{port}")),
        false => Err("an address needs a host, with an IPv6 address in brackets"),
    }
}

/// The name that the certificate of a node must have.
pub(crate) fn host_of(node: &str) -> &str {
    match node.strip_prefix('[') {
        _ if is_socket_path(node) => "localhost",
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
            let Address { node, tls, user, password, .. } = Address::parse(text).unwrap();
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
    fn every_form_that_is_not_ambiguous_names_a_node() {
        for (text, node) in [
            (" Host ", "Host:6379"),
            (":7001", "127.0.0.1:7001"),
            ("7001", "127.0.0.1:7001"),
            ("redis://:7001", "127.0.0.1:7001"),
            ("tcp://h:1?protocol=3", "h:1"),
            ("VALKEY://h/0/", "h:6379"),
            ("::1", "[::1]:6379"),
            ("2001:db8::7", "[2001:db8::7]:6379"),
            ("/run/w@1/w", "/run/w@1/w"),
            ("w.sock", "./w.sock"),
            ("unix:/run/w", "/run/w"),
            ("UNIX:///run/a%20b@/w", "/run/a b@/w"),
            ("redis+socket://./w", "./w"),
        ] {
            assert_eq!(Address::parse(text).map(|it| it.node), Ok(node.to_owned()), "{text}");
        }
    }

    #[test]
    fn a_socket_takes_a_login_and_a_database_as_in_redis_py() {
        let expected = Address::parse("redis://me:a%40@h/3").unwrap();
        assert_eq!(expected.database, Some(3));
        for text in ["unix://me:a@@/w?db=3", "unix:///w?username=me&password=a@&db=3"] {
            assert_eq!(Address::parse(text), Ok(Address { node: "/w".into(), ..expected.clone() }));
        }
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
            "redis://h/16",
            "redis://h/path",
            "redis:/h",
            "redis://h?ssl=true",
            "::1:6379",
            "h:",
            "",
            "unix://run/w.sock",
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
