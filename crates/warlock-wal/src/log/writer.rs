//! Appends to the log, syncs it, and truncates it.

use std::collections::VecDeque;
use std::io::IoSlice;

use warlock_paxos::{Ballot, Durable, Record, Slot, mutant};

use crate::disk::zeros::ZEROS;
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError, WalError};
use crate::identity::membership::StoredMembership;
use crate::layout::{MEMBERSHIP_FILE, segment_name};
use crate::limits::{PAGE_BYTES, SECTOR, SEGMENT_BYTES};
use crate::log::end::{End, EndFile, NotedHeader};
use crate::log::frame::PendingFrame;
use crate::log::mark::{Kind, MARK_LENGTH, Mark, Summary};
use crate::log::open::FoundLog;
use crate::log::prepared::Prepared;
use crate::log::recovered::{Recovered, before};
use crate::log::segment::{self, Closed, SegmentHeader};
use crate::undo::UndoFiles;

/// How to keep the log.
#[derive(Clone, Copy, Debug)]
pub struct WalOptions {
    /// Length of a segment in bytes, at least
    /// [`SEGMENT_BYTES_MIN`](crate::limits::SEGMENT_BYTES_MIN); a larger frame makes a larger one.
    pub segment_bytes: u64,
    /// A number that is fixed for a data directory and that clients cannot guess. It keeps a value
    /// that looks like a frame from being taken for one in a damaged log.
    pub salt: u64,
    /// Reads what is there though the membership is lost, for a cluster that ends.
    pub salvages: bool,
    /// Whether the directory may be new: its [`Identity`](crate::Identity) counts no start yet. If
    /// not, a log that is not there is lost, and its promises with it.
    pub may_create: bool,
    /// A random number of the present start of the machine; 0 if nobody knows it.
    pub boot: u128,
    /// Whether a sync of the disk is one. If not, what was written is lost when the machine loses
    /// power, which [`boot`](Self::boot) shows.
    pub syncs: bool,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            segment_bytes: SEGMENT_BYTES,
            salt: 0,
            salvages: false,
            may_create: true,
            boot: 0,
            syncs: true,
        }
    }
}

/// What the log did since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalStats {
    /// Syncs that wrote something.
    pub syncs: u64,
    /// Records written.
    pub records: u64,
    /// Bytes written, padding included.
    pub bytes_written: u64,
    /// Segments made.
    pub segments_created: u64,
    /// Segments dropped by truncation.
    pub segments_removed: u64,
}

/// The log of one node, open for writing.
///
/// After an error it refuses everything (P8): what is durable then is known only after opening it
/// again.
#[derive(Debug)]
pub struct Wal<D: Disk> {
    disk: D,
    options: WalOptions,
    /// All segments but the last, oldest first.
    closed: VecDeque<Closed>,
    /// How many of them a truncation has yet to remove.
    obsolete: usize,
    active: Active<D::File>,
    /// Sequence of the next frame.
    sequence: u64,
    /// What is true after everything appended.
    summary: Summary,
    /// What is true after everything synced.
    synced: Summary,
    gathered: PendingFrame,
    prepared: Prepared,
    /// The last frame and where it starts, as long as no seal follows it.
    unsealed: Option<(Mark, u64)>,
    /// Its encoded header, as long as `log-end` does not name it.
    unnoted: Option<[u8; MARK_LENGTH]>,
    /// The membership after everything appended, and whether it is news to the disk.
    views: StoredMembership,
    views_are_dirty: bool,
    /// What is on record of the log apart from it.
    end: EndFile<D::File>,
    /// Before which slot everything that is not decided is unknown, once that is synced.
    reminded: Option<Slot>,
    is_dirty: bool,
    /// Something waits that is nothing to write.
    is_probed: bool,
    is_poisoned: bool,
    stats: WalStats,
}

/// The segment that is being written.
#[derive(Debug)]
pub(crate) struct Active<F> {
    file: F,
    name: String,
    first: u64,
    length: u64,
    salt: u64,
    /// The last frame that counts before the next one.
    follows: u64,
    /// Where the next frame starts.
    position: u64,
    highest: Option<Slot>,
}

impl<D: Disk> Wal<D> {
    /// Opens or creates the log on `disk`, whatever is found. It can be retried after an error.
    pub fn open(disk: D, options: WalOptions) -> Result<(Self, Recovered), WalError> {
        Ok(FoundLog::read(disk, options, &[])?.open()?)
    }

    /// Goes on in the segment `active`, once it is on record apart from it.
    pub(crate) fn begin(
        disk: D,
        options: WalOptions,
        closed: VecDeque<Closed>,
        active: Active<D::File>,
        summary: Summary,
        views: StoredMembership,
        end: EndFile<D::File>,
    ) -> Result<Self, IoError> {
        let mut wal = Self {
            disk,
            options,
            closed,
            obsolete: 0,
            sequence: active.follows.max(active.first - 1) + 1,
            active,
            summary,
            synced: summary,
            gathered: PendingFrame::new(),
            prepared: Prepared::default(),
            unsealed: None,
            unnoted: None,
            views,
            views_are_dirty: false,
            end,
            reminded: None,
            is_dirty: false,
            is_probed: false,
            is_poisoned: false,
            stats: WalStats::default(),
        };
        wal.note_end(wal.end.end().state_lost)?;
        Ok(wal)
    }

    /// Gathers a record for the next [`sync`](Self::sync); does no I/O, and shares the batch.
    ///
    /// # Panics
    /// If a promise or an accept is below one that was appended or recovered before (P2).
    pub fn append(&mut self, record: &Record) {
        let is_probe = matches!(record, Record::Probe);
        self.is_probed |= is_probe;
        self.is_dirty |= !is_probe;
        match record {
            Record::Probe => {}
            Record::Promise { ballot } => self.raise_ballot("promise", *ballot),
            Record::Accept(pvalue) => {
                self.raise_ballot("accept", pvalue.ballot);
                self.gathered.push(pvalue.slot, Some(pvalue.ballot), &pvalue.batch);
            }
            Record::Learn { slot, batch } => self.gathered.push(*slot, None, batch),
            Record::Decided { slot } => self.summary.decided = self.summary.decided.max(*slot),
            Record::AcceptView(accepted) => {
                self.raise_ballot("accept", accepted.ballot);
                self.views.accepted = Some(accepted.clone());
                self.views_are_dirty = true;
            }
            Record::InForce(record) => {
                let known = self.views.in_force.as_ref().map(|known| known.view);
                assert!(known < Some(record.view), "M4: {} after {known:?}", record.view);
                self.views.in_force = Some(record.clone());
                self.views.accepted = None;
                self.views_are_dirty = true;
            }
            Record::Reminded(memory) => {
                self.raise_ballot("reminded of", memory.ballot);
                if memory.reconfiguration.is_some() {
                    self.views.accepted.clone_from(&memory.reconfiguration);
                    self.views_are_dirty = true;
                }
                self.reminded = Some(memory.end);
            }
        }
        self.summary.highest = self.summary.highest.max(self.gathered.highest());
    }

    /// Makes everything appended durable: one write and one sync, whatever the number of records.
    /// Without anything appended it does nothing, and for a [`Record::Probe`] it writes no frame.
    ///
    /// # Errors
    /// [`WalError::Full`] if it can be tried again, [`WalError::Io`] if the disk failed,
    /// [`WalError::Poisoned`] if it did so earlier (P8).
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.commit()?;
        self.note_synced()
    }

    /// The part of [`sync`](Self::sync) that replies wait for. [`Self::note_synced`] follows them.
    pub fn commit(&mut self) -> Result<(), WalError> {
        self.guarded(|wal| {
            if wal.is_dirty {
                wal.write_frame()?;
            } else if wal.is_probed {
                if !mutant!(IdleLogNotSealed) {
                    wal.seal_frame()?;
                }
                wal.active.file.sync_data().doing("sync", &wal.active.name)?;
            }
            wal.is_probed = false;
            wal.reminded.take().map_or(Ok(()), |end| wal.leave_room_for_loss(end))
        })
    }

    /// Marks the last frame as synced, without another sync, to tell damage from a torn write.
    /// Prepares space for the next frames, while the replies are on their way.
    pub fn note_synced(&mut self) -> Result<(), WalError> {
        self.guarded(|wal| {
            let is_new = wal.unnoted.is_some();
            wal.note_frame()?;
            if is_new {
                wal.write_zeros()?;
            }
            Ok(())
        })
    }

    /// Takes note that a durable snapshot covers every slot below `slot`: records for them count no
    /// more, and those that are not written yet need no room. The next sync makes it durable.
    pub fn cover_below(&mut self, slot: Slot) {
        if slot > self.summary.floor {
            self.summary.floor = slot;
            if mutant!(BallotLostByTruncation) {
                self.summary.ballot = Ballot::ZERO;
            }
            self.gathered.drop_below(slot);
            self.is_dirty = true;
        }
    }

    /// [Covers](Self::cover_below) every slot below `slot`, durably, and drops segments that hold
    /// nothing else. Syncs whatever was appended before.
    ///
    /// What the dropped segments say about ballots and watermarks stays, because every later frame
    /// repeats it (P2). After the installation of a snapshot of another node this must be called
    /// before the next [`Record::Decided`] is appended: records below the snapshot may be of
    /// ballots that lost.
    pub fn truncate_below(&mut self, slot: Slot) -> Result<(), WalError> {
        self.begin_truncation(slot)?;
        (0..self.obsolete).try_for_each(|_| self.continue_truncation())
    }

    /// The same, but it leaves the segments to [`Self::continue_truncation`]. Removing one can take
    /// tens of milliseconds, and appends must not wait for all of them.
    pub fn begin_truncation(&mut self, slot: Slot) -> Result<(), WalError> {
        self.cover_below(slot);
        self.guarded(|wal| {
            if slot > wal.synced.floor {
                wal.write_frame()?;
            }
            wal.seal_frame()?;
            wal.note_end(wal.end.end().state_lost)?;
            let covered = wal.closed.iter().take_while(|it| it.highest < Some(slot)).count();
            wal.obsolete = wal.obsolete.max(covered);
            Ok(())
        })
    }

    /// Removes the oldest segment, if the log [is being truncated](Self::is_truncating).
    pub fn continue_truncation(&mut self) -> Result<(), WalError> {
        self.guarded(|wal| {
            let Some(oldest) = wal.closed.front().filter(|_| wal.is_truncating()) else {
                return Ok(());
            };
            let name = segment_name(oldest.first);
            UndoFiles(&wal.disk).retire(&name).doing("remove", &name)?;
            // One by one: what is left must never have a hole.
            wal.disk.sync_directory().doing("sync", ".")?;
            wal.closed.pop_front();
            wal.obsolete -= 1;
            wal.stats.segments_removed += 1;
            Ok(())
        })
    }

    /// Whether a truncation has segments left to remove.
    #[must_use]
    pub const fn is_truncating(&self) -> bool {
        self.obsolete > 0
    }

    /// Ends the log, and says apart from it where, so that an older copy of a file is recognised.
    /// If syncs do nothing, everything is made durable now: a planned restart of the machine loses
    /// nothing.
    pub fn close(mut self) -> Result<(), WalError> {
        self.sync()?;
        self.seal_frame()?;
        self.note_end(self.end.end().state_lost)?;
        if !self.options.syncs {
            self.disk.sync_all().doing("sync", ".")?;
            self.end.write(End { boot: 0, ..*self.end.end() })?;
            self.disk.sync_all().doing("sync", ".")?;
        }
        Ok(())
    }

    /// Bytes that the log takes on disk, preallocated space included.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let closed: u64 = self.closed.iter().map(|segment| segment.length).sum();
        closed + self.active.length
    }

    /// What is durable.
    #[must_use]
    pub fn memory(&self) -> Durable {
        let highest = self.synced.highest.unwrap_or(Slot::new(0));
        let mut memory = Durable { ballot: self.synced.ballot, slot: highest };
        memory.note_below(self.synced.decided.max(self.synced.floor));
        memory
    }

    /// What the log did since it was opened.
    #[must_use]
    pub const fn stats(&self) -> WalStats {
        self.stats
    }

    fn raise_ballot(&mut self, record: &str, ballot: Ballot) {
        assert!(
            ballot >= self.summary.ballot,
            "P2: {record} {ballot} after {}",
            self.summary.ballot
        );
        self.summary.ballot = ballot;
    }

    fn guarded(
        &mut self,
        action: impl FnOnce(&mut Self) -> Result<(), WalError>,
    ) -> Result<(), WalError> {
        if self.is_poisoned {
            return Err(WalError::Poisoned);
        }
        let result = action(self);
        self.is_poisoned = !matches!(result, Ok(()) | Err(WalError::Full(_)));
        result
    }

    /// A membership is durable before whatever was appended after it.
    fn write_views(&mut self) -> Result<(), IoError> {
        if self.views_are_dirty {
            self.views.edition += 1;
            self.views.store(&self.disk)?;
            if !self.options.syncs {
                // A power failure could leave the file empty, and the node could not start again.
                self.disk.sync_all().doing("sync", MEMBERSHIP_FILE)?;
            }
            self.summary.edition = self.views.edition;
            self.views_are_dirty = false;
        }
        Ok(())
    }

    fn write_frame(&mut self) -> Result<(), WalError> {
        self.note_frame()?;
        self.write_views().map_err(WalError::of_new_file)?;
        let mark = self.gathered.mark(self.sequence, self.summary);
        // Behind the frame there must be room for its seal, and for the header again.
        if self.active.position + mark.length + 2 * PAGE_BYTES > self.active.length {
            self.seal_frame()?;
            self.rotate(mark.length)?;
        }
        let end = self.active.position + mark.length;
        self.prepared.note_frame(mark.length);
        let Active { file, name, salt, position, .. } = &self.active;
        let (header, footer) = mark.encode_ends(*salt, *position);
        self.gathered
            .write(&header, &footer, |parts| file.write_pages_at(parts, *position))
            .doing("write", name)?;
        let synced = match mutant!(LogNotSynced) {
            false => file.sync_data(),
            true => Ok(()),
        };
        let synced = match mutant!(SyncTriedAgain) && synced.is_err() {
            false => synced,
            true => file.sync_data(),
        };
        synced.doing("sync", name)?;
        self.unsealed = Some((mark, *position));
        self.unnoted = Some(header);
        self.active.position = end;
        self.active.follows = self.sequence;
        self.active.highest = self.active.highest.max(self.gathered.highest());
        self.synced = self.summary;
        self.sequence += 1;
        self.stats.syncs += 1;
        self.stats.records += u64::from(mark.records);
        self.stats.bytes_written += mark.length;
        self.gathered.clear();
        self.is_dirty = false;
        Ok(())
    }

    fn write_zeros(&mut self) -> Result<(), IoError> {
        let Active { file, name, position, length, .. } = &self.active;
        let Some(due) = self.prepared.take_due(*position, *length) else { return Ok(()) };
        let zeros = &ZEROS[..usize::try_from(due.end - due.start).unwrap_or(ZEROS.len())];
        file.write_pages_at(&mut [IoSlice::new(zeros)], due.start).doing("write", name)
    }

    fn note_frame(&mut self) -> Result<(), IoError> {
        let (Some(header), Some((mark, position))) = (self.unnoted.take(), self.unsealed) else {
            return Ok(());
        };
        self.end.note_frame(mark.sequence, &NotedHeader { position, header })
    }

    fn seal_frame(&mut self) -> Result<(), IoError> {
        self.note_frame()?;
        self.write_seal()
    }

    fn write_seal(&mut self) -> Result<(), IoError> {
        let Some((mark, position)) = self.unsealed.take() else { return Ok(()) };
        let Active { file, name, salt, .. } = &self.active;
        write_seal(file, name, &mark, *salt, position)
    }

    /// Says for good that a frame is lost here which may have held any slot that is not decided,
    /// and none from `end` on, and that the promises that were lost with it are known again.
    fn leave_room_for_loss(&mut self, end: Slot) -> Result<(), WalError> {
        if end > Slot::FIRST {
            self.summary.highest = self.summary.highest.max(Some(before(end)));
        }
        self.seal_frame()?;
        self.synced = self.summary;
        self.active.follows = self.sequence;
        self.sequence += 1;
        match self.rotate(0) {
            // Only a start can do this again.
            Err(WalError::Full(error)) => Err(error.into()),
            Err(error) => Err(error),
            Ok(()) => Ok(self.note_end(false)?),
        }
    }

    /// Goes on in a new segment that has room for a frame of `frame_length` bytes.
    fn rotate(&mut self, frame_length: u64) -> Result<(), WalError> {
        let header = SegmentHeader {
            salt: self.options.salt,
            first: self.sequence,
            follows: self.active.follows,
            length: self.options.segment_bytes.max(frame_length + 3 * PAGE_BYTES),
            summary: self.synced,
        };
        // Only once the log says what it covers, files go that hold nothing else.
        let makes_room = self.summary.floor > self.synced.floor;
        let active =
            Active::create(&self.disk, &header, makes_room).map_err(WalError::of_new_file)?;
        let Active { first, length, highest, .. } = std::mem::replace(&mut self.active, active);
        // A segment without a frame has the same name and is replaced.
        if first < self.active.first {
            self.closed.push_back(Closed { first, length, highest });
        }
        self.prepared.begin_segment();
        self.stats.segments_created += 1;
        Ok(self.note_end(self.end.end().state_lost)?)
    }

    /// Says apart from the log how far it reaches: before the first frame of a segment, so that a
    /// missing one is missed, and when there is little else to do.
    fn note_end(&mut self, state_lost: bool) -> Result<(), IoError> {
        let known = *self.end.end();
        let end = End {
            segment: self.active.first,
            frame: self.sequence - 1,
            membership: self.views.edition,
            state_lost,
            ..known
        };
        if end == known { Ok(()) } else { self.end.write(end) }
    }
}

impl<F: DiskFile> Active<F> {
    /// Goes on behind the frame `follows` of a segment that is there, which ends at `position`.
    pub(crate) fn resume(
        file: F,
        header: &SegmentHeader,
        follows: u64,
        position: u64,
        highest: Option<Slot>,
    ) -> Self {
        Self {
            file,
            name: segment_name(header.first),
            first: header.first,
            length: header.length,
            salt: header.salt,
            follows,
            position,
            highest,
        }
    }

    pub(crate) fn create<D: Disk<File = F>>(
        disk: &D,
        header: &SegmentHeader,
        makes_room: bool,
    ) -> Result<Self, IoError> {
        let file = segment::create(disk, header, makes_room)?;
        Ok(Self::resume(file, header, header.follows, PAGE_BYTES, None))
    }
}

/// Says behind the frame at `position` that it was synced.
pub(crate) fn write_seal<F: DiskFile>(
    file: &F,
    name: &str,
    mark: &Mark,
    salt: u64,
    position: u64,
) -> Result<(), IoError> {
    let seal = mark.encode(Kind::Seal, salt, position);
    let mut sector = [0; SECTOR];
    sector.as_chunks_mut::<MARK_LENGTH>().0.fill(seal);
    let end = position + mark.length;
    file.write_at(&mut [IoSlice::new(&sector)], end).doing("write", name)
}
