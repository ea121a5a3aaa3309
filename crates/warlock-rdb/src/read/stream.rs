//! Decodes streams: listpacks of entries, counters, and consumer groups.

use std::collections::BTreeMap;

use super::Reader;
use super::packed::{Packed, Packing};
use crate::format::tag;
use crate::{Error, Event, StreamHead, StreamId};

/// Flag of an entry that was deleted.
const DELETED: i64 = 1;
/// Flag of an entry that stores only values, for the fields at the start of its listpack.
const SAME_FIELDS: i64 = 2;

/// The pending entries of a group: the time of the last delivery, and the number of deliveries.
type Deliveries = BTreeMap<StreamId, (u64, u64)>;

impl<E: From<Error>> Reader<'_, '_, E> {
    pub(super) fn stream(&mut self, tag: u8) -> Result<(), E> {
        self.repeat(Self::stream_node)?;
        let (length, last) = (self.input.number()?, self.id()?);
        let mut head =
            StreamHead { length, last, max_deleted: StreamId::default(), entries_added: length };
        if tag >= tag::STREAM_2 {
            let _first = self.id()?;
            (head.max_deleted, head.entries_added) = (self.id()?, self.input.number()?);
        }
        self.emit_content(Event::StreamHead(head))?;
        self.repeat(|reader| reader.group(tag))?;
        if tag >= tag::STREAM_4 {
            self.skip_producers()?;
        }
        Ok(())
    }

    /// Reads a base id, and a listpack of entries whose ids are relative to it.
    fn stream_node(&mut self) -> Result<(), E> {
        let base = self.input.string()?.try_into().map(StreamId::from_bytes);
        let base = base.map_err(|_| Error::Damaged("the id of an entry has a wrong length"))?;
        let (mode, mut is_empty) = (self.input.mode(), true);
        self.unpack(Packing::Listpack, |reader, packed| {
            is_empty = false;
            reader.entries(base, packed)?;
            Ok(mode.require(packed.is_at_end(), "elements follow the entries of a stream")?)
        })?;
        Ok(mode.require(!is_empty, "a listpack of a stream is empty")?)
    }

    fn entries(&mut self, base: StreamId, packed: &mut Packed<'_>) -> Result<(), E> {
        let mode = self.input.mode();
        let (live, deleted) = (packed.number()?, packed.number()?);
        mode.require(live.checked_add(deleted).is_some(), "a stream has too many entries")?;
        let shared = (0..packed.count()?).map(|_| packed.element());
        let shared = shared.collect::<Result<Vec<_>, _>>()?;
        packed.number()?;
        for _ in 0..live.saturating_add(deleted) {
            let flags = packed.number()?;
            let id = StreamId {
                ms: base.ms.wrapping_add_signed(packed.number()?),
                sequence: base.sequence.wrapping_add_signed(packed.number()?),
            };
            let mut own = Vec::new();
            let has_own_fields = flags & SAME_FIELDS == 0;
            let count = if has_own_fields { packed.count()? * 2 } else { shared.len() as u64 };
            for _ in 0..count {
                own.push(packed.element()?);
            }
            packed.number()?;
            if flags & DELETED != 0 {
                continue;
            }
            let fields: Vec<&[u8]> = match has_own_fields {
                true => own.iter().map(AsRef::as_ref).collect(),
                false => shared.iter().zip(&own).flat_map(|(a, b)| [&a[..], &b[..]]).collect(),
            };
            self.emit(Event::StreamEntry { id, fields: &fields })?;
            if !has_own_fields {
                // The visitor has made another copy of the shared fields.
                mode.charge(shared.iter().map(|field| field.len()).sum())?;
            }
        }
        Ok(())
    }

    fn group(&mut self, tag: u8) -> Result<(), E> {
        let (group, last_delivered) = (&self.input.string()?, self.id()?);
        let entries_read = if tag >= tag::STREAM_2 { known(self.input.number()?) } else { None };
        self.emit_content(Event::Group { name: group, last_delivered, entries_read })?;
        let mut deliveries = Deliveries::new();
        for _ in 0..self.input.number()? {
            let id = StreamId::from_bytes(self.input.array()?);
            deliveries.insert(id, (self.input.time_ms()?, self.input.number()?));
        }
        for _ in 0..self.input.number()? {
            let (name, seen_ms) = (&self.input.string()?, self.input.time_ms()?);
            let active_ms =
                known(if tag >= tag::STREAM_3 { self.input.time_ms()? } else { seen_ms });
            self.emit_content(Event::Consumer { group, name, seen_ms, active_ms })?;
            self.repeat(|reader| reader.pending(group, name, &mut deliveries))?;
        }
        if tag >= tag::STREAM_5 {
            // Entries that were released belong to no consumer. They get one with an empty name.
            self.repeat(|reader| reader.pending(group, b"", &mut deliveries))?;
        }
        Ok(self.input.mode().require(deliveries.is_empty(), "a pending entry has no consumer")?)
    }

    /// Reads the id of an entry that is pending for a consumer. In strict mode it has only one.
    fn pending(&mut self, group: &[u8], consumer: &[u8], all: &mut Deliveries) -> Result<(), E> {
        let id = StreamId::from_bytes(self.input.array()?);
        let delivery =
            if self.input.mode().is_strict() { all.remove(&id) } else { all.get(&id).copied() };
        let (delivered_ms, count) =
            delivery.ok_or(Error::Damaged("a consumer has an entry that is not pending"))?;
        self.emit_content(Event::Pending { group, consumer, id, delivered_ms, count })
    }

    /// Skips the state with which Redis 8.6 deduplicates the entries of producers.
    fn skip_producers(&mut self) -> Result<(), E> {
        self.input.skip_numbers(2)?;
        let producers = self.input.number()?;
        for _ in 0..producers {
            self.input.string()?;
            for _ in 0..self.input.number()? {
                self.input.string()?;
                self.input.skip_numbers(2)?;
            }
        }
        self.input.skip_numbers(2)?;
        if producers > 0 { self.emit_content(Event::Producers) } else { Ok(()) }
    }

    fn id(&mut self) -> Result<StreamId, Error> {
        Ok(StreamId { ms: self.input.number()?, sequence: self.input.number()? })
    }
}

/// A counter or a time with all bits set is unknown.
fn known(number: u64) -> Option<u64> {
    (number != u64::MAX).then_some(number)
}
