//! The snapshot worker's side: creates undo points, and drops them for their age or their size.
//!
//! No failure here stops the node: it costs at most the chance to undo a flush.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

use warlock_paxos::Slot;
use warlock_store::StoredState;
use warlock_wal::{
    Disk, Flushes, IoError, LogReader, SnapshotMeta, Snapshots, UndoFiles, UndoPoint,
};

use super::copy::EngineCopy;
use super::order::{UndoOrder, UndoReport, UndoTerms};
use super::ranking::Ranking;
use crate::snapshot::write_backs::decode_label;

/// A usual flush is worth a copy of the engine only if it removes this fraction (1/n) of its keys.
const COPIED_SHARE: u64 = 4;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The undo points of a data directory.
#[derive(Debug)]
pub(crate) struct UndoKeeper<D: Disk> {
    snapshots: Snapshots<D>,
    /// Oldest first.
    points: Vec<UndoPoint>,
    /// The list on the disk, once it has been read.
    stored: Option<Vec<UndoPoint>>,
    ranking: Ranking,
    copies: VecDeque<EngineCopy<D>>,
    /// The size of the kept files at the last review.
    bytes: u64,
    /// The last failure that was logged.
    failure: String,
}

impl<D: Disk> UndoKeeper<D> {
    pub(crate) fn new(snapshots: Snapshots<D>) -> Self {
        let (points, stored, ranking, copies, bytes, failure) = Default::default();
        Self { snapshots, points, stored, ranking, copies, bytes, failure }
    }

    /// Creates a point for these flushes, or extends the one that has the same base.
    pub(crate) fn keep(&mut self, order: &UndoOrder, terms: &UndoTerms) {
        if let Err(error) = self.add(order, terms) {
            self.log_failure(&error.to_string());
        }
        self.review(terms);
    }

    /// Drops the points that the terms or the free space rule out, and stores the list.
    pub(crate) fn review(&mut self, terms: &UndoTerms) {
        if let Err(error) = self.try_review(terms) {
            self.log_failure(&error.to_string());
        }
    }

    /// Drops at least one point, because the node needs space. Returns false if it has none.
    pub(crate) fn give_way(&mut self, terms: &UndoTerms) -> bool {
        if self.load().is_err() || self.points.is_empty() {
            return false;
        }
        let (count, mut terms) = (self.points.len(), *terms);
        self.review(&terms);
        if self.points.len() == count {
            terms.limits.bytes_max = self.bytes.saturating_sub(1);
            self.review(&terms);
        }
        if self.points.len() == count {
            // These take no space yet, but would keep the files that the node is about to free.
            self.drop_points("the disk is full", |_| true);
            self.review(&terms);
        }
        true
    }

    /// Continues the oldest copy of an engine.
    pub(crate) fn copy_some(&mut self) {
        let Some(copy) = self.copies.pop_front() else { return };
        let base = copy.base;
        match copy.step() {
            Ok(Some(copy)) => self.copies.push_front(copy),
            Ok(None) => {}
            Err(error) => {
                let reason = format!("cannot copy the state in the engine: {error}");
                self.drop_points(&reason, |point| point.base == base);
            }
        }
    }

    /// Records that a write-back replaces the state in the engine.
    pub(crate) fn note_engine_replaced(&mut self) {
        self.copies.iter_mut().for_each(|copy| copy.is_in_engine = false);
    }

    /// Whether the state that the engine holds is being copied.
    pub(crate) fn needs_engine(&self) -> bool {
        self.copies.iter().any(|copy| copy.is_in_engine)
    }

    /// The base of the oldest unfinished copy.
    pub(crate) fn copying(&self) -> Option<Slot> {
        self.copies.front().map(|copy| copy.base)
    }

    pub(crate) fn report(&self) -> UndoReport {
        let is_complete = |point: &&UndoPoint| self.copies.iter().all(|it| it.base != point.base);
        let points = self.points.iter().filter(is_complete).cloned().collect();
        UndoReport { points, bytes: self.bytes }
    }

    /// Reads the list, unless that was done.
    fn load(&mut self) -> Result<(), IoError> {
        if self.stored.is_some() {
            return Ok(());
        }
        let files = UndoFiles(self.snapshots.disk());
        let stored = files.points()?;
        self.points = stored.iter().filter(|point| !files.has_lost(point)).cloned().collect();
        // What another cluster has left must be gone before a new point can claim it.
        files.remove_unused(&self.points)?;
        for (db, flush) in self.points.iter().flat_map(|point| &point.flushes.largest) {
            self.ranking.note_removed(*db, flush.keys);
        }
        self.stored = Some(if self.points.is_empty() { Vec::new() } else { stored });
        Ok(())
    }

    fn add(&mut self, order: &UndoOrder, terms: &UndoTerms) -> Outcome {
        self.load()?;
        // A start applies the end of the log again, and those flushes are counted already.
        let known = self.points.iter().map(|point| point.flushes.last).max();
        for (db, _) in order.flushes.largest.iter().filter(|it| Some(it.1.slot) > known) {
            self.ranking.note_removed(*db, order.removed[usize::from(*db)]);
        }
        let leads_there = |slot: &Slot| (order.log_start..=order.first).contains(slot);
        let file = self.snapshots.slots()?.into_iter().chain([Slot::FIRST]);
        let file = file.filter(leads_there).max();
        let engine = engine_state(order)?;
        let engine = engine.filter(|(meta, _)| leads_there(&meta.slot) && Some(meta.slot) > file);
        let base = engine.as_ref().map(|(meta, _)| meta.slot).or(file);
        let base = base.ok_or("the node has no stored state from before it")?;
        if let Some(point) = self.points.iter_mut().find(|point| point.base == base) {
            point.flushes.include(&order.flushes);
            point.segments = *point.segments.start()..=UndoPoint::OPEN;
            return Ok(());
        }
        let first = LogReader::new(self.snapshots.disk().clone()).segment_with(base)?;
        let first = first.ok_or("the node no longer has the log before it")?;
        if let Some((meta, state)) = engine {
            if !self.is_worth_copy(&order.flushes, &state) {
                return Ok(());
            }
            if state.used_bytes > terms.limits.bytes_max.min(self.space(self.bytes)?) {
                return Err("it exceeds wal.undo_bytes_max or the free disk space".into());
            }
            let writer = self.snapshots.begin_for_undo(&meta)?;
            self.copies.push_back(EngineCopy::new(state.stream, writer));
        }
        tracing::info!(slot = %order.first, "keeping the state before a flush");
        let (segments, flushes) = (first..=UndoPoint::OPEN, order.flushes.clone());
        self.points.push(UndoPoint { base, segments, flushes });
        self.points.sort_by_key(|point| point.base);
        self.failure.clear();
        Ok(())
    }

    fn try_review(&mut self, terms: &UndoTerms) -> Outcome {
        self.load()?;
        self.ranking.age(terms);
        self.drop_points("wal.undo_seconds have passed", |point| {
            terms.has_passed_since(point.flushes.last_micros)
        });
        let disk = self.snapshots.disk().clone();
        let (files, log) = (UndoFiles(&disk), LogReader::for_undo(disk.clone()));
        let copied = BTreeMap::from_iter(self.copies.iter().map(|it| (it.base, it.written_bytes)));
        self.drop_points("its files are gone", |point| {
            !copied.contains_key(&point.base) && files.has_lost(point)
        });
        for point in self.points.iter_mut().filter(|it| *it.segments.end() == UndoPoint::OPEN) {
            let first = *point.segments.start();
            // An unreadable segment must not keep the limits from being applied.
            if let Ok(Some(after)) = log.segment_after(first, point.flushes.last) {
                point.segments = first..=after - 1;
            }
        }
        self.bytes = 0;
        if !self.points.is_empty() {
            let sizes = files.sizes()?;
            let space = self.space(sizes.values().chain(copied.values()).sum())?;
            let budget = terms.limits.bytes_max.min(space / 2);
            let (chosen, bytes) = self.ranking.select(&self.points, &sizes, &copied, budget);
            self.bytes = bytes;
            let limit = match budget < terms.limits.bytes_max {
                true => "half of the free disk space",
                false => "wal.undo_bytes_max",
            };
            let reason = format!(
                "it has no room: {} other states take {bytes} of {budget} bytes ({limit})",
                chosen.len()
            );
            self.drop_points(&reason, |point| !chosen.contains(&point.base));
        }
        // This comes first, because the list needs space.
        files.remove_unused(&self.points)?;
        if self.stored.as_ref() != Some(&self.points) {
            files.store(&self.points)?;
            self.stored = Some(self.points.clone());
        }
        Ok(())
    }

    fn drop_points(&mut self, reason: &str, is_dropped: impl Fn(&UndoPoint) -> bool) {
        for point in self.points.extract_if(.., |point| is_dropped(point)) {
            let slot = point.flushes.last;
            tracing::info!(%slot, "no longer keeping the state before a flush: {reason}");
            self.copies.retain(|copy| copy.base != point.base);
        }
    }

    /// A review runs every second, so a lasting failure is logged only once.
    fn log_failure(&mut self, error: &str) {
        if self.failure != error {
            tracing::warn!(%error, "cannot keep the state before a flush");
            error.clone_into(&mut self.failure);
        }
    }

    /// A small database that is flushed all day must not have a large engine copied all day.
    fn is_worth_copy(&self, flushes: &Flushes, state: &StoredState) -> bool {
        let keys: u64 = flushes.largest.values().map(|flush| flush.keys).sum();
        keys >= state.items / COPIED_SHARE || self.ranking.is_unusual(flushes)
    }

    /// The bytes that would be free without the `kept` ones.
    fn space(&self, kept: u64) -> Outcome<u64> {
        Ok(self.snapshots.disk().spare_bytes()?.saturating_add(kept))
    }
}

fn engine_state(order: &UndoOrder) -> Outcome<Option<(SnapshotMeta, StoredState)>> {
    let Some((reader, incarnation)) = &order.engine else { return Ok(None) };
    Ok(reader.state()?.and_then(|state| Some((decode_label(&state.label, *incarnation)?, state))))
}
