//! Encodes an RDB file piece by piece, so that no value has to be in memory.
//!
//! The format puts a count before what it counts. The caller therefore has to know each count, and
//! writes it with [`Encoder::number`].

use std::fmt;
use std::io::{self, Write};

use crc::{Digest, Table};

use super::{Dialect, Listpack, NODE_ENTRIES};
use crate::format::{CHECKSUM, LENGTH_32, LENGTH_64, LISTPACK_HEADER, opcode, tag};
use crate::{StreamHead, StreamId};

/// Bytes that a file collects before it passes them on.
const BUFFERED: usize = 64 * 1024;

/// Bytes at which a listpack of stream entries is full.
const NODE_BYTES: usize = 8 * 1024;

/// The last deadline that Redis can give a hash field.
const FIELD_DEADLINE_MAX_MS: u64 = (1 << 48) - 1;

/// What follows a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// One string.
    String,
    /// A count, and strings.
    List,
    /// A count, and strings.
    Set,
    /// A count, and [scored members](Encoder::scored).
    SortedSet,
    /// A count, and two strings for each field.
    Hash,
    /// A count, and [fields](Encoder::expiring_field). Only if the dialect has them.
    ExpiringHash {
        /// The first of their deadlines.
        earliest_ms: u64,
    },
    /// A count and [nodes](Encoder::stream_node), the [head](Encoder::stream_head), and a count
    /// and [groups](Encoder::group).
    Stream,
    /// The bytes that a module has saved, from its id on.
    Module,
}

/// Writes the pieces of values. Times are milliseconds since the Unix epoch.
///
/// # Errors
/// Each method fails if its output does.
#[derive(Debug)]
pub struct Encoder<W> {
    out: W,
    dialect: Dialect,
}

/// The output of an encoder that writes a whole file. Only [`Encoder::finish`] completes it.
pub struct File<W> {
    out: W,
    buffer: Vec<u8>,
    digest: Digest<'static, u64, Table<16>>,
    database: Option<u64>,
}

impl<W: Write> Encoder<File<W>> {
    /// Begins a file with the data of the time `written_s`, in seconds.
    pub fn begin(out: W, dialect: Dialect, written_s: u64) -> io::Result<Self> {
        let file = File { out, buffer: Vec::new(), digest: CHECKSUM.digest(), database: None };
        let mut encoder = Self::new(file, dialect);
        encoder.raw(dialect.magic())?;
        encoder.metadata("ctime", &written_s.to_string())?;
        Ok(encoder)
    }

    /// Adds a fact about the file. A server logs it on loading if its name begins with `%`.
    pub fn metadata(&mut self, name: &str, value: &str) -> io::Result<()> {
        self.raw(&[opcode::AUX])?;
        self.string(name.as_bytes())?;
        self.string(value.as_bytes())
    }

    /// Adds a function library.
    pub fn library(&mut self, source: &[u8]) -> io::Result<()> {
        self.raw(&[opcode::FUNCTION])?;
        self.string(source)
    }

    /// Begins a key. Databases may come in any order.
    pub fn key(
        &mut self,
        (database, key): (u64, &[u8]),
        deadline_ms: Option<u64>,
        layout: Layout,
    ) -> io::Result<()> {
        if self.out.database.replace(database) != Some(database) {
            self.raw(&[opcode::SELECT])?;
            self.number(database)?;
        }
        if let Some(ms) = deadline_ms {
            self.raw(&[opcode::DEADLINE_MS])?;
            self.time(ms.min(i64::MAX.cast_unsigned()))?;
        }
        let tag = match layout {
            Layout::String => tag::STRING,
            Layout::List => tag::LIST,
            Layout::Set => tag::SET,
            Layout::SortedSet => tag::SORTED_SET,
            Layout::Hash => tag::HASH,
            Layout::ExpiringHash { .. } if self.dialect.is_of_valkey() => tag::HASH_WITH_DATES,
            Layout::ExpiringHash { .. } => tag::HASH_EXPIRING,
            Layout::Stream if self.dialect == Dialect::Redis70 => tag::STREAM_2,
            Layout::Stream => tag::STREAM_3,
            Layout::Module => tag::MODULE,
        };
        self.raw(&[tag])?;
        self.string(key)?;
        if let (tag::HASH_EXPIRING, Layout::ExpiringHash { earliest_ms }) = (tag, layout) {
            self.time(earliest_ms.min(FIELD_DEADLINE_MAX_MS))?;
        }
        Ok(())
    }

    /// Writes the end and the checksum, without which no server loads the file.
    pub fn finish(mut self) -> io::Result<()> {
        self.raw(&[opcode::END])?;
        let File { mut out, mut buffer, mut digest, .. } = self.out;
        digest.update(&buffer);
        buffer.extend(digest.finalize().to_le_bytes());
        out.write_all(&buffer)
    }
}

impl<W: Write> Encoder<W> {
    /// An encoder for values, or for parts of one.
    pub const fn new(out: W, dialect: Dialect) -> Self {
        Self { out, dialect }
    }

    /// Writes bytes as they are.
    pub fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)
    }

    /// Writes a count, or the length of a string whose [bytes](Self::raw) follow.
    pub fn number(&mut self, number: u64) -> io::Result<()> {
        match number.to_be_bytes() {
            [0, 0, 0, 0, 0, 0, 0, low @ ..0x40] => self.raw(&[low]),
            [0, 0, 0, 0, 0, 0, high @ ..0x40, low] => self.raw(&[0x40 | high, low]),
            [0, 0, 0, 0, a, b, c, d] => self.raw(&[LENGTH_32, a, b, c, d]),
            all => self.raw(&[LENGTH_64]).and_then(|()| self.raw(&all)),
        }
    }

    /// Writes a string.
    pub fn string(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.number(bytes.len() as u64)?;
        self.raw(bytes)
    }

    /// Writes a member of a sorted set.
    pub fn scored(&mut self, member: &[u8], score: f64) -> io::Result<()> {
        self.string(member)?;
        self.raw(&score.to_le_bytes())
    }

    /// Writes a field of a [`Layout::ExpiringHash`] with this earliest deadline.
    pub fn expiring_field(
        &mut self,
        (field, value): (&[u8], &[u8]),
        deadline_ms: Option<u64>,
        earliest_ms: u64,
    ) -> io::Result<()> {
        let is_valkey = self.dialect.is_of_valkey();
        if !is_valkey {
            let offset = |ms: u64| ms.min(FIELD_DEADLINE_MAX_MS).saturating_sub(earliest_ms) + 1;
            self.number(deadline_ms.map_or(0, offset))?;
        }
        self.string(field)?;
        self.string(value)?;
        if is_valkey {
            self.time(deadline_ms.map_or(u64::MAX, |ms| ms.min(i64::MAX.cast_unsigned())))?;
        }
        Ok(())
    }

    /// Writes entries of a stream.
    pub fn stream_node(&mut self, node: StreamNode) -> io::Result<()> {
        self.string(&node.base.to_bytes())?;
        self.string(&node.finish())
    }

    /// Writes the counters of a stream whose first entry is `first`, or 0-0 without entries.
    pub fn stream_head(&mut self, head: StreamHead, first: StreamId) -> io::Result<()> {
        self.number(head.length)?;
        [head.last, first, head.max_deleted].into_iter().try_for_each(|id| self.id(id))?;
        self.number(head.entries_added)
    }

    /// Begins a consumer group. A count and its [pending entries](Self::pending) follow, and then
    /// a count and its [consumers](Self::consumer).
    pub fn group(&mut self, name: &[u8], delivered: StreamId, read: Option<u64>) -> io::Result<()> {
        self.string(name)?;
        self.id(delivered)?;
        self.number(read.unwrap_or(u64::MAX))
    }

    /// Writes a pending entry with its last delivery and the number of its deliveries.
    pub fn pending(&mut self, id: StreamId, delivered_ms: u64, count: u64) -> io::Result<()> {
        self.held(id)?;
        self.time(delivered_ms)?;
        self.number(count)
    }

    /// Begins a consumer. A count and the entries that it [holds](Self::held) follow.
    pub fn consumer(
        &mut self,
        name: &[u8],
        seen_ms: u64,
        active_ms: Option<u64>,
    ) -> io::Result<()> {
        self.string(name)?;
        self.time(seen_ms)?;
        match self.dialect == Dialect::Redis70 {
            true => Ok(()),
            false => self.time(active_ms.unwrap_or(u64::MAX)),
        }
    }

    /// Writes the id of an entry that is pending for a consumer.
    pub fn held(&mut self, id: StreamId) -> io::Result<()> {
        self.raw(&id.to_bytes())
    }

    fn id(&mut self, id: StreamId) -> io::Result<()> {
        self.number(id.ms)?;
        self.number(id.sequence)
    }

    fn time(&mut self, ms: u64) -> io::Result<()> {
        self.raw(&ms.to_le_bytes())
    }
}

impl<W: Write> Write for File<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == BUFFERED {
            self.flush()?;
        }
        let taken = bytes.len().min(BUFFERED - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.write_all(&self.buffer)?;
        self.digest.update(&self.buffer);
        self.buffer.clear();
        Ok(())
    }
}

impl<W> fmt::Debug for File<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("File").field("database", &self.database).finish_non_exhaustive()
    }
}

/// Consecutive entries of a stream in one listpack.
#[derive(Debug)]
pub struct StreamNode {
    base: StreamId,
    entries: u8,
    pack: Listpack,
}

impl StreamNode {
    /// An empty node, whose first entry will have the id `base`.
    #[must_use]
    pub fn new(base: StreamId, dialect: Dialect) -> Self {
        Self { base, entries: 0, pack: Listpack::of_stream(0, dialect.back_lengths()) }
    }

    /// Whether a server with the other form of [back-lengths](crate::BackLengths) cannot read it.
    #[must_use]
    pub const fn depends_on_server(&self) -> bool {
        self.pack.depends_on_server
    }

    /// Adds an entry, with fields and values alternating. Returns whether the node is full now.
    pub fn push(&mut self, id: StreamId, fields: &[&[u8]]) -> bool {
        self.pack.entry(self.base, id, fields);
        self.entries += 1;
        usize::from(self.entries) >= NODE_ENTRIES || self.pack.bytes.len() >= NODE_BYTES
    }

    fn finish(mut self) -> Vec<u8> {
        // A count below 128 takes one byte, like the 0 that it replaces.
        self.pack.bytes[LISTPACK_HEADER] = self.entries;
        self.pack.finish()
    }
}
