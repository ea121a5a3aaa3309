//! The processor time of every data command on one node, against Valkey, at two sizes.
//!
//! `benches/sweep.txt` has the commands and their data.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use warlock_resp::encode_request;

use crate::reply::{ReplyKind, reply_text, scan_reply};
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::redis::Redis;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::{Context as _, Error, Result};

const ROWS: &str = include_str!("../../../sweep.txt");
/// Both servers pack a collection of the first size, and neither one of the second.
const SIZES: [u64; 2] = [100, 1000];
/// Commands in one measurement.
const PIPELINE: u64 = 100;
const RATIO_MAX: f64 = 3.0;
/// A wrong complexity shows as a factor of up to ten. Smaller ones come from caches and noise.
const GROWTH_MAX: f64 = 2.0;

/// Measures each command `rounds` times, and compares the lowest times.
pub fn measure(root: &Path, program: &Path, rounds: usize) -> Result<Vec<Bar>> {
    let mut options = WarlockOptions { nodes: 1, ..WarlockOptions::new(program.to_owned()) };
    options.environment.push(("WARLOCK_CLIENT_POLLING_US".to_owned(), "0".to_owned()));
    let (warlock, valkey) = (Warlock::start(root, &options)?, Redis::start_valkey(root)?);
    let systems = format!("{} / {}", warlock.description(), valkey.description());
    let node = &warlock.nodes()[0];
    let mut ours = Server::connect(node.client, node.pid())?;
    let mut theirs = Server::connect(valkey.address(), valkey.pid())?;
    let mut bars = Vec::new();
    for row in rows() {
        let own = ours.costs_us(&row, rounds)?;
        let other = theirs.knows(row.name())?.then(|| theirs.costs_us(&row, rounds)).transpose()?;
        bars.extend(row.bars(own, other).map(|bar| bar.on(&systems)));
    }
    Ok(bars)
}

/// One command with the data that it works on.
#[derive(Clone, Debug, Default)]
struct Row {
    section: &'static str,
    setup: Vec<&'static str>,
    command: &'static str,
    /// Each round needs fresh data.
    consumes: bool,
}

fn rows() -> Vec<Row> {
    let (mut rows, mut next) = (Vec::new(), Row::default());
    for line in ROWS.lines().filter(|line| !line.is_empty()) {
        match line.split_once(' ').unwrap_or_default() {
            ("#", _) => {}
            ("=", section) => next = Row { section, ..Row::default() },
            ("+", setup) => next.setup.push(setup),
            ("!", command) => rows.push(Row { command, consumes: true, ..next.clone() }),
            _ => rows.push(Row { command: line, ..next.clone() }),
        }
    }
    rows
}

impl Row {
    fn name(&self) -> &'static str {
        self.command.split(' ').next().unwrap_or_default()
    }

    /// A command that Valkey lacks is only compared with itself.
    fn bars(&self, own: [f64; 2], other: Option<[f64; 2]>) -> impl Iterator<Item = Bar> {
        let times = |[small, large]: [f64; 2]| format!("{small:.1} and {large:.1} us");
        let remark = format!("{}; Valkey: {}", times(own), other.map_or("none".to_owned(), times));
        let ratio = other.map(|other| (own[0] / other[0]).max(own[1] / other[1]));
        // A lead at the small size does not count as growth.
        let expected = |[small, large]: [f64; 2]| own[0].max(small) * (large / small).max(1.0);
        let growth = own[1] / other.map_or(own[0], expected);
        let growth_floor = other.map_or(Floor::None, |_| Floor::AtMost(GROWTH_MAX));
        let bar = |what: &str, floor, value| {
            let figure = format!("{}, {}: {what}", self.section, self.command);
            Bar::measured("sweep", figure, Unit::Times, floor, Spread::single(value))
                .remark(&remark)
        };
        let ratio = ratio.map(|ratio| bar("CPU", Floor::AtMost(RATIO_MAX), ratio));
        ratio.into_iter().chain([bar("growth", growth_floor, growth)])
    }
}

/// A connection, and the process that serves it.
struct Server {
    stream: TcpStream,
    pid: u32,
}

impl Server {
    fn connect(address: SocketAddr, pid: u32) -> Result<Self> {
        let stream = TcpStream::connect(address).context(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Self { stream, pid })
    }

    fn knows(&mut self, name: &str) -> Result<bool> {
        Ok(self.send(&format!("COMMAND INFO {name}"), 1, &[])? != b"*1\r\n$-1\r\n")
    }

    /// The processor time of one command, at each size.
    fn costs_us(&mut self, row: &Row, rounds: usize) -> Result<[f64; 2]> {
        let mut costs = [f64::INFINITY; 2];
        for (cost, size) in costs.iter_mut().zip(SIZES) {
            let mut payload = Vec::new();
            for round in 0..rounds {
                if round == 0 || row.consumes {
                    payload = self.prepare(row, size)?;
                }
                let before = self.cpu_ns()?;
                self.send(row.command, PIPELINE, &payload)?;
                // The time of a thread that has ended is lost.
                if let Some(spent @ 1..) = self.cpu_ns()?.checked_sub(before) {
                    *cost = cost.min(spent as f64 / 1000.0 / PIPELINE as f64);
                }
            }
        }
        Ok(costs)
    }

    /// Makes the data of a row. Returns the dump of the key `k`.
    fn prepare(&mut self, row: &Row, size: u64) -> Result<Vec<u8>> {
        self.send("FLUSHALL SYNC", 1, &[])?;
        for line in &row.setup {
            self.send(line, if line.contains('@') { size } else { 1 }, &[])?;
        }
        let reply = self.send("DUMP k", 1, &[])?;
        let body = reply.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        Ok(body.strip_suffix(b"\r\n").unwrap_or_default().to_vec())
    }

    /// Sends a line so many times in one pipeline. Returns the replies, unless one is an error.
    fn send(&mut self, line: &str, times: u64, payload: &[u8]) -> Result<Vec<u8>> {
        const END: &[u8] = b"+PONG\r\n";
        let mut requests = Vec::new();
        for number in 1..=times {
            let line = line.replace('@', &number.to_string());
            let words = line.split(' ').map(str::as_bytes);
            let words = Vec::from_iter(words.map(|it| if it == b"PAYLOAD" { payload } else { it }));
            encode_request(words.iter().copied(), &mut requests);
        }
        requests.extend_from_slice(b"*1\r\n$4\r\nPING\r\n");
        self.stream.write_all(&requests).context(line)?;
        let (mut replies, mut buffer) = (Vec::new(), vec![0; 256 * 1024]);
        while !replies.ends_with(END) {
            match self.stream.read(&mut buffer).context(line)? {
                0 => return Err(Error::new(format!("{line}: the server closed the connection"))),
                length => replies.extend_from_slice(&buffer[..length]),
            }
        }
        replies.truncate(replies.len() - END.len());
        let mut rest = &replies[..];
        while let Some(reply) = scan_reply(rest)? {
            if reply.kind == ReplyKind::Error {
                return Err(Error::new(format!("{line}: {}", reply_text(&rest[..reply.length]))));
            }
            rest = &rest[reply.length..];
        }
        Ok(replies)
    }

    /// The time that all threads have run. The ticks in `/proc/PID/stat` are too coarse.
    fn cpu_ns(&self) -> Result<u64> {
        // The kernel adds to it when a thread goes to sleep.
        thread::sleep(Duration::from_millis(1));
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid))?.flatten();
        let lines = threads.filter_map(|it| fs::read_to_string(it.path().join("schedstat")).ok());
        let sum = lines.filter_map(|line| line.split(' ').next()?.parse::<u64>().ok()).sum();
        Some(sum).filter(|sum| *sum > 0).ok_or_else(|| Error::new("the kernel has no schedstat"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_data_command_has_a_row() {
        let groups = "bitmap generic geo hash hyperloglog list set sorted-set stream string";
        let rows = rows();
        let missing = warlock_store::COMMANDS.iter().filter(|spec| {
            groups.split(' ').any(|group| group == spec.group.name())
                && matches!(spec.class, warlock_store::Class::Read | warlock_store::Class::Write)
                && !rows.iter().any(|row| row.name().eq_ignore_ascii_case(spec.name))
        });
        assert_eq!(Vec::from_iter(missing.map(|spec| spec.name)), [""; 0], "add them to sweep.txt");
    }
}
