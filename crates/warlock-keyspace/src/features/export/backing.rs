//! Converts the RDB of a backing Redis.
//!
//! That file cannot be passed on as it is: it has the format of its own server, the
//! [shifted deadlines](shadows) and the node's private database.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, Read};

use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::DATABASES;
use warlock_rdb::write::{Encoder, Layout, StreamNode};
use warlock_rdb::{Error, Event, Score, StreamHead, StreamId, ValueType};
use warlock_resp::text::escape;

use super::spool::Spool;
use super::{Output, incomplete, malformed, take};
use crate::features::shadows;
use crate::snapshot::write::RDB;

/// Converts the RDB that begins in the chunk `first`, and takes all its chunks.
pub(super) fn convert(
    first: Vec<u8>,
    chunks: &mut dyn Iterator<Item = io::Result<Vec<u8>>>,
    spool: &mut Spool<'_>,
    output: &mut Output<'_>,
) -> io::Result<()> {
    let (spool, is_copying) = (&RefCell::new(spool), &Cell::new(false));
    let mut chunks = std::iter::once(Ok(first)).chain(chunks);
    let (chunks, chunk) = (&mut chunks, Vec::new());
    let mut parts = Parts { chunks, chunk, start: 0, read: 0, is_over: false, spool, is_copying };
    let mut value = Draft::default();
    let mut visit = |event: Event<'_>| {
        // Only its module can decode such a value.
        is_copying.set(matches!(event, Event::Begin(ValueType::Unsupported)));
        value.visit(event, &mut spool.borrow_mut(), output).map_err(Error::Io)
    };
    match warlock_rdb::read_file(&mut parts, &mut visit) {
        Ok(_) if parts.fill_buf()?.is_empty() => Ok(()),
        Ok(_) => Err(malformed("bytes behind the RDB of the backing Redis")),
        Err(Error::Io(error)) => Err(error),
        Err(error) => Err(io::Error::other(format!("in the data of the backing Redis: {error}"))),
    }
}

/// The bytes of the RDB.
struct Parts<'a, 'b, 'c> {
    chunks: &'a mut dyn Iterator<Item = io::Result<Vec<u8>>>,
    chunk: Vec<u8>,
    /// Where the unread bytes begin in the chunk.
    start: usize,
    read: u64,
    is_over: bool,
    spool: &'a RefCell<&'b mut Spool<'c>>,
    /// What is read goes into the spool too.
    is_copying: &'a Cell<bool>,
}

impl BufRead for Parts<'_, '_, '_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.start == self.chunk.len() && !self.is_over {
            self.spool.borrow_mut().spill()?;
            let chunk = self.chunks.next().ok_or_else(incomplete)??;
            let mut part = &chunk[..];
            if (take(&mut part)?, take(&mut part)?) != ([RDB], self.read.to_le_bytes()) {
                return Err(malformed("a part of an RDB is missing"));
            }
            (self.start, self.is_over) = (chunk.len() - part.len(), part.is_empty());
            self.chunk = chunk;
        }
        Ok(&self.chunk[self.start..])
    }

    fn consume(&mut self, length: usize) {
        if self.is_copying.get() {
            self.spool.borrow_mut().hold(&self.chunk[self.start..][..length]);
        }
        self.start += length;
        self.read += length as u64;
    }
}

impl Read for Parts<'_, '_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

/// The value that is being read. Its elements are in the spool, encoded.
#[derive(Default)]
struct Draft {
    database: u64,
    key: Vec<u8>,
    deadline_ms: Option<u64>,
    value_type: Option<ValueType>,
    /// Elements, or nodes of a stream.
    count: u64,
    field_deadlines: u64,
    stream: StreamDraft,
}

#[derive(Default)]
struct StreamDraft {
    node: Option<StreamNode>,
    first: Option<StreamId>,
    depends_on_server: bool,
    /// With the length of the nodes in the spool. The groups follow them.
    head: Option<(StreamHead, u64)>,
    groups: u64,
    /// The last group. The decoder holds its pending entries too.
    consumers: Option<Vec<Consumer>>,
}

struct Consumer {
    name: Vec<u8>,
    seen_ms: u64,
    active_ms: Option<u64>,
    /// Id, last delivery and number of deliveries.
    pending: Vec<(StreamId, u64, u64)>,
}

type Body<'a, 'b> = Encoder<&'a mut Spool<'b>>;

impl Draft {
    fn visit(
        &mut self,
        event: Event<'_>,
        spool: &mut Spool<'_>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        let mut body = Encoder::new(&mut *spool, output.options.dialect);
        match event {
            Event::Key { database, key, deadline_ms } => {
                *self = Self { database, key: key.to_vec(), deadline_ms, ..Self::default() };
            }
            Event::Begin(value_type) => self.value_type = Some(value_type),
            Event::String(bytes) => body.string(bytes)?,
            Event::ListElement(bytes) | Event::SetMember(bytes) => {
                self.count += 1;
                body.string(bytes)?;
            }
            Event::ScoredMember { member, score } => {
                self.count += 1;
                body.scored(member, number(score).ok_or_else(|| malformed("a bad score"))?)?;
            }
            Event::HashField { field, value, deadline_ms } => {
                self.count += 1;
                self.field_deadlines += u64::from(deadline_ms.is_some());
                [field, value].into_iter().try_for_each(|it| body.string(it))?;
            }
            Event::StreamEntry { id, fields } => {
                self.stream.first = self.stream.first.or(Some(id));
                let new = || StreamNode::new(id, output.options.dialect);
                if self.stream.node.get_or_insert_with(new).push(id, fields) {
                    self.end_node(&mut body)?;
                }
            }
            Event::StreamHead(head) => {
                self.end_node(&mut body)?;
                self.stream.head = Some((head, spool.length()));
            }
            Event::Group { .. } | Event::Consumer { .. } | Event::Pending { .. } => {
                self.stream.visit_group(&event, &mut body)?;
            }
            Event::TooLong => {
                let key = escape(&self.key);
                return Err(io::Error::other(format!("\"{key}\" has a string above 128 MiB")));
            }
            Event::End => {
                self.stream.end_group(&mut body)?;
                self.finish(spool, output)?;
                spool.clear();
            }
            Event::ModuleState(_) => {
                output.exported.module_states += u64::from(!output.options.is_functions_only);
            }
            // The node has the libraries, and passes on no command that makes producers.
            Event::Library(_) | Event::Producers | Event::NoEviction => {}
        }
        Ok(())
    }

    fn end_node(&mut self, body: &mut Body<'_, '_>) -> io::Result<()> {
        let Some(node) = self.stream.node.take() else { return Ok(()) };
        self.count += 1;
        self.stream.depends_on_server |= node.depends_on_server();
        body.stream_node(node)
    }

    fn finish(&self, spool: &mut Spool<'_>, output: &mut Output<'_>) -> io::Result<()> {
        if self.database >= DATABASES as u64 {
            return Ok(());
        }
        // A module can give a key a deadline that the node has not shifted.
        let deadline = self.deadline_ms.map(|ms| ms.min(Deadline::MAX_MS));
        let deadline = deadline
            .map(|ms| shadows::deadline_of(ms.cast_signed()).unwrap_or(Deadline::new(ms, true)));
        let Some(key) = output.admit((self.database, &self.key), deadline) else { return Ok(()) };
        output.exported.field_deadlines += self.field_deadlines;
        if self.stream.depends_on_server {
            output.note_dependent(key);
        }
        match self.value_type {
            Some(ValueType::String) => output.begin(key, Layout::String)?,
            Some(ValueType::List) => output.begin_counted(key, Layout::List, self.count)?,
            Some(ValueType::Set) => output.begin_counted(key, Layout::Set, self.count)?,
            Some(ValueType::SortedSet) => {
                output.begin_counted(key, Layout::SortedSet, self.count)?;
            }
            Some(ValueType::Hash) => output.begin_counted(key, Layout::Hash, self.count)?,
            Some(ValueType::Stream) => output.begin_counted(key, Layout::Stream, self.count)?,
            Some(ValueType::Unsupported) | None => {
                output.exported.module_keys += 1;
                output.begin(key, Layout::Module)?;
            }
        }
        let mut start = 0;
        if let Some((head, nodes_end)) = self.stream.head {
            spool.copy(0..nodes_end, |bytes| output.file.raw(bytes))?;
            output.file.stream_head(head, self.stream.first.unwrap_or_default())?;
            output.file.number(self.stream.groups)?;
            start = nodes_end;
        }
        spool.copy(start..spool.length(), |bytes| output.file.raw(bytes))
    }
}

impl StreamDraft {
    fn visit_group(&mut self, event: &Event<'_>, body: &mut Body<'_, '_>) -> io::Result<()> {
        match (event, &mut self.consumers) {
            (&Event::Group { name, last_delivered, entries_read }, _) => {
                self.end_group(body)?;
                (self.groups, self.consumers) = (self.groups + 1, Some(Vec::new()));
                return body.group(name, last_delivered, entries_read);
            }
            (&Event::Consumer { name, seen_ms, active_ms, .. }, Some(all)) => {
                all.push(Consumer { name: name.to_vec(), seen_ms, active_ms, pending: Vec::new() });
            }
            (&Event::Pending { consumer, id, delivered_ms, count, .. }, Some(all)) => {
                let last = all.last_mut().filter(|last| last.name == consumer);
                let last = last.ok_or_else(|| malformed("a pending entry without a consumer"))?;
                last.pending.push((id, delivered_ms, count));
            }
            _ => return Err(malformed("a consumer without a group")),
        }
        Ok(())
    }

    fn end_group(&mut self, body: &mut Body<'_, '_>) -> io::Result<()> {
        let Some(consumers) = self.consumers.take() else { return Ok(()) };
        let mut pending = consumers.iter().flat_map(|consumer| &consumer.pending);
        body.number(pending.clone().count() as u64)?;
        pending.try_for_each(|&(id, delivered_ms, count)| body.pending(id, delivered_ms, count))?;
        body.number(consumers.len() as u64)?;
        for Consumer { name, seen_ms, active_ms, pending } in &consumers {
            body.consumer(name, *seen_ms, *active_ms)?;
            body.number(pending.len() as u64)?;
            pending.iter().try_for_each(|(id, ..)| body.held(*id))?;
        }
        Ok(())
    }
}

fn number(score: Score<'_>) -> Option<f64> {
    match score {
        Score::Binary(number) => Some(number),
        Score::Text(text) => std::str::from_utf8(text).ok()?.parse().ok(),
    }
}
