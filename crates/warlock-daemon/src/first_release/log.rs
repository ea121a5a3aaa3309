//! The write-ahead log: segment files of frames, each frame the records of one sync.
//!
//! A frame starts and ends with a mark. After the frame is synced, a third mark, the seal, is
//! written behind it, where the next frame later overwrites it. Only the last frame may be
//! incomplete, and only if no mark proves that it was synced. Everything else is damage.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use bytes::{Buf, Bytes};
use warlock_wal::{DiskFile as _, FsFile, read_lossy};

use super::{ReadError, is_intact, number_in};

const PAGE: usize = 4096;
const SECTOR: usize = 512;
const SEGMENT_HEADER_LENGTH: usize = 256;
const MARK_LENGTH: usize = 128;
const INDEX_ENTRY_LENGTH: usize = 40;
const HEADER: &[u8; 8] = b"WLKframe";
const SEAL: &[u8; 8] = b"WLKseal\0";
const ACCEPTED: u8 = 1;
const LEARNED: u8 = 2;
/// How much is read at a time while the end of the log is searched for marks.
const SCAN_BYTES: usize = 256 * PAGE;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ballot {
    view: u64,
    round: u64,
    node: u16,
}

impl Ballot {
    pub(super) fn decode(mut from: &[u8]) -> Self {
        Self { view: from.get_u64_le(), round: from.get_u64_le(), node: from.get_u16_le() }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.b{}.n{}", self.view, self.round, self.node)
    }
}

/// The part of the log that a snapshot does not cover.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The batch of each slot: the learned one, or else the last accepted one.
    pub(super) batches: BTreeMap<u64, Bytes>,
    /// Every slot below is decided.
    pub(super) decided: u64,
    /// The node has stored, or knows to be decided, the slot before this one.
    pub(super) end: u64,
    /// The highest ballot of an accepted record.
    pub(super) ballot: Option<Ballot>,
    pub(super) membership_edition: u32,
    pub(super) is_torn: bool,
}

/// The sequence number of the first frame in the segment file with this name.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    number_in(name, "wal-", ".log")
}

/// Reads the records from slot `base` on. `names` is sorted.
pub(super) fn read(
    directory: &Path,
    names: &[String],
    base: u64,
    progress: &dyn Fn(&str),
) -> Result<Log, ReadError> {
    let segments = names.iter().filter(|name| sequence_of(name).is_some());
    let segments = segments.map(|name| Segment::open(directory, name));
    let segments = segments.collect::<Result<Vec<_>, _>>()?;
    if segments.is_empty() {
        return Err(ReadError::NoLog);
    }
    let mut reader = Reader { base, ..Reader::default() };
    for (index, segment) in segments.iter().enumerate() {
        let next = segments.get(index + 1);
        reader.observe(&segment.summary);
        if next.is_none_or(|next| next.summary.highest >= base) {
            progress(&format!("reading {}", segment.name));
            reader.read_segment(segment, next.map(|next| next.follows))?;
        }
    }
    let Reader { records, summary, ballot, is_torn, .. } = reader;
    let decided = summary.decided.max(summary.floor).max(base);
    Ok(Log {
        batches: records.into_iter().map(|(slot, record)| (slot, record.batch)).collect(),
        decided,
        end: decided.max(summary.highest.saturating_add(1)),
        ballot,
        membership_edition: summary.edition,
        is_torn,
    })
}

/// What holds for the log up to some point. No field ever decreases.
#[derive(Clone, Copy, Default)]
struct Summary {
    edition: u32,
    /// Every slot below is decided.
    decided: u64,
    /// No record for a higher slot was written.
    highest: u64,
    /// Earlier records for lower slots are void, because a snapshot replaced them.
    floor: u64,
}

impl Summary {
    fn decode(encoded: &[u8]) -> Self {
        let mut from = &encoded[20..];
        Self {
            edition: from.get_u32_le(),
            decided: from.get_u64_le(),
            highest: from.get_u64_le(),
            floor: from.get_u64_le(),
        }
    }
}

struct Record {
    batch: Bytes,
    is_learned: bool,
}

#[derive(Default)]
struct Reader {
    base: u64,
    records: BTreeMap<u64, Record>,
    summary: Summary,
    ballot: Option<Ballot>,
    is_torn: bool,
}

impl Reader {
    /// Reads the frames up to sequence number `last`, or to the end of the log if there is none.
    fn read_segment(&mut self, segment: &Segment<'_>, last: Option<u64>) -> Result<(), ReadError> {
        let (mut position, mut sequence) = (PAGE, segment.first);
        while last.is_none_or(|last| sequence <= last) {
            let damaged = || ReadError::Frame(segment.name.into(), sequence);
            let sector = segment.read(position, SECTOR)?;
            let header = segment.mark(&sector, HEADER, position);
            let is_unfinished = match header.filter(|mark| mark.sequence == sequence) {
                Some(mark) => {
                    let frame = Bytes::from(segment.read(position, mark.length)?);
                    if let Some(entries) = entries(&frame, &mark) {
                        self.take_frame(&mark, entries);
                        (position, sequence) = (position + mark.length, sequence + 1);
                        continue;
                    }
                    self.is_torn = true;
                    frame.chunks(SECTOR).filter(|it| is_zero(it)).count() > mark.zero_sectors
                }
                None => is_zero(&sector) || segment.seals(&sector, position).next().is_some(),
            };
            if last.is_some() || !is_unfinished || segment.was_synced(position, sequence)? {
                return Err(damaged());
            }
            break;
        }
        Ok(())
    }

    fn take_frame(&mut self, mark: &Mark, entries: Vec<Entry>) {
        let decided = self.summary.decided;
        for Entry { slot, ballot, batch } in entries {
            self.ballot = self.ballot.max(ballot);
            if slot < self.base {
                continue;
            }
            if ballot.is_none() || slot >= decided {
                self.records.insert(slot, Record { batch, is_learned: ballot.is_none() });
            } else if self.records.get(&slot).is_some_and(|record| !record.is_learned) {
                // Accepted after the slot was decided, so perhaps under a ballot that lost.
                self.records.remove(&slot);
            }
        }
        self.observe(&mark.summary);
    }

    fn observe(&mut self, next: &Summary) {
        let Summary { edition, decided, highest, floor } = self.summary;
        if next.floor > floor {
            self.records = self.records.split_off(&next.floor);
        }
        self.summary = Summary {
            edition: edition.max(next.edition),
            decided: decided.max(next.decided),
            highest: highest.max(next.highest),
            floor: floor.max(next.floor),
        };
    }
}

struct Segment<'a> {
    name: &'a str,
    file: FsFile,
    salt: u64,
    /// Sequence number of the first frame.
    first: u64,
    /// Sequence number of the last frame before this segment that counts.
    follows: u64,
    length: usize,
    summary: Summary,
}

impl<'a> Segment<'a> {
    fn open(directory: &Path, name: &'a str) -> Result<Self, ReadError> {
        let unreadable = |error| ReadError::Io(name.into(), error);
        let damaged = || ReadError::Header(name.into());
        let file = FsFile::open(&directory.join(name)).map_err(unreadable)?;
        let size = file.length().map_err(unreadable)?;
        if size < PAGE as u64 {
            return Err(damaged());
        }
        let mut page = [0; PAGE];
        read_lossy(&file, &mut page, 0).map_err(unreadable)?;
        let mut copies = page.chunks(PAGE / 2).map(|half| &half[..SEGMENT_HEADER_LENGTH]);
        let mut from = &copies.find(|it| is_intact(it, b"WLKwalog")).ok_or_else(damaged)?[16..];
        let [salt, first, follows, length] = [(); 4].map(|()| from.get_u64_le());
        if sequence_of(name) != Some(first) || size < length {
            return Err(damaged());
        }
        let length = usize::try_from(length).map_err(|_| damaged())?;
        Ok(Self { name, file, salt, first, follows, length, summary: Summary::decode(from) })
    }

    /// The bytes at `position`; fewer than `length` if the segment ends before.
    fn read(&self, position: usize, length: usize) -> Result<Vec<u8>, ReadError> {
        let mut bytes = vec![0; length.min(self.length.saturating_sub(position))];
        match read_lossy(&self.file, &mut bytes, position as u64) {
            Ok(count) if count == bytes.len() => Ok(bytes),
            Ok(_) => Err(ReadError::Damaged(self.name.into())),
            Err(error) => Err(ReadError::Io(self.name.into(), error)),
        }
    }

    /// The header or seal at the start of `bytes`, which are at `offset` in the segment.
    fn mark(&self, bytes: &[u8], magic: &[u8; 8], offset: usize) -> Option<Mark> {
        let bytes = bytes.get(..MARK_LENGTH)?;
        let mut from = bytes.strip_prefix(magic)?;
        let checksum = from.get_u32_le();
        let mark = Mark {
            records: from.get_u32_le() as usize,
            sequence: from.get_u64_le(),
            length: usize::try_from(from.get_u64_le()).ok()?,
            index_checksum: from.get_u32_le(),
            zero_sectors: from.get_u32_le() as usize,
            summary: Summary::decode(from),
        };
        let start = if magic == SEAL { offset.checked_sub(mark.length)? } else { offset };
        let place = [self.salt, start as u64].map(u64::to_le_bytes);
        let parts = [place.as_flattened(), magic, &bytes[12..]];
        let is_intact = parts.into_iter().fold(0, crc32c::crc32c_append) == checksum;
        (is_intact && (PAGE..=self.length).contains(&mark.length)).then_some(mark)
    }

    /// The readable copies of a seal in the first sector of `bytes`.
    fn seals(&self, bytes: &[u8], offset: usize) -> impl Iterator<Item = Mark> {
        let copies = bytes.chunks(MARK_LENGTH).take(SECTOR / MARK_LENGTH);
        copies.filter_map(move |copy| self.mark(copy, SEAL, offset))
    }

    /// Whether a mark from `position` on proves that frame `sequence` was synced.
    fn was_synced(&self, position: usize, sequence: u64) -> Result<bool, ReadError> {
        for start in (position..self.length).step_by(SCAN_BYTES) {
            let bytes = self.read(start, SCAN_BYTES)?;
            for (page, offset) in bytes.chunks(PAGE).zip((start..).step_by(PAGE)) {
                if self.seals(page, offset).any(|mark| mark.sequence >= sequence)
                    || self.mark(page, HEADER, offset).is_some_and(|it| it.sequence > sequence)
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

struct Mark {
    records: usize,
    sequence: u64,
    length: usize,
    index_checksum: u32,
    /// Sectors of the frame that were written as zeros.
    zero_sectors: usize,
    summary: Summary,
}

struct Entry {
    slot: u64,
    /// `None` for a learned batch.
    ballot: Option<Ballot>,
    batch: Bytes,
}

/// The records of a frame; `None` unless all of them match their checksums.
fn entries(frame: &Bytes, mark: &Mark) -> Option<Vec<Entry>> {
    let mut start = MARK_LENGTH + mark.records * INDEX_ENTRY_LENGTH;
    let index = frame.get(MARK_LENGTH..start)?;
    if crc32c::crc32c(index) != mark.index_checksum {
        return None;
    }
    let entry = |mut from: &[u8]| {
        let (kind, _reserved) = (from.get_u8(), from.get_u8());
        let (node, checksum, slot) = (from.get_u16_le(), from.get_u32_le(), from.get_u64_le());
        let ballot = Ballot { view: from.get_u64_le(), round: from.get_u64_le(), node };
        let end = start.checked_add(usize::try_from(from.get_u64_le()).ok()?)?;
        let body = frame.get(std::mem::replace(&mut start, end)..end)?;
        let is_good = [ACCEPTED, LEARNED].contains(&kind) && crc32c::crc32c(body) == checksum;
        let ballot = (kind == ACCEPTED).then_some(ballot);
        is_good.then(|| Entry { slot, ballot, batch: frame.slice_ref(body) })
    };
    index.chunks(INDEX_ENTRY_LENGTH).map(entry).collect()
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}
