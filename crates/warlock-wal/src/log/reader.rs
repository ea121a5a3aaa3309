//! Reads decided batches from the log while it is being written, for peers that are missing them.
//!
//! It relies only on checksums. A mismatch is the end of the log, a frame being written, an
//! abandoned frame, or damage; in the last two cases the log continues in a later segment. Each
//! frame records how far the log was decided, and below that point the newest record of a slot is
//! the decided one.

use std::collections::BTreeMap;

use warlock_paxos::{Batch, Slot};

use crate::disk::Disk;
use crate::disk::unreadable::read_lossy;
use crate::error::{Doing, IoError};
use crate::layout::{segment_name, segments_of, undo_segment_first};
use crate::limits::{PAGE, PAGE_BYTES};
use crate::log::frame::{self, Entry};
use crate::log::mark::{Kind, MARK_LENGTH, Mark};
use crate::log::segment::{HeaderPage, SegmentHeader};
use crate::undo::UndoFiles;

/// A reader of the log of one data directory, which resumes where it stopped.
#[derive(Debug)]
pub struct LogReader<D: Disk> {
    disk: D,
    /// It also reads the segments of undo points, which are below the start of the log.
    is_for_undo: bool,
    place: Option<Place<D::File>>,
    /// Read but not given yet, the newest record of each slot.
    held: BTreeMap<Slot, Batch>,
    /// Every slot below is decided.
    decided: Slot,
    /// The first slot not given yet.
    next: Slot,
}

/// The position of the next read.
#[derive(Debug)]
struct Place<F> {
    file: F,
    name: String,
    header: SegmentHeader,
    position: u64,
    /// The last frame read.
    sequence: u64,
}

impl<D: Disk> LogReader<D> {
    /// A reader of the log on `disk`.
    #[must_use]
    pub const fn new(disk: D) -> Self {
        let (decided, next) = (Slot::FIRST, Slot::FIRST);
        Self { disk, is_for_undo: false, place: None, held: BTreeMap::new(), decided, next }
    }

    /// A reader that may begin at the base of an [`UndoPoint`](crate::UndoPoint).
    #[must_use]
    pub fn for_undo(disk: D) -> Self {
        Self { is_for_undo: true, ..Self::new(disk) }
    }

    /// The first frame of the segment in which reading from this slot on would begin.
    pub fn segment_with(&mut self, slot: Slot) -> Result<Option<u64>, IoError> {
        self.seek(slot)?;
        Ok(self.place.take().map(|place| place.header.first))
    }

    /// The first frame of the oldest segment after `segment` that says nothing new about the slots
    /// up to `last`.
    pub fn segment_after(&self, segment: u64, last: Slot) -> Result<Option<u64>, IoError> {
        for first in self.segments()?.into_iter().filter(|first| *first > segment) {
            let before = self.open(first)?.map(|place| place.header.summary);
            if before.is_some_and(|before| before.decided.max(before.floor) > last) {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// Reads about `bytes` of consecutive decided batches from `from` on; at least one if the log
    /// has it. The caller must ensure that `from` is not below the start of the log.
    pub fn read(&mut self, from: Slot, bytes: usize) -> Result<Vec<Batch>, IoError> {
        if self.place.is_none() || from != self.next {
            self.seek(from)?;
        }
        let (mut due, mut ready) = (from, 0);
        loop {
            while due < self.decided
                && let Some(batch) = self.held.get(&due)
            {
                ready += batch.as_bytes().len();
                due = due.next();
            }
            // A slot that is decided may be missing: the log no longer has it.
            if ready >= bytes || due < self.decided || !self.read_frame(from)? {
                break;
            }
        }
        let mut batches = Vec::new();
        let (mut slot, mut taken) = (from, 0);
        while slot < self.decided
            && taken < bytes
            && let Some(batch) = self.held.remove(&slot)
        {
            taken += batch.as_bytes().len();
            batches.push(batch);
            slot = slot.next();
        }
        self.next = slot;
        self.held = self.held.split_off(&slot);
        Ok(batches)
    }

    /// Goes to the last segment before which no record of `from` was written.
    fn seek(&mut self, from: Slot) -> Result<(), IoError> {
        self.place = None;
        self.held.clear();
        self.next = from;
        for first in self.segments()?.into_iter().rev() {
            let Some(place) = self.open(first)? else { continue };
            if place.header.summary.highest.is_none_or(|highest| highest < from) {
                self.decided = place.header.summary.decided;
                self.place = Some(place);
                return Ok(());
            }
        }
        Ok(())
    }

    /// Takes in the next frame; false if there is none that can be read, for now.
    fn read_frame(&mut self, from: Slot) -> Result<bool, IoError> {
        if self.take_frame(from)? {
            return Ok(true);
        }
        let Some(next) = self.next_segment()? else { return Ok(false) };
        let Some(place) = &self.place else { return Ok(false) };
        if next.header.follows > place.sequence {
            // It was complete before there was a next segment, but perhaps not a moment ago.
            if self.take_frame(from)? {
                return Ok(true);
            }
            // What was damaged may have replaced what older records say.
            let decided = self.decided;
            self.held.retain(|slot, _| *slot < decided);
        }
        self.decided = self.decided.max(next.header.summary.decided);
        self.place = Some(next);
        Ok(true)
    }

    /// Takes in the next frame of this segment, if it can be read.
    fn take_frame(&mut self, from: Slot) -> Result<bool, IoError> {
        let Some(place) = &mut self.place else { return Ok(false) };
        let mut head = [0; MARK_LENGTH];
        let filled =
            read_lossy(&place.file, &mut head, place.position).doing("read", &place.name)?;
        let mark = Mark::decode(&head[..filled], Kind::Header, place.header.salt, place.position)
            .map(|found| found.mark)
            .filter(|mark| mark.sequence == place.sequence + 1);
        let Some(mark) = mark else { return Ok(false) };
        let Ok(length) = usize::try_from(mark.length) else { return Ok(false) };
        let mut bytes = vec![0; length];
        let filled =
            read_lossy(&place.file, &mut bytes, place.position).doing("read", &place.name)?;
        bytes.truncate(filled);
        let Some(entries) = frame::entries(&bytes.into(), &mark) else { return Ok(false) };
        if entries.iter().any(|entry| entry.batch.is_none()) {
            return Ok(false);
        }
        // What is accepted below the watermark on record need not be what was decided.
        let decided = self.decided;
        let counts = |entry: &Entry| entry.ballot.is_none() || entry.slot >= decided;
        for entry in entries.into_iter().filter(|entry| entry.slot >= from && counts(entry)) {
            self.held.extend(entry.batch.map(|batch| (entry.slot, batch)));
        }
        place.position += mark.length;
        place.sequence = mark.sequence;
        if self.is_for_undo && mark.summary.floor > decided {
            // A snapshot has brought these slots, so their records may be of ballots that lost.
            self.held.retain(|slot, _| !(decided..mark.summary.floor).contains(slot));
            self.decided = mark.summary.floor;
        }
        self.decided = self.decided.max(mark.summary.decided);
        Ok(true)
    }

    /// The segment in which the log goes on, if there is one.
    fn next_segment(&self) -> Result<Option<Place<D::File>>, IoError> {
        let Some(place) = &self.place else { return Ok(None) };
        // A segment without a frame begins behind the last frame, too: it must not follow itself.
        let present = place.sequence.max(place.header.first);
        for first in self.segments()?.into_iter().filter(|first| *first > present) {
            if let Some(next) = self.open(first)? {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    fn segments(&self) -> Result<Vec<u64>, IoError> {
        let names = self.disk.list().doing("list", ".")?;
        let mut firsts = segments_of(&names);
        if self.is_for_undo {
            firsts.extend(names.iter().filter_map(|name| undo_segment_first(name)));
            firsts.sort_unstable();
        }
        Ok(firsts)
    }

    /// A segment at its first frame; `None` if its header cannot be read or it is just gone.
    fn open(&self, first: u64) -> Result<Option<Place<D::File>>, IoError> {
        let name = segment_name(first);
        let file = match UndoFiles(&self.disk).open_segment(first) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            other => other.doing("open", &name)?,
        };
        let mut page = vec![0; PAGE];
        let filled = read_lossy(&file, &mut page, 0).doing("read", &name)?;
        Ok(match HeaderPage::decode(&page[..filled]) {
            HeaderPage::Header { header, .. } if header.first == first => {
                Some(Place { file, name, header, position: PAGE_BYTES, sequence: first - 1 })
            }
            HeaderPage::Header { .. } | HeaderPage::Newer(_) | HeaderPage::Damaged => None,
        })
    }
}
