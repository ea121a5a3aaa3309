//! Statistics that are maintained incrementally: key counts, memory use, digests and deadlines.

pub(crate) mod histories;

use std::collections::BTreeSet;

use warlock_data::base::deadline::{Clock, Deadline, Volatile};
use warlock_data::base::limits::{PARTS, SHORT_VALUE, TABLES};
use warlock_data::base::placement::Hasher;
use warlock_data::storage::Table;
use warlock_data::storage::saved::Sum;
use warlock_data::value::Encoding;
use warlock_data::value::item::{Item, Stub};

use self::histories::{Histories, history_bytes};
use crate::keyspace::records;

/// The statistics of all databases. Every change of a table updates them.
#[derive(Debug, Default)]
pub struct KeyspaceStats {
    pub databases: [DatabaseStats; TABLES],
    /// What all items take in memory, except those that are [staged](Self::staged_bytes).
    pub used_bytes: u64,
    /// A bit for each table that may have deadlines. Every batch looks for the first one.
    timed: u32,
}

const _: () = assert!(TABLES <= u32::BITS as usize);

#[derive(Debug, Default)]
pub struct DatabaseStats {
    pub keys: u64,
    pub volatile: u64,
    /// Keys whose values are [long](Item::is_long). Engines store the count for release 0.4.0.
    pub long: u64,
    /// Sum of the items' digests: independent of their order, and kept without looking at others.
    pub digest: u64,
    pub deadlines: Deadlines,
    /// Of each hash with fields that expire, the deadline of the first one by each clock.
    fields: Deadlines,
    /// What the items of this database take in memory, without `staged_bytes`.
    pub used_bytes: u64,
    /// What the parts of long commands take. They are no data, so no memory limit counts them.
    staged_bytes: u64,
    pub(crate) histories: Histories,
}

/// Deadline and hash of each volatile key. [`Table::find_hash`] finds keys that share both.
#[derive(Debug, Default)]
pub struct Deadlines {
    /// Indexed by whether the key is pinned, then by whether the deadline is a date.
    sets: [[BTreeSet<(Deadline, u64)>; 2]; 2],
    /// Indexed by whether the deadlines are dates.
    sums: [DeadlineSum; 2],
}

/// The sum of some deadlines in milliseconds, and their number.
#[derive(Clone, Copy, Debug, Default)]
struct DeadlineSum {
    ms: u128,
    count: u64,
}

/// Deadlines from here on never come, and are left out of means. Keys of sessions have such ones.
const NEVER_MS: u64 = 1 << 61;

impl Deadlines {
    /// What is due first.
    pub fn first(&self, clock: Clock) -> Option<(Deadline, u64)> {
        let firsts = self.sets.as_flattened().iter().filter_map(BTreeSet::first);
        firsts.min_by_key(|(deadline, _)| clock.due_us(*deadline)).copied()
    }

    pub fn due(&self, clock: Clock) -> usize {
        let due = |of_clock: &BTreeSet<(Deadline, u64)>| {
            of_clock.iter().take_while(|(deadline, _)| clock.is_due(*deadline)).count()
        };
        self.sets.as_flattened().iter().map(due).sum()
    }

    /// The mean log time at which they are due, in milliseconds; 0 if there are none.
    pub fn mean_due_ms(&self, clock: Clock) -> u64 {
        let mean =
            |ms: u128, count: u64| u64::try_from(ms / u128::from(count.max(1))).unwrap_or(u64::MAX);
        let [times, dates] = self.sums;
        let of_dates = u128::from(clock.log_ms(mean(dates.ms, dates.count)));
        mean(times.ms + of_dates * u128::from(dates.count), times.count + dates.count)
    }

    /// The hash of a key that has this deadline.
    pub(crate) fn any_at(&self, deadline: Deadline) -> Option<u64> {
        self.all_at(deadline).next()
    }

    /// The hashes of all keys that have this deadline.
    pub(crate) fn all_at(&self, deadline: Deadline) -> impl Iterator<Item = u64> {
        let sets = self.sets.iter().map(move |sets| &sets[usize::from(deadline.is_date())]);
        sets.flat_map(move |set| set.range((deadline, 0)..=(deadline, u64::MAX))).map(|it| it.1)
    }

    /// The hashes of all keys.
    pub fn hashes(&self) -> impl Iterator<Item = u64> {
        self.sets.as_flattened().iter().flatten().map(|(_, hash)| *hash)
    }

    /// Those of keys that are not pinned, for each of the two clocks.
    pub(crate) const fn unpinned(&self) -> &[BTreeSet<(Deadline, u64)>; 2] {
        &self.sets[0]
    }

    fn insert(&mut self, (deadline, hash, is_pinned): Volatile) {
        let set = &mut self.sets[usize::from(is_pinned)][usize::from(deadline.is_date())];
        if set.insert((deadline, hash)) {
            Self::add(&mut self.sums, deadline);
        }
    }

    fn remove(&mut self, (deadline, hash, is_pinned): Volatile) {
        let set = &mut self.sets[usize::from(is_pinned)][usize::from(deadline.is_date())];
        if set.remove(&(deadline, hash)) && deadline.ms() < NEVER_MS {
            let sum = &mut self.sums[usize::from(deadline.is_date())];
            (sum.ms, sum.count) = (sum.ms - u128::from(deadline.ms()), sum.count - 1);
        }
    }

    fn add(sums: &mut [DeadlineSum; 2], deadline: Deadline) {
        if deadline.ms() < NEVER_MS {
            let sum = &mut sums[usize::from(deadline.is_date())];
            (sum.ms, sum.count) = (sum.ms + u128::from(deadline.ms()), sum.count + 1);
        }
    }
}

impl FromIterator<Volatile> for Deadlines {
    fn from_iter<I: IntoIterator<Item = Volatile>>(deadlines: I) -> Self {
        let mut lists: [[Vec<_>; 2]; 2] = Default::default();
        for (deadline, hash, is_pinned) in deadlines {
            lists[usize::from(is_pinned)][usize::from(deadline.is_date())].push((deadline, hash));
        }
        let sets = lists.map(|lists| lists.map(BTreeSet::from_iter));
        let mut sums = [DeadlineSum::default(); 2];
        for (deadline, _) in sets.as_flattened().iter().flatten() {
            Self::add(&mut sums, *deadline);
        }
        Self { sets, sums }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Contribution {
    pub digest: u64,
    pub bytes: u64,
    /// The part of `bytes` that is history.
    history_bytes: u64,
    is_long: bool,
    is_pinned: bool,
    deadline: Option<Deadline>,
    fields: [Option<Deadline>; 2],
}

impl Contribution {
    pub fn of(item: &Item, db: usize) -> Self {
        debug_assert!(records::is_listed(db, item), "list this kind in records.rs");
        match item {
            Item::Small(bytes) if item.encoding() == Encoding::String => Self {
                digest: Item::small_digest(bytes, db),
                bytes: item.head_footprint(0),
                history_bytes: if db == PARTS { history_bytes(item, db) } else { 0 },
                is_long: bytes.len() > SHORT_VALUE && item.is_long(),
                is_pinned: item.is_pinned(),
                deadline: item.deadline(),
                fields: [None; 2],
            },
            Item::Small(_) | Item::Large(_) => Self::of_any(item, db),
        }
    }

    #[inline(never)]
    fn of_any(item: &Item, db: usize) -> Self {
        Self {
            digest: item.digest(db),
            bytes: item.footprint(),
            history_bytes: history_bytes(item, db),
            is_long: item.is_long(),
            is_pinned: item.is_pinned(),
            deadline: item.deadline(),
            fields: item.first_field_deadlines(),
        }
    }

    /// Whether both have the same entries in the indexes of deadlines and histories.
    #[inline]
    fn is_indexed_like(&self, other: &Self) -> bool {
        self.deadline == other.deadline
            && self.is_pinned == other.is_pinned
            && self.fields == other.fields
            && self.history_bytes == other.history_bytes
    }

    /// That of the item that `stub` stands for.
    pub(crate) fn of_stub(stub: &Stub, db: usize) -> Self {
        let is_long = stub.length as usize > SHORT_VALUE;
        Self {
            digest: stub.digest(db),
            bytes: stub.footprint(),
            is_long,
            ..Self::of(&stub.item, db)
        }
    }
}

impl DatabaseStats {
    pub fn of(sum: Sum) -> Self {
        let Sum { keys, long, digest, bytes: used_bytes, deadlines, fields } = sum;
        let volatile = deadlines.len() as u64;
        let (deadlines, fields) = (deadlines.into_iter().collect(), fields.into_iter().collect());
        Self {
            keys,
            volatile,
            long,
            digest,
            deadlines,
            fields,
            used_bytes,
            staged_bytes: 0,
            histories: Histories::default(),
        }
    }

    /// How many keys and long ones there are, the sum of their digests, and what they take.
    pub const fn totals(&self) -> [u64; 4] {
        [self.keys, self.long, self.digest, self.used_bytes + self.staged_bytes]
    }

    fn has_deadlines(&self) -> bool {
        self.deadlines.hashes().chain(self.fields.hashes()).next().is_some()
    }

    /// What is due first, be it a key or a field.
    fn first_deadline(&self, clock: Clock) -> Option<(Deadline, u64)> {
        let firsts = [self.deadlines.first(clock), self.fields.first(clock)].into_iter().flatten();
        firsts.min_by_key(|(deadline, _)| clock.due_us(*deadline))
    }
}

impl KeyspaceStats {
    pub fn of(databases: [DatabaseStats; TABLES]) -> Self {
        let used_bytes = databases.iter().map(|db_stats| db_stats.used_bytes).sum();
        let bit = |table: usize| u32::from(databases[table].has_deadlines()) << table;
        Self { timed: (0..TABLES).map(bit).sum(), databases, used_bytes }
    }

    /// A key with this hash had the first share in `table` of database `db`, and has the second.
    #[inline(always)]
    pub fn changed(
        &mut self,
        db: usize,
        hash: u64,
        (before, after): (Option<&Contribution>, Option<&Contribution>),
        table: &dyn Table,
        hasher: Hasher,
    ) {
        if let Some((old, new)) = before.zip(after).filter(|(old, new)| old.is_indexed_like(new)) {
            let db_stats = &mut self.databases[db];
            db_stats.long = db_stats.long + u64::from(new.is_long) - u64::from(old.is_long);
            db_stats.digest = db_stats.digest.wrapping_add(new.digest).wrapping_sub(old.digest);
            db_stats.used_bytes = db_stats.used_bytes + new.bytes - old.bytes;
            self.used_bytes = self.used_bytes + new.bytes - old.bytes;
            return;
        }
        if let Some(before) = before {
            self.removed(db, hash, *before, table, hasher);
        }
        if let Some(after) = after {
            self.added(db, hash, *after);
        }
    }

    /// An item with key hash `hash` is now in database `db`.
    pub fn added(&mut self, db: usize, hash: u64, share: Contribution) {
        let db_stats = &mut self.databases[db];
        db_stats.keys += 1;
        db_stats.long += u64::from(share.is_long);
        db_stats.digest = db_stats.digest.wrapping_add(share.digest);
        db_stats.used_bytes += share.bytes;
        self.used_bytes += share.bytes;
        if share.history_bytes > 0 {
            db_stats.histories.add((share.deadline, hash), share.history_bytes);
        }
        if let Some(deadline) = share.deadline {
            self.timed |= 1 << db;
            db_stats.volatile += 1;
            db_stats.deadlines.insert((deadline, hash, share.is_pinned));
        }
        for deadline in share.fields.into_iter().flatten() {
            self.timed |= 1 << db;
            db_stats.fields.insert((deadline, hash, false));
        }
    }

    /// An item with key hash `hash` is no longer in `table` of database `db`, or no longer so.
    pub fn removed(
        &mut self,
        db: usize,
        hash: u64,
        share: Contribution,
        table: &dyn Table,
        hasher: Hasher,
    ) {
        let db_stats = &mut self.databases[db];
        db_stats.keys -= 1;
        db_stats.long -= u64::from(share.is_long);
        db_stats.digest = db_stats.digest.wrapping_sub(share.digest);
        db_stats.used_bytes -= share.bytes;
        self.used_bytes -= share.bytes;
        if share.history_bytes > 0 {
            db_stats.histories.remove((share.deadline, hash), share.history_bytes);
        }
        if let Some(deadline) = share.deadline {
            db_stats.volatile -= 1;
            let is_so = |item: &Item| {
                item.deadline() == Some(deadline) && item.is_pinned() == share.is_pinned
            };
            if table.find_hash(hasher, hash, &is_so).is_none() {
                db_stats.deadlines.remove((deadline, hash, share.is_pinned));
            }
        }
        for deadline in share.fields.into_iter().flatten() {
            let is_so = |item: &Item| item.first_field_deadlines().contains(&Some(deadline));
            if table.find_hash(hasher, hash, &is_so).is_none() {
                db_stats.fields.remove((deadline, hash, false));
            }
        }
    }

    /// What the parts of long commands take in memory.
    pub const fn staged_bytes(&self) -> u64 {
        self.databases[PARTS].staged_bytes
    }

    /// Leaves so many bytes of the hidden records out of the size of the data.
    pub(crate) const fn set_staged_bytes(&mut self, bytes: u64) {
        let hidden = &mut self.databases[PARTS];
        hidden.used_bytes = hidden.used_bytes + hidden.staged_bytes - bytes;
        self.used_bytes = self.used_bytes + hidden.staged_bytes - bytes;
        hidden.staged_bytes = bytes;
    }

    /// Database `db` has other keys altogether; gives what its account was.
    pub fn replace(&mut self, db: usize, new: DatabaseStats) -> DatabaseStats {
        self.used_bytes = self.used_bytes - self.databases[db].used_bytes + new.used_bytes;
        self.timed |= u32::from(new.has_deadlines()) << db;
        std::mem::replace(&mut self.databases[db], new)
    }

    /// The sum over all databases; each item's digest already depends on its database.
    pub fn digest(&self) -> u64 {
        let digests = self.databases.iter().map(|db_stats| db_stats.digest);
        digests.fold(0, u64::wrapping_add)
    }

    /// The part of `used_bytes` that is history.
    pub(crate) fn history_bytes(&self) -> u64 {
        self.databases.iter().map(|db_stats| db_stats.histories.bytes()).sum()
    }

    pub fn keys(&self) -> u64 {
        self.databases.iter().map(|db_stats| db_stats.keys).sum()
    }

    /// The tables that may have deadlines, in ascending order.
    pub(crate) fn timed_tables(&self) -> impl Iterator<Item = (usize, &DatabaseStats)> {
        let mut rest = self.timed;
        std::iter::from_fn(move || {
            let table = rest.trailing_zeros() as usize;
            rest &= rest.checked_sub(1)?;
            Some((table, &self.databases[table]))
        })
    }

    /// The first date at which a key or a field is due, with its database and hash.
    pub fn first_date(&self) -> Option<(Deadline, usize, u64)> {
        let firsts = self.databases.iter().enumerate().flat_map(|(db, db_stats)| {
            let sets = db_stats.deadlines.sets.iter().chain(&db_stats.fields.sets);
            let firsts = sets.filter_map(|[_, dates]| dates.first());
            firsts.map(move |(deadline, hash)| (*deadline, db, *hash))
        });
        firsts.min()
    }

    /// What is due first, with the database and hash of its key.
    pub fn first_deadline(&self, clock: Clock) -> Option<(Deadline, usize, u64)> {
        let mut first: Option<(Deadline, usize, u64)> = None;
        for (db, db_stats) in self.timed_tables() {
            if db_stats.keys > 0
                && let Some((deadline, hash)) = db_stats.first_deadline(clock)
                && first.is_none_or(|(known, ..)| clock.due_us(deadline) < clock.due_us(known))
            {
                first = Some((deadline, db, hash));
            }
        }
        first
    }
}
