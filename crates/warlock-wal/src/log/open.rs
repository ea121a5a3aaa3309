//! Opens the log of a data directory in two steps: read it, then prepare it for writing.
//!
//! The first step changes nothing on disk, so a node that refuses to start finds the same state at
//! its next attempt.

use std::collections::VecDeque;
use std::io;

use warlock_paxos::{Ballot, MembershipRecord, Slot, SlotRange, decode_membership, mutant};

use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError, WalError};
use crate::identity::Owner;
use crate::identity::membership::StoredMembership;
use crate::layout::{MEMBERSHIP_FILE, TEMPORARY_SUFFIX, segment_name, segments_of};
use crate::limits::{LOST_FRAMES, PAGE_BYTES, SEGMENT_BYTES_MIN};
use crate::log::end::{End, EndFile};
use crate::log::mark::Summary;
use crate::log::recovered::{Note, Recovered, Slots, Tail};
use crate::log::recovery::{self, LastSegment, Scan};
use crate::log::segment::{Closed, SegmentHeader};
use crate::log::writer::{Active, Wal, WalOptions, write_seal};
use crate::snapshot::{SnapshotMeta, Snapshots};

/// A log that was read and not touched.
#[derive(Debug)]
pub struct FoundLog<D: Disk> {
    disk: D,
    options: WalOptions,
    names: Vec<String>,
    end: End,
    owner: Owner,
    views: StoredMembership,
    found: Found<D::File>,
    recovered: Recovered,
}

/// The part of the scan that is needed to resume writing.
#[derive(Debug)]
struct Found<F> {
    summary: Summary,
    /// The highest ballot by the log alone.
    logged: Ballot,
    closed: VecDeque<Closed>,
    last: Option<LastSegment<F>>,
    sequence: u64,
}

impl<D: Disk> FoundLog<D> {
    /// Reads the log on `disk`; it can be retried after an error. The `distrusted` snapshots count
    /// as damaged: their checksums are right, but they could not be restored.
    pub fn read(disk: D, options: WalOptions, distrusted: &[Slot]) -> Result<Self, WalError> {
        Self::read_beside(disk, options, distrusted, None)
    }

    /// Like [`read`](Self::read). The state `kept` in an engine counts as an intact snapshot.
    pub fn read_beside(
        disk: D,
        options: WalOptions,
        distrusted: &[Slot],
        kept: Option<SnapshotMeta>,
    ) -> Result<Self, WalError> {
        let segment_bytes = options.segment_bytes.max(SEGMENT_BYTES_MIN);
        let options =
            WalOptions { segment_bytes: segment_bytes.next_multiple_of(PAGE_BYTES), ..options };
        // What a killed process made of the directory is acted upon, so it must be durable.
        disk.sync_directory().doing("sync", ".")?;
        let names = disk.list().doing("list", ".")?;
        let owner = Owner::load(&disk)?;
        let newest = Snapshots::new(disk.clone()).newest_without(distrusted, kept)?;
        let views = match StoredMembership::load(&disk) {
            Err(WalError::MembershipLost) if options.salvages => StoredMembership::default(),
            views => views?,
        };
        let firsts = segments_of(&names);
        let (known, mut noted) = End::load(&disk)?;
        let is_new = options.may_create
            && firsts.is_empty()
            && known.is_none_or(|end| end.segment == 0)
            // One that was not started yet has none, or what its cluster was founded with.
            && newest.snapshot.is_some() == (views != StoredMembership::default())
            && newest.damaged.is_empty();
        let mut end = known.unwrap_or(End::NONE);
        let is_foreign = !owner.opened_last_after(end.start) && !mutant!(LogOfAnyStart);
        if is_foreign {
            // What it says of other files was never true of these.
            (end.membership, noted) = (0, None);
        }
        let base = newest.snapshot.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
        let mut scan = recovery::scan(&disk, &firsts, &end, noted, options.salt, Slots::new(base))?;
        let logged = scan.summary.ballot;
        if let Some(meta) = newest.snapshot.as_ref().filter(|_| !mutant!(BallotLostByTruncation)) {
            scan.summary.ballot = scan.summary.ballot.max(meta.ballot);
        }
        if views.edition < scan.summary.edition.max(end.membership) && !options.salvages {
            return Err(WalError::MembershipLost);
        }
        // From here on the log says that the file is there, also if it was written last of all.
        scan.summary.edition = views.edition;
        if let Some(accepted) = &views.accepted {
            scan.summary.ballot = scan.summary.ballot.max(accepted.ballot);
        }
        let lost_power = end.boot != 0 && end.boot != options.boot;
        let is_lost =
            matches!(scan.tail, Tail::Lost { .. }) || lost_power || known.is_none() || is_foreign;
        let state_lost = !is_new && (end.state_lost || is_lost);
        let (found, mut recovered) = judge(scan, logged, state_lost);
        if is_new {
            recovered.tail = Tail::Clean;
            recovered.notes.clear();
        }
        recovered.notes.extend(lost_power.then_some(Note::LostPower));
        recovered.notes.extend((is_foreign && known.is_some()).then_some(Note::OtherLog));
        if !mutant!(MembershipForgotten) {
            recovered.membership = newest_membership(&views, newest.snapshot.as_ref());
            recovered.reconfiguration.clone_from(&views.accepted);
        }
        let damaged = newest.damaged.into_iter();
        recovered.notes.extend(damaged.map(|file| Note::DamagedSnapshot { file }));
        recovered.snapshot = newest.snapshot;
        Ok(Self { disk, options, names, end, owner, views, found, recovered })
    }

    /// What the disk holds.
    #[must_use]
    pub const fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// What the disk holds, for a caller that will not write.
    #[must_use]
    pub fn into_recovered(self) -> Recovered {
        self.recovered
    }

    /// Opens the log for writing, or creates one; it can be retried after an error. It removes
    /// incomplete files, so call it before any snapshot is begun.
    pub fn open(self) -> Result<(Wal<D>, Recovered), IoError> {
        let Self { disk, options, names, end, owner, views, found, recovered } = self;
        for name in names.iter().filter(|name| name.ends_with(TEMPORARY_SUFFIX)) {
            match disk.remove(name) {
                // Whoever wrote it has completed it since.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.doing("remove", name)?,
            }
        }
        if end.boot != 0 && options.syncs {
            disk.sync_all().doing("sync", ".")?;
        }
        if names.iter().any(|name| name == MEMBERSHIP_FILE) {
            // A rename whose sync failed once may not be durable whatever a later sync says.
            views.store(&disk)?;
        }
        if !mutant!(NotedHeaderForgotten) {
            found.seal(recovered.tail)?;
        }
        // Before anything is written behind what was lost: then the loss could not be seen again.
        let end = End {
            frame: end.frame.max(found.sequence),
            boot: if options.syncs { 0 } else { options.boot.max(1) },
            membership: views.edition,
            state_lost: recovered.state_lost,
            start: owner.newest_boot(),
            ..end
        };
        let end = EndFile::create(&disk, end)?;
        if !options.syncs {
            // That the log was closed must not outlive what is written from now on.
            disk.sync_all().doing("sync", ".")?;
        }
        let summary = found.summary;
        let (closed, active) = found.go_on(&disk, options, recovered.tail, end.end())?;
        let wal = Wal::begin(disk, options, closed, active, summary, views, end)?;
        Ok((wal, recovered))
    }
}

impl<F: DiskFile> Found<F> {
    /// Seals the last frame durably, before `log-end` loses its copy of the header. Without either,
    /// damage to this frame could not be told from a lost end or an unfinished write.
    fn seal(&self, tail: Tail) -> Result<(), IoError> {
        let last =
            self.last.as_ref().filter(|_| matches!(tail, Tail::Clean | Tail::Damaged { .. }));
        let Some(LastSegment { file, header: Some(header), frame: Some((mark, position)), .. }) =
            last
        else {
            return Ok(());
        };
        let name = segment_name(header.first);
        write_seal(file, &name, mark, header.salt, *position)?;
        file.sync_data().doing("sync", &name)
    }

    /// Resumes after the last frame or, if that is damaged, in a new segment, so that the damage
    /// stays and is found again. An empty segment is recreated: if its directory sync failed, its
    /// name would never become durable, and a power loss would take all later frames.
    fn go_on<D: Disk<File = F>>(
        mut self,
        disk: &D,
        options: WalOptions,
        tail: Tail,
        end: &End,
    ) -> Result<(VecDeque<Closed>, Active<F>), IoError> {
        let sequence = self.sequence;
        let (first, follows) = match tail {
            Tail::Clean | Tail::Damaged { .. } => (sequence + 1, sequence),
            Tail::Torn { sequence } => (sequence + 1, sequence - 1),
            Tail::Lost { .. } => {
                let follows = sequence.max(end.segment).max(end.frame) + LOST_FRAMES;
                (follows + 1, follows)
            }
        };
        // A ballot that only a snapshot names is promised from now on, and lost with that: so the
        // next segment begins, whose header has it.
        let is_logged = self.logged == self.summary.ballot;
        let last = self.last.filter(|_| tail == Tail::Clean);
        let last = last.and_then(|last| Some((last.header?, last)));
        let follows = match last {
            // It may begin behind a frame that was never finished.
            Some((header, last)) if last.end <= PAGE_BYTES => header.follows,
            Some((header, last)) if is_logged => {
                let segment = self.closed.pop_back();
                let highest = segment.and_then(|segment| segment.highest);
                let active = Active::resume(last.file, &header, sequence, last.end, highest);
                return Ok((self.closed, active));
            }
            Some(_) | None => follows,
        };
        // A segment without a frame has the same name.
        self.closed.retain(|segment| segment.first != first);
        let header = SegmentHeader {
            salt: options.salt,
            first,
            follows,
            length: options.segment_bytes,
            summary: self.summary,
        };
        Ok((self.closed, Active::create(disk, &header, true)?))
    }
}

/// Sets apart what the roles start from and what the log needs to go on.
fn judge<F>(scan: Scan<F>, logged: Ballot, state_lost: bool) -> (Found<F>, Recovered) {
    let Scan { mut slots, summary, tail, notes, segments, last, sequence } = scan;
    let mut forgotten = Vec::new();
    if state_lost {
        // Whatever is not decided may have been accepted anew.
        let first = summary.decided.max(summary.floor);
        forgotten = slots.accepted_from(first);
        slots.damage(SlotRange { first, last: Slot::new(u64::MAX) });
    }
    let found = Found { summary, logged, closed: segments.into(), last, sequence };
    let recovered = Recovered { state_lost, tail, notes, forgotten, ..slots.finish(&summary) };
    (found, recovered)
}

fn newest_membership(
    views: &StoredMembership,
    snapshot: Option<&SnapshotMeta>,
) -> Option<MembershipRecord> {
    let snapshot = snapshot.filter(|_| !mutant!(SnapshotMembershipIgnored));
    let of_snapshot = snapshot.and_then(|meta| decode_membership(&meta.membership).ok());
    let known = views.in_force.iter().chain(&of_snapshot);
    known.max_by_key(|record| record.view).cloned()
}
