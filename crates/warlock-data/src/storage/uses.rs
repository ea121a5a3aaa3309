//! When and how often the keys of a shard were used, as far as this replica knows.
//!
//! None of this is part of the state: reads do not pass the log, so every replica has its own
//! table. It is a set-associative cache of one word for each key, which readers update under the
//! read lock of the shard. Two readers may race, and one use is then lost. A full bucket gives up
//! its coldest record, and remembers the latest use among those that it has given up.

mod record;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use self::record::Record;
pub use self::record::{Meter, Ranking, Tag, Use};
use crate::base::prefetch;

/// The records of one shard, for all databases.
#[derive(Debug, Default)]
pub struct Uses {
    buckets: Box<[Bucket]>,
    /// Advances with every counted use, so that each draws another random number.
    draws: AtomicU32,
}

/// One cache line. A word of zero is free.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Bucket {
    records: [AtomicU64; WAYS],
    /// The most recently used of the records that were displaced.
    floor: AtomicU64,
}

impl Uses {
    /// Records a use of a key that exists. `is_news` if other replicas do not see it. Returns
    /// whether there is now something to [tell](Self::take_news) them.
    #[inline(always)]
    pub fn note(&self, tag: Tag, meter: Meter, is_news: bool) -> bool {
        let Some(bucket) = self.bucket(tag) else { return false };
        let (cell, old) = match bucket.find(tag) {
            Some((_, old)) if meter.ignores_use(old) => return false,
            Some(found) => found,
            None => (bucket.vacate(meter), Record::of(tag, Use::NEW, meter)),
        };
        let new = old.used(meter, || self.draw());
        let has_changed = cell.load(Relaxed) != new.0;
        if has_changed {
            cell.store(new.with_news(is_news).0, Relaxed);
        }
        has_changed && is_news
    }

    /// Replaces what is known of a key.
    #[inline]
    pub fn set(&self, tag: Tag, known: Use, meter: Meter) {
        if let Some(bucket) = self.bucket(tag) {
            let cell = bucket.find(tag).map_or_else(|| bucket.vacate(meter), |(cell, _)| cell);
            cell.store(Record::of(tag, known, meter).0, Relaxed);
        }
    }

    /// Frees the record of a key that is gone.
    #[inline]
    pub fn forget(&self, tag: Tag) {
        if let Some((cell, _)) = self.bucket(tag).and_then(|bucket| bucket.find(tag)) {
            cell.store(0, Relaxed);
        }
    }

    /// Takes in a record of another replica. Doing so twice, or in another order, changes nothing.
    pub fn merge(&self, word: u64, meter: Meter) {
        if let Some(record) = Record::in_word(word) {
            self.insert(record.without_news(), meter);
        }
    }

    /// Gives `tell` the records that have changed by a use that other replicas did not see,
    /// starting with bucket `first`. Stops before a bucket once `tell` has returned `false`, and
    /// returns that bucket.
    pub fn take_news(&self, first: usize, mut tell: impl FnMut(u64) -> bool) -> Option<usize> {
        let mut has_room = true;
        for (index, bucket) in self.buckets.iter().enumerate().skip(first) {
            if !has_room {
                return Some(index);
            }
            if !Record(bucket.records.iter().fold(0, |all, it| all | it.load(Relaxed))).is_news() {
                continue;
            }
            for cell in bucket.records.iter().filter(|it| Record(it.load(Relaxed)).is_news()) {
                has_room &= tell(cell.fetch_and(!record::NEWS, Relaxed));
            }
        }
        None
    }

    /// The records of each bucket from that of the tag with the number `first` on, and the number
    /// that leads to this bucket. Unlike an index, it stays valid when the table is resized.
    pub fn records_from(
        &self,
        first: u32,
    ) -> impl Iterator<Item = (u64, impl Iterator<Item = u64>)> {
        Tag::places_from(first, self.buckets.len()).map(move |(index, least)| {
            let words = self.buckets[index].records.iter().map(|cell| cell.load(Relaxed));
            (least, words.filter(|word| Record::in_word(*word).is_some()))
        })
    }

    /// Moves the records into so many buckets.
    pub fn resize(&mut self, buckets: usize, meter: Meter) {
        let new = std::iter::repeat_with(Bucket::default).take(buckets).collect();
        let old = std::mem::replace(&mut self.buckets, new);
        for (index, bucket) in old.iter().enumerate() {
            // The keys that it has given up may belong to any of the buckets that it overlaps.
            let heirs = index * buckets / old.len()..((index + 1) * buckets).div_ceil(old.len());
            if let Some(floor) = Record::in_word(bucket.floor.load(Relaxed)) {
                self.buckets[heirs].iter().for_each(|heir| heir.raise_floor(floor, meter));
            }
            let records = bucket.records.iter().filter_map(|it| Record::in_word(it.load(Relaxed)));
            records.for_each(|record| self.insert(record, meter));
        }
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.buckets.fill_with(Bucket::default);
    }

    /// What is known of a key, if it has a record.
    pub fn of(&self, tag: Tag, meter: Meter) -> Option<Use> {
        Some(self.bucket(tag)?.find(tag)?.1.at(meter))
    }

    /// The latest use that a key without a record may have had, if records were given up.
    pub fn floor(&self, tag: Tag, meter: Meter) -> Option<Use> {
        Some(Record::in_word(self.bucket(tag)?.floor.load(Relaxed))?.at(meter))
    }

    pub fn buckets(&self) -> usize {
        self.buckets.len()
    }

    #[inline]
    pub fn prefetch(&self, tag: Tag) {
        self.bucket(tag).into_iter().for_each(prefetch::one);
    }

    fn insert(&self, record: Record, meter: Meter) {
        let Some(bucket) = self.bucket(record.tag()) else { return };
        match bucket.find(record.tag()) {
            Some((cell, own)) => cell.store(own.merged(record, meter).0, Relaxed),
            None => bucket.vacate(meter).store(record.0, Relaxed),
        }
    }

    #[inline]
    fn bucket(&self, tag: Tag) -> Option<&Bucket> {
        self.buckets.get(tag.place_among(self.buckets.len()))
    }

    /// No atomic addition: readers that race only draw the same number.
    fn draw(&self) -> u32 {
        let draws = self.draws.load(Relaxed).wrapping_add(1);
        self.draws.store(draws, Relaxed);
        draws
    }
}

impl Bucket {
    #[inline]
    fn find(&self, tag: Tag) -> Option<(&AtomicU64, Record)> {
        let mut records = self.records.iter().map(|cell| (cell, Record(cell.load(Relaxed))));
        records.find(|(_, record)| record.tag() == tag)
    }

    /// A free place, or else that of the coldest record.
    fn vacate(&self, meter: Meter) -> &AtomicU64 {
        let (mut coldest, mut least) = (&self.records[0], u64::MAX);
        for cell in &self.records {
            let Some(record) = Record::in_word(cell.load(Relaxed)) else { return cell };
            let heat = record.at(meter).heat(meter);
            if heat < least {
                (coldest, least) = (cell, heat);
            }
        }
        self.raise_floor(Record(coldest.load(Relaxed)), meter);
        coldest
    }

    fn raise_floor(&self, displaced: Record, meter: Meter) {
        let floor = Record::in_word(self.floor.load(Relaxed));
        if floor.is_none_or(|floor| displaced.age(meter) < floor.age(meter)) {
            self.floor.store(displaced.0, Relaxed);
        }
    }
}

/// Records in a bucket.
const WAYS: usize = 7;

#[cfg(test)]
mod tests;
