//! Load on a server that speaks the Redis protocol.

use std::fmt::Write as _;
use std::net::SocketAddr;

use crate::closed_loop::{Answer, ClosedLoop, Protocol};
use crate::link::Access;
use crate::reply::{ReplyKind, ReplySpan, reply_text, scan_reply};
use crate::workload::{KEY_LENGTH, OperationSource, SCORE_LENGTH, Workload};
use crate::{Error, Result};

/// Connections to one such server, with a workload for it.
pub type RespLoad = ClosedLoop<Encoder>;

impl RespLoad {
    /// Connects all connections of `workload` to `address`.
    pub fn connect(address: SocketAddr, workload: &Workload) -> Result<Self> {
        Self::connect_with(address, workload, &Access::default())
    }

    /// The same with TLS or a login.
    pub fn connect_with(address: SocketAddr, workload: &Workload, access: &Access) -> Result<Self> {
        Self::open(address, workload, access, Encoder::new(workload))
    }
}

/// Writes operations as requests. All but keys and values is the same every time.
#[derive(Debug)]
pub struct Encoder {
    source: OperationSource,
    value_length: usize,
    read: Vec<Piece>,
    write: Vec<Piece>,
}

/// A part of a request.
#[derive(Debug)]
enum Piece {
    Fixed(Vec<u8>),
    Key,
    Value,
    Score,
}

impl Encoder {
    pub(crate) fn new(workload: &Workload) -> Self {
        let of = |usual: &[&str]| match workload.words.is_empty() {
            true => pieces(usual, workload.value_length),
            false => pieces(&workload.words, workload.value_length),
        };
        Self {
            source: OperationSource::new(workload),
            value_length: workload.value_length,
            read: of(&["GET", "KEY"]),
            write: of(&["SET", "KEY", "VALUE"]),
        }
    }
}

impl Protocol for Encoder {
    fn append_operation(&mut self, _connection: usize, out: &mut Vec<u8>) {
        let operation = self.source.next_operation();
        for piece in if operation.read { &self.read } else { &self.write } {
            match piece {
                Piece::Fixed(bytes) => out.extend_from_slice(bytes),
                Piece::Key => out.extend_from_slice(&operation.key),
                Piece::Value => self.source.append_value(self.value_length, out),
                Piece::Score => self.source.append_score(out),
            }
        }
    }

    fn scan(input: &[u8]) -> Result<Option<Answer>> {
        let Some(ReplySpan { kind, length }) = scan_reply(input)? else { return Ok(None) };
        if kind == ReplyKind::Error {
            return Err(Error::new(format!("the server says: {}", reply_text(&input[..length]))));
        }
        Ok(Some(Answer { length, is_miss: kind == ReplyKind::Null }))
    }
}

/// The request with these words. A word may end with `KEY`, or be `VALUE` or `SCORE`.
fn pieces(words: &[impl AsRef<str>], value_length: usize) -> Vec<Piece> {
    let (mut pieces, mut fixed) = (Vec::new(), format!("*{}\r\n", words.len()));
    for word in words.iter().map(AsRef::as_ref) {
        let (text, piece, length) = match (word, word.strip_suffix("KEY")) {
            ("VALUE", _) => ("", Some(Piece::Value), value_length),
            ("SCORE", _) => ("", Some(Piece::Score), SCORE_LENGTH),
            (_, Some(prefix)) => (prefix, Some(Piece::Key), prefix.len() + KEY_LENGTH),
            (word, None) => (word, None, word.len()),
        };
        let _ = write!(fixed, "${length}\r\n{text}");
        if let Some(piece) = piece {
            pieces.push(Piece::Fixed(std::mem::take(&mut fixed).into_bytes()));
            pieces.push(piece);
        }
        fixed.push_str("\r\n");
    }
    pieces.push(Piece::Fixed(fixed.into_bytes()));
    pieces
}
