//! Rewrites a payload of [`stream`](super::stream) with the back-lengths of a server.

use super::{Dialect, Listpack, Payload, REDIS_7_0};
use crate::format::{BackLengths, LENGTH_32, LISTPACK_HEADER, PACKED_END, tag};

/// The payload for the servers of this dialect. `None` if all servers read the same one, and for
/// any payload that neither this function nor [`stream`](super::stream) has written.
#[must_use]
pub fn stream_for(payload: &[u8], dialect: Dialect) -> Option<Vec<u8>> {
    let (rest, _footer) = payload.split_last_chunk::<10>()?;
    let mut rest = rest.strip_prefix(&[tag::STREAM_2])?;
    let (mut out, mut differs, nodes) = (Payload(vec![tag::STREAM_2]), false, number(&mut rest)?);
    out.number(nodes as u64);
    for _ in 0..nodes {
        out.string(string(&mut rest)?);
        let pack = repacked(string(&mut rest)?, dialect.back_lengths())?;
        differs |= pack.depends_on_server;
        out.string(&pack.finish());
    }
    out.0.extend_from_slice(rest);
    let version = if dialect == Dialect::Redis88 { dialect.version() } else { REDIS_7_0 };
    differs.then(|| out.finish(version))
}

fn repacked(listpack: &[u8], back_lengths: BackLengths) -> Option<Listpack> {
    let (mut rest, mut pack) = (listpack.get(LISTPACK_HEADER..)?, Listpack::new(back_lengths));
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
        rest.split_off(..BackLengths::Short.bytes(length) + usize::from(rest.first() == Some(&0)))?;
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
