//! Reduces a reply of a backing Redis to what all servers must agree on, whatever their version.

use warlock_data::base::number::parse_double;
use warlock_resp::Frames;
use xxhash_rust::xxh3::xxh3_64;

use crate::commands::spec::{Class, CommandSpec, Group, Property};

/// Whether servers with equal data reply the same strings and numbers to this write, or to this
/// call of a script.
pub(super) fn is_comparable(spec: &CommandSpec, is_scripted: bool) -> bool {
    match spec.class {
        // Elements of equal weight come in any order, and `LIMIT` chooses among them.
        Class::Write if spec.has(Property::Sorts) => is_scripted,
        // Such a read changes nothing, and what a script makes of it is compared.
        Class::Read if spec.is_of_module() => false,
        // Versions round coordinates differently, and graph modules report how long they took.
        Class::Read | Class::Write | Class::Connection(_) => {
            spec.group != Group::Geo && !spec.name.starts_with("graph.")
        }
    }
}

/// The request for the start of a string that a module may have written. Its reply to the write
/// need not show what it has stored.
pub(super) const fn sample(key: &[u8]) -> [&[u8]; 4] {
    [b"GETRANGE", key, b"0", b"4095"]
}

/// A hash of the strings and numbers in a reply. It depends neither on their order, nor on the
/// protocol, nor on how a number is written, nor on the words of an error.
pub(crate) fn fingerprint(answer: &[u8]) -> u64 {
    let hash = |text: &[u8]| {
        let number = Some(text).filter(|it| it.len() <= NUMBER_LENGTH_MAX).and_then(parse_double);
        number.map_or_else(|| xxh3_64(text), |it| xxh3_64(&it.to_le_bytes()))
    };
    contents(answer).map(hash).fold(0, u64::wrapping_add)
}

/// About the length of a reply. Replies with equal fingerprints have equal volumes.
pub(super) fn volume(answer: &[u8]) -> u64 {
    contents(answer).map(|text| text.len().max(NUMBER_LENGTH_MAX) as u64).sum()
}

/// No server writes a number with more bytes.
const NUMBER_LENGTH_MAX: usize = 32;

/// The strings and numbers in a reply.
fn contents(mut answer: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            let kind = answer.first()?;
            if matches!(kind, b'*' | b'~' | b'%' | b'>' | b'|') {
                answer = Frames::body(answer);
                continue;
            }
            let leaf = Frames::split(answer).next()?;
            answer = &answer[leaf.len()..];
            let line = match kind {
                b'$' => Frames::body(leaf),
                b'+' | b':' | b',' => &leaf[1..],
                _ => continue,
            };
            if let Some(text) = line.strip_suffix(b"\r\n") {
                return Some(text);
            }
        }
    })
}
