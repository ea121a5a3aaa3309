//! Converts a stream. `value/stream.rs` says what its trees hold.
//!
//! The trees of groups, consumers and pending entries are all ordered by group, so one pass over
//! each of them suffices.

use std::io;

use warlock_data::value::packed;
use warlock_data::value::stream::entries::Form;
use warlock_data::value::stream::{HEAD_KEY, HEAD_LENGTH, LISTS_KEY};
use warlock_rdb::write::{Dialect, Layout, StreamNode};
use warlock_rdb::{StreamHead, StreamId};

use super::items::Runs;
use super::spool::{Cursor, Run, Spool};
use super::{Key, Output, malformed, take, take_string};

pub(super) fn convert(
    key: Key<'_>,
    [entries, head, groups, consumers, pending, held]: &Runs,
    spool: &mut Spool<'_>,
    output: &mut Output<'_>,
) -> io::Result<()> {
    let (mut cursor, is_compact) = (head.cursor(), head.count > 1);
    let is_feed = !is_compact && head.bytes > HEAD_LENGTH as u64;
    if is_feed && output.options.is_for_undo {
        return Ok(());
    }
    output.exported.feeds += u64::from(is_feed);
    let head = cursor.next_with(if is_compact { HEAD_KEY } else { &[] }, spool)?;
    let head = &mut head.unwrap_or_default();
    let (last, max_deleted, entries_added) = (id(head)?, id(head)?, number(head)?);
    let form = cursor.next_with(LISTS_KEY, spool)?.map_or(Form::Plain, Form::Compact);
    let (mut count, mut is_dependent, dialect) = (0, false, output.options.dialect);
    let first = each_node(entries, form, dialect, spool, |node| {
        count += 1;
        is_dependent |= node.depends_on_server();
        Ok(())
    })?;
    if is_dependent {
        output.note_dependent(key);
    }
    output.begin_counted(key, Layout::Stream, count)?;
    each_node(entries, form, dialect, spool, |node| output.file.stream_node(node))?;
    let head = StreamHead { length: entries.count, last, max_deleted, entries_added };
    output.file.stream_head(head, first)?;
    output.file.number(groups.count)?;
    let [mut groups, mut consumers, mut pending, mut held] =
        [groups, consumers, pending, held].map(Run::cursor);
    while let Some(element) = groups.next_with(&[], spool)? {
        let mut rest = element;
        let name = take_string(&mut rest)?;
        let group = &element[..element.len() - rest.len()];
        output.file.group(name, id(&mut rest)?, known(&mut rest)?)?;
        output.file.number(pending.count_with(group, spool)?)?;
        while let Some(mut entry) = pending.next_with(group, spool)? {
            let (id, _consumer) = (id(&mut entry)?, take_string(&mut entry)?);
            output.file.pending(id, number(&mut entry)?, number(&mut entry)?)?;
        }
        convert_consumers(group, (&mut consumers, &mut held), spool, output)?;
    }
    [consumers, pending, held].iter().try_for_each(Cursor::end)
}

/// Writes the consumers whose elements begin with `group`.
fn convert_consumers(
    group: &[u8],
    (consumers, held): (&mut Cursor, &mut Cursor),
    spool: &mut Spool<'_>,
    output: &mut Output<'_>,
) -> io::Result<()> {
    output.file.number(consumers.count_with(group, spool)?)?;
    while let Some(mut consumer) = consumers.next_with(group, spool)? {
        let (name, mut prefix) = (take_string(&mut consumer)?, group.to_vec());
        packed::append(name, &mut prefix);
        output.file.consumer(name, number(&mut consumer)?, known(&mut consumer)?)?;
        output.file.number(held.count_with(&prefix, spool)?)?;
        while let Some(mut entry) = held.next_with(&prefix, spool)? {
            output.file.held(id(&mut entry)?)?;
        }
    }
    Ok(())
}

/// Divides the entries into nodes. Returns the first id.
fn each_node(
    entries: &Run,
    form: Form<'_>,
    dialect: Dialect,
    spool: &mut Spool<'_>,
    mut take: impl FnMut(StreamNode) -> io::Result<()>,
) -> io::Result<StreamId> {
    let (mut first, mut open) = (None, None);
    entries.each(spool, |entry| {
        let (id, words) = form.read(entry).ok_or_else(|| malformed("malformed entry"))?;
        let id = StreamId::from(id);
        first = first.or(Some(id));
        let mut node = open.take().unwrap_or_else(|| StreamNode::new(id, dialect));
        if node.push(id, &Vec::from_iter(words.iter())) {
            return take(node);
        }
        open = Some(node);
        Ok(())
    })?;
    open.map_or(Ok(()), take).map(|()| first.unwrap_or_default())
}

fn id(bytes: &mut &[u8]) -> io::Result<StreamId> {
    Ok(StreamId { ms: number(bytes)?, sequence: number(bytes)? })
}

fn number(bytes: &mut &[u8]) -> io::Result<u64> {
    take(bytes).map(u64::from_be_bytes)
}

fn known(bytes: &mut &[u8]) -> io::Result<Option<u64>> {
    Ok(Some(number(bytes)?).filter(|number| *number != u64::MAX))
}
