//! The reserve for locks: memory beyond the limit, which a full node gives only to them (T2).
//!
//! The reserve counts what it has admitted, not how far the data is beyond its limit. Commands in
//! flight, scripts that have begun to write and consumers of streams also exceed the limit, and
//! must not use up the room of locks.

use warlock_data::base::limits::{LOCKS, PARTS, RESERVE_BYTES_LEAST, RESERVE_SHARE};
use warlock_data::base::version::{Feature, Version};

use super::stats::KeyspaceStats;

/// What a command needs memory for. The number is how many eighths of the reserve it may fill, so
/// that a flood of one kind leaves room for those that are more surely locks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Need {
    Data = 0,
    /// A small value that is set only if its key is absent, for long or for ever.
    LongLock = 2,
    /// A script with short arguments.
    Script = 4,
    /// A subscription or the source of a script, as lock libraries need them.
    Client = 5,
    /// As a long lock, for a few minutes or for a session.
    ShortLock = 6,
    /// A small put of the etcd API.
    EtcdKey = 7,
    /// A native lock, a session or an etcd lease.
    NativeLock = 8,
}

impl Need {
    /// The bytes that it may add to a full node whose limit is `memory_max`.
    pub(crate) fn reserve(self, memory_max: u64) -> u64 {
        eighths(self as u64, memory_max)
    }
}

fn eighths(count: u64, memory_max: u64) -> u64 {
    let quarter = (memory_max / RESERVE_SHARE).max(RESERVE_BYTES_LEAST) / 4;
    quarter * count / 2
}

/// What too many nodes have run out of. The number follows the limit in the directive `LIMIT`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scarcity {
    /// Disk space, or before feature version 4 either that or memory.
    DiskOrMemory = 1,
    /// Memory alone. The cause may be a node's machine, which the state cannot see.
    Memory = 2,
    /// Memory alone, because the data has reached its limit. The shortage ends when the data is
    /// below the limit.
    MemoryLimit = 3,
}

/// The log has recorded that too many nodes are out of disk space or memory.
#[derive(Clone, Copy, Debug)]
pub struct Shortage {
    pub scarcity: Scarcity,
    /// The size of the data at that moment, if it had reached its limit. Before feature version 4,
    /// the reserve starts here.
    pub(crate) full_at: Option<u64>,
}

/// Bytes in the database of locks, and in all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sizes {
    pub locks: u64,
    pub others: u64,
    /// Those of the hidden records, if they are measured apart. A difference adds them to `others`.
    pub hidden: u64,
}

impl Sizes {
    /// A wait that ends leaves a hidden record against late duplicates. If that were not measured
    /// apart, it would keep a part of what the wait has drawn.
    #[inline]
    pub(crate) const fn of(stats: &KeyspaceStats, version: Version) -> Self {
        let locks = stats.databases[LOCKS].used_bytes;
        let is_apart = version.has(Feature::FreeTries);
        let hidden = if is_apart { stats.databases[PARTS].used_bytes } else { 0 };
        Self { locks, others: stats.used_bytes.wrapping_sub(locks).wrapping_sub(hidden), hidden }
    }

    pub(crate) const fn total(self) -> u64 {
        self.locks + self.others + self.hidden
    }

    const fn plus(self, more: Self) -> Self {
        Self { locks: self.locks + more.locks, others: self.others + more.others, ..self }
    }

    /// By how much each is larger than in `base`.
    const fn beyond(self, base: Self) -> Self {
        let locks = self.locks.saturating_sub(base.locks);
        let hidden = self.hidden.saturating_sub(base.hidden);
        Self { locks, others: self.others.saturating_sub(base.others) + hidden, hidden: 0 }
    }
}

/// The account of the reserve. It is settled between entries.
#[derive(Debug, Default)]
pub struct Reserve {
    /// What it has admitted, less what was freed since.
    pub(crate) spent: Sizes,
    /// The same in its hidden record.
    pub(crate) stored: Sizes,
    /// The data before the current entry.
    pub(crate) settled: Sizes,
    draw: Option<Draw>,
}

/// The use of the reserve by the current entry.
#[derive(Clone, Copy, Debug)]
struct Draw {
    /// The data when it was first admitted.
    from: Sizes,
    /// The largest share of the reserve that it was admitted to, in bytes.
    share: u64,
}

impl Reserve {
    /// Admits `need` if its share is not used up. `has_most` tells that the user has more than half
    /// of all claims and sessions.
    pub(crate) fn draw(&mut self, need: Need, has_most: bool, now: Sizes, memory_max: u64) -> bool {
        let (draw, share) =
            (self.draw.unwrap_or(Draw { from: now, share: 0 }), need.reserve(memory_max));
        let spent = self.spent.plus(now.beyond(draw.from));
        // A further quarter serves those whom the native locks of another user have crowded out.
        let end = match need {
            _ if has_most => share,
            Need::NativeLock => eighths(10, memory_max),
            Need::ShortLock | Need::EtcdKey if spent.others < share => eighths(9, memory_max),
            Need::ShortLock | Need::EtcdKey => share,
            Need::Data | Need::LongLock | Need::Script | Need::Client => share,
        };
        let is_admitted = spent.total() < end;
        if is_admitted {
            self.draw = Some(Draw { share: share.max(draw.share), ..draw });
        }
        is_admitted
    }

    /// Forgets the draw of an entry that was only tried.
    pub const fn cancel_draw(&mut self) {
        self.draw = None;
    }

    /// Ends an entry after which the node has room.
    #[inline]
    pub(crate) fn refill(&mut self, now: Sizes) {
        (self.spent, self.settled, self.draw) = (Sizes::default(), now, None);
    }

    /// Ends an entry after which the node is full. Whatever frees memory refills the reserve. So
    /// that the data stays bounded, all growth counts once it `was_overfull`.
    pub(crate) fn settle(&mut self, now: Sizes, was_overfull: bool) {
        let left = self.spent.beyond(self.settled.beyond(now));
        self.spent = match self.draw.take() {
            Some(Draw { from, share }) => {
                // One large entry must not take the share of the next kind.
                let spent = left.plus(now.beyond(from));
                Sizes { others: spent.others.min(share.max(left.others)), ..spent }
            }
            None if was_overfull => left.plus(now.beyond(self.settled)),
            None => left,
        };
        self.settled = now;
    }
}
