//! The client's half of reading: replies out of a growing buffer.
//!
//! `redis-protocol` decodes doubles, booleans and big numbers. Its decoder of aggregates recurses
//! without a limit, starts again after each read, reverses maps and refuses some keys.

use alloc::string::String;
use alloc::vec::Vec;
use core::mem::take;

use redis_protocol::resp3::decode::complete::decode_range;
use redis_protocol::resp3::types::RangeFrame;

use crate::decimal;
use crate::error::ProtocolError;
use crate::frames::Body;
use crate::limits::ReplyLimits;
use crate::value::Value;

/// Finds replies of either protocol version in the bytes of one connection.
///
/// Resumable: it keeps the values of an incomplete reply, so that each byte is looked at once
/// however the network cuts the stream. It does not recurse, and takes no memory for what the
/// server merely announces. Attributes are checked and dropped. Streamed types are refused.
///
/// A connection is read either with [`parse`](Self::parse) or with [`consume`](Self::consume).
#[derive(Debug)]
pub struct ReplyParser {
    limits: ReplyLimits,
    /// Bytes at the start of the input that are understood.
    position: usize,
    /// Bytes of the incomplete reply that were consumed, and are no longer in the input.
    consumed: usize,
    /// Bytes after `position` that are known to hold no line end.
    scanned: usize,
    /// Values of the incomplete reply, announced ones included.
    values: usize,
    /// Aggregates that are not complete, the outermost first.
    open: Vec<Aggregate>,
    /// Length and kind of the string that starts at `position`, once they were read.
    string: Option<(StringKind, usize)>,
    /// The part of that string that was consumed.
    partial: Vec<u8>,
    /// The rest of a reply that is being skipped.
    skipped: Option<Skip>,
    /// After an error nobody knows where the next reply starts.
    failed: Option<ProtocolError>,
}

/// A reply that [`ReplyParser::consume`] has reached the end of.
#[derive(Debug, PartialEq)]
pub enum Consumed {
    /// The reply, and about the memory that it takes, in bytes.
    Value(Value, usize),
    /// The reply was past a limit.
    Skipped {
        /// Whether the reply was a push, which answers no request.
        is_push: bool,
    },
}

impl ReplyParser {
    /// A parser at the start of a connection.
    #[must_use]
    pub fn new(limits: ReplyLimits) -> Self {
        Self {
            limits: limits.clamped(),
            position: 0,
            consumed: 0,
            scanned: 0,
            values: 0,
            open: Vec::new(),
            string: None,
            partial: Vec::new(),
            skipped: None,
            failed: None,
        }
    }

    /// Looks for the next reply at the start of `input`, and returns it with its length in bytes.
    /// `None`: it does not end within the input.
    ///
    /// `input` is every byte of the connection that was not consumed yet: it only grows until a
    /// reply is returned, and then loses the bytes of that reply at its front.
    ///
    /// # Errors
    /// The bytes are not the protocol, or past a limit. From then on every call gives the same
    /// error.
    pub fn parse(&mut self, input: &[u8]) -> Result<Option<(Value, usize)>, ProtocolError> {
        self.failed.map_or(Ok(()), Err)?;
        let value = self.advance(input, &mut |_| true).map_err(|error| self.fail(error))?;
        Ok(value.map(|value| (value, self.end_reply())))
    }

    /// Continues parsing `input`. Returns the number of bytes that the caller must remove from the
    /// front of the input, and the reply if it ends with them. The input therefore stays short.
    ///
    /// The parser calls `may_take` with the total bytes of memory that the reply needs, and then
    /// allocates the memory of a string at once. It skips a reply that is refused or is past a
    /// limit, so that the replies behind it can still be read.
    ///
    /// # Errors
    /// The bytes are not the protocol, or a line is past its limit. From then on every call gives
    /// the same error.
    pub fn consume(
        &mut self,
        input: &[u8],
        mut may_take: impl FnMut(usize) -> bool,
    ) -> Result<(usize, Option<Consumed>), ProtocolError> {
        self.failed.map_or(Ok(()), Err)?;
        let reply = self.advance_or_skip(input, &mut may_take).map_err(|it| self.fail(it))?;
        if reply.is_some() {
            return Ok((self.end_reply(), reply));
        }
        if let Some((_, length)) = self.string {
            let (rest, missing) = (&input[self.position..], length - self.partial.len());
            let part = &rest[..missing.min(rest.len())];
            self.partial.reserve_exact(missing);
            self.partial.extend_from_slice(part);
            self.position += part.len();
        }
        self.consumed = self.consumed.saturating_add(self.position);
        Ok((take(&mut self.position), None))
    }

    /// The bytes of the present string that have not been consumed, which a read can expect.
    #[must_use]
    pub const fn expected(&self) -> usize {
        match (&self.skipped, self.string) {
            (Some(skip), _) => skip.bytes,
            (None, Some((_, length))) => length - self.partial.len(),
            (None, None) => 0,
        }
    }

    /// Prepares for the next reply, and returns where this one ends in the input.
    fn end_reply(&mut self) -> usize {
        (self.consumed, self.values) = (0, 0);
        take(&mut self.position)
    }

    fn fail(&mut self, error: ProtocolError) -> ProtocolError {
        *self = Self { failed: Some(error), ..Self::new(self.limits) };
        error
    }

    /// The memory of the reply with `more` bytes: its bytes, and a [`Value`] for each value.
    const fn memory(&self, more: usize) -> usize {
        let values = self.values.saturating_add(1).saturating_mul(size_of::<Value>());
        (self.consumed + self.position).saturating_add(more).saturating_add(values)
    }

    fn advance_or_skip(
        &mut self,
        input: &[u8],
        may_take: &mut impl FnMut(usize) -> bool,
    ) -> Result<Option<Consumed>, ProtocolError> {
        use ProtocolError::{ReplyTooDeep, ReplyTooLong, ReplyTooManyValues};
        let skip = match self.skipped.take() {
            Some(skip) => skip,
            None => match self.advance(input, may_take) {
                Ok(value) => return Ok(value.map(|it| Consumed::Value(it, self.memory(0)))),
                Err(ReplyTooLong | ReplyTooDeep | ReplyTooManyValues) => self.begin_skip(input),
                Err(error) => return Err(error),
            },
        };
        self.skip(input, skip)
    }

    fn advance(
        &mut self,
        input: &[u8],
        may_take: &mut impl FnMut(usize) -> bool,
    ) -> Result<Option<Value>, ProtocolError> {
        loop {
            let value = match self.read_item(input, may_take)? {
                Item::Incomplete => return Ok(None),
                Item::Opened => continue,
                Item::Value(value) => value,
            };
            if let Some(reply) = self.insert(value) {
                return Ok(Some(reply));
            }
        }
    }

    /// Puts a complete value where it belongs. Returns the reply if that completes it.
    fn insert(&mut self, mut value: Value) -> Option<Value> {
        while let Some(aggregate) = self.open.last_mut() {
            aggregate.remaining -= 1;
            if aggregate.kind != AggregateKind::Attribute {
                aggregate.values.push(value);
            }
            // After an attribute comes the value that it belongs to.
            value = self.open.pop_if(|it| it.remaining == 0)?.finish()?;
        }
        Some(value)
    }

    /// Reads a string, a line, or the header of an aggregate. After an error about a limit,
    /// `position` is still at the start of the item.
    fn read_item(
        &mut self,
        input: &[u8],
        may_take: &mut impl FnMut(usize) -> bool,
    ) -> Result<Item, ProtocolError> {
        if let Some((kind, length)) = self.string {
            return self.read_string(input, kind, length);
        }
        let Some(end) = self.find_line_end(input)? else {
            self.check_length(input.len())?;
            return Ok(Item::Incomplete);
        };
        self.check_length(end)?;
        let (line, frame) = (&input[self.position..end], &input[self.position..end + 2]);
        let body = Body::announced(line)?;
        self.check_body(body, end + 2)?;
        if !may_take(self.memory(body.bytes().saturating_add(frame.len()))) {
            return Err(ProtocolError::ReplyTooLong);
        }
        (self.position, self.scanned) = (end + 2, 0);
        match (line[0], body) {
            (_, Body::Nothing) => scalar(frame).map(Item::Value),
            (_, Body::Null) if matches!(line, b"$-1" | b"*-1") => Ok(Item::Value(Value::Null)),
            (_, Body::Null) => Err(ProtocolError::InvalidReply),
            (b'!', Body::String(length)) => self.read_string(input, StringKind::Error, length),
            (b'=', Body::String(length)) => self.read_string(input, StringKind::Verbatim, length),
            (_, Body::String(length)) => self.read_string(input, StringKind::Bulk, length),
            (b'%', Body::Elements(count)) => Ok(self.begin(AggregateKind::Map, count)),
            (b'~', Body::Elements(count)) => Ok(self.begin(AggregateKind::Set, count)),
            (b'>', Body::Elements(count)) => Ok(self.begin(AggregateKind::Push, count)),
            (_, Body::Elements(count)) => Ok(self.begin(AggregateKind::Array, count)),
            (_, Body::Attributes(count)) => Ok(self.begin(AggregateKind::Attribute, count)),
        }
    }

    /// Position of the CR of the line that starts at `position`; `None` if it is incomplete.
    fn find_line_end(&mut self, input: &[u8]) -> Result<Option<usize>, ProtocolError> {
        let line = &input[self.position..];
        match line.first() {
            None => return Ok(None),
            Some(b';' | b'.') => return Err(ProtocolError::StreamedReply),
            Some(b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' | b'$' | b'!' | b'=') => {}
            Some(b'*' | b'%' | b'~' | b'>' | b'|') => {}
            Some(&got) => return Err(ProtocolError::UnknownReplyType { got }),
        }
        let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let Some(offset) = line[self.scanned..].iter().position(is_end) else {
            self.scanned = line.len();
            self.check_line_length(line.len())?;
            return Ok(None);
        };
        let end = self.scanned + offset;
        self.check_line_length(end)?;
        match line[end..] {
            [b'\r'] => {
                self.scanned = end;
                Ok(None)
            }
            [b'\r', b'\n', ..] => Ok(Some(self.position + end)),
            _ => Err(ProtocolError::InvalidReply),
        }
    }

    const fn check_line_length(&self, length: usize) -> Result<(), ProtocolError> {
        if length > self.limits.line_length { Err(ProtocolError::ReplyTooLong) } else { Ok(()) }
    }

    /// Checks a reply that goes on up to the index `end` of the input.
    const fn check_length(&self, end: usize) -> Result<(), ProtocolError> {
        let length = self.consumed.saturating_add(end);
        if length > self.limits.reply_length { Err(ProtocolError::ReplyTooLong) } else { Ok(()) }
    }

    /// Checks what a line announces, and counts its values. The body begins at the index `start`.
    const fn check_body(&mut self, body: Body, start: usize) -> Result<(), ProtocolError> {
        match body {
            Body::Nothing | Body::Null => Ok(()),
            Body::String(length) if length > self.limits.bulk_length => {
                Err(ProtocolError::ReplyTooLong)
            }
            Body::String(length) => self.check_length(start.saturating_add(length)),
            Body::Elements(count) | Body::Attributes(count) => {
                self.values = self.values.saturating_add(count);
                if self.values > self.limits.values {
                    Err(ProtocolError::ReplyTooManyValues)
                } else if self.open.len() >= self.limits.depth {
                    Err(ProtocolError::ReplyTooDeep)
                } else {
                    Ok(())
                }
            }
        }
    }

    fn read_string(
        &mut self,
        input: &[u8],
        kind: StringKind,
        length: usize,
    ) -> Result<Item, ProtocolError> {
        let missing = length - self.partial.len();
        let part = match input[self.position..].split_at_checked(missing) {
            Some((part, [b'\r', b'\n', ..])) => part,
            None | Some((_, [] | [b'\r'])) => {
                self.string = Some((kind, length));
                return Ok(Item::Incomplete);
            }
            Some(_) => return Err(ProtocolError::InvalidReply),
        };
        self.position += missing + 2;
        let mut bytes = if self.string.take().is_none() {
            part.to_vec()
        } else {
            self.partial.reserve_exact(missing);
            self.partial.extend_from_slice(part);
            take(&mut self.partial)
        };
        Ok(Item::Value(match (kind, &bytes[..]) {
            (StringKind::Bulk, _) => Value::Bulk(bytes),
            (StringKind::Error, text) => Value::Error(lossy(text)),
            (StringKind::Verbatim, &[first, second, third, b':', ..]) => {
                bytes.drain(.."txt:".len());
                Value::Verbatim { format: [first, second, third], text: bytes }
            }
            (StringKind::Verbatim, _) => return Err(ProtocolError::InvalidReply),
        }))
    }

    fn begin(&mut self, kind: AggregateKind, remaining: usize) -> Item {
        // Values take many times the bytes that announce them, hence memory only as they come.
        let values = Vec::with_capacity(remaining.min(CAPACITY_ON_TRUST));
        let aggregate = Aggregate { kind, remaining, values };
        if remaining > 0 {
            self.open.push(aggregate);
            return Item::Opened;
        }
        aggregate.finish().map_or(Item::Opened, Item::Value)
    }

    /// Drops the incomplete reply, whose next item is at `position`.
    fn begin_skip(&mut self, input: &[u8]) -> Skip {
        let is_push = match self.open.first() {
            Some(outermost) => outermost.kind == AggregateKind::Push,
            None => input.get(self.position) == Some(&b'>'),
        };
        // Each open aggregate is in the middle of a value. One more value follows an attribute.
        let later = |it: Aggregate| it.remaining - usize::from(it.kind != AggregateKind::Attribute);
        Skip {
            values: self.open.drain(..).map(later).fold(1, usize::saturating_add),
            bytes: 0,
            is_push,
        }
    }

    /// Looks for the end of a reply, and keeps nothing of it.
    fn skip(&mut self, input: &[u8], mut skip: Skip) -> Result<Option<Consumed>, ProtocolError> {
        loop {
            let passed = skip.bytes.min(input.len() - self.position);
            self.position += passed;
            skip.bytes -= passed;
            if skip.bytes == 0 && skip.values == 0 {
                return Ok(Some(Consumed::Skipped { is_push: skip.is_push }));
            }
            let Some(end) = self.find_line_end(input)? else {
                self.skipped = Some(skip);
                return Ok(None);
            };
            let body = Body::announced(&input[self.position..end])?;
            (self.position, self.scanned) = (end + 2, 0);
            skip.values = (skip.values - 1).saturating_add(body.values().unwrap_or(0));
            skip.bytes = body.bytes();
        }
    }
}

/// What is still to come of a reply that is skipped.
#[derive(Debug)]
struct Skip {
    /// Values that have not begun.
    values: usize,
    /// Bytes of the present string.
    bytes: usize,
    is_push: bool,
}

/// What [`ReplyParser::read_item`] found.
enum Item {
    Incomplete,
    /// The header of an aggregate, or an empty attribute: a value follows.
    Opened,
    Value(Value),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StringKind {
    Bulk,
    Error,
    Verbatim,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AggregateKind {
    Array,
    Map,
    Set,
    Push,
    Attribute,
}

#[derive(Debug)]
struct Aggregate {
    kind: AggregateKind,
    /// Values still to come.
    remaining: usize,
    values: Vec<Value>,
}

impl Aggregate {
    /// The value; `None` for an attribute.
    fn finish(self) -> Option<Value> {
        match self.kind {
            AggregateKind::Array => Some(Value::Array(self.values)),
            AggregateKind::Set => Some(Value::Set(self.values)),
            AggregateKind::Push => Some(Value::Push(self.values)),
            AggregateKind::Attribute => None,
            AggregateKind::Map => {
                let mut pairs = Vec::with_capacity(self.values.len() / 2);
                let mut values = self.values.into_iter();
                while let (Some(key), Some(value)) = (values.next(), values.next()) {
                    pairs.push((key, value));
                }
                Some(Value::Map(pairs))
            }
        }
    }
}

/// The value in a `frame` of one line, which includes its line end.
fn scalar(frame: &[u8]) -> Result<Value, ProtocolError> {
    let text = &frame[1..frame.len() - 2];
    let value = match frame[0] {
        b'+' => Some(Value::Simple(lossy(text))),
        b'-' => Some(Value::Error(lossy(text))),
        b':' => decimal::parse(text.strip_prefix(b"+").unwrap_or(text)).map(Value::Integer),
        b'_' => text.is_empty().then_some(Value::Null),
        _ => match decode_range(frame) {
            Ok(Some((RangeFrame::Boolean { data, .. }, _))) => Some(Value::Boolean(data)),
            Ok(Some((RangeFrame::Double { data, .. }, _))) if is_double(text) => {
                Some(Value::Double(data))
            }
            Ok(Some((RangeFrame::BigNumber { .. }, _))) => Some(Value::BigNumber(lossy(text))),
            _ => None,
        },
    };
    value.ok_or(ProtocolError::InvalidReply)
}

/// Whether the protocol has this spelling. The library also takes others, such as `infinity`.
fn is_double(text: &[u8]) -> bool {
    let is_numeric = |byte: &u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
    // Some C libraries print a sign in front of `nan`.
    matches!(text, b"inf" | b"-inf" | b"nan" | b"-nan") || text.iter().all(is_numeric)
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Values for which an aggregate takes memory before they arrived.
const CAPACITY_ON_TRUST: usize = 64;
