//! Scans the log at startup, and distinguishes unfinished writes from damage (P6).
//!
//! A frame is written only after the previous one was synced. Anything unreadable before a readable
//! frame or seal was therefore once durable, and its slots are unknown. Only the last frame can be
//! unfinished, and then some of its sectors are still zero. `docs/internals/log-recovery.md` has
//! the full argument.

use bytes::Bytes;
use warlock_paxos::{Slot, SlotRange, mutant};

use crate::disk::unreadable::read_lossy;
use crate::disk::zeros::is_zero;
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError, WalError};
use crate::layout::segment_name;
use crate::limits::{PAGE, PAGE_BYTES, SCAN_BYTES, SECTOR};
use crate::log::end::{End, NotedHeader};
use crate::log::frame::{self, Entry};
use crate::log::mark::{Found, Kind, MARK_LENGTH, Mark, Summary};
use crate::log::recovered::{Note, Slots, Tail};
use crate::log::segment::{self, Closed, HeaderPage, SegmentHeader};
use crate::log::stored::StoredBatch;

/// What was read from all segments.
pub(crate) struct Scan<F> {
    pub(crate) slots: Slots,
    pub(crate) summary: Summary,
    pub(crate) tail: Tail,
    pub(crate) notes: Vec<Note>,
    pub(crate) segments: Vec<Closed>,
    /// The last segment, still open, if there is any.
    pub(crate) last: Option<LastSegment<F>>,
    /// The last frame that counts.
    pub(crate) sequence: u64,
}

/// The segment in which writing may resume.
#[derive(Debug)]
pub(crate) struct LastSegment<F> {
    pub(crate) file: F,
    /// `None` if it is damaged.
    pub(crate) header: Option<SegmentHeader>,
    /// Behind the last frame.
    pub(crate) end: u64,
    /// The last frame of the segment, and where it stands.
    pub(crate) frame: Option<(Mark, u64)>,
}

/// Lost frames whose range of slots is not known yet.
struct Gap {
    /// They held no slot below: those were decided and recorded before.
    first: Slot,
    segment: usize,
}

struct OpenSegment<F> {
    name: String,
    first: u64,
    length: u64,
    header: Option<SegmentHeader>,
    intact: bool,
    file: F,
}

/// Reads the segments with these first sequences. `end` and `noted` are on record apart from them.
pub(crate) fn scan<D: Disk>(
    disk: &D,
    firsts: &[u64],
    end: &End,
    noted: Option<NotedHeader>,
    salt: u64,
    slots: Slots,
) -> Result<Scan<D::File>, WalError> {
    let mut opened = Vec::with_capacity(firsts.len());
    for (index, first) in firsts.iter().enumerate() {
        opened.push(open_segment(disk, *first, salt, index + 1 == firsts.len())?);
    }
    let limits: Vec<Option<u64>> = opened
        .iter()
        .skip(1)
        .map(|next| Some(next.header.map_or(next.first - 1, |header| header.follows)))
        .chain([None])
        .collect();
    let mut reading = Reading::new(slots, firsts.first().map_or(0, |first| first - 1));
    let noted = noted
        .filter(|_| !mutant!(NotedHeaderIgnored))
        .and_then(|noted| Mark::decode(&noted.header, Kind::Header, salt, noted.position))
        .map(|found| Found { kind: Kind::Seal, ..found });
    let mut last = None;
    for (index, (segment, limit)) in opened.into_iter().zip(limits).enumerate() {
        let end = reading.segment(index, &segment, limit, noted, salt)?;
        let frame = reading.frame;
        last = Some(LastSegment { file: segment.file, header: segment.header, end, frame });
    }
    Ok(reading.finish(last, end))
}

fn open_segment<D: Disk>(
    disk: &D,
    first: u64,
    salt: u64,
    is_last: bool,
) -> Result<OpenSegment<D::File>, WalError> {
    let name = segment_name(first);
    let file = disk.open(&name).doing("open", &name)?;
    if is_last {
        // A process that was killed may have left content that only the cache holds. What is read
        // from here on is acted upon, so it must be durable, and be read from where it is durable.
        file.sync_data().doing("sync", &name)?;
        file.drop_cache().doing("drop the cache of", &name)?;
    }
    let length = file.length().doing("look at", &name)?;
    let mut page = vec![0; PAGE];
    let (mut header, mut intact) = (None, false);
    for start in [0, length.saturating_sub(PAGE_BYTES)] {
        let filled = read_lossy(&file, &mut page, start).doing("read", &name)?;
        match HeaderPage::decode(&page[..filled]) {
            // One with another salt was written in another directory.
            HeaderPage::Header { header: found, intact: is_intact }
                if found.first == first && found.salt == salt =>
            {
                (header, intact) = (Some(found), is_intact && start == 0);
                break;
            }
            HeaderPage::Header { .. } | HeaderPage::Damaged => {}
            HeaderPage::Newer(version) => {
                let known = segment::VERSION;
                return Err(WalError::NewerVersion { file: name, version, known });
            }
        }
    }
    Ok(OpenSegment { name, first, length, header, intact, file })
}

/// What is known after the part of the log read so far.
struct Reading {
    slots: Slots,
    summary: Summary,
    tail: Tail,
    notes: Vec<Note>,
    segments: Vec<Closed>,
    sequence: u64,
    /// The last frame of the segment read last, and where it stands.
    frame: Option<(Mark, u64)>,
    gap: Option<Gap>,
    /// The highest slot that segments before the first one may have held.
    before: Option<Slot>,
}

impl Reading {
    fn new(slots: Slots, sequence: u64) -> Self {
        Self {
            slots,
            summary: Summary::EMPTY,
            tail: Tail::Clean,
            notes: Vec::new(),
            segments: Vec::new(),
            sequence,
            frame: None,
            // Segments before the first are dropped when a snapshot covers all that they hold. If
            // one is gone before, its slots are unknown.
            gap: (sequence > 0).then_some(Gap { first: Slot::FIRST, segment: 0 }),
            before: None,
        }
    }

    /// Reads one segment up to the frame `limit`, if any. Returns where its last frame ends.
    fn segment<F: DiskFile>(
        &mut self,
        index: usize,
        segment: &OpenSegment<F>,
        limit: Option<u64>,
        noted: Option<Found>,
        salt: u64,
    ) -> Result<u64, IoError> {
        self.segments.push(Closed { first: segment.first, length: segment.length, highest: None });
        self.frame = None;
        self.header(segment);
        let mut reader = Reader {
            file: &segment.file,
            name: &segment.name,
            // The last page is the first again.
            length: segment.header.map_or(segment.length, |it| it.end().min(segment.length)),
            salt: segment.header.map_or(salt, |header| header.salt),
            noted: noted.filter(|_| limit.is_none()),
            window: Vec::new(),
            window_start: 0,
        };
        let mut position = PAGE_BYTES;
        let counts = |sequence: u64| limit.is_none_or(|limit| sequence <= limit);
        while counts(self.sequence + 1) {
            let found = match reader.find_mark(position, self.sequence + 1)? {
                None => reader.noted_mark(position, self.sequence + 1)?,
                found => found,
            };
            let Some(found) = found.filter(|found| counts(found.mark.sequence)) else {
                break;
            };
            if found.mark.sequence > self.sequence + 1 {
                self.lose_frames(index, &segment.name, self.sequence + 1);
            }
            if !self.frame(index, &mut reader, &found, limit.is_some())? {
                return Ok(position);
            }
            self.sequence = found.mark.sequence;
            self.frame = Some((found.mark, found.position));
            position = found.end();
        }
        match limit {
            Some(limit) if self.sequence < limit => {
                self.lose_frames(index, &segment.name, self.sequence + 1);
                self.sequence = limit;
            }
            Some(_) => {}
            None => {
                let is_cut = segment.header.is_some_and(|header| segment.length < header.length);
                self.end(&mut reader, is_cut, position)?;
            }
        }
        Ok(position)
    }

    fn header<F>(&mut self, segment: &OpenSegment<F>) {
        let Some(header) = segment.header else {
            self.notes.push(Note::DamagedHeader { segment: segment.name.clone(), lost: true });
            self.sequence = self.sequence.max(segment.first - 1);
            return;
        };
        if !segment.intact {
            self.notes.push(Note::DamagedHeader { segment: segment.name.clone(), lost: false });
        }
        if self.segments.len() == 1 && segment.first > 1 {
            self.before = header.summary.highest;
        }
        // Frames between were declared never written.
        self.sequence = segment.first - 1;
        self.observe(&header.summary);
    }

    /// Takes over one frame; false if it is torn, and with it the log at its end.
    fn frame<F: DiskFile>(
        &mut self,
        index: usize,
        reader: &mut Reader<'_, F>,
        found: &Found,
        is_followed: bool,
    ) -> Result<bool, IoError> {
        let mark = &found.mark;
        let segment = || reader.name.to_owned();
        let sequence = mark.sequence;
        let bytes = reader.frame(found)?;
        let entries = frame::entries(&bytes, mark);
        let is_complete = entries
            .as_ref()
            .is_some_and(|entries| entries.iter().all(|entry| entry.batch.is_some()));
        let note = if !is_complete {
            // Where the header was not written stands the seal of the frame before, or zeros.
            let is_unfinished = frame::zero_sectors(&bytes) > mark.zero_sectors
                || reader.is_sealed(found.position, sequence - 1)?;
            let is_torn = is_unfinished && !is_followed && !reader.is_proven(found)?;
            if is_torn || mutant!(TruncatedAtDamage) {
                self.notes.push(Note::TornTail { segment: reader.name.to_owned(), sequence });
                self.tail = Tail::Torn { sequence };
                // It promises nothing that was acknowledged, but going up is always safe.
                self.summary.ballot = self.summary.ballot.max(mark.summary.ballot);
                return Ok(false);
            }
            Some(Note::DamagedFrame { segment: segment(), sequence })
        } else if found.kind == Kind::Header {
            None
        } else {
            Some(Note::RepairedFrame { segment: segment(), sequence })
        };
        self.notes.extend(note);
        self.tail = if is_complete { Tail::Clean } else { Tail::Damaged { sequence } };
        let Summary { decided, floor, .. } = self.summary;
        self.observe(&mark.summary);
        self.hold(index, mark.slots);
        match entries {
            None => mark.slots.into_iter().for_each(|range| self.slots.damage(range)),
            Some(entries) => {
                let frame = (self.segments[index].first, found.position);
                entries.into_iter().for_each(|entry| self.take(entry, frame, decided));
            }
        }
        if self.summary.floor > floor {
            // What it holds was written before it rose.
            self.slots.drop_below(self.summary.floor);
        }
        Ok(true)
    }

    /// Takes an entry of the frame at this position. `decided` is the watermark on record before.
    fn take(&mut self, entry: Entry, (segment, position): (u64, u64), decided: Slot) {
        let Entry { slot, ballot, batch, start, checksum } = entry;
        let offset = position + start as u64;
        let stored = |length| StoredBatch { segment, offset, length, checksum };
        match (batch.map(|batch| stored(batch.as_bytes().len())), ballot) {
            (Some(batch), Some(ballot)) => self.slots.accept(slot, ballot, batch, decided),
            (Some(batch), None) => self.slots.learn(slot, batch),
            (None, _) => self.slots.damage(SlotRange { first: slot, last: slot }),
        }
    }

    /// Judges what stands behind the last readable frame of the log.
    fn end<F: DiskFile>(
        &mut self,
        reader: &mut Reader<'_, F>,
        is_cut: bool,
        position: u64,
    ) -> Result<(), IoError> {
        let sequence = self.sequence + 1;
        let segment = reader.name.to_owned();
        let rest = match is_cut {
            true => Rest::Unreadable,
            false => reader.rest(position, self.sequence)?,
        };
        match rest {
            Rest::Untouched => {}
            Rest::Unfinished => {
                self.notes.push(Note::TornTail { segment, sequence });
                self.tail = Tail::Torn { sequence };
            }
            Rest::Unreadable => self.lose_end(segment),
        }
        Ok(())
    }

    /// Nobody knows what stood behind the last readable frame, or for how long the log went on.
    fn lose_end(&mut self, segment: String) {
        let sequence = self.sequence + 1;
        self.notes.push(Note::LostEnd { segment, sequence });
        self.tail = Tail::Lost { sequence };
    }

    fn lose_frames(&mut self, index: usize, segment: &str, sequence: u64) {
        self.notes.push(Note::LostFrames { segment: segment.to_owned(), sequence });
        let first = self.summary.decided.max(self.summary.floor);
        self.gap.get_or_insert(Gap { first, segment: index });
    }

    /// Takes over what a readable mark or header says about everything before it.
    fn observe(&mut self, summary: &Summary) {
        if let Some(Gap { first, segment }) = self.gap.take()
            && let Some(last) = summary.highest.filter(|last| *last >= first)
        {
            let range = SlotRange { first, last };
            self.slots.damage(range);
            self.hold(segment, Some(range));
        }
        // A record below the floor may be one of a ballot that lost: the replica had no need to
        // learn what the snapshot brought.
        if summary.floor > self.summary.floor {
            self.slots.drop_below(summary.floor);
        }
        self.summary.merge(summary);
    }

    fn hold(&mut self, segment: usize, slots: Option<SlotRange>) {
        let highest = &mut self.segments[segment].highest;
        *highest = (*highest).max(slots.map(|slots| slots.last));
    }

    fn finish<F>(mut self, last: Option<LastSegment<F>>, end: &End) -> Scan<F> {
        let newest = self.segments.last().map_or(0, |segment| segment.first);
        let is_headless = last.as_ref().is_none_or(|last| last.header.is_none());
        let is_short = newest < end.segment || self.sequence < end.frame;
        let is_lost = matches!(self.tail, Tail::Lost { .. });
        if (is_headless || is_short) && !is_lost && !mutant!(MissingSegmentIsEmpty) {
            self.lose_end(segment_name(newest.max(end.segment)));
        }
        if let Some(highest) = self.before.filter(|highest| *highest >= self.summary.floor) {
            let segment = segment_name(self.segments[0].first);
            self.notes.insert(0, Note::LostSegments { segment, highest });
        }
        let Self { slots, summary, tail, notes, segments, sequence, .. } = self;
        Scan { slots, summary, tail, notes, segments, last, sequence }
    }
}

/// What stands behind the last readable frame.
enum Rest {
    /// Nothing but the seal of that frame.
    Untouched,
    /// Parts of a frame whose header was never written.
    Unfinished,
    /// Where a header belongs stands something else.
    Unreadable,
}

/// Reads one segment by pages.
struct Reader<'a, F> {
    file: &'a F,
    name: &'a str,
    length: u64,
    salt: u64,
    /// The frame that `log-end` describes, if this is the last segment.
    noted: Option<Found>,
    window: Vec<u8>,
    window_start: u64,
}

impl<F: DiskFile> Reader<'_, F> {
    /// The page at `offset`; shorter if the file ends in it.
    fn page(&mut self, offset: u64) -> Result<&[u8], IoError> {
        let window_end = self.window_start + self.window.len() as u64;
        let wanted = (offset + PAGE_BYTES).min(self.length);
        if offset < self.window_start || window_end < wanted {
            let bytes = SCAN_BYTES.min(self.length.saturating_sub(offset));
            self.window.resize(to_index(bytes), 0);
            self.window_start = offset;
            let filled =
                read_lossy(self.file, &mut self.window, offset).doing("read", self.name)?;
            self.window.truncate(filled);
        }
        let start = to_index(offset - self.window_start).min(self.window.len());
        let end = self.window.len().min(start + PAGE);
        Ok(&self.window[start..end])
    }

    /// The whole frame; shorter if the file ends in it.
    fn frame(&self, found: &Found) -> Result<Bytes, IoError> {
        let end = found.end().min(self.length);
        let mut bytes = vec![0; to_index(end.saturating_sub(found.position))];
        let filled = read_lossy(self.file, &mut bytes, found.position).doing("read", self.name)?;
        bytes.truncate(filled);
        Ok(bytes.into())
    }

    /// The first readable mark of a frame at or behind `position` with `sequence` or a later one.
    fn find_mark(&mut self, position: u64, sequence: u64) -> Result<Option<Found>, IoError> {
        let salt = self.salt;
        let mut offset = position;
        while offset < self.length {
            let page = self.page(offset)?;
            let found = marks(page, salt, offset)
                .find(|found| found.position >= position && found.mark.sequence >= sequence);
            if found.is_some() {
                return Ok(found);
            }
            offset += PAGE_BYTES;
        }
        Ok(None)
    }

    /// The mark in `log-end`, if it is that of the very frame that is due at `position`. If more is
    /// missing, or the previous seal is still there, the file is older and its end is lost.
    fn noted_mark(&mut self, position: u64, sequence: u64) -> Result<Option<Found>, IoError> {
        let is_due = |it: &Found| {
            (it.position, it.mark.sequence) == (position, sequence) && it.end() < self.length
        };
        let Some(noted) = self.noted.filter(is_due) else { return Ok(None) };
        Ok((!self.is_sealed(position, sequence - 1)?).then_some(noted))
    }

    /// Whether something that is only written after a frame was synced proves that it was.
    fn is_proven(&mut self, found: &Found) -> Result<bool, IoError> {
        let is_noted = self.noted_mark(found.position, found.mark.sequence)?.is_some();
        if is_noted
            || found.kind == Kind::Seal
            || self.is_sealed(found.end(), found.mark.sequence)?
        {
            return Ok(true);
        }
        let later = self.find_mark(found.end(), found.mark.sequence + 1)?;
        Ok(later.is_some())
    }

    /// Whether the seal of the frame with `sequence`, which ends at `end`, can be read.
    fn is_sealed(&mut self, end: u64, sequence: u64) -> Result<bool, IoError> {
        let salt = self.salt;
        let page = self.page(end)?;
        Ok(seals(page, salt, end).any(|found| found.mark.sequence == sequence))
    }

    /// What stands behind the frame with `sequence`, which is the last one readable.
    fn rest(&mut self, end: u64, sequence: u64) -> Result<Rest, IoError> {
        let is_sealed = self.is_sealed(end, sequence)?;
        let page = self.page(end)?;
        let sector = page.len().min(SECTOR);
        // One flipped bit among zeros is not the remains of a header.
        let bits: u32 = page[..sector].iter().map(|byte| byte.count_ones()).sum();
        if !is_sealed && bits > 1 {
            return Ok(Rest::Unreadable);
        }
        if !is_zero(&page[sector..]) {
            return Ok(Rest::Unfinished);
        }
        let mut offset = end + PAGE_BYTES;
        while offset < self.length {
            if !is_zero(self.page(offset)?) {
                return Ok(Rest::Unfinished);
            }
            offset += PAGE_BYTES;
        }
        Ok(Rest::Untouched)
    }
}

/// All marks of the page at `offset`, in the order of their frames.
fn marks(page: &[u8], salt: u64, offset: u64) -> impl Iterator<Item = Found> {
    let header = Mark::decode(page, Kind::Header, salt, offset);
    let footer_start = PAGE - MARK_LENGTH;
    let footer = page
        .get(footer_start..)
        .and_then(|bytes| Mark::decode(bytes, Kind::Footer, salt, offset + footer_start as u64));
    seals(page, salt, offset).chain(header).chain(footer)
}

/// The readable copies of the seal of a frame that ends at `offset`, where `page` starts.
fn seals(page: &[u8], salt: u64, offset: u64) -> impl Iterator<Item = Found> {
    let sector = &page[..page.len().min(SECTOR)];
    let copies = sector.as_chunks::<MARK_LENGTH>().0.iter();
    copies.filter_map(move |copy| Mark::decode(copy, Kind::Seal, salt, offset))
}

fn to_index(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a file that is read into memory fits into it")
}
