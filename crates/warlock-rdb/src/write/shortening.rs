//! Rewrites a payload of [`stream`](super::stream) for a server with short back-lengths.

use super::{Listpack, Payload};
use crate::format::{BackLengths, LENGTH_32, LISTPACK_HEADER, PACKED_END, tag};

/// The payload for Redis 8.8 and Valkey 9.1, if that differs. `None` for any payload that
/// [`stream`](super::stream) has not written.
#[must_use]
pub fn with_short_back_lengths(payload: &[u8]) -> Option<Vec<u8>> {
    let (rest, [low, high, ..]) = payload.split_last_chunk::<10>()?;
    let mut rest = rest.strip_prefix(&[tag::STREAM_2])?;
    let (mut out, mut differs, nodes) = (Payload(vec![tag::STREAM_2]), false, number(&mut rest)?);
    out.number(nodes as u64);
    for _ in 0..nodes {
        out.string(string(&mut rest)?);
        let pack = shortened(string(&mut rest)?)?;
        differs |= pack.depends_on_server;
        out.string(&pack.finish());
    }
    out.0.extend_from_slice(rest);
    differs.then(|| out.finish(u16::from_le_bytes([*low, *high])))
}

fn shortened(listpack: &[u8]) -> Option<Listpack> {
    let (mut rest, mut pack) =
        (listpack.get(LISTPACK_HEADER..)?, Listpack::new(BackLengths::Short));
    loop {
        let length = match *rest {
            [PACKED_END] => return Some(pack),
            [0..0x80, ..] => 1,
            [short @ 0x80..0xc0, ..] => 1 + usize::from(short & 0x3f),
            [0xf0, a, b, c, d, ..] => 5 + u32::from_le_bytes([a, b, c, d]) as usize,
            [0xf4, ..] => 9,
            _ => return None,
        };
        pack.push(rest.split_off(..length)?, &[]);
        rest.split_off(..BackLengths::Padded.bytes(length))?;
    }
}

fn number(rest: &mut &[u8]) -> Option<usize> {
    match *rest.split_off_first()? {
        small @ ..0x40 => Some(small.into()),
        LENGTH_32 => Some(u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?) as usize),
        _ => None,
    }
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(rest)?;
    rest.split_off(..length)
}
