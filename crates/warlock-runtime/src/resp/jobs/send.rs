//! Sends the commands of `MIGRATE` to its target. The error texts are those of Redis.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;
use warlock_node::api::jobs::{Report, SendJob};
use warlock_rdb::write::{Dialect, stream_for};
use warlock_resp::{Frames, encode_request};

use super::Line;
use crate::resp::limits::{READ_LENGTH, TARGET_LINE_MAX};

const NOT_CONNECTED: &str = "IOERR error or timeout connecting to the client";
const NOT_WRITTEN: &str = "IOERR error or timeout writing to target instance";
const NOT_READ: &str = "IOERR error or timeout reading to target instance";
const NOT_LOCAL: &str = "ERR this cluster requires TLS, and MIGRATE has none: use a TLS tunnel on \
                         a loopback address, or warlock-admin export";

const NOT_REMOTE: &str = "NOPERM this user may not write the keys in that database, so a target on \
                          this machine needs a login: add AUTH2";
const NO_VERSION: &str = "ERR a stream has a value that versions of Redis encode differently, \
                          and the target does not tell its version: allow its user INFO. No \
                          key was moved";

/// The place of the payload in `RESTORE`.
const PAYLOAD_AT: usize = 3;

/// Bytes of the target's reply to `INFO server`.
const INFO_LENGTH_MAX: u64 = 64 * 1024;

pub(super) fn run(job: SendJob, line: &Line) -> Report {
    let mut target = Target { line, confirmed: Vec::new(), refusal: None };
    let failure = target.exchange(&job).err().map(str::to_owned);
    let refusal = target.refusal.map(|it| format!("ERR Target instance replied with error: {it}"));
    Report::Sent { confirmed: target.confirmed, error: refusal.or(failure) }
}

/// What the target has replied.
struct Target<'a> {
    line: &'a Line,
    /// In the current round.
    confirmed: Vec<bool>,
    /// Its first error.
    refusal: Option<String>,
}

impl Target<'_> {
    fn exchange(&mut self, job: &SendJob) -> Result<(), &'static str> {
        let mut stream = BufReader::new(connect(job)?);
        let [greeting, keys] = &job.rounds;
        let greeted = self.round(&mut stream, greeting);
        self.confirmed.clear();
        greeted?;
        // The keys would otherwise go into database 0, or to something that is no server for them.
        if self.refusal.is_some() {
            return Ok(());
        }
        // Any dialect tells whether a payload depends on the target.
        if adapted(&keys.0, Dialect::default()).is_some()
            && let Some(commands) = adapted(&keys.0, dialect(&mut stream).ok_or(NO_VERSION)?)
        {
            return self.round(&mut stream, &(commands, keys.1));
        }
        self.round(&mut stream, keys)
    }

    fn round(
        &mut self,
        stream: &mut BufReader<TcpStream>,
        (commands, count): &(Vec<u8>, usize),
    ) -> Result<(), &'static str> {
        let written = commands.chunks(READ_LENGTH).try_for_each(|piece| {
            self.line.check()?;
            stream.get_mut().write_all(piece)
        });
        if let Err(error) = written {
            // A target that closes the connection may have said why.
            if error.kind() != io::ErrorKind::WouldBlock {
                let _lost = self.read_replies(stream, *count);
            }
            return Err(NOT_WRITTEN);
        }
        self.read_replies(stream, *count).map_err(|_| NOT_READ)
    }

    fn read_replies(&mut self, stream: &mut BufReader<TcpStream>, count: usize) -> io::Result<()> {
        for _ in 0..count {
            self.line.check()?;
            let mut reply = Vec::new();
            stream.by_ref().take(TARGET_LINE_MAX).read_until(b'\n', &mut reply)?;
            match reply.strip_suffix(b"\r\n") {
                Some(b"+OK") => self.confirmed.push(true),
                Some([b'-', text @ ..]) => {
                    self.confirmed.push(false);
                    let text = || String::from_utf8_lossy(text).replace('\r', " ");
                    self.refusal.get_or_insert_with(text);
                }
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
        Ok(())
    }
}

/// The commands for a target of this dialect, unless all targets take the same.
fn adapted(commands: &[u8], dialect: Dialect) -> Option<Vec<u8>> {
    let words = |command| {
        Frames::split(Frames::body(command))
            .map(|word| Frames::body(word).strip_suffix(b"\r\n").unwrap_or_default())
    };
    let payload = |command| stream_for(words(command).nth(PAYLOAD_AT)?, dialect);
    Frames::split(commands).find_map(payload)?;
    let mut all = Vec::new();
    for command in Frames::split(commands) {
        let (other, mut words) = (payload(command), Vec::from_iter(words(command)));
        if let Some(other) = &other {
            words[PAYLOAD_AT] = other;
        }
        encode_request(words.into_iter(), &mut all);
    }
    Some(all)
}

/// Asks the target for its version.
fn dialect(stream: &mut BufReader<TcpStream>) -> Option<Dialect> {
    stream.get_mut().write_all(b"*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n").ok()?;
    let (mut head, mut info) = (String::new(), Vec::new());
    stream.by_ref().take(TARGET_LINE_MAX).read_line(&mut head).ok()?;
    let length = head.strip_prefix('$')?.trim().parse().ok().filter(|it| *it <= INFO_LENGTH_MAX)?;
    stream.by_ref().take(2u64.saturating_add(length)).read_to_end(&mut info).ok()?;
    Dialect::of_server(&String::from_utf8_lossy(&info))
}

fn connect(job: &SendJob) -> Result<TcpStream, &'static str> {
    let timeout = Duration::from_nanos(job.timeout.nanos());
    let found = (&job.host[..], job.port).to_socket_addrs().map_err(|_| NOT_CONNECTED)?;
    let mut allowed =
        found.filter(|it| !job.is_local_only || it.ip().to_canonical().is_loopback()).peekable();
    allowed.peek().ok_or(NOT_LOCAL)?;
    let stream = allowed.find_map(|address| TcpStream::connect_timeout(&address, timeout).ok());
    let stream = stream.ok_or(NOT_CONNECTED)?;
    let is_local = || stream.local_addr().is_ok_and(|it| it.ip().to_canonical().is_loopback());
    if job.is_remote_only && is_local() {
        return Err(NOT_REMOTE);
    }
    let set_up = || -> io::Result<()> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        // Each command has its own connection, and a normal close would hold its port for a minute.
        Ok(set_socket_linger(&stream, Some(Duration::ZERO))?)
    };
    set_up().map_err(|_| NOT_CONNECTED)?;
    Ok(stream)
}
