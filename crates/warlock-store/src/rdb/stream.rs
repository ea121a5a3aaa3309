//! Streams: their entries in listpacks, then the groups of consumers.

use std::collections::BTreeMap;

use super::packed::{Listpack, listpack};
use super::{Input, Room, kind, write_length, write_string};
use crate::base::limits::CONSUMER_NAME_MAX;
use crate::base::placement::Hasher;
use crate::value::stream::{Consumer, Group, Head, Id, Pending, Stream};
use crate::value::{Encoding, Value, View};

/// Entries in one listpack.
const PACKED: usize = 100;

/// Flags of an entry.
const DELETED: i64 = 1;
/// It has the fields that the listpack begins with, and only values.
const SAME_FIELDS: i64 = 2;

pub(super) fn write(stream: &Stream<'_>, out: &mut Vec<u8>) {
    write_length(stream.len().div_ceil(PACKED as u64), out);
    let mut entries = stream.iter_from(0).peekable();
    while let Some(&(first, _)) = entries.peek() {
        let entries: Vec<_> = entries.by_ref().take(PACKED).collect();
        let mut pack = Listpack::new();
        // How many there are, how many were deleted, no common fields, and the end of these.
        for number in [entries.len(), 0, 0, 0] {
            pack.push_number(number.try_into().expect("few entries"));
        }
        for (id, words) in entries {
            let count = words.iter().count();
            pack.push_number(0);
            pack.push_number((id.ms - first.ms).cast_signed());
            pack.push_number(id.sequence.wrapping_sub(first.sequence).cast_signed());
            pack.push_number((count / 2).try_into().expect("fewer than 2^63 fields"));
            words.iter().for_each(|word| pack.push(word));
            pack.push_number((count + 4).try_into().expect("fewer than 2^63 words"));
        }
        write_string(&first.to_bytes(), out);
        write_string(&pack.finish(), out);
    }
    let head = stream.head();
    write_length(stream.len(), out);
    write_id(head.last, out);
    write_id(stream.first().unwrap_or_default(), out);
    write_id(head.deleted, out);
    write_length(head.added, out);
    let groups = stream.groups();
    write_length(groups.len() as u64, out);
    for (name, group) in groups {
        write_group(stream, name, group, out);
    }
}

fn write_group(stream: &Stream<'_>, name: &[u8], group: Group, out: &mut Vec<u8>) {
    write_string(name, out);
    write_id(group.delivered, out);
    write_length(group.read.unwrap_or(u64::MAX), out);
    write_length(stream.pending_count(name, None), out);
    for (id, pending) in stream.pending(name, Id::MIN) {
        out.extend_from_slice(&id.to_bytes());
        out.extend_from_slice(&pending.delivered_ms.to_le_bytes());
        write_length(pending.count, out);
    }
    let consumers = stream.consumers(name);
    write_length(consumers.len() as u64, out);
    for (consumer, Consumer { seen_ms, .. }) in consumers {
        write_string(consumer, out);
        out.extend_from_slice(&seen_ms.to_le_bytes());
        write_length(stream.pending_count(name, Some(consumer)), out);
        let held = stream.held(name, consumer, Id::MIN);
        held.for_each(|id| out.extend_from_slice(&id.to_bytes()));
    }
}

fn write_id(id: Id, out: &mut Vec<u8>) {
    write_length(id.ms, out);
    write_length(id.sequence, out);
}

pub(super) fn read(
    kind: u8,
    input: &mut Input<'_>,
    hasher: Hasher,
) -> Option<(Encoding, Value<'static>)> {
    let mut stream = Stream::of(Stream::NEW, Value::EMPTY, hasher);
    let mut last = Id::MIN;
    for _ in 0..input.count()? {
        let first = Id::take(&<[u8; 16]>::try_from(input.string()?).ok()?).0;
        let words = listpack(&input.string()?, input.room)?;
        read_entries(first, &words, input.room, &mut last, &mut stream)?;
    }
    let is_whole = input.count()? as u64 == stream.len();
    let mut head = Head { last: input.id()?, deleted: Id::MIN, added: stream.len() };
    if kind != kind::STREAM {
        let _first = input.id()?;
        (head.deleted, head.added) = (input.id()?, counter(input.count()?).max(stream.len()));
    }
    stream.set_head(head);
    for _ in 0..input.count()? {
        read_group(kind, input, &mut stream)?;
    }
    let (encoding, value) = stream.into_value();
    (is_whole && last <= head.last).then(|| (encoding, value.into_owned()))
}

/// Reads the entries of a listpack, whose ids count from `first` and are higher than `last`.
fn read_entries(
    first: Id,
    words: &[Vec<u8>],
    room: &Room,
    last: &mut Id,
    stream: &mut Stream<'_>,
) -> Option<()> {
    let mut words = words.iter();
    let number = |words: &mut std::slice::Iter<'_, Vec<u8>>| {
        std::str::from_utf8(words.next()?).ok()?.parse::<i64>().ok()
    };
    let (there, deleted) = (number(&mut words)?, number(&mut words)?);
    let common = usize::try_from(number(&mut words)?).ok()?;
    let fields = words.as_slice().get(..common)?;
    words = words.as_slice()[common..].iter();
    number(&mut words)?;
    for _ in 0..there.checked_add(deleted)? {
        let flags = number(&mut words)?;
        let ms = first.ms.wrapping_add_signed(number(&mut words)?);
        let id = Id { ms, sequence: first.sequence.wrapping_add_signed(number(&mut words)?) };
        let has_fields = flags & SAME_FIELDS == 0;
        let count = if has_fields { usize::try_from(number(&mut words)?).ok()? } else { common };
        let length = if has_fields { count.checked_mul(2)? } else { count };
        let content = words.as_slice().get(..length)?;
        words = words.as_slice()[length..].iter();
        number(&mut words)?;
        if flags & DELETED != 0 {
            continue;
        }
        if id <= *last || length == 0 {
            return None;
        }
        *last = id;
        match has_fields {
            true => stream.push(id, content.iter().map(Vec::as_slice)),
            false => {
                room.take(fields.iter().map(Vec::len).sum())?;
                let pairs = fields.iter().zip(content);
                stream.push(id, pairs.flat_map(|(field, value)| [&field[..], &value[..]]));
            }
        }
    }
    words.next().is_none().then_some(())
}

fn read_group(kind: u8, input: &mut Input<'_>, stream: &mut Stream<'_>) -> Option<()> {
    let (name, delivered) = (input.name()?, input.id()?);
    let read = if kind == kind::STREAM { None } else { Some(input.count()?) };
    // All bits set say that nobody knows.
    let read = read.filter(|read| *read != usize::MAX).map(counter);
    if stream.group(&name).is_some() {
        return None;
    }
    stream.put_group(&name, Group { delivered, read });
    let mut deliveries = BTreeMap::new();
    for _ in 0..input.count()? {
        let id = Id::take(&input.array::<16>()?).0;
        deliveries.insert(id, (input.number()?, counter(input.count()?)));
    }
    for _ in 0..input.count()? {
        let (consumer, seen_ms) = (input.name()?, input.number()?);
        let active_ms = if kind == kind::STREAM_3 { input.number()? } else { seen_ms };
        if stream.consumer(&name, &consumer).is_some() {
            return None;
        }
        input.room.take(name.len())?;
        // All bits set say that it was never given anything.
        let active_ms = Some(active_ms).filter(|ms| *ms != u64::MAX);
        stream.put_consumer(&name, &consumer, Consumer { seen_ms, active_ms });
        for _ in 0..input.count()? {
            let id = Id::take(&input.array::<16>()?).0;
            let (delivered_ms, count) = deliveries.remove(&id)?;
            input.room.take(Pending::bytes(&name, &consumer))?;
            let consumer = consumer.clone();
            stream.deliver(&name, id, &Pending { consumer, delivered_ms, count });
        }
    }
    // Each has somebody who has not confirmed it.
    deliveries.is_empty().then_some(())
}

/// What is counted on from here does not overflow: no command can set a counter any higher.
fn counter(count: usize) -> u64 {
    (count as u64).min(i64::MAX.cast_unsigned())
}

impl Input<'_> {
    /// That of a group or of a consumer.
    fn name(&mut self) -> Option<Vec<u8>> {
        self.string().filter(|name| name.len() <= CONSUMER_NAME_MAX)
    }

    fn id(&mut self) -> Option<Id> {
        Some(Id { ms: self.count()? as u64, sequence: self.count()? as u64 })
    }
}
