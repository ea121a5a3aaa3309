//! Encodes `DUMP` payloads, and files with an [`Encoder`].
//!
//! Each type is written in its plain encoding, which Redis reads since 5.0; since 7.0 for streams
//! and libraries, and since 7.4 for hashes with expiring fields. A `length` is the number of items
//! that the iterator beside it yields.

mod back_lengths;
mod dialect;
mod file;

pub use self::back_lengths::stream_for;
pub use self::dialect::Dialect;
pub use self::file::{Encoder, File, Layout, StreamNode};
use crate::format::{
    BackLengths, CHECKSUM, LENGTH_32, LENGTH_64, LISTPACK_HEADER, PACKED_END, opcode, tag,
};
use crate::{StreamHead, StreamId};

/// The format versions of Redis 5.0, 7.0 and 7.4.
const REDIS_5_0: u16 = 9;
const REDIS_7_0: u16 = 10;
const REDIS_7_4: u16 = 12;

/// Stream entries per listpack.
const NODE_ENTRIES: usize = 100;

/// A consumer group of a stream.
#[derive(Debug)]
pub struct Group<'a> {
    /// Its name.
    pub name: &'a [u8],
    /// The highest id that it has read.
    pub last_delivered: StreamId,
    /// The number of entries that it has read, if that is known.
    pub entries_read: Option<u64>,
    /// Id, time of the last delivery and number of deliveries of each pending entry.
    pub pending: Vec<(StreamId, u64, u64)>,
    /// Name, time of the last request and pending entries of each consumer.
    pub consumers: Vec<(&'a [u8], u64, Vec<StreamId>)>,
}

/// Encodes a string.
#[must_use]
pub fn string(value: &[u8]) -> Vec<u8> {
    let mut out = Payload(vec![tag::STRING]);
    out.string(value);
    out.finish(REDIS_5_0)
}

/// Encodes a list.
pub fn list<'a>(length: u64, elements: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    strings(tag::LIST, length, elements)
}

/// Encodes a set.
pub fn set<'a>(length: u64, members: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    strings(tag::SET, length, members)
}

/// Encodes a hash whose fields do not expire.
pub fn hash<'a>(length: u64, fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Vec<u8> {
    strings(tag::HASH, length, fields.flat_map(<[_; 2]>::from))
}

/// Encodes a hash of fields, values, and deadlines in milliseconds since the Unix epoch.
#[must_use]
pub fn expiring_hash(fields: &[(&[u8], &[u8], Option<u64>)]) -> Vec<u8> {
    let earliest = fields.iter().filter_map(|(.., deadline_ms)| *deadline_ms).min().unwrap_or(0);
    let mut out = Payload(vec![tag::HASH_EXPIRING]);
    out.0.extend(earliest.to_le_bytes());
    out.number(fields.len() as u64);
    for (field, value, deadline_ms) in fields {
        out.number(deadline_ms.map_or(0, |ms| ms - earliest + 1));
        out.string(field);
        out.string(value);
    }
    out.finish(REDIS_7_4)
}

/// Encodes a sorted set.
pub fn sorted_set<'a>(length: u64, members: impl Iterator<Item = (&'a [u8], f64)>) -> Vec<u8> {
    let mut out = Payload(vec![tag::SORTED_SET]);
    out.number(length);
    for (member, score) in members {
        out.string(member);
        out.0.extend(score.to_le_bytes());
    }
    out.finish(REDIS_5_0)
}

/// Encodes a stream. Entries are in the order of their ids, with fields and values alternating.
pub fn stream<'a>(
    head: StreamHead,
    entries: impl Iterator<Item = (StreamId, Vec<&'a [u8]>)>,
    groups: &[Group<'_>],
) -> Vec<u8> {
    let (mut out, mut entries) = (Payload(vec![tag::STREAM_2]), entries.peekable());
    let first = entries.peek().map(|(id, _)| *id).unwrap_or_default();
    out.number(head.length.div_ceil(NODE_ENTRIES as u64));
    while let Some(&(base, _)) = entries.peek() {
        out.string(&base.to_bytes());
        out.string(&stream_node(base, &entries.by_ref().take(NODE_ENTRIES).collect::<Vec<_>>()));
    }
    out.number(head.length);
    [head.last, first, head.max_deleted].into_iter().for_each(|id| out.id(id));
    out.number(head.entries_added);
    out.number(groups.len() as u64);
    groups.iter().for_each(|group| out.group(group));
    out.finish(REDIS_7_0)
}

/// Encodes the source code of function libraries, for `FUNCTION DUMP`.
pub fn libraries(sources: impl Iterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut out = Payload(Vec::new());
    for source in sources {
        out.0.push(opcode::FUNCTION);
        out.string(source.as_ref());
    }
    out.finish(REDIS_7_0)
}

fn strings<'a>(tag: u8, length: u64, strings: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Payload(vec![tag]);
    out.number(length);
    strings.for_each(|string| out.string(string));
    out.finish(REDIS_5_0)
}

/// A listpack of entries whose ids are relative to `base`.
fn stream_node(base: StreamId, entries: &[(StreamId, Vec<&[u8]>)]) -> Vec<u8> {
    let mut pack = Listpack::of_stream(entries.len(), BackLengths::Padded);
    entries.iter().for_each(|(id, fields)| pack.entry(base, *id, fields));
    pack.finish()
}

fn signed(count: usize) -> i64 {
    i64::try_from(count).expect("a count in memory is below 2^63")
}

/// A payload without its footer.
struct Payload(Vec<u8>);

impl Payload {
    fn number(&mut self, number: u64) {
        match u32::try_from(number) {
            Ok(small) if small < 1 << 6 => self.0.push(small.to_le_bytes()[0]),
            Ok(number) => self.0.extend([LENGTH_32].into_iter().chain(number.to_be_bytes())),
            Err(_) => self.0.extend([LENGTH_64].into_iter().chain(number.to_be_bytes())),
        }
    }

    fn string(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    fn id(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.sequence);
    }

    fn group(&mut self, group: &Group<'_>) {
        self.string(group.name);
        self.id(group.last_delivered);
        self.number(group.entries_read.unwrap_or(u64::MAX));
        self.number(group.pending.len() as u64);
        for (id, delivered_ms, count) in &group.pending {
            self.0.extend(id.to_bytes());
            self.0.extend(delivered_ms.to_le_bytes());
            self.number(*count);
        }
        self.number(group.consumers.len() as u64);
        for (name, seen_ms, pending) in &group.consumers {
            self.string(name);
            self.0.extend(seen_ms.to_le_bytes());
            self.number(pending.len() as u64);
            self.0.extend(pending.iter().flat_map(|id| id.to_bytes()));
        }
    }

    fn finish(self, version: u16) -> Vec<u8> {
        sealed(self.0, version)
    }
}

/// Appends the footer of a payload.
pub(crate) fn sealed(mut content: Vec<u8>, version: u16) -> Vec<u8> {
    content.extend(version.to_le_bytes());
    content.extend(CHECKSUM.checksum(&content).to_le_bytes());
    content
}

/// A listpack whose header is not filled in yet.
#[derive(Debug)]
struct Listpack {
    bytes: Vec<u8>,
    count: usize,
    back_lengths: BackLengths,
    /// A server with the other form of back-lengths cannot read it.
    depends_on_server: bool,
}

impl Listpack {
    fn new(back_lengths: BackLengths) -> Self {
        Self { bytes: vec![0; LISTPACK_HEADER], count: 0, back_lengths, depends_on_server: false }
    }

    /// Begins one for so many entries of a stream.
    fn of_stream(entries: usize, back_lengths: BackLengths) -> Self {
        let mut pack = Self::new(back_lengths);
        // Live entries, deleted entries, shared fields, and the end of the shared fields.
        [signed(entries), 0, 0, 0].into_iter().for_each(|number| pack.number(number));
        pack
    }

    /// Appends an entry of a stream, with its id relative to `base`.
    fn entry(&mut self, base: StreamId, id: StreamId, fields: &[&[u8]]) {
        self.number(0);
        self.number(id.ms.wrapping_sub(base.ms).cast_signed());
        self.number(id.sequence.wrapping_sub(base.sequence).cast_signed());
        self.number(signed(fields.len() / 2));
        fields.iter().for_each(|field| self.string(field));
        self.number(signed(fields.len() + 4));
    }

    fn number(&mut self, number: i64) {
        match u8::try_from(number) {
            Ok(small) if small < 0x80 => self.push(&[small], &[]),
            _ => self.push(&[0xf4], &number.to_le_bytes()),
        }
    }

    fn string(&mut self, string: &[u8]) {
        let length = u32::try_from(string.len()).expect("elements are below 4 GiB");
        match length.to_le_bytes() {
            [short @ ..0x40, 0, 0, 0] => self.push(&[0x80 | short], string),
            [a, b, c, d] => self.push(&[0xf0, a, b, c, d], string),
        }
    }

    /// Appends an element and its back-length.
    fn push(&mut self, prefix: &[u8], content: &[u8]) {
        self.bytes.extend_from_slice(prefix);
        self.bytes.extend_from_slice(content);
        let length = prefix.len() + content.len();
        let bytes = self.back_lengths.bytes(length);
        self.depends_on_server |= BackLengths::differ_for(length);
        for place in (0..bytes).rev() {
            let is_first = place + 1 == bytes;
            let low = (length >> (7 * place)).to_le_bytes()[0] & 0x7f;
            self.bytes.push(if is_first { low } else { low | 0x80 });
        }
        self.count += 1;
    }

    fn finish(mut self) -> Vec<u8> {
        self.bytes.push(PACKED_END);
        let length = u32::try_from(self.bytes.len()).expect("a listpack is below 4 GiB");
        // The highest count means that the reader has to count the elements.
        let count = u16::try_from(self.count).unwrap_or(u16::MAX);
        self.bytes[..4].copy_from_slice(&length.to_le_bytes());
        self.bytes[4..LISTPACK_HEADER].copy_from_slice(&count.to_le_bytes());
        self.bytes
    }
}
