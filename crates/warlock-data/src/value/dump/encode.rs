//! Encodes a value for `DUMP`.

use warlock_rdb::{StreamHead, write};

use crate::base::deadline::Clock;
use crate::base::placement::Hasher;
use crate::value::hash::Hash;
use crate::value::item::Item;
use crate::value::list::List;
use crate::value::set::Set;
use crate::value::sorted::SortedSet;
use crate::value::stream::{Group, Id, Stream};
use crate::value::string::Text;
use crate::value::{Kind, View};

/// The payload for the value of `item`.
pub fn encode(item: &Item, hasher: Hasher, clock: Clock) -> Vec<u8> {
    let (encoding, value) = (item.encoding(), item.value());
    match item.kind() {
        Kind::String => write::string(&Text::of(encoding, value, hasher).bytes()),
        Kind::List => {
            let list = List::of(encoding, value, hasher);
            write::list(list.len(), list.iter_from(0))
        }
        Kind::Set => {
            let set = Set::of(encoding, value, hasher);
            write::set(set.len(), set.iter_from(0))
        }
        Kind::SortedSet => {
            let set = SortedSet::of(encoding, value, hasher);
            write::sorted_set(set.len(), set.iter_from(0))
        }
        Kind::Hash => hash(&Hash::of(encoding, value, hasher).at(clock), clock),
        Kind::Stream => stream(&Stream::of(encoding, value, hasher)),
    }
}

fn hash(hash: &Hash<'_>, clock: Clock) -> Vec<u8> {
    if !hash.has_deadlines() {
        return write::hash(hash.len(), hash.iter());
    }
    let date = |field| Some(clock.date_ms(hash.deadline(field)?));
    let fields: Vec<_> = hash.iter().map(|(field, value)| (field, value, date(field))).collect();
    write::expiring_hash(&fields)
}

fn stream(stream: &Stream<'_>) -> Vec<u8> {
    let head = stream.head();
    let head = StreamHead {
        length: stream.len(),
        last: head.last.into(),
        max_deleted: head.deleted.into(),
        entries_added: head.added,
    };
    let entries = stream.iter_from(0).map(|(id, fields)| (id.into(), fields.iter().collect()));
    let groups = stream.groups().into_iter().map(|(name, state)| group(stream, name, state));
    write::stream(head, entries, &groups.collect::<Vec<_>>())
}

fn group<'a>(stream: &'a Stream<'_>, name: &'a [u8], group: Group) -> write::Group<'a> {
    let pending = stream.pending(name, Id::MIN);
    let consumers = stream.consumers(name).into_iter().map(|(consumer, state)| {
        (consumer, state.seen_ms, stream.held(name, consumer, Id::MIN).map(Into::into).collect())
    });
    write::Group {
        name,
        last_delivered: group.delivered.into(),
        entries_read: group.read,
        pending: pending.map(|(id, entry)| (id.into(), entry.delivered_ms, entry.count)).collect(),
        consumers: consumers.collect(),
    }
}
