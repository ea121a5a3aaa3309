//! What concerns the records of use of all shards: how they count, how
//! much memory they get, and what a replica tells the others of them. No part of the state.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use warlock_data::base::limits::{
    DATABASES, USE_BUCKETS_LEAST, USE_BUCKETS_MAX, USE_BUCKETS_ON_DISK, USE_BUCKETS_PER_STEP,
    USE_BUCKETS_UNRANKED, USE_SAMPLES_MAX,
};
use warlock_data::storage::uses::{Meter, Ranking, Tag, Use, Uses};

use super::Shared;

/// What all threads that record uses share.
#[derive(Debug, Default)]
pub struct Usage {
    /// A [`Ranking`] in one word, because every command reads it.
    ranking: AtomicU64,
    /// The log time from which on uses are known, or 0 if that has not begun.
    since_us: AtomicU64,
    /// A record may have become news since the last sweep of a [`Sampler`] began.
    has_news: AtomicBool,
}

impl Usage {
    pub(crate) fn set_ranking(&self, ranking: Ranking) {
        let word = match ranking {
            Ranking::None => 0,
            Ranking::Recency => 1,
            Ranking::Change => 2,
            Ranking::Frequency { log_factor, decay_minutes } => {
                COUNTS | u64::from(log_factor) << u32::BITS | u64::from(decay_minutes)
            }
        };
        self.ranking.store(word, Relaxed);
    }

    #[inline]
    pub(crate) fn note_news(&self) {
        if !self.has_news.load(Relaxed) {
            self.has_news.store(true, Relaxed);
        }
    }

    /// Records that keys may have been used until now without a trace on this replica.
    pub fn note_gap(&self) {
        self.since_us.store(0, Relaxed);
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "the halves of the word are meant")]
    pub fn meter(&self, log_time_us: u64) -> Meter {
        let ranking = match self.ranking.load(Relaxed) {
            0 => Ranking::None,
            1 => Ranking::Recency,
            2 => Ranking::Change,
            word => Ranking::Frequency {
                log_factor: ((word ^ COUNTS) >> u32::BITS) as u32,
                decay_minutes: word as u32,
            },
        };
        Meter::new(log_time_us, ranking)
    }

    /// The use of a key that exists. Without a record, it is the latest that the key may have had.
    pub fn of(&self, uses: &Uses, tag: Tag, log_time_us: u64) -> Use {
        let meter = self.meter(log_time_us);
        uses.of(tag, meter).unwrap_or_else(|| {
            let since_us = Some(self.since_us.load(Relaxed)).filter(|it| *it > 0);
            let known_us = since_us.map_or(0, |since_us| log_time_us.saturating_sub(since_us));
            let floor_us = uses.floor(tag, meter).map_or(u64::MAX, Use::idle_us);
            Use::unused_for(known_us.min(floor_us), meter)
        })
    }
}

/// Keeps the tables of all shards at the size that the number of keys calls for.
#[derive(Debug, Default)]
pub struct Sizing {
    /// Of each shard.
    buckets: usize,
    /// The first shard that may have another number.
    next_shard: usize,
}

impl Sizing {
    /// Resizes a few of the tables, if that is due. No shard may be locked.
    pub fn step(&mut self, shared: &Shared) {
        let meter = shared.usage.meter(shared.clock().log_time_us);
        let wanted = Self::wanted(shared, meter.ranking);
        if wanted > self.buckets + self.buckets / 4 || wanted < self.buckets / 2 {
            (self.buckets, self.next_shard) = (wanted, 0);
        }
        let mut work = 0;
        while self.next_shard < shared.shards() && work < USE_BUCKETS_PER_STEP {
            let uses = &mut shared.write(self.next_shard).uses;
            work += uses.buckets().max(self.buckets);
            uses.resize(self.buckets, meter);
            self.next_shard += 1;
        }
    }

    /// Resizes all of them.
    pub fn complete(&mut self, shared: &Shared) {
        self.step(shared);
        while self.next_shard < shared.shards() {
            self.step(shared);
        }
    }

    fn wanted(shared: &Shared, ranking: Ranking) -> usize {
        let most = match ranking {
            Ranking::None => USE_BUCKETS_UNRANKED,
            Ranking::Recency | Ranking::Change | Ranking::Frequency { .. }
                if shared.backend.has_engine() =>
            {
                USE_BUCKETS_ON_DISK
            }
            Ranking::Recency | Ranking::Change | Ranking::Frequency { .. } => USE_BUCKETS_MAX,
        };
        let keys: u64 = (0..DATABASES).map(|table| shared.keys(table)).sum();
        let buckets = usize::try_from(keys / KEYS_PER_BUCKET).unwrap_or(usize::MAX);
        let of_shard = buckets.clamp(USE_BUCKETS_LEAST, most).div_ceil(shared.shards());
        of_shard.max(SHARD_BUCKETS_LEAST)
    }
}

/// Collects the uses that only this replica has seen, for the others.
///
/// It sweeps the tables for records that have changed. A key is thus sampled once in a sweep,
/// however often it is read, and what does not fit into one message waits for the next.
#[derive(Debug, Default)]
pub struct Sampler {
    /// The shard and the bucket at which the sweep continues, if one is under way.
    position: Option<(usize, usize)>,
}

impl Sampler {
    /// The next samples, each the number of its shard and a record. Never waits for a lock.
    pub fn take(&mut self, shared: &Shared, log_time_us: u64) -> Vec<u8> {
        let (usage, mut samples, mut work) = (&shared.usage, Vec::new(), 0);
        _ = usage.since_us.compare_exchange(0, log_time_us, Relaxed, Relaxed);
        if self.position.is_none() && usage.has_news.swap(false, Relaxed) {
            self.position = Some((0, 0));
        }
        let has_room = |samples: &[u8]| samples.len() < SAMPLES_FULL;
        while let Some((shard, bucket)) = self.position
            && has_room(&samples)
            && work < 2 * USE_BUCKETS_PER_STEP
        {
            self.position = Some((shard + 1, 0)).filter(|(next, _)| *next < shared.shards());
            let Some(guard) = shared.try_read(shard) else {
                usage.note_news();
                continue;
            };
            let rest = guard.uses.take_news(bucket, |record| {
                samples.extend_from_slice(&sample(shard, record));
                has_room(&samples)
            });
            self.position = rest.map(|bucket| (shard, bucket)).or(self.position);
            work += guard.uses.buckets();
        }
        samples
    }
}

/// The records from `position` on as samples, whether they are news or not, and the position of the
/// rest. A position has a shard in its upper half and a tag in its lower. Never waits for a lock.
#[expect(clippy::cast_possible_truncation, reason = "the halves of the word are meant")]
pub fn recall(shared: &Shared, position: u64) -> (Vec<u8>, Option<u64>) {
    let (mut samples, mut first, mut work) = (Vec::new(), position as u32, 0);
    for shard in (position >> u32::BITS) as usize..shared.shards() {
        let at = |tag: u64| Some((shard as u64) << u32::BITS | tag);
        let Some(guard) = shared.try_read(shard) else { return (samples, at(first.into())) };
        for (tag, records) in guard.uses.records_from(std::mem::take(&mut first)) {
            if samples.len() >= SAMPLES_FULL || work >= USE_BUCKETS_PER_STEP {
                return (samples, at(tag));
            }
            samples.extend(records.flat_map(|record| sample(shard, record)));
            work += 1;
        }
    }
    (samples, None)
}

/// Takes in the samples of another replica. Returns those of shards that are being changed.
pub fn merge(shared: &Shared, samples: &[u8], log_time_us: u64) -> Vec<u8> {
    let (meter, mut rest) = (shared.usage.meter(log_time_us), Vec::new());
    for sample in samples.as_chunks::<SAMPLE>().0.iter().take(USE_SAMPLES_MAX) {
        let [low, high, record @ ..] = *sample;
        let shard = usize::from(u16::from_le_bytes([low, high]));
        if shard < shared.shards() {
            match shared.try_read(shard) {
                Some(guard) => guard.uses.merge(u64::from_le_bytes(record), meter),
                None => rest.extend_from_slice(sample),
            }
        }
    }
    rest
}

fn sample(shard: usize, record: u64) -> [u8; SAMPLE] {
    let number = u16::try_from(shard).expect("at most 65536 shards");
    let mut sample = [0; SAMPLE];
    sample[..size_of::<u16>()].copy_from_slice(&number.to_le_bytes());
    sample[size_of::<u16>()..].copy_from_slice(&record.to_le_bytes());
    sample
}

/// Marks the word of [`Ranking::Frequency`], whose factor is below 2^31.
const COUNTS: u64 = 1 << 63;

/// A bucket has room for seven, so that about one key in fifty is without a record.
const KEYS_PER_BUCKET: u64 = 4;
const SHARD_BUCKETS_LEAST: usize = 4;

/// Bytes of a sample.
const SAMPLE: usize = size_of::<u16>() + size_of::<u64>();
/// From this length on the samples of another bucket might be too many.
const SAMPLES_FULL: usize = (USE_SAMPLES_MAX - 8) * SAMPLE;
