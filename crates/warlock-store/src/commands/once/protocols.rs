//! Writes a kept reply in the protocol of its asker.
//!
//! Most types of RESP3 have one form in RESP2. Nulls have two, and a few commands nest their
//! elements differently, so the command has to be known. A backing Redis says no more than that.

use warlock_data::base::number::parse_double;
use warlock_resp::{Frames, Protocol, ReplyWriter, Request, decimal};

use super::{Call, CallKind};
use crate::commands::spec::Resp2;
use crate::commands::table::lookup;

/// Replies what a call has replied in RESP3. Parts in RESP2, which modules give, are understood.
#[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
pub(super) fn write(kept: &[u8], call: Call<'_>, reply: &mut ReplyWriter<'_>) {
    if reply.is_for_nobody() {
        return;
    }
    match (reply.protocol(), call.kind) {
        (Protocol::Resp3, _) => copy(kept, Nulls::Strings, reply),
        (Protocol::Resp2, CallKind::Read | CallKind::Write) => {
            flatten(kept, call.commands[0].1, reply);
        }
        (Protocol::Resp2, CallKind::Transaction) => flatten_all(kept, call, reply),
        (Protocol::Resp2, CallKind::Commit) => {
            reply.array(elements(kept).count());
            elements(kept).for_each(|element| flatten_all(element, call, reply));
        }
    }
}

/// Writes in RESP2 an array with the replies of the first commands of a call, or another value.
fn flatten_all(kept: &[u8], call: Call<'_>, reply: &mut ReplyWriter<'_>) {
    if !kept.starts_with(b"*") {
        return copy(kept, Nulls::Arrays, reply);
    }
    reply.array(call.commands.len() - usize::from(call.kind == CallKind::Commit));
    for (element, (_, request)) in elements(kept).zip(call.commands) {
        flatten(element, *request, reply);
    }
}

/// The same reply with each double in the digits of this store. Versions of Redis print them
/// differently, and replicas must keep the same bytes while their servers are upgraded.
pub(super) fn with_own_digits(kept: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(kept.len());
    for token in tokens(kept) {
        match token.strip_prefix(b",").and_then(|text| parse_double(text.trim_ascii_end())) {
            Some(value) => ReplyWriter::new(&mut out, Protocol::Resp3).double(value),
            None => out.extend_from_slice(token),
        }
    }
    out
}

/// What the nulls of a reply stand for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Nulls {
    Strings,
    Arrays,
    /// Strings, and an array at the very end.
    LastArray,
}

/// Writes the reply of one command in RESP2.
fn flatten(kept: &[u8], request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    let guarded = lookup(request.name()).and_then(|spec| spec.wrapped(&request));
    let request = guarded.unwrap_or(request);
    let shape = lookup(request.name()).map_or(Resp2::Same, |spec| spec.execution.resp2);
    let nulls = match shape {
        Resp2::NullArrays | Resp2::Streams => Nulls::Arrays,
        Resp2::NullArraysBeyond(words) if request.len() > usize::from(words) => Nulls::Arrays,
        Resp2::LastNullArray => Nulls::LastArray,
        Resp2::Same | Resp2::NullArraysBeyond(_) | Resp2::FlatPairs => Nulls::Strings,
    };
    match (shape, kept) {
        (Resp2::Streams, [b'%', ..]) => {
            reply.array(elements(kept).count() / 2);
            for (place, element) in elements(kept).enumerate() {
                if place % 2 == 0 {
                    reply.array(2);
                }
                copy(element, nulls, reply);
            }
        }
        (Resp2::FlatPairs, [b'*', ..]) if Frames::body(kept).starts_with(b"*") => {
            reply.array(2 * elements(kept).count());
            elements(kept).for_each(|pair| copy(Frames::body(pair), nulls, reply));
        }
        _ => copy(kept, nulls, reply),
    }
}

/// Writes values as they are nested.
fn copy(values: &[u8], nulls: Nulls, reply: &mut ReplyWriter<'_>) {
    let mut left = values.len();
    for token in tokens(values) {
        left -= token.len();
        let line = token.split(|byte| *byte == b'\r').next().unwrap_or_default();
        let Some((kind, line)) = line.split_first() else { return };
        let text = || String::from_utf8_lossy(line);
        let is_array = nulls == Nulls::Arrays || (nulls == Nulls::LastArray && left == 0);
        match (kind, decimal::parse(line).and_then(|it| usize::try_from(it).ok())) {
            (b'_', _) if is_array => reply.null_array(),
            (b'*', None) => reply.null_array(),
            (b'_', _) | (b'$', None) => reply.null(),
            (b'*', Some(length)) => reply.array(length),
            (b'~', Some(length)) => reply.set(length),
            (b'%', Some(pairs)) => reply.map(pairs),
            (b',', _) => reply.long_double(&text()),
            (b'(', _) => reply.big_number(&text()),
            (b'#', _) => reply.boolean(line == b"t"),
            (b'=', Some(length @ 4..)) => {
                let body = Frames::body(token);
                reply.verbatim(&String::from_utf8_lossy(&body[..3]), &body[4..length]);
            }
            _ => reply.encoded(token),
        }
    }
}

/// The headers of aggregates and the other values, in their order.
fn tokens(mut values: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = match values.first()? {
            b'*' | b'~' | b'%' => values.len() - Frames::body(values).len(),
            _ => Frames::split(values).next()?.len(),
        };
        let token;
        (token, values) = values.split_at(length);
        Some(token)
    })
}

fn elements(aggregate: &[u8]) -> impl Iterator<Item = &[u8]> {
    Frames::split(Frames::body(aggregate))
}
