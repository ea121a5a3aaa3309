//! Sends the commands of `MIGRATE` to its target. The error texts are those of Redis.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;
use warlock_node::api::errands::{Report, SendErrand};

use super::Line;
use crate::resp::limits::{READ_LENGTH, TARGET_LINE_MAX};

const NOT_CONNECTED: &str = "IOERR error or timeout connecting to the client";
const NOT_WRITTEN: &str = "IOERR error or timeout writing to target instance";
const NOT_READ: &str = "IOERR error or timeout reading to target instance";
const NOT_LOCAL: &str = "ERR this cluster requires TLS, and MIGRATE has none: use a TLS tunnel on \
                         a loopback address, or warlock-admin export";

pub(super) fn run(errand: SendErrand, line: &Line) -> Report {
    let mut target = Target { line, confirmed: Vec::new(), refusal: None };
    let failure = target.exchange(&errand).err().map(str::to_owned);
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
    fn exchange(&mut self, errand: &SendErrand) -> Result<(), &'static str> {
        let mut stream = BufReader::new(connect(errand)?);
        let [greeting, keys] = &errand.rounds;
        let greeted = self.round(&mut stream, greeting);
        self.confirmed.clear();
        greeted?;
        // The keys would otherwise go into database 0, or to something that is no server for them.
        if self.refusal.is_some() { Ok(()) } else { self.round(&mut stream, keys) }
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

fn connect(errand: &SendErrand) -> Result<TcpStream, &'static str> {
    let timeout = Duration::from_nanos(errand.timeout.nanos());
    let found = (&errand.host[..], errand.port).to_socket_addrs().map_err(|_| NOT_CONNECTED)?;
    let mut allowed =
        found.filter(|it| !errand.is_local_only || it.ip().to_canonical().is_loopback()).peekable();
    allowed.peek().ok_or(NOT_LOCAL)?;
    let stream = allowed.find_map(|address| TcpStream::connect_timeout(&address, timeout).ok());
    let stream = stream.ok_or(NOT_CONNECTED)?;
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
