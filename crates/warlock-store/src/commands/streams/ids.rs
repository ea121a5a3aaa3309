//! The ids and entries of streams, in requests and replies.

use warlock_data::value::stream::Id;
use warlock_data::value::stream::entries::Words;
use warlock_resp::ReplyWriter;

use crate::commands::args::Args;
use crate::commands::{CommandError, Outcome};

const INVALID_ID: CommandError =
    CommandError::refused("ERR Invalid stream ID specified as stream command argument");

/// An id; what is missing of it is `sequence`.
pub(crate) fn parse_id(text: &[u8], sequence: u64) -> Outcome<Id> {
    let text = std::str::from_utf8(text).map_err(|_| INVALID_ID)?;
    let number = |text: &str| {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse().ok().filter(|_| is_plain).ok_or(INVALID_ID)
    };
    match text.split_once('-') {
        Some((ms, sequence)) => Ok(Id { ms: number(ms)?, sequence: number(sequence)? }),
        None => Ok(Id { ms: number(text)?, sequence }),
    }
}

/// Reads all remaining words as ids.
pub(crate) fn parse_ids(args: &Args<'_>) -> Outcome<Vec<Id>> {
    args.rest().map(|text| parse_id(text, 0)).collect()
}

/// One end of a range of ids.
pub(crate) fn parse_end(text: &[u8], is_start: bool) -> Outcome<Id> {
    let (text, is_open) = match text {
        [b'(', rest @ ..] => (rest, true),
        rest => (rest, false),
    };
    let id = match text {
        b"-" | b"+" if is_open => return Err(INVALID_ID),
        b"-" => Id::MIN,
        b"+" => Id::MAX,
        text => parse_id(text, if is_start { 0 } else { u64::MAX })?,
    };
    let (next, refusal) = match is_start {
        _ if !is_open => return Ok(id),
        true => (id.next(), "ERR invalid start ID for the interval"),
        false => (id.previous(), "ERR invalid end ID for the interval"),
    };
    next.ok_or(CommandError::refused(refusal))
}

#[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
pub(crate) fn reply_id(id: Id, reply: &mut ReplyWriter<'_>) {
    if !reply.is_for_nobody() {
        let (mut ms, mut sequence) = (itoa::Buffer::new(), itoa::Buffer::new());
        let parts = [ms.format(id.ms), "-", sequence.format(id.sequence)].map(str::as_bytes);
        reply.bulk_of(parts.iter().map(|part| part.len()).sum(), parts.into_iter());
    }
}

pub(crate) fn reply_entry(id: Id, words: Words<'_>, reply: &mut ReplyWriter<'_>) {
    reply_entry_with(id, words, &[], reply);
}

/// An entry with numbers behind its fields.
#[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
pub(crate) fn reply_entry_with(
    id: Id,
    words: Words<'_>,
    numbers: &[u64],
    reply: &mut ReplyWriter<'_>,
) {
    reply.with_volume(words.bytes(), |reply| {
        if reply.is_for_nobody() || reply.is_cut() {
            // One of very many fields may be named very often.
            return;
        }
        reply.array(2 + numbers.len());
        reply_id(id, reply);
        reply.array(words.iter().count());
        words.iter().for_each(|word| reply.bulk(word));
        numbers.iter().for_each(|number| reply.integer(number.cast_signed()));
    });
}
