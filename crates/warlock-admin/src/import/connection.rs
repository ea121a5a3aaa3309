//! A blocking RESP2 connection to the source or to a node. The import cannot share a connection: it
//! selects databases, and acts as a replica.

mod socket;
pub(super) mod stream;

use std::io::{self, Read, Write};
use std::str::FromStr;
use std::time::Duration;

use warlock_client::internal::Tls;
use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use self::socket::Socket;
use self::stream::Stream;
use super::limits::{READ_LENGTH, REPLY_TIMEOUT};

/// A connection in RESP2.
pub(crate) struct Connection {
    pub(super) stream: Stream,
    parser: ReplyParser,
    input: Vec<u8>,
    /// Bytes of the input that have been parsed.
    consumed: usize,
    chunk: Vec<u8>,
}

impl Connection {
    /// Connects; each later read and write may take `timeout`.
    pub(super) fn open(address: &str, tls: Option<&Tls>, timeout: Duration) -> io::Result<Self> {
        let socket = Socket::connect(address)?;
        socket.set_write_timeout(Some(timeout))?;
        // A server without TLS may wait for the rest of what it takes for a command.
        socket.set_read_timeout(Some(timeout.min(REPLY_TIMEOUT)))?;
        let stream = Stream::new(socket, address, tls)?;
        stream.socket.set_read_timeout(Some(timeout))?;
        let parser = ReplyParser::new(ReplyLimits::DEFAULT);
        Ok(Self { stream, parser, input: Vec::new(), consumed: 0, chunk: vec![0; READ_LENGTH] })
    }

    /// Sends one command, and returns its reply.
    pub(crate) fn call(&mut self, words: &[&[u8]]) -> io::Result<Value> {
        let sent = (&self.stream).write_all(&Requests::of(words).bytes);
        if sent.as_ref().is_err_and(is_timeout) {
            sent?;
        }
        // A server that has hung up may have said why.
        self.reply()
    }

    /// Sends all requests, and returns a reply for each.
    pub(crate) fn exchange(&mut self, requests: &Requests) -> io::Result<Vec<Value>> {
        (&self.stream).write_all(&requests.bytes)?;
        (0..requests.count).map(|_| self.reply()).collect()
    }

    fn reply(&mut self) -> io::Result<Value> {
        loop {
            let parsed = self.parser.parse(&self.input[self.consumed..]);
            if let Some((value, length)) = parsed.map_err(io::Error::other)? {
                self.consumed += length;
                return Ok(value);
            }
            self.input.drain(..std::mem::take(&mut self.consumed));
            match (&self.stream).read(&mut self.chunk) {
                Ok(0) => return Err(io::Error::other("the connection was closed")),
                Ok(length) => self.input.extend_from_slice(&self.chunk[..length]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if is_timeout(&error) => {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time"));
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Encoded commands.
#[derive(Default)]
pub(crate) struct Requests {
    bytes: Vec<u8>,
    count: usize,
}

impl Requests {
    pub(super) fn of(words: &[&[u8]]) -> Self {
        let mut requests = Self::default();
        requests.push(words);
        requests
    }

    pub(crate) fn push(&mut self, words: &[&[u8]]) {
        encode_request(words.iter().copied(), &mut self.bytes);
        self.count += 1;
    }

    /// Adds one command that is encoded already.
    pub(super) fn push_encoded(&mut self, command: &[u8]) {
        self.bytes.extend_from_slice(command);
        self.count += 1;
    }

    pub(super) fn append(&mut self, other: &Self) {
        self.bytes.extend_from_slice(&other.bytes);
        self.count += other.count;
    }

    pub(crate) fn select(&mut self, database: u64) {
        self.push(&[b"SELECT", database.to_string().as_bytes()]);
    }

    /// In bytes.
    pub(crate) const fn length(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) const fn count(&self) -> usize {
        self.count
    }
}

/// The bytes of a reply that is a string or an error; empty for any other reply.
pub(crate) fn bytes(value: &Value) -> &[u8] {
    if let Value::Simple(text) | Value::Error(text) = value {
        return text.as_bytes();
    }
    if let Value::Bulk(bytes) = value { bytes } else { &[] }
}

/// The elements of a reply that is an array; empty for any other reply.
pub(super) fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) = value { items } else { &[] }
}

/// The value of `name` in a reply of names and values.
pub(super) fn named<'a>(reply: &'a Value, name: &str) -> &'a [u8] {
    let pair =
        items(reply).as_chunks::<2>().0.iter().find(|pair| bytes(&pair[0]) == name.as_bytes());
    pair.map(|pair| bytes(&pair[1])).unwrap_or_default()
}

/// Parses a decimal number.
pub(super) fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
