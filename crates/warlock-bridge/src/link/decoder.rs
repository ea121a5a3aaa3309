//! Finds replies in the bytes of a connection, and looks at each byte once.
//!
//! `redis-protocol` decodes most single values. Its decoder of aggregates recurses without a limit,
//! starts again after each read, reverses maps and refuses some keys, so this module builds them.

use bytes::{Buf, Bytes, BytesMut};
use redis_protocol::resp3::decode::complete::decode_range;
use redis_protocol::resp3::types::RangeFrame;
use warlock_resp::{Body, decimal};

use super::reply::Reply;
use crate::limits::REPLY_DEPTH_MAX;

/// Free bytes of the input buffer before a read.
pub(super) const READ_LENGTH: usize = 4096;

/// Bytes of a string beyond which it is not copied.
const LONG_STRING: usize = 256 * 1024;

/// The reply that has begun to arrive.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// The incomplete aggregates, the outermost first.
    open: Vec<Aggregate>,
    /// Values that are announced and still to come.
    missing: usize,
    /// The memory that the values so far take, in bytes.
    size: usize,
    /// Bytes at the start of the input that hold no line end.
    scanned: usize,
    is_push: bool,
    /// It is past a limit, so only its end is looked for.
    is_dropped: bool,
    /// Bytes of a dropped string that are still to come.
    skipped: usize,
}

/// Something that the node has sent.
#[derive(Debug, PartialEq)]
pub(super) enum Message {
    /// A reply, and the memory that it takes.
    Reply(Reply, usize),
    /// A reply that was too long or too deep.
    TooLarge,
    /// No reply to any command.
    Push(Reply),
}

/// The bytes are not RESP.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

#[derive(Debug)]
struct Aggregate {
    kind: u8,
    length: usize,
    elements: Vec<Reply>,
}

/// The first line of a value, and what follows it.
#[derive(Clone, Copy)]
struct Head {
    kind: u8,
    line: usize,
    body: Body,
}

impl Decoder {
    /// Consumes `input` up to the end of the next message. Before it takes more memory, it asks
    /// whether the message `may_take` so many bytes in all.
    pub(super) fn next(
        &mut self,
        input: &mut BytesMut,
        mut may_take: impl FnMut(usize) -> bool,
    ) -> Result<Option<Message>, Malformed> {
        loop {
            let skipped = self.skipped.min(input.len());
            input.advance(skipped);
            self.skipped -= skipped;
            input.reserve(self.skipped.min(LONG_STRING));
            if self.is_dropped && self.missing == 0 && self.skipped == 0 {
                let was_push = std::mem::take(self).is_push;
                return Ok(Some(if was_push {
                    Message::Push(Reply::Null)
                } else {
                    Message::TooLarge
                }));
            }
            let Some(head) = self.head(input)? else { return Ok(None) };
            let (length, elements) =
                (head.line + head.body.bytes(), head.body.values().unwrap_or(0));
            let size = self.size.saturating_add(length).saturating_add(size_of::<Reply>());
            let is_too_deep = head.body.values().is_some() && self.open.len() == REPLY_DEPTH_MAX;
            self.is_dropped = self.is_dropped || is_too_deep || !may_take(size);
            if !self.is_dropped && input.len() < length {
                input.reserve(length - input.len() + READ_LENGTH);
                return Ok(None);
            }
            self.is_push |= self.missing == 0 && head.kind == b'>';
            self.missing = self.missing.saturating_sub(1).saturating_add(elements);
            (self.size, self.scanned) = (size, 0);
            if self.is_dropped {
                self.open.clear();
                self.skipped = length;
                continue;
            }
            let value = self.take(head, input)?;
            if let Some(reply) = value.and_then(|value| self.place(value)) {
                let (is_push, size) = (self.is_push, self.size);
                (self.is_push, self.size) = (false, 0);
                return Ok(Some(if is_push {
                    Message::Push(reply)
                } else {
                    Message::Reply(reply, size)
                }));
            }
        }
    }

    fn head(&mut self, input: &[u8]) -> Result<Option<Head>, Malformed> {
        let Some(end) = input[self.scanned..].windows(2).position(|pair| pair == b"\r\n") else {
            self.scanned = input.len().saturating_sub(1);
            return Ok(None);
        };
        let end = self.scanned + end;
        let body = Body::announced(&input[..end]).map_err(|_| Malformed)?;
        Ok(Some(Head { kind: input[0], line: end + 2, body }))
    }

    /// Consumes the value at the start of `input`. Returns it, unless it opens an aggregate.
    fn take(&mut self, head: Head, input: &mut BytesMut) -> Result<Option<Reply>, Malformed> {
        let length = head.line + head.body.bytes();
        if head.kind == b'$' && head.body.bytes() > LONG_STRING {
            // The string keeps the buffer, which would otherwise stay this large.
            let rest = BytesMut::from(&input[length..]);
            let frame = std::mem::replace(input, rest).freeze();
            return Ok(Some(Reply::Bulk(frame.slice(head.line..length - 2))));
        }
        let value = self.begin(head, &input[..length]);
        input.advance(length);
        value
    }

    /// The value in `frame`, unless it opens an aggregate.
    fn begin(&mut self, head: Head, frame: &[u8]) -> Result<Option<Reply>, Malformed> {
        let Some(length) = head.body.values() else { return single(head, frame).map(Some) };
        let elements = Vec::with_capacity(length.min(64));
        let aggregate = Aggregate { kind: head.kind, length, elements };
        if length == 0 {
            return Ok(Some(aggregate.finish()));
        }
        self.open.push(aggregate);
        Ok(None)
    }

    /// Puts a value into its aggregate. Returns the reply if that completes it.
    fn place(&mut self, mut value: Reply) -> Option<Reply> {
        while let Some(aggregate) = self.open.last_mut() {
            aggregate.elements.push(value);
            value = self.open.pop_if(|it| it.elements.len() == it.length)?.finish();
        }
        Some(value)
    }
}

impl Aggregate {
    fn finish(mut self) -> Reply {
        match self.kind {
            b'|' => self.elements.pop().unwrap_or(Reply::Null),
            b'%' => {
                let mut elements = self.elements.into_iter();
                Reply::Map(std::iter::from_fn(|| elements.next().zip(elements.next())).collect())
            }
            _ => Reply::Array(self.elements),
        }
    }
}

fn single(head: Head, frame: &[u8]) -> Result<Reply, Malformed> {
    let bulk =
        |(start, end): (usize, usize)| Reply::Bulk(Bytes::copy_from_slice(&frame[start..end]));
    let text = |(start, end): (usize, usize)| String::from_utf8_lossy(&frame[start..end]).into();
    if head.body == Body::Null {
        return Ok(Reply::Null);
    }
    // A long reply has little else, and the library would parse their heads again.
    match head.kind {
        b'$' if frame.ends_with(b"\r\n") => return Ok(bulk((head.line, frame.len() - 2))),
        b':' if let Some(number) = decimal::parse(&frame[1..head.line - 2]) => {
            return Ok(Reply::Integer(number));
        }
        _ => {}
    }
    // A script may name any format, and the library knows only two.
    if head.kind == b'=' && head.body.bytes() >= "txt:\r\n".len() {
        return Ok(bulk((head.line + "txt:".len(), frame.len() - 2)));
    }
    Ok(match decode_range(frame).ok().flatten().ok_or(Malformed)?.0 {
        RangeFrame::Null => Reply::Null,
        RangeFrame::BlobString { data, .. } | RangeFrame::BigNumber { data, .. } => bulk(data),
        RangeFrame::SimpleString { data, .. } => Reply::Status(text(data)),
        RangeFrame::SimpleError { data, .. } | RangeFrame::BlobError { data, .. } => {
            Reply::Error(text(data))
        }
        RangeFrame::Number { data, .. } => Reply::Integer(data),
        RangeFrame::Double { data, .. } => Reply::Double(data),
        RangeFrame::Boolean { data, .. } => Reply::Boolean(data),
        RangeFrame::VerbatimString { .. }
        | RangeFrame::Array { .. }
        | RangeFrame::Map { .. }
        | RangeFrame::Set { .. }
        | RangeFrame::Push { .. }
        | RangeFrame::Hello { .. }
        | RangeFrame::ChunkedString(_) => return Err(Malformed),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages in `bytes`, which must not depend on how they are cut. Sizes are left out.
    fn decoded(bytes: &[u8], room: usize) -> Vec<Message> {
        let [whole, cut] = [bytes.len(), 1].map(|step| {
            let (mut decoder, mut input, mut all) = (Decoder::default(), BytesMut::new(), vec![]);
            for part in bytes.chunks(step) {
                input.extend_from_slice(part);
                while let Some(mut message) = decoder.next(&mut input, |it| it <= room).unwrap() {
                    if let Message::Reply(_, size) = &mut message {
                        *size = 0;
                    }
                    all.push(message);
                }
            }
            assert!(input.is_empty());
            all
        });
        assert_eq!(whole, cut);
        whole
    }

    fn bulk(text: &'static str) -> Reply {
        Reply::Bulk(text.into())
    }

    #[test]
    fn every_type_is_decoded_and_maps_keep_their_order() {
        let bytes = b"*9\r\n+OK\r\n-ERR \xff\r\n,inf\r\n#t\r\n(12\r\n=5\r\nabc:x\r\n$-1\r\n*0\r\n\
                      |1\r\n+a\r\n+b\r\n_\r\n%2\r\n$2\r\n\r\n\r\n:1\r\n~1\r\n:2\r\n:3\r\n\
                      >1\r\n:4\r\n";
        let (number, list) = (Reply::Integer, Reply::Array);
        let singles = vec![
            Reply::Status("OK".into()),
            Reply::Error("ERR \u{fffd}".into()),
            Reply::Double(f64::INFINITY),
            Reply::Boolean(true),
            bulk("12"),
            bulk("x"),
            Reply::Null,
            list(vec![]),
            Reply::Null,
        ];
        let map = Reply::Map(vec![(bulk("\r\n"), number(1)), (list(vec![number(2)]), number(3))]);
        let push = Message::Push(list(vec![number(4)]));
        assert_eq!(
            decoded(bytes, 4096),
            [Message::Reply(list(singles), 0), Message::Reply(map, 0), push]
        );
    }

    #[test]
    fn a_reply_past_a_limit_is_skipped_and_the_next_one_found() {
        let nested = |depth| "*1\r\n".repeat(depth) + ":1\r\n";
        assert!(matches!(
            decoded(nested(REPLY_DEPTH_MAX).as_bytes(), 4096)[..],
            [Message::Reply(..)]
        ));
        let (string, room) = ("$4\r\n:1\r\n\r\n", 10 + size_of::<Reply>());
        assert_eq!(decoded(string.as_bytes(), room), [Message::Reply(bulk(":1\r\n"), 0)]);
        for (reply, room) in [
            (nested(REPLY_DEPTH_MAX + 1), usize::MAX),
            (nested(100_000), usize::MAX),
            (string.to_owned(), room - 1),
            (format!("*3\r\n{string}%1\r\n{string}{string}{string}"), 2 * room),
        ] {
            let messages = decoded((reply + "_\r\n").as_bytes(), room);
            assert_eq!(messages, [Message::TooLarge, Message::Reply(Reply::Null, 0)]);
        }
    }

    #[test]
    fn a_long_string_leaves_no_long_buffer() {
        let text = "x".repeat(2 * LONG_STRING);
        let mut input = BytesMut::from(&*format!("${}\r\n{text}\r\n:1", text.len()));
        let message = Decoder::default().next(&mut input, |_| true).unwrap();
        assert!(matches!(message, Some(Message::Reply(Reply::Bulk(it), _)) if it == text));
        assert!(input == ":1" && input.capacity() < LONG_STRING);
    }

    #[test]
    fn any_bytes_give_the_same_messages_however_they_are_cut() {
        let seeds: [&[u8]; 3] = [
            b"*3\r\n+OK\r\n$2\r\nab\r\n%1\r\n:1\r\n,1.5\r\n>1\r\n=5\r\ntxt:x\r\n",
            b"|1\r\n+a\r\n#t\r\n~2\r\n_\r\n(12\r\n!3\r\nERR\r\n$-1\r\n-E\r\n",
            b"%9223372036854775807\r\n$9223372036854775807\r\n|9223372036854775807\r\n",
        ];
        crate::fuzzing::mutate(&seeds, |bytes| {
            let [whole, cut] = [bytes.len().max(1), 1].map(|step| {
                let (mut decoder, mut input) = (Decoder::default(), BytesMut::new());
                let mut all = Vec::new();
                'parts: for part in bytes.chunks(step) {
                    input.extend_from_slice(part);
                    while let Some(next) = decoder.next(&mut input, |it| it <= 512).transpose() {
                        // A NaN differs from itself.
                        all.push(format!("{next:?}"));
                        if next.is_err() {
                            break 'parts;
                        }
                    }
                }
                all
            });
            assert_eq!(whole, cut);
        });
    }

    #[test]
    fn what_is_not_resp_is_refused() {
        for bytes in ["\r\n", "HTTP/1.1 400\r\n", "$x\r\n", ":x\r\n", "?1\r\n"] {
            assert_eq!(Decoder::default().next(&mut bytes.into(), |_| true), Err(Malformed));
        }
    }
}
