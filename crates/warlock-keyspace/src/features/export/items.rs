//! Converts the items of a snapshot. The files in `value/` say what their elements are.

use std::io::{self, Write as _};

use warlock_data::access::{ACCESS, DECLARATIONS};
use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::{DATABASES, LOCKS, PARTS};
use warlock_data::base::placement::{Hasher, Order};
use warlock_data::value::hash::Hash;
use warlock_data::value::item::Item;
use warlock_data::value::set::integers::Integers;
use warlock_data::value::sorted::score_of;
use warlock_data::value::{Encoding, Kind, Value, View as _, fields, hash, packed};
use warlock_rdb::write::Layout;

use super::spool::{Run, Spool};
use super::{Key, Output, malformed, streams, take, take_string};
use crate::keyspace::records::{self, LIBRARIES, LOCK_CLAIM, SESSION, SETTINGS};
use crate::snapshot::write::{ELEMENTS, LARGE, SORTED};

/// The trees of a large value.
pub(super) type Runs = [Run; Kind::Stream.trees()];

/// Takes the records of a snapshot in the order in which a stream has written them.
pub(super) struct Items {
    order: Order,
    count: u64,
    /// The items of the databases only stand for keys of a backing Redis.
    are_shadows: bool,
    /// The elements in the spool.
    runs: Runs,
}

/// The value of an item.
#[derive(Clone, Copy)]
enum Content<'a> {
    Small(&'a [u8]),
    Large(&'a Runs),
}

impl Items {
    pub(super) fn new(order: Order) -> Self {
        Self { order, count: 0, are_shadows: false, runs: Runs::default() }
    }

    pub(super) const fn skip_shadows(&mut self) {
        self.are_shadows = true;
    }

    /// Converts the records of one chunk.
    pub(super) fn convert(
        &mut self,
        mut records: &[u8],
        spool: &mut Spool<'_>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        while !records.is_empty() {
            let [kind] = take(&mut records)?;
            let length = u32::from_le_bytes(take(&mut records)?) as usize;
            let mut record;
            (record, records) =
                records.split_at_checked(length).ok_or_else(|| malformed("cut record"))?;
            if kind == ELEMENTS {
                self.keep(record, spool)?;
                continue;
            }
            let [.., table]: [u8; 9] = if kind == LARGE { take(&mut record)? } else { [kind; 9] };
            let item = Item::from_bytes(record).ok_or_else(|| malformed("malformed item"))?;
            let Value::Packed(value) = item.value() else { unreachable!("a record is small") };
            self.count += 1;
            if kind != LARGE {
                self.item((table.into(), &item), Content::Small(&value), spool, output)?;
                continue;
            }
            let (runs, lengths) = (std::mem::take(&mut self.runs), value.as_chunks().0);
            let length = |tree: usize| lengths.get(tree).copied().map_or(0, u64::from_le_bytes);
            if runs.iter().enumerate().any(|(tree, run)| run.count != length(tree)) {
                return Err(malformed("missing elements"));
            }
            self.item((table.into(), &item), Content::Large(&runs), spool, output)?;
            spool.clear();
        }
        Ok(())
    }

    /// The number of items so far, the hidden ones included.
    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// Puts elements of a large value into the spool.
    fn keep(&mut self, mut record: &[u8], spool: &mut Spool<'_>) -> io::Result<()> {
        let [.., tree] = take::<9>(&mut record)?;
        let first = u64::from_le_bytes(take(&mut record)?);
        let (start, run) = (spool.length(), self.runs.get_mut(usize::from(tree & !SORTED)));
        let run = run.filter(|run| run.count == first && (first == 0 || run.range.end == start));
        let run = run.ok_or_else(|| malformed("elements out of order"))?;
        spool.write_all(record)?;
        run.range = if first == 0 { start } else { run.range.start }..spool.length();
        while !record.is_empty() {
            run.bytes += take_string(&mut record)?.len() as u64;
            run.count += 1;
        }
        Ok(())
    }

    fn item(
        &self,
        (table, item): (usize, &Item),
        content: Content<'_>,
        spool: &mut Spool<'_>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        if table >= DATABASES {
            return hidden((table, item), content, spool, output);
        }
        let place = (self.order.database(table) as u64, item.key());
        let key = (!self.are_shadows).then(|| output.admit(place, item.deadline())).flatten();
        match (key, content) {
            (None, _) => Ok(()),
            (Some(key), Content::Small(value)) => small(key, item.encoding(), value, output),
            (Some(key), Content::Large(runs)) => large(key, item.kind(), runs, spool, output),
        }
    }
}

/// Writes the function libraries, and counts the other state that is not a key.
fn hidden(
    (table, item): (usize, &Item),
    content: Content<'_>,
    spool: &mut Spool<'_>,
    output: &mut Output<'_>,
) -> io::Result<()> {
    let (exported, has_keys) = (&mut output.exported, !output.options.is_functions_only);
    match (table, records::record(table, item), content) {
        (PARTS, Some(LIBRARIES), Content::Small(value)) => {
            let mut sources = packed::elements(value).skip(1).step_by(2);
            return sources.try_for_each(|source| output.library(source));
        }
        (PARTS, Some(LIBRARIES), Content::Large(runs)) => {
            return runs[0].each(spool, |element| output.library(field(element)?.1));
        }
        (PARTS, _, Content::Small(value)) if item.key() == ACCESS => {
            exported.note_access(value, has_keys);
        }
        (PARTS, _, Content::Large(runs)) if item.key() == ACCESS => {
            exported.note_access(&whole(&runs[0], spool)?, has_keys);
        }
        (PARTS, _, Content::Small(value)) if item.key() == DECLARATIONS => {
            exported.note_declarations(value);
        }
        (PARTS, _, Content::Large(runs)) if item.key() == DECLARATIONS => {
            exported.note_declarations(&whole(&runs[0], spool)?);
        }
        _ if output.options.is_functions_only => {}
        (PARTS, Some(SETTINGS), Content::Small(value)) => exported.note_settings(value),
        (PARTS, Some(SETTINGS), Content::Large(runs)) => {
            exported.note_settings(&whole(&runs[0], spool)?);
        }
        (PARTS, Some(records::ETCD_KEYS), Content::Large(runs)) => {
            exported.etcd_keys = runs[0].count;
        }
        (LOCKS, Some(LOCK_CLAIM), _) => exported.claims += 1,
        (LOCKS, Some(SESSION), _) => exported.sessions += 1,
        _ => {}
    }
    Ok(())
}

/// The bytes of a long string.
fn whole(blocks: &Run, spool: &mut Spool<'_>) -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    blocks.each(spool, |block| value.write_all(block)).map(|()| value)
}

fn small(
    key: Key<'_>,
    encoding: Encoding,
    value: &[u8],
    output: &mut Output<'_>,
) -> io::Result<()> {
    let text = Integers::of(encoding, Value::Packed(value.into())).map(|it| it.to_text());
    let (kind, value) = (encoding.kind(), text.as_deref().unwrap_or(value));
    // Each member of a shared set is followed by its tags.
    let elements =
        || packed::elements(value).step_by(1 + usize::from(encoding == Encoding::SharedSet));
    let count = || elements().count() as u64;
    match kind {
        Kind::String => {
            output.begin(key, Layout::String)?;
            return output.file.string(value);
        }
        Kind::List => output.begin_counted(key, Layout::List, count())?,
        Kind::Set => output.begin_counted(key, Layout::Set, count())?,
        Kind::SortedSet => output.begin_counted(key, Layout::SortedSet, count())?,
        Kind::Hash => return small_hash(key, value, output),
        Kind::Stream => return Err(malformed("a stream without trees")),
    }
    elements().try_for_each(|element| match kind == Kind::SortedSet {
        true => scored(element, output),
        false => output.file.string(element),
    })
}

fn small_hash(key: Key<'_>, value: &[u8], output: &mut Output<'_>) -> io::Result<()> {
    let (unused, clock) = (Hasher { seed: 0, shard_bits: 0 }, output.clock);
    let hash = Hash::of(Hash::NEW, Value::Packed(value.into()), unused).at(clock);
    let date_ms = |name| Some(clock.date_ms(hash.deadline(name)?));
    let dates = Vec::from_iter(hash.iter().filter_map(|(name, _)| date_ms(name)));
    let earliest_ms = dates.iter().min().filter(|_| output.options.dialect.has_field_deadlines());
    match (hash.len(), earliest_ms) {
        (0, _) => Ok(()),
        (count, Some(&earliest_ms)) => {
            output.begin_counted(key, Layout::ExpiringHash { earliest_ms }, count)?;
            hash.iter()
                .try_for_each(|it| output.file.expiring_field(it, date_ms(it.0), earliest_ms))
        }
        (count, None) => {
            output.exported.field_deadlines += dates.len() as u64;
            output.begin_counted(key, Layout::Hash, count)?;
            hash.iter().flat_map(<[_; 2]>::from).try_for_each(|it| output.file.string(it))
        }
    }
}

fn large(
    key: Key<'_>,
    kind: Kind,
    runs: &Runs,
    spool: &mut Spool<'_>,
    output: &mut Output<'_>,
) -> io::Result<()> {
    let [run, _, times, ..] = runs;
    match kind {
        Kind::String => {
            output.begin_counted(key, Layout::String, run.bytes)?;
            run.each(spool, |block| output.file.raw(block))
        }
        Kind::List => {
            output.begin_counted(key, Layout::List, run.count)?;
            run.each(spool, |element| output.file.string(element))
        }
        Kind::Set => {
            output.begin_counted(key, Layout::Set, run.count)?;
            run.each(spool, |element| output.file.string(field(element)?.0))
        }
        Kind::SortedSet => {
            output.begin_counted(key, Layout::SortedSet, run.count)?;
            run.each(spool, |element| scored(element, output))
        }
        Kind::Hash => large_hash(key, (run, times), spool, output),
        Kind::Stream => streams::convert(key, runs, spool, output),
    }
}

/// `times` has the fields that expire, in the same order as `all`.
fn large_hash(
    key: Key<'_>,
    (all, times): (&Run, &Run),
    spool: &mut Spool<'_>,
    output: &mut Output<'_>,
) -> io::Result<()> {
    let (clock, mut due, mut earliest_ms) = (output.clock, 0, u64::MAX);
    times.each(spool, |element| {
        match deadline(field(element)?.1)? {
            deadline if clock.is_due(deadline) => due += 1,
            deadline => earliest_ms = earliest_ms.min(clock.date_ms(deadline)),
        }
        Ok(())
    })?;
    if all.count <= due {
        return Ok(());
    }
    let expires = times.count > due && output.options.dialect.has_field_deadlines();
    output.exported.field_deadlines += if expires { 0 } else { times.count - due };
    let layout = if expires { Layout::ExpiringHash { earliest_ms } } else { Layout::Hash };
    output.begin_counted(key, layout, all.count - due)?;
    let (mut all, mut times) = (all.cursor(), times.cursor());
    while let Some(element) = all.next_with(&[], spool)? {
        let (name, value) = field(element)?;
        let time = times.next_with(&element[..element.len() - value.len()], spool)?;
        match time.map(deadline).transpose()? {
            Some(deadline) if clock.is_due(deadline) => {}
            deadline if expires => {
                let deadline_ms = deadline.map(|it| clock.date_ms(it));
                output.file.expiring_field((name, value), deadline_ms, earliest_ms)?;
            }
            _ => [name, value].into_iter().try_for_each(|it| output.file.string(it))?,
        }
    }
    times.end()
}

/// The name and the value in an element of a tree of fields.
fn field(mut element: &[u8]) -> io::Result<(&[u8], &[u8])> {
    take::<{ fields::HASH }>(&mut element)?;
    Ok((take_string(&mut element)?, element))
}

fn deadline(mut time: &[u8]) -> io::Result<Deadline> {
    Ok(hash::deadline_of(u64::from_be_bytes(take(&mut time)?)))
}

fn scored(mut element: &[u8], output: &mut Output<'_>) -> io::Result<()> {
    let score = score_of(&take::<8>(&mut element)?);
    output.file.scored(element, score)
}
