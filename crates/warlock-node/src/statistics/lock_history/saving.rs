//! What the daemon writes to disk and reads back: chunks, and a mark that says which ones count.

use serde::{Deserialize, Serialize};

use super::LockHistory;
use super::answer::HoldKind;
use super::coverage::{Absence, Position};
use super::record::Record;
pub use super::shelf::Chunk;
use super::shelf::{CHUNK_LENGTH, Shelf};
use crate::limits::HISTORY_BYTES;

/// The kinds that are saved.
const SAVED: [HoldKind; 3] = [HoldKind::LongReleased, HoldKind::ShortLost, HoldKind::LongLost];

/// The state of the history at one moment. It is written after the chunks that it names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    position: Position,
    absences: Vec<Absence>,
    shelves: [ShelfMark; SAVED.len()],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ShelfMark {
    first: u64,
    /// The number of the last chunk, and how many of its bytes count.
    end: (u64, usize),
    dropped_ms: Option<u64>,
}

impl Mark {
    /// The names of the chunks that count.
    pub fn names(&self) -> impl Iterator<Item = String> {
        let shelves = SAVED.into_iter().zip(self.shelves);
        shelves.flat_map(|(kind, shelf)| shelf.numbers().map(move |number| name_of(kind, number)))
    }
}

impl ShelfMark {
    fn numbers(self) -> impl Iterator<Item = u64> {
        let count = if self.end == (self.first, 0) { 0 } else { HISTORY_BYTES / CHUNK_LENGTH };
        (self.first..=self.end.0).take(count)
    }
}

impl LockHistory {
    /// Puts what an earlier process has saved in front of what this one has recorded so far. `read`
    /// returns the chunk with a name, or `None` if it is missing or damaged.
    ///
    /// # Errors
    /// That of `read`. Nothing has changed then.
    pub fn restore<E>(
        &self,
        mark: &Mark,
        mut read: impl FnMut(&str) -> Result<Option<Vec<u8>>, E>,
    ) -> Result<(), E> {
        let mut shelves = SAVED.map(Shelf::new);
        for ((kind, saved), shelf) in SAVED.into_iter().zip(mark.shelves).zip(&mut shelves) {
            let chunks = saved.numbers().map(|number| read(&name_of(kind, number)));
            let mut chunks = chunks.collect::<Result<Vec<_>, E>>()?;
            if let Some(Some(last)) = chunks.last_mut() {
                last.truncate(saved.end.1);
            }
            (shelf.first, shelf.dropped_ms) = (saved.first, saved.dropped_ms);
            shelf.load(chunks, mark.position.date_ms);
        }
        let mut recording = self.0.lock();
        recording.coverage.restore(mark.position, mark.absences.clone());
        for (kind, mut shelf) in SAVED.into_iter().zip(shelves) {
            let place = &mut recording.shelves[kind as usize];
            let is_unsaved = |ms: &u64| *ms > mark.position.date_ms;
            shelf.dropped_ms = shelf.dropped_ms.max(place.dropped_ms.filter(is_unsaved));
            for (_, chunk) in std::mem::replace(place, shelf).chunks_from(0) {
                Record::all_in(&chunk).for_each(|record| recording.shelve(&record));
            }
        }
        Ok(())
    }

    /// The next mark, and the chunks that differ from what the `saved` one names. `None` if there
    /// is no news, or if the cluster has never had a lock.
    #[must_use]
    pub fn unsaved(&self, saved: &Mark) -> Option<(Mark, Vec<(String, Chunk)>)> {
        let recording = self.0.lock();
        let (position, absences) = recording.coverage.of_saved();
        let shelves = SAVED.map(|kind| {
            let shelf = &recording.shelves[kind as usize];
            ShelfMark { first: shelf.first, end: shelf.end(), dropped_ms: shelf.dropped_ms }
        });
        let mark = Mark { position, absences, shelves };
        if !recording.is_used || mark == *saved {
            return None;
        }
        let mut chunks = Vec::new();
        for ((kind, old), new) in SAVED.into_iter().zip(saved.shelves).zip(shelves) {
            if old.end != new.end {
                let changed = recording.shelves[kind as usize].chunks_from(old.end.0);
                chunks.extend(changed.into_iter().map(|(number, it)| (name_of(kind, number), it)));
            }
        }
        Some((mark, chunks))
    }
}

fn name_of(kind: HoldKind, number: u64) -> String {
    format!("{}-{number:016x}", kind.name())
}
