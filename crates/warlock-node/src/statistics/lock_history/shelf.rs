//! Keeps the newest records of one kind in a bounded number of chunks.

use std::collections::VecDeque;
use std::sync::Arc;

use super::answer::HoldKind;
use super::record::Record;
use crate::limits::{HISTORY_BYTES, HISTORY_SHORT_BYTES};

/// Bytes of a chunk. The largest record, with 32 names, takes little more than half.
pub(super) const CHUNK_LENGTH: usize = 64 * 1024;

/// Records in the order in which they were made.
pub type Chunk = Arc<Vec<u8>>;

#[derive(Debug)]
pub(super) struct Shelf {
    /// The number of the oldest chunk. The others follow it.
    pub(super) first: u64,
    /// Each with the newest date so far.
    full: VecDeque<(Chunk, u64)>,
    open: Vec<u8>,
    newest_ms: u64,
    /// Up to this date, records may be missing.
    pub(super) dropped_ms: Option<u64>,
    chunks_max: usize,
}

impl Shelf {
    pub(super) fn new(kind: HoldKind) -> Self {
        let bytes = if kind.is_saved() { HISTORY_BYTES } else { HISTORY_SHORT_BYTES };
        let (full, open, chunks_max) = (VecDeque::new(), Vec::new(), bytes / CHUNK_LENGTH);
        Self { first: 0, full, open, newest_ms: 0, dropped_ms: None, chunks_max }
    }

    /// Appends chunks that were saved, of which the last stays open. One that is `None` is lost,
    /// and had no record after `saved_ms`.
    pub(super) fn load(&mut self, chunks: Vec<Option<Vec<u8>>>, saved_ms: u64) {
        let mut follows_loss = false;
        for (place, chunk) in chunks.into_iter().enumerate() {
            if place > 0 {
                self.seal();
            }
            let is_lost = chunk.is_none();
            self.open = chunk.unwrap_or_default();
            for Record { head, .. } in Record::all_in(&self.open) {
                self.newest_ms = self.newest_ms.max(head.date_ms);
                if follows_loss && head.end.is_some() {
                    (self.dropped_ms, follows_loss) =
                        (self.dropped_ms.max(Some(head.date_ms)), false);
                }
            }
            follows_loss |= is_lost;
        }
        self.dropped_ms = self.dropped_ms.max(follows_loss.then_some(saved_ms));
        self.open.reserve_exact(CHUNK_LENGTH.saturating_sub(self.open.len()));
    }

    #[inline]
    pub(super) fn push(&mut self, record: &Record<'_>) {
        if self.open.len() + record.length() > self.open.capacity() {
            self.make_room();
        }
        self.newest_ms = self.newest_ms.max(record.head.date_ms);
        record.encode(&mut self.open);
    }

    /// The number of the open chunk, and its length.
    pub(super) fn end(&self) -> (u64, usize) {
        (self.first + self.full.len() as u64, self.open.len())
    }

    /// The chunks from this number on, with their numbers.
    pub(super) fn chunks_from(&self, first: u64) -> Vec<(u64, Chunk)> {
        let all = self.full.iter().map(|it| Arc::clone(&it.0)).chain([Arc::new(self.open.clone())]);
        (self.first..).zip(all).filter(|it| it.0 >= first).collect()
    }

    /// All chunks, each with the newest date of its records and of all earlier ones.
    pub(super) fn dated_chunks(&self) -> Vec<(Chunk, u64)> {
        self.full.iter().cloned().chain([(Arc::new(self.open.clone()), self.newest_ms)]).collect()
    }

    #[cold]
    fn make_room(&mut self) {
        if !self.open.is_empty() {
            self.seal();
        }
        self.open.reserve_exact(CHUNK_LENGTH);
    }

    fn seal(&mut self) {
        self.full.push_back((Arc::new(std::mem::take(&mut self.open)), self.newest_ms));
        if self.full.len() >= self.chunks_max {
            self.dropped_ms = self.dropped_ms.max(self.full.pop_front().map(|it| it.1));
            self.first += 1;
        }
    }
}
