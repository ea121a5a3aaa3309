//! The values of an engine that stand for the items of one hash.
//!
//! ```text
//! items:      (length of the item, item, whether it is large (1))*
//!             a large one has, in the place of its value, a reference to the root of each tree
//! deadlines:  (0 of a key, 1 of a pinned key, 2 of a field (1), deadline (8))*
//! stub:       checksum of the item (8), length of its value (4), the item without that
//! ```

use std::sync::Arc;

use smallvec::SmallVec;

use crate::base::deadline::Deadline;
use crate::value::item::{Item, Stub};
use crate::value::tree::{Source, Tree};
use crate::value::{Value, packed};

/// Adds the bytes of an item.
pub(super) fn append(item: &[u8], is_large: bool, record: &mut Vec<u8>) {
    record.reserve(packed::length(item) + 1);
    packed::append(item, record);
    record.push(is_large.into());
}

/// The items of a record, whose trees have their nodes in `source`.
pub(super) fn decode(
    mut record: &[u8],
    source: impl Fn() -> Arc<dyn Source>,
) -> SmallVec<[Item; 1]> {
    let mut items = SmallVec::new();
    while let Some((bytes, [is_large, rest @ ..])) = packed::element(record) {
        let item = Item::from_bytes(bytes).expect(KEPT);
        items.push(match (is_large, item.value()) {
            (1, Value::Packed(roots)) => item.with_trees(Tree::from_references(&roots, &source())),
            _ => item,
        });
        record = rest;
    }
    items
}

pub(super) fn expires(item: &Item) -> bool {
    item.deadline().is_some() || item.has_field_deadlines()
}

/// The record of the deadlines of these items, if they have any.
pub(super) fn encode_deadlines(items: &[Item]) -> Option<Vec<u8>> {
    let of = |item: &Item| {
        let [by_log, by_date] = item.first_field_deadlines();
        [(u8::from(item.is_pinned()), item.deadline()), (FIELD, by_log), (FIELD, by_date)]
    };
    let mut record = Vec::new();
    for (kind, deadline) in items.iter().flat_map(of) {
        record.extend(deadline.iter().flat_map(|it| [kind].into_iter().chain(it.to_bytes())));
    }
    Some(record).filter(|record| !record.is_empty())
}

/// Each deadline of a record, with whether it is that of a field, and whether its key is pinned.
pub(super) fn decode_deadlines(record: &[u8]) -> impl Iterator<Item = (Deadline, bool, bool)> {
    let (entries, _) = record.as_chunks::<9>();
    entries
        .iter()
        .map(|&[kind, bytes @ ..]| (Deadline::from_bytes(bytes), kind == FIELD, kind == 1))
}

/// Whether the engine has a stub beside these items. A stub knows no deadlines of fields.
pub(super) fn has_stub(items: &[Item]) -> bool {
    matches!(items, [item @ Item::Small(_)] if item.value().long_bytes() >= STUBBED_BYTES)
        && !items[0].has_field_deadlines()
}

/// The record of that, if it has.
pub(super) fn encode_stub(items: &[Item]) -> Option<Vec<u8>> {
    let Stub { item, checksum, length } = items.first().filter(|_| has_stub(items))?.stub()?;
    Some([&checksum.to_le_bytes()[..], &length.to_le_bytes(), item.head()].concat())
}

/// Nothing if the record is empty.
pub(super) fn decode_stub(record: &[u8]) -> Option<Stub> {
    let (checksum, rest) = record.split_first_chunk()?;
    let (length, item) = rest.split_first_chunk()?;
    let (checksum, length) = (u64::from_le_bytes(*checksum), u32::from_le_bytes(*length));
    Some(Stub { item: Item::from_bytes(item)?, checksum, length })
}

/// A shorter value is read as quickly as its stub.
const STUBBED_BYTES: u64 = 256;

const FIELD: u8 = 2;

pub(super) const KEPT: &str = "an engine gives back what it was given";
