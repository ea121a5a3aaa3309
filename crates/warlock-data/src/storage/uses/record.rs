//! The word that records the use of one key.
//!
//! ```text
//! | tag (24 bits) | count (8) | time of the last use (31) | news (1) |
//! ```
//!
//! The time counts ticks of 2^14 microseconds of log time, and wraps after 407 days. The count is
//! logarithmic, as that of `OBJECT FREQ` in Redis, and is as of the last use. Nodes send these
//! words to each other, so the layout is part of the message version.

use crate::base::placement::ODD;

/// The count of a key that was just made. It is above zero so that the key can outlast stale ones.
const COUNT_OF_NEW: u8 = 5;

/// Set while other replicas have not been told of the last change.
pub(super) const NEWS: u64 = 1;

/// Tells the keys of a shard apart, but for a small chance. Never zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tag(u64);

impl Tag {
    /// That of the key with this hash in the database that has this table.
    #[inline]
    pub fn of(table: usize, hash: u64) -> Self {
        Self(((hash ^ (table as u64).wrapping_mul(ODD)) % (1 << TAG_BITS)).max(1))
    }

    #[inline]
    pub(super) const fn place_among(self, places: usize) -> usize {
        ((self.0 * places as u64) >> TAG_BITS) as usize
    }

    /// The places from that of the tag with the number `first` on, each with its least number.
    pub(super) fn places_from(first: u32, places: usize) -> impl Iterator<Item = (usize, u64)> {
        let least = move |place| ((place as u64) << TAG_BITS).div_ceil(places as u64);
        (Self(first.into()).place_among(places)..places).map(move |place| (place, least(place)))
    }
}

/// What the eviction policy wants to know of the use of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ranking {
    /// Nothing. Only `OBJECT IDLETIME` asks, so that rough times will do.
    None,
    Recency,
    /// The same, where a read is no use.
    Change,
    Frequency {
        /// Each step of the count takes this many more uses than the one before.
        log_factor: u32,
        /// The count falls by one whenever so many minutes begin; never if 0.
        decay_minutes: u32,
    },
}

/// The present moment, and how uses are counted.
#[derive(Clone, Copy, Debug)]
pub struct Meter {
    ticks: u64,
    pub ranking: Ranking,
}

impl Meter {
    #[inline]
    pub const fn new(log_time_us: u64, ranking: Ranking) -> Self {
        Self { ticks: log_time_us >> TICK_BITS, ranking }
    }

    /// Whether another use is not worth a write to memory that other threads read.
    #[inline]
    pub(super) const fn ignores_use(self, record: Record) -> bool {
        match self.ranking {
            Ranking::None => record.age(self) < ROUGH_TICKS,
            Ranking::Recency | Ranking::Change => record.age(self) == 0,
            Ranking::Frequency { .. } => false,
        }
    }

    /// What is left now of a count that is `age` ticks old.
    #[inline]
    fn decayed(self, count: u8, age: u64) -> u8 {
        match self.ranking {
            Ranking::Frequency { decay_minutes: minutes @ 1.., .. } if age > 0 => {
                let period = u64::from(minutes) * MINUTE_TICKS;
                let periods = self.ticks / period - self.ticks.saturating_sub(age) / period;
                count.saturating_sub(u8::try_from(periods).unwrap_or(u8::MAX))
            }
            Ranking::None | Ranking::Recency | Ranking::Change | Ranking::Frequency { .. } => count,
        }
    }
}

/// What is known of a key at the present moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Use {
    /// Ticks since the last use.
    age: u64,
    /// After its decay.
    pub count: u8,
}

impl Use {
    /// That of a key that was just made.
    pub const NEW: Self = Self { age: 0, count: COUNT_OF_NEW };

    /// That of a key that was made so many microseconds ago, and has not been used since.
    pub fn unused_for(microseconds: u64, meter: Meter) -> Self {
        let age = (microseconds >> TICK_BITS).min(AGE_GIVEN_MAX);
        Self { age, count: meter.decayed(COUNT_OF_NEW, age) }
    }

    /// Microseconds since the last use, rounded up to a tick.
    pub const fn idle_us(self) -> u64 {
        (self.age + 1) << TICK_BITS
    }

    /// The key with the least is evicted first. Never zero.
    #[inline]
    pub fn heat(self, meter: Meter) -> u64 {
        let is_counted = matches!(meter.ranking, Ranking::Frequency { .. });
        let count = if is_counted { u64::from(self.count) } else { 0 };
        count << TIME_BITS | (TIME - self.age)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Record(pub(super) u64);

impl Record {
    #[inline]
    pub(super) fn of(tag: Tag, known: Use, meter: Meter) -> Self {
        // What has decayed since the last use will be taken off again.
        let lost = u8::MAX - meter.decayed(u8::MAX, known.age);
        Self::pack(tag, known.count.saturating_add(lost), meter.ticks.wrapping_sub(known.age))
    }

    #[inline]
    pub(super) fn in_word(word: u64) -> Option<Self> {
        Some(Self(word)).filter(|record| record.tag().0 != 0)
    }

    /// The record after one more use. `draw` gives a different number at each call.
    #[inline(always)]
    pub(super) fn used(self, meter: Meter, draw: impl FnOnce() -> u32) -> Self {
        let Use { age, mut count } = self.at(meter);
        if let Ranking::Frequency { log_factor, .. } = meter.ranking {
            let uses = u64::from(count.saturating_sub(COUNT_OF_NEW)) * u64::from(log_factor) + 1;
            let mixed = (self.0 ^ u64::from(draw())).wrapping_mul(ODD);
            let chance = (mixed ^ (mixed >> u32::BITS)).wrapping_mul(ODD);
            count = count.saturating_add(u8::from(chance.checked_mul(uses).is_some()));
        }
        let time = if age == 0 { self.time() } else { meter.ticks };
        Self::pack(self.tag(), count, time).with_news(self.is_news())
    }

    /// The later use and the higher count of this record and another one of the same key.
    pub(super) fn merged(self, other: Self, meter: Meter) -> Self {
        let (own, told) = (self.at(meter), other.at(meter));
        let both = Use { age: own.age.min(told.age), count: own.count.max(told.count) };
        Self::of(self.tag(), both, meter).with_news(self.is_news())
    }

    #[inline]
    pub(super) const fn with_news(self, is_news: bool) -> Self {
        Self(self.0 | is_news as u64)
    }

    pub(super) const fn without_news(self) -> Self {
        Self(self.0 & !NEWS)
    }

    #[inline]
    pub(super) fn at(self, meter: Meter) -> Use {
        let ([_, _, _, count, ..], age) = (self.0.to_be_bytes(), self.age(meter));
        Use { age, count: meter.decayed(count, age) }
    }

    /// Ticks since the last use. Another thread or node may have a clock that is slightly ahead.
    #[inline]
    pub(super) const fn age(self, meter: Meter) -> u64 {
        let age = meter.ticks.wrapping_sub(self.time()) & TIME;
        if age > AGE_MAX { 0 } else { age }
    }

    #[inline]
    pub(super) const fn tag(self) -> Tag {
        Tag(self.0 >> (u64::BITS - TAG_BITS))
    }

    #[inline]
    pub(super) const fn is_news(self) -> bool {
        self.0 & NEWS != 0
    }

    const fn time(self) -> u64 {
        (self.0 >> 1) & TIME
    }

    const fn pack(tag: Tag, count: u8, time: u64) -> Self {
        Self(tag.0 << (u64::BITS - TAG_BITS) | (count as u64) << u32::BITS | (time & TIME) << 1)
    }
}

const TAG_BITS: u32 = 24;
const TIME_BITS: u32 = 31;
const TIME: u64 = (1 << TIME_BITS) - 1;
const TICK_BITS: u32 = 14;
const MINUTE_TICKS: u64 = 60_000_000 >> TICK_BITS;

/// A time that seems older is up to a day in the future.
const AGE_MAX: u64 = TIME - 24 * 60 * MINUTE_TICKS;

/// A year, which leaves a key some weeks to age before its time wraps.
const AGE_GIVEN_MAX: u64 = 365 * 24 * 60 * MINUTE_TICKS;

/// A quarter of a second.
const ROUGH_TICKS: u64 = 16;
