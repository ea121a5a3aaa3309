//! Exchanges with a backing Redis. Each is a transaction that proves that no other client wrote.
//!
//! ```text
//! MULTI
//! SELECT 16, GET warlock:applied, INFO persistence      as the last exchange has left them?
//! the commands, with SELECT, HELLO and delimiters as they need
//! SELECT 16, SET warlock:applied slot, INFO persistence, the final delimiter
//! EXEC
//! ```
//!
//! `INFO` counts the changes that any client has made. The slot shows that the data was replaced,
//! which that count does not.

use std::io::{self, Read};
use std::ops::Range;

use smallvec::SmallVec;
use warlock_resp::{Frames, Protocol, decimal, encode_request};

use super::RedisConnection;
use super::delimiters::{Delimiter, MALFORMED_REPLY, has_one_reply, reply_in};
use crate::base::limits::DATABASES;

/// Commands for the backing Redis.
#[derive(Debug, Default)]
pub struct Exchange {
    bytes: Vec<u8>,
    /// All requests, including `SELECT`, `HELLO` and delimiters.
    requests: Vec<Part>,
    /// Which of these each command is.
    places: Vec<usize>,
    db: Option<usize>,
    protocol: Protocol,
    /// The slot that it belongs to, if it may change something.
    pub slot: Option<u64>,
}

/// One request of an exchange.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    /// A request with one reply, and its place in the bytes of the exchange.
    Simple(Range<usize>),
    /// A request that stands between two delimiters.
    Delimited(Range<usize>),
    Delimiter,
}

impl Exchange {
    /// Adds a command, and gives the index of its answer.
    pub fn push<'w>(
        &mut self,
        db: usize,
        protocol: Protocol,
        words: impl ExactSizeIterator<Item = &'w [u8]>,
    ) -> usize {
        if self.db.replace(db) != Some(db) {
            self.add(Part::Simple, &[b"SELECT", db.to_string().as_bytes()]);
        }
        self.speak(protocol);
        let words: SmallVec<[&[u8]; 8]> = words.collect();
        if has_one_reply(&words) {
            self.places.push(self.requests.len());
            self.add(Part::Simple, &words);
        } else {
            self.delimit();
            self.places.push(self.requests.len());
            self.add(Part::Delimited, &words);
            self.delimit();
        }
        self.places.len() - 1
    }

    /// The same for a command whose answer is an integer in any protocol.
    pub fn push_plain(&mut self, db: usize, words: &[&[u8]]) -> usize {
        self.push(db, self.protocol, words.iter().copied())
    }

    /// Asks how many changes the server has made; see [`Answers::count`].
    pub fn push_count(&mut self, db: usize) -> usize {
        self.push_plain(db, &[b"INFO", b"persistence"])
    }

    /// The number of commands.
    pub const fn len(&self) -> usize {
        self.places.len()
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    fn speak(&mut self, protocol: Protocol) {
        if std::mem::replace(&mut self.protocol, protocol) != protocol {
            let version: &[u8] = if protocol == Protocol::Resp2 { b"2" } else { b"3" };
            self.add(Part::Simple, &[b"HELLO", version]);
        }
    }

    fn add(&mut self, part: fn(Range<usize>) -> Part, words: &[&[u8]]) {
        let start = self.bytes.len();
        encode_request(words.iter().copied(), &mut self.bytes);
        self.requests.push(part(start..self.bytes.len()));
    }

    fn delimit(&mut self) {
        if self.requests.last() != Some(&Part::Delimiter) {
            self.requests.push(Part::Delimiter);
        }
    }

    /// The number of requests before `EXEC`, from `MULTI` to the final delimiter.
    const fn queued(&self) -> usize {
        1 + AROUND + self.requests.len() + AROUND + 1
    }

    /// All of it as it is sent, with a `PING` for each request that was refused.
    fn encode(&self, refused: &[Refusal], [inner, last]: &[Delimiter; 2]) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes.len() + 512);
        encode(&["MULTI", SELECT_OWN, GET_SLOT, COUNT_CHANGES], &mut out);
        let mut refused = refused.iter().map(|refusal| refusal.place).peekable();
        for (place, part) in self.requests.iter().enumerate() {
            match part {
                _ if refused.next_if_eq(&place).is_some() => encode(&["PING"], &mut out),
                Part::Simple(span) | Part::Delimited(span) => {
                    out.extend_from_slice(&self.bytes[span.clone()]);
                }
                Part::Delimiter => out.extend_from_slice(&inner.request),
            }
        }
        let set = self.slot.map(|slot| format!("SET warlock:applied {slot}"));
        encode(&[SELECT_OWN, set.as_deref().unwrap_or("PING"), COUNT_CHANGES], &mut out);
        out.extend_from_slice(&last.request);
        encode(&["EXEC"], &mut out);
        out
    }

    /// Where each request of the transaction has its reply, if that of `EXEC` begins at `start`.
    /// The span is empty for a request without a valid reply. `None` if the output does not match
    /// the requests.
    fn locate_replies(
        &self,
        bytes: &[u8],
        start: usize,
        [inner, last]: &[Delimiter; 2],
    ) -> Option<Vec<Range<usize>>> {
        let around = [const { Part::Simple(0..0) }; AROUND];
        let mut rest = Frames::body(&bytes[start..]);
        let mut spans = Vec::with_capacity(self.queued());
        for part in around.iter().chain(&self.requests).chain(&around) {
            let length = match part {
                Part::Simple(_) => Frames::split(rest).next()?.len(),
                Part::Delimited(_) => inner.find(rest)?,
                Part::Delimiter => rest.starts_with(&inner.echo).then_some(inner.echo.len())?,
            };
            let reply = match part {
                Part::Delimited(_) => reply_in(&rest[..length]).unwrap_or_default(),
                Part::Simple(_) | Part::Delimiter => 0..length,
            };
            let offset = bytes.len() - rest.len();
            spans.push(offset + reply.start..offset + reply.end);
            rest = &rest[length..];
        }
        (rest == last.echo).then_some(spans)
    }
}

/// What a backing Redis has replied to the commands of an exchange.
#[derive(Debug, Default)]
pub struct Answers {
    bytes: Vec<u8>,
    spans: Vec<Range<usize>>,
}

impl Answers {
    pub fn get(&self, index: usize) -> &[u8] {
        let reply = &self.bytes[self.spans[index].clone()];
        if reply.is_empty() { MALFORMED_REPLY } else { reply }
    }

    /// The answer to [`Exchange::push_count`].
    pub fn count(&self, index: usize) -> Option<u64> {
        field(Frames::body(self.get(index)), CHANGES)
    }

    /// The answer, if it is an integer.
    pub fn integer(&self, index: usize) -> Option<i64> {
        integer(self.get(index))
    }
}

/// The number in a reply, if that is an integer.
pub fn integer(reply: &[u8]) -> Option<i64> {
    decimal::parse(reply.strip_prefix(b":")?.trim_ascii_end())
}

/// The one connection with a backing Redis.
#[derive(Debug)]
pub(super) struct Line {
    server: Box<dyn RedisConnection>,
    /// The applied slot and the count of changes as the last exchange has left them; `None` if the
    /// data was just replaced.
    left: Option<[Option<u64>; 2]>,
    /// The delimiter between requests, and the final one.
    delimiters: [Delimiter; 2],
}

impl Line {
    pub(super) fn new(server: Box<dyn RedisConnection>, run_id: &[u8]) -> Self {
        let delimiters = [1, 2].map(|number| Delimiter::new(run_id, number));
        Self { server, left: None, delimiters }
    }

    pub(super) fn empty(&mut self) -> io::Result<()> {
        let mut exchange = Exchange { slot: Some(0), ..Exchange::default() };
        exchange.push_plain(0, &[b"FLUSHALL"]);
        self.left = None;
        self.transact(exchange).map(drop)
    }

    pub(super) fn load(&mut self, rdb: &[Vec<u8>]) -> io::Result<()> {
        self.server.load(rdb)?;
        self.left = None;
        self.transact(Exchange::default())?;
        let mut request = Vec::new();
        encode(&["REPLICAOF NO ONE"], &mut request);
        let reply = self.server.ask(&request, 1)?;
        if reply.starts_with(b"+") { Ok(()) } else { Err(unexpected(&reply)) }
    }

    /// The outer error is one of the line, the inner only of this snapshot.
    pub(super) fn save(&mut self) -> io::Result<io::Result<Box<dyn Read + Send>>> {
        let rdb = self.server.save();
        // What others have written before it began would become the state.
        self.transact(Exchange::default()).map(|_| rdb)
    }

    pub(super) fn transact(&mut self, mut exchange: Exchange) -> io::Result<Answers> {
        exchange.speak(Protocol::Resp2);
        let queued = exchange.queued();
        let mut bytes = self.send(&exchange, &[])?;
        // One command that is refused at once keeps all from being executed.
        let (refused, mut start) = refusals(&bytes, queued, &exchange.places)?;
        if !refused.is_empty() {
            bytes = self.send(&exchange, &refused)?;
            start = refusals(&bytes, queued, &[])?.1;
        }
        let spans = exchange.locate_replies(&bytes, start, &self.delimiters);
        let mut spans = spans.ok_or_else(|| unexpected(&bytes[start..]))?;
        let number = |index: usize, name| field(Frames::body(&bytes[spans[index].clone()]), name);
        let found = [number(1, ""), number(2, CHANGES)];
        let left = [exchange.slot.or(found[0]), number(spans.len() - 1, CHANGES)];
        self.compare(found, left)?;
        for Refusal { place, error } in refused {
            spans[AROUND + place] = bytes.len()..bytes.len() + error.len();
            bytes.extend(error);
        }
        let spans = exchange.places.iter().map(|place| spans[AROUND + place].clone()).collect();
        Ok(Answers { bytes, spans })
    }

    /// Sends the transaction, and returns all that the server writes in response.
    fn send(&mut self, exchange: &Exchange, refused: &[Refusal]) -> io::Result<Vec<u8>> {
        let requests = exchange.encode(refused, &self.delimiters);
        let [_, last] = &self.delimiters;
        let mut queued = Frames::new(exchange.queued());
        let mut is_complete = |output: &[u8]| last.ends(&mut queued, output);
        self.server.ask_until(&requests, exchange.queued() + 1, &mut is_complete)
    }

    fn compare(&mut self, found: [Option<u64>; 2], left: [Option<u64>; 2]) -> io::Result<()> {
        let trouble = match self.left.replace(left) {
            _ if left[1].is_none() => "INFO of the backing Redis has no count of changes",
            Some([slot, _]) if slot != found[0] => "the backing Redis was emptied or reloaded",
            Some([_, changes]) if changes != found[1] => {
                "another client has written to the backing Redis, or has made it save"
            }
            Some(_) | None => return Ok(()),
        };
        Err(io::Error::other(trouble))
    }
}

/// A request that was not taken into the transaction.
struct Refusal {
    place: usize,
    error: Vec<u8>,
}

/// Those among the first so many replies, and where these end. Commands stand at `places`.
fn refusals(bytes: &[u8], queued: usize, places: &[usize]) -> io::Result<(Vec<Refusal>, usize)> {
    let (mut refused, mut end) = (Vec::new(), 0);
    for (index, reply) in Frames::split(bytes).take(queued).enumerate() {
        end += reply.len();
        if reply.starts_with(b"+") {
            continue;
        }
        // Other errors are about the state of this server, and its peers would not give them.
        let place = index.checked_sub(1 + AROUND).filter(|_| reply.starts_with(b"-ERR "));
        let place = place.filter(|place| places.binary_search(place).is_ok());
        refused.push(Refusal {
            place: place.ok_or_else(|| unexpected(reply))?,
            error: reply.to_vec(),
        });
    }
    Ok((refused, end))
}

/// The number behind `name` at the start of a line.
pub(super) fn field(text: &[u8], name: &str) -> Option<u64> {
    let mut lines = text.split(|byte| *byte == b'\n');
    let rest = lines.find_map(|line| line.strip_prefix(name.as_bytes()))?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    decimal::parse(&rest[..digits]).map(i64::unsigned_abs)
}

/// Appends requests whose words are parted by spaces.
pub fn encode(lines: &[&str], out: &mut Vec<u8>) {
    for line in lines {
        encode_request(line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter(), out);
    }
}

pub fn unexpected(reply: &[u8]) -> io::Error {
    let shown = reply[..reply.len().min(200)].trim_ascii_end().escape_ascii();
    io::Error::other(format!("unexpected reply from the backing Redis: {shown}"))
}

/// Requests before the commands of a transaction, and behind them.
const AROUND: usize = 3;

const SELECT_OWN: &str = "SELECT 16";
const _: () = assert!(DATABASES == 16, "no client can select it");
const GET_SLOT: &str = "GET warlock:applied";
const COUNT_CHANGES: &str = "INFO persistence";
const CHANGES: &str = "rdb_changes_since_last_save:";
