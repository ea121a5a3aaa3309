//! The files that are kept to undo a flush. See `docs/internals/undo.md`.
//!
//! A snapshot or segment that an undo point needs is renamed when it would otherwise be removed. A
//! start reads none of these files.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use bytes::{Buf, BufMut, TryGetError};
use warlock_paxos::Slot;

use crate::disk::unreadable::read_lossy;
use crate::disk::{Disk, DiskFile, block};
use crate::error::{Doing, IoError};
use crate::identity::Owner;
use crate::identity::key::ClusterId;
use crate::layout::{
    UNDO_POINTS_FILE, is_for_undo, segment_first, segment_name, snapshot_name, snapshot_slot,
    undo_segment_first, undo_segment_name, undo_state_name,
};

const MAGIC: &[u8; 8] = b"WLKundop";
const VERSION: u32 = 1;

/// No more of the list is read. Both copies of the longest one take a quarter of this.
const LIST_BYTES_MAX: usize = 64 * 1024;

/// A stored state, and the log that leads from it to one or more flushes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoPoint {
    /// The state has every slot below. The state before the first slot needs no file.
    pub base: Slot,
    /// The segments whose first frames are in this range. It ends at [`Self::OPEN`] until a
    /// segment begins after the last flush.
    pub segments: RangeInclusive<u64>,
    /// The flushes.
    pub flushes: Flushes,
}

/// The flushes in a part of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flushes {
    /// The slot of the last one.
    pub last: Slot,
    /// Its log time in microseconds.
    pub last_micros: u64,
    /// For each database, the flush that removed the most keys.
    pub largest: BTreeMap<u8, Flush>,
}

/// What a `FLUSHALL` or `FLUSHDB` did to one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flush {
    /// Its slot.
    pub slot: Slot,
    /// Its date, in microseconds since the Unix epoch.
    pub date_micros: u64,
    /// How many keys it removed.
    pub keys: u64,
}

impl UndoPoint {
    /// The end of [`segments`](Self::segments) while it is unknown.
    pub const OPEN: u64 = u64::MAX;

    /// Whether the point needs this one of the [kept files](UndoFiles::sizes).
    #[must_use]
    pub fn needs(&self, name: &str) -> bool {
        undo_segment_first(name).is_some_and(|first| self.segments.contains(&first))
            || name == undo_state_name(self.base)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let Flushes { last, last_micros, largest } = &self.flushes;
        out.put_u64_le(self.base.position());
        out.put_u64_le(*self.segments.start());
        out.put_u64_le(*self.segments.end());
        out.put_u64_le(last.position());
        out.put_u64_le(*last_micros);
        out.put_u64_le(largest.len() as u64);
        for (db, flush) in largest {
            out.put_u8(*db);
            out.put_u64_le(flush.slot.position());
            out.put_u64_le(flush.date_micros);
            out.put_u64_le(flush.keys);
        }
    }

    fn decode(from: &mut &[u8]) -> Result<Self, TryGetError> {
        let base = Slot::new(from.try_get_u64_le()?);
        let segments = from.try_get_u64_le()?..=from.try_get_u64_le()?;
        let (last, last_micros) = (Slot::new(from.try_get_u64_le()?), from.try_get_u64_le()?);
        let mut largest = BTreeMap::new();
        for _ in 0..from.try_get_u64_le()? {
            let (db, slot) = (from.try_get_u8()?, Slot::new(from.try_get_u64_le()?));
            let (date_micros, keys) = (from.try_get_u64_le()?, from.try_get_u64_le()?);
            largest.insert(db, Flush { slot, date_micros, keys });
        }
        Ok(Self { base, segments, flushes: Flushes { last, last_micros, largest } })
    }
}

impl Flushes {
    /// Adds other flushes. Adding the same ones again changes nothing.
    pub fn include(&mut self, other: &Self) {
        self.last = self.last.max(other.last);
        self.last_micros = self.last_micros.max(other.last_micros);
        for (db, flush) in &other.largest {
            if self.largest.get(db).is_none_or(|known| known.keys < flush.keys) {
                self.largest.insert(*db, *flush);
            }
        }
    }
}

/// The list of undo points in a data directory, and the files that only they need.
#[derive(Debug)]
pub struct UndoFiles<'a, D>(pub &'a D);

impl<D: Disk> UndoFiles<'_, D> {
    /// Durably replaces the list.
    pub fn store(&self, points: &[UndoPoint]) -> Result<(), IoError> {
        if points.is_empty() {
            self.remove(UNDO_POINTS_FILE)?;
            return self.0.sync_directory().doing("sync", ".");
        }
        let mut list = block::begin(MAGIC, VERSION);
        list.put_u128_le(Owner::load(self.0)?.ended.id.bits());
        list.put_u64_le(points.len() as u64);
        points.iter().for_each(|point| point.encode(&mut list));
        block::replace_file(self.0, UNDO_POINTS_FILE, &block::seal(list), 2).map(drop)
    }

    /// Removes the kept files that none of these points needs. Without points, the list goes too.
    pub fn remove_unused(&self, points: &[UndoPoint]) -> Result<(), IoError> {
        let is_needed =
            |name: &str| points.iter().any(|point| name == UNDO_POINTS_FILE || point.needs(name));
        self.names()?.iter().filter(|name| !is_needed(name)).try_for_each(|name| self.remove(name))
    }

    /// Removes a snapshot or segment, or renames it if an undo point needs it.
    pub(crate) fn retire(&self, name: &str) -> io::Result<()> {
        let kept = snapshot_slot(name).map(undo_state_name);
        let kept = kept.or_else(|| segment_first(name).map(undo_segment_name));
        let is_needed = |kept: &String| match self.read() {
            Ok(list) => list.is_some_and(|(_, points)| points.iter().any(|it| it.needs(kept))),
            // If it was not needed, it is removed as unused.
            Err(_) => true,
        };
        // A new name may need space, and the node must go on without that.
        let is_kept = kept.filter(is_needed).is_some_and(|kept| self.0.rename(name, &kept).is_ok());
        if is_kept { Ok(()) } else { self.0.remove(name) }
    }

    /// The points in the list; none if that is damaged, too new, or of another cluster.
    pub fn points(&self) -> Result<Vec<UndoPoint>, IoError> {
        match self.read() {
            Ok(Some((cluster, points))) if cluster == Owner::load(self.0)?.ended.id => Ok(points),
            Err(error) if error.is_passing() => Err(error),
            Ok(_) | Err(_) => Ok(Vec::new()),
        }
    }

    /// The length in bytes of each kept file, by its name.
    pub fn sizes(&self) -> Result<BTreeMap<String, u64>, IoError> {
        let with_size = |name: String| {
            let length = self.0.open(&name).and_then(|file| file.length());
            length.doing("look at", &name).map(|length| (name, length))
        };
        self.names()?.into_iter().map(with_size).collect()
    }

    /// Whether the state of a point or its first segment is gone.
    #[must_use]
    pub fn has_lost(&self, point: &UndoPoint) -> bool {
        let is_gone = |file: io::Result<D::File>| file.is_err_and(|error| is_absent(&error));
        is_gone(self.open_segment(*point.segments.start()))
            || (point.base > Slot::FIRST && is_gone(self.open_state(point.base)))
    }

    pub(crate) fn open_state(&self, slot: Slot) -> io::Result<D::File> {
        self.open_either(&snapshot_name(slot), &undo_state_name(slot))
    }

    pub(crate) fn open_segment(&self, first: u64) -> io::Result<D::File> {
        self.open_either(&segment_name(first), &undo_segment_name(first))
    }

    /// In this order, it also finds a file that another thread is renaming.
    fn open_either(&self, name: &str, kept: &str) -> io::Result<D::File> {
        match self.0.open(name) {
            Err(error) if is_absent(&error) => self.0.open(kept),
            other => other,
        }
    }

    fn read(&self) -> Result<Option<(ClusterId, Vec<UndoPoint>)>, IoError> {
        let file = match self.0.open(UNDO_POINTS_FILE) {
            Err(error) if is_absent(&error) => return Ok(None),
            other => other.doing("open", UNDO_POINTS_FILE)?,
        };
        let mut bytes = vec![0; LIST_BYTES_MAX];
        let filled = read_lossy(&file, &mut bytes, 0).doing("read", UNDO_POINTS_FILE)?;
        Ok(block::find(&bytes[..filled], MAGIC, block::HEAD_LENGTH).and_then(decode_list))
    }

    fn names(&self) -> Result<Vec<String>, IoError> {
        let mut names = self.0.list().doing("list", ".")?;
        names.retain(|name| is_for_undo(name));
        Ok(names)
    }

    fn remove(&self, name: &str) -> Result<(), IoError> {
        match self.0.remove(name) {
            Err(error) if is_absent(&error) => Ok(()),
            other => other.doing("remove", name),
        }
    }
}

fn decode_list(list: &[u8]) -> Option<(ClusterId, Vec<UndoPoint>)> {
    if (&list[12..]).get_u32_le() != VERSION {
        return None;
    }
    let mut from = &list[block::HEAD_LENGTH..];
    let cluster = ClusterId::new(from.try_get_u128_le().ok()?);
    let points = (0..from.try_get_u64_le().ok()?).map(|_| UndoPoint::decode(&mut from).ok());
    Some((cluster, points.collect::<Option<_>>()?))
}

fn is_absent(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}
