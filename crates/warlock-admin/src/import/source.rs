//! The connection to a running Redis: its URL, authentication, and the replication handshake.

pub(super) mod scan;
mod sentinel;
pub(super) mod servers;
mod shards;
pub(super) mod users;

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use warlock_client::internal::{Address, Tls, is_socket_path};
use warlock_client::{ConnectFailure, Credentials};
use warlock_errors::ErrorCode;
use warlock_resp::Value;

use self::sentinel::is_sentinel;
use super::connection::stream::Stream;
use super::connection::{Connection, Requests, bytes};
use super::endpoint::Endpoint;
use super::files::is_standard_input;
use super::limits::{PAUSE, READ_LENGTH, SOURCE_TIMEOUT};
use crate::cluster::login::unusable;
use crate::output::failure::Failure;

/// What a server is to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Target,
}

impl Side {
    const fn noun(self) -> &'static str {
        if matches!(self, Self::Source) { "source" } else { "target" }
    }
}

/// The source of an import, or the target of an export. It holds a password, and so has no `Debug`.
pub(crate) struct Source {
    pub(crate) address: String,
    /// Holds also for every server that this one names.
    tls: Option<Tls>,
    user: Vec<u8>,
    password: Option<Vec<u8>>,
    /// The password from the environment. A Sentinel in the URL may have another than its master.
    master_password: Option<Vec<u8>>,
    /// A Sentinel has named it, so the password may be that of the Sentinel alone.
    may_be_open: bool,
    /// It is in a Redis Cluster, whose replicas redirect reads unless they get `READONLY`.
    reads_as_replica: bool,
    /// Its master, if it is a replica in a Redis Cluster and that can be reached.
    master: Option<Box<Self>>,
    side: Side,
    timeout: Duration,
    connection: Option<Connection>,
}

/// The source's answer to `PSYNC`.
pub(super) enum Replication {
    /// A copy of everything follows, and then the writes behind this offset.
    Granted { stream: Box<Stream>, offset: u64 },
    /// The source's error reply.
    Refused(String),
}

impl Source {
    /// Reads an [`Address`]. No error repeats any of it. A CA or a certificate in `trust` turns TLS
    /// on, as `rediss://` does.
    pub(crate) fn at(
        url: &str,
        trust: &Credentials,
        password: Option<Vec<u8>>,
        (side, timeout): (Side, Duration),
    ) -> Result<Self, Failure> {
        let wrong = |what: &str, next| Failure {
            code: ErrorCode::InvalidUsage,
            message: format!("the address of the {} {what}", side.noun()),
            next,
        };
        let form = "Write it as redis://HOST:PORT or redis://USER:PASSWORD@HOST:PORT.";
        // A socket may be named by a relative path that looks like a host.
        let path = Path::new(".").join(url);
        let parsed = Address::parse(path.to_str().filter(|_| path.exists()).unwrap_or(url));
        let parsed = parsed.map_err(|why| wrong(&format!("is not understood: {why}"), form))?;
        let Address { node: address, tls, mut user, password: mut written, database } = parsed;
        if database.is_some() {
            let next = "End it after the port: all databases are copied.";
            return Err(wrong("names a database", next));
        }
        // As for redis-cli, a login without a colon is the password.
        let login = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
        if written.is_none() && login.is_some_and(|(login, _)| !login.contains(':')) {
            written = user.take();
        }
        let has_tls = tls || *trust != Credentials::default();
        let own = written.or_else(|| password.clone());
        Ok(Self {
            address,
            tls: has_tls.then(|| Tls::new(trust)).transpose().map_err(unusable)?,
            user: user.unwrap_or_default(),
            password: own,
            master_password: password,
            may_be_open: false,
            reads_as_replica: false,
            master: None,
            side,
            timeout,
            connection: None,
        })
    }

    /// Another node of its Redis Cluster.
    fn peer_at(&self, address: &str) -> Self {
        Self {
            address: address.to_owned(),
            tls: self.tls.clone(),
            user: self.user.clone(),
            password: self.password.clone(),
            master_password: None,
            master: None,
            connection: None,
            ..*self
        }
    }

    /// The master of this Sentinel.
    fn master_at(&self, address: &str) -> Self {
        let password = self.master_password.clone().or_else(|| self.password.clone());
        Self { password, may_be_open: true, ..self.peer_at(address) }
    }

    fn read_as_replica(&mut self) {
        (self.reads_as_replica, self.connection) = (true, None);
    }

    /// Asks for a copy, on a connection of its own, and for the writes behind it if `follows`.
    pub(super) fn replicate(&self, follows: bool) -> Result<Replication, Failure> {
        let mut connection = self.connect()?;
        let mut greeting = Requests::of(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"]);
        // Valkey gives no copy with fields that expire to a replica that it takes for an older one.
        greeting.push(&[b"REPLCONF", b"version", b"9.0.0"]);
        if !follows {
            greeting.push(&[b"REPLCONF", b"rdb-only", b"1"]);
        }
        // A source may reject these options without harm.
        let answer = connection.exchange(&greeting).and_then(|_| {
            connection.stream.socket.set_read_timeout(Some(SOURCE_TIMEOUT))?;
            (&connection.stream).write_all(b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n")?;
            line(&mut &connection.stream)
        });
        // A proxy may hang up on what it does not know.
        let answer = answer.unwrap_or_else(|error| error.to_string());
        let granted = answer.strip_prefix("+FULLRESYNC ");
        Ok(match granted.and_then(|rest| rest.split(' ').nth(1)?.parse::<i64>().ok()) {
            Some(offset @ 0..) => Replication::Granted {
                stream: Box::new(connection.stream),
                offset: offset.cast_unsigned(),
            },
            _ => Replication::Refused(answer.trim_start_matches('-').to_owned()),
        })
    }

    /// Waits until a replica has what its master has now. Says whether the source is known to.
    pub(super) fn catch_up(&mut self) -> Result<bool, Failure> {
        if self.master.is_none() {
            return Ok(!self.info("replication")?.contains(&("role".into(), "slave".into())));
        }
        let (goal, began) = (self.offset()?, Instant::now());
        while self.own_offset()? < goal {
            if began.elapsed() >= SOURCE_TIMEOUT {
                let message = format!("{} is a replica that lags behind its master", self.address);
                return Err(super::unfit(message, "Name a master of the Redis Cluster."));
            }
            thread::sleep(PAUSE);
        }
        Ok(true)
    }

    /// The replication offset of the last write: that of its master, if it is known.
    pub(super) fn offset(&mut self) -> Result<u64, Failure> {
        match &mut self.master {
            Some(master) => master.own_offset(),
            None => self.own_offset(),
        }
    }

    fn own_offset(&mut self) -> Result<u64, Failure> {
        let info = self.info("replication")?;
        let field = info.iter().find(|(name, _)| name == "master_repl_offset");
        let offset = field.and_then(|(_, value)| value.parse().ok());
        offset.ok_or_else(|| super::refusal("INFO", "it names no master_repl_offset"))
    }

    pub(crate) fn connect(&self) -> Result<Connection, Failure> {
        let mut connection = Connection::open(&self.address, self.tls.as_ref(), self.timeout)
            .map_err(|error| self.lost(&error))?;
        let reply = match &self.password {
            Some(password) if self.user.is_empty() => connection.call(&[b"AUTH", password]),
            Some(password) => connection.call(&[b"AUTH", &self.user, password]),
            None => connection.call(&[b"PING"]),
        };
        let reply = reply.map_err(|error| self.lost(&error))?;
        // The text of a refusal may quote the password.
        let message = match (&reply, &self.password) {
            (Value::Error(_), Some(_)) if !self.is_open(&mut connection) => {
                "does not accept this user and password"
            }
            _ if bytes(&reply).starts_with(b"NOAUTH") => "wants a password",
            _ => {
                if self.reads_as_replica {
                    // If this is refused and matters, the first read says so.
                    connection.call(&[b"READONLY"]).map_err(|error| self.lost(&error))?;
                }
                return Ok(connection);
            }
        };
        Err(Failure {
            code: if self.side == Side::Source {
                ErrorCode::ImportFailed
            } else {
                ErrorCode::CannotConnect
            },
            message: format!("{} {message}", self.address),
            next: "Write redis://USER:PASSWORD@HOST:PORT, or put the password into REDISCLI_AUTH.",
        })
    }

    /// Whether it needs no password, and is a Sentinel or the master of one: often only one of the
    /// two has a password.
    fn is_open(&self, connection: &mut Connection) -> bool {
        let info = connection.call(&[b"INFO", b"server"]).unwrap_or(Value::Null);
        is_sentinel(&info) || (self.may_be_open && matches!(info, Value::Bulk(_)))
    }

    pub(crate) fn lost(&self, error: &io::Error) -> Failure {
        let failure = ConnectFailure { address: self.address.clone(), reason: Tls::reason(error) };
        let (code, next) = match &failure {
            it if it.is_certificate() && self.side == Side::Target => (
                ErrorCode::CertificateRefused,
                "Pass the target's CA with --target-ca, use an address that its certificate \
                 names, and pass --target-cert and --target-key if it wants a client certificate.",
            ),
            it if it.is_certificate() => (
                ErrorCode::CertificateRefused,
                "Pass the source's CA with --source-ca, use an address that its certificate \
                 names, and pass --source-cert and --source-key if it wants a client certificate.",
            ),
            it if it.is_tls() => {
                (ErrorCode::TlsUnavailable, "Name the server's TLS port, or use redis://.")
            }
            _ => (
                ErrorCode::CannotConnect,
                "Check that Redis runs there, and that this machine may connect. A port with TLS \
                 needs rediss://, and a port without it redis://.",
            ),
        };
        let ConnectFailure { address, reason } = failure;
        Failure {
            code,
            message: format!("cannot reach the {} {address}: {reason}", self.side.noun()),
            next,
        }
    }
}

impl Endpoint for Source {
    fn exchange(&mut self, requests: &Requests) -> Result<Vec<Value>, Failure> {
        // A server may have closed a connection that was idle.
        if let Some(Ok(replies)) =
            self.connection.as_mut().map(|connection| connection.exchange(requests))
        {
            return Ok(replies);
        }
        self.connection = None;
        let mut connection = self.connect()?;
        let replies = connection.exchange(requests).map_err(|error| self.lost(&error))?;
        self.connection = Some(connection);
        Ok(replies)
    }
}

/// Whether `source` is an address and no file. A bare host name counts as a file that is missing.
pub(super) fn names_server(source: &str) -> bool {
    match fs::metadata(source) {
        // Some programs give their children a socket for a pipe.
        Ok(found) => found.file_type().is_socket() && !is_standard_input(source),
        Err(_) if source.contains("://") || source.starts_with("unix:/") => true,
        Err(_) => {
            let is_host =
                source.eq_ignore_ascii_case("localhost") || source.parse::<IpAddr>().is_ok();
            let parsed = Address::parse(source);
            (is_host || source.contains(':')) && parsed.is_ok_and(|it| !is_socket_path(&it.node))
        }
    }
}

/// The address of a server that another one names.
fn address(host: &str, port: &str) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The next line that is not empty, and not a byte behind it. A source that prepares its copy sends
/// empty ones as a sign of life.
pub(super) fn line(input: &mut impl Read) -> io::Result<String> {
    let (mut line, mut byte) = (Vec::new(), [0]);
    while line.len() <= READ_LENGTH {
        input.read_exact(&mut byte)?;
        match byte {
            [b'\n'] if !line.is_empty() => return Ok(String::from_utf8_lossy(&line).into_owned()),
            [b'\n' | b'\r'] => {}
            [other] => line.push(other),
        }
    }
    Err(io::Error::other("a line does not end"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Credentials, Side, Source, names_server};

    #[test]
    fn addresses_name_user_and_password() {
        let read = |url| {
            let source = Source::at(
                url,
                &Credentials::default(),
                Some(b"other".to_vec()),
                (Side::Source, Duration::ZERO),
            )
            .unwrap();
            let login = [source.user, source.password.unwrap()].join(&b' ');
            format!("{} {}", source.address, login.escape_ascii())
        };
        assert_eq!(read("redis://host"), "host:6379  other");
        assert_eq!(read("redis://:a@b/c@host:1/"), "host:1  a@b/c");
        assert_eq!(read("valkey://me:%40%:%2@[::1]"), "[::1]:6379 me @%:%2");
        assert_eq!(read("redis://me:@host:2"), "host:2 me other");
        assert_eq!(read("REDIS://secret@host/0"), "host:6379  secret");
        assert_eq!(read("unix://me:secret@/run/redis.sock"), "/run/redis.sock me secret");
    }

    #[test]
    fn an_address_is_told_from_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let [socket, file] = ["redis", "at-12:30"].map(|name| directory.path().join(name));
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        std::fs::write(&file, "").unwrap();
        for server in ["old:6379", ":6379", "localhost", "[::1]", socket.to_str().unwrap()] {
            assert!(names_server(server), "{server}");
        }
        for name in ["-", "dump.rdb", "old", "a/b:1", "dump-12:30.rdb", file.to_str().unwrap()] {
            assert!(!names_server(name), "{name}");
        }
    }

    #[test]
    fn complaints_never_repeat_a_password() {
        for url in
            ["rediss://:secret@h:0", "x://:secret@h", "redis://:secret@h/3", "redis://:secret"]
        {
            let failure =
                Source::at(url, &Credentials::default(), None, (Side::Source, Duration::ZERO))
                    .err()
                    .unwrap();
            assert!(!format!("{failure:?}").contains("secret"), "{failure:?}");
        }
    }
}
