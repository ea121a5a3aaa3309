//! The part of the state that the applier shares with readers. A command publishes its counters
//! before it releases its locks.

pub mod holdings;
pub mod memory_use;
pub mod passes;
pub mod refused_acts;
pub mod unsettled;
pub mod usage;

use std::collections::VecDeque;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering,
};
use std::sync::{Arc, OnceLock};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use prefetch_index::prefetch_index;
use warlock_data::access::{Access, AuditRecord, Declarations, Pass, PassKey, Placement};
use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::{
    DATABASES, MEMORY_PER_WORK, PARTS, REPLY_LENGTH_MAX, STEP_WORK_MAX, TABLES,
    TRANSACTION_WORK_MAX,
};
use warlock_data::base::placement::{Hasher, Order};
use warlock_data::base::version::{Feature, Version};
use warlock_data::storage::redis::BackingRedis;
use warlock_data::storage::{Shard, Storage, StorageKind};

use self::holdings::Holdings;
use self::memory_use::MemoryUse;
use self::refused_acts::RefusedActs;
use self::unsettled::UnsettledHashes;
use self::usage::Usage;
use crate::keyspace::clients::ClientCounts;
use crate::keyspace::counts::{EtcdCounts, LockCounts, RemovalCounters};
use crate::keyspace::pending::Marks;
use crate::keyspace::quotas::QuotaUse;
use crate::keyspace::read_view::ReadViews;
use crate::keyspace::settings::{ClockFreeReads, Settings};
use crate::keyspace::shared::passes::Passes;
use crate::keyspace::state::{Checkpoint, State};

#[derive(Debug)]
pub struct Shared {
    /// Of the hash that places keys.
    seed: AtomicU64,
    pub storage: Arc<dyn Storage>,
    /// Its tables have an index of their keys.
    pub has_index: bool,
    pub backend: StorageKind,
    /// What holds the keys in their place, if the backend is `redis`.
    pub redis: Option<Arc<BackingRedis>>,
    shards: Shards,
    /// Of the batch being applied: readers must not see a key that the applier already ignores.
    clock: SharedClock,
    next_slot: AtomicU64,
    checkpoint: RwLock<Checkpoint>,
    counters: [Counters; TABLES],
    used_bytes: AtomicU64,
    /// The work that one step may do; it follows from the state.
    work_max: AtomicU64,
    /// The feature version in force.
    version: AtomicU32,
    /// Which table each database has.
    order: AtomicU64,
    pub settings: RwLock<Settings>,
    /// A copy of that setting, which every read asks for.
    pub(crate) clock_free_reads: AtomicU8,
    pub security: Security,
    counts: RwLock<Counts>,
    /// What has expired or was evicted since the start; no part of the state.
    pub removals: RemovalCounters,
    /// Random choices that readers made; no part of the state.
    pub draws: AtomicU64,
    /// No part of the state.
    pub compiled: Arc<CompiledMemory>,
    /// Bytes of the longest reply to a read; no part of the state.
    pub reply_max: AtomicUsize,
    /// Held by readers that hold locks for long.
    pub long_reads: RwLock<()>,
    /// Those of the listings under way; no part of the state.
    pub(crate) read_views: ReadViews,
    pub usage: Usage,
    pub unsettled: UnsettledHashes,
    /// Whether a request waited for a lock after the last batch.
    pub has_lock_waiters: AtomicBool,
    /// Made when the first batch is pending; no part of the state.
    pub pending: OnceLock<Marks>,
}

/// The memory of the compiled scripts of all threads.
#[derive(Debug, Default)]
pub struct CompiledMemory {
    pub bytes: AtomicUsize,
    /// The memory limit of the node, of which they may take a share.
    pub memory_max: AtomicU64,
}

/// The statistics that are published once per batch.
#[derive(Debug, Default)]
struct Counts {
    clients: ClientCounts,
    locks: LockCounts,
    memory: MemoryUse,
    etcd: EtcdCounts,
    holdings: Holdings,
    quotas: Vec<QuotaUse>,
}

#[derive(Debug)]
struct Shards {
    /// Bits of a hash that choose one.
    bits: u32,
    locks: Box<[RwLock<Shard>]>,
    /// How often each was locked for writing; no part of the state.
    generations: Box<[AtomicU64]>,
}

/// A copy of a [`Clock`] for readers.
#[derive(Debug)]
struct SharedClock {
    log_time_us: AtomicU64,
    date_ahead_us: AtomicI64,
}

/// What administrative acts change, as readers see it: users, audit trail, placement and passes.
#[derive(Debug, Default)]
pub struct Security {
    access: RwLock<Arc<Access>>,
    /// That of `access`, or `u64::MAX` while a snapshot replaces the state.
    version: AtomicU64,
    /// The stored records, oldest first.
    pub audit: RwLock<VecDeque<AuditRecord>>,
    pub placement: RwLock<Arc<Placement>>,
    pub declarations: RwLock<Arc<Declarations>>,
    pub passes: RwLock<Passes>,
    /// The latest refusals of administrative changes. They are not part of the replicated state.
    pub refused_acts: RefusedActs,
}

impl Security {
    pub fn access(&self) -> Arc<Access> {
        Arc::clone(&self.access.read())
    }

    /// The [version](Access::version) of the users. A read was judged by the right ones if this is
    /// their version after the read (A2). While a snapshot is installed it matches no users.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub fn publish(&self, access: Arc<Access>) {
        let version = access.version;
        *self.access.write() = access;
        self.version.store(version, Ordering::Release);
    }

    /// Which nodes should hold a read lease, and their priorities.
    pub fn placement(&self) -> Arc<Placement> {
        Arc::clone(&self.placement.read())
    }

    /// The edits of the nodes' settings, and their ports.
    pub fn declarations(&self) -> Arc<Declarations> {
        Arc::clone(&self.declarations.read())
    }

    /// The token or ticket with this key. It may have expired.
    pub fn pass(&self, key: &PassKey) -> Option<Pass> {
        self.passes.read().get(key)
    }

    /// The newest records of the audit trail whose number is above `after`, oldest first.
    pub fn audit(&self, after: u64, most: usize) -> Vec<AuditRecord> {
        self.audit_between(after, u64::MAX, most)
    }

    /// Like [`audit`](Self::audit), but only the records whose number is below `before`.
    pub fn audit_between(&self, after: u64, before: u64, most: usize) -> Vec<AuditRecord> {
        let trail = self.audit.read();
        let end = trail.partition_point(|it| it.number < before);
        let first = trail.partition_point(|it| it.number <= after);
        trail.range(first.clamp(end.saturating_sub(most), end)..end).cloned().collect()
    }

    /// Tells readers that the data may be newer than the users, until the next publication.
    pub fn withdraw(&self) {
        self.version.store(u64::MAX, Ordering::Release);
    }
}

/// A copy of a [`DatabaseStats`](crate::keyspace::stats::DatabaseStats) for readers.
#[derive(Debug, Default)]
struct Counters {
    keys: AtomicU64,
    volatile: AtomicU64,
    /// The log time at which the next key is due; `u64::MAX` when none is volatile.
    first_due_us: AtomicU64,
    digest: AtomicU64,
    /// The mean log time at which keys are due, in milliseconds, after the last batch; or 0.
    mean_due_ms: AtomicU64,
}

impl Shared {
    pub fn new(
        shard_bits: u32,
        checkpoint: Checkpoint,
        storage: Arc<dyn Storage>,
        redis: Option<Arc<BackingRedis>>,
    ) -> Self {
        let shards = Shard::all(&*storage, 1 << shard_bits);
        let shared = Self {
            seed: AtomicU64::new(0),
            has_index: shards[0].tables[0].index().is_some(),
            backend: match (&redis, storage.disk()) {
                (Some(_), _) => StorageKind::Remote,
                (None, Some(_)) => StorageKind::Engine,
                (None, None) => StorageKind::Memory,
            },
            shards: Shards {
                bits: shard_bits,
                generations: shards.iter().map(|_| AtomicU64::new(0)).collect(),
                locks: shards.into_iter().map(RwLock::new).collect(),
            },
            storage,
            redis,
            clock: SharedClock {
                log_time_us: AtomicU64::new(checkpoint.log_time_us),
                date_ahead_us: AtomicI64::new(checkpoint.date_ahead_us),
            },
            next_slot: AtomicU64::new(checkpoint.next_slot),
            checkpoint: RwLock::new(checkpoint),
            counters: Default::default(),
            used_bytes: AtomicU64::new(0),
            order: AtomicU64::new(Order::default().0),
            work_max: AtomicU64::new(STEP_WORK_MAX),
            clock_free_reads: AtomicU8::new(ClockFreeReads::Auto as u8),
            version: AtomicU32::new(Version::FIRST.number()),
            settings: RwLock::default(),
            security: Security::default(),
            counts: RwLock::default(),
            removals: RemovalCounters::default(),
            draws: AtomicU64::new(0),
            compiled: Arc::default(),
            long_reads: RwLock::new(()),
            read_views: ReadViews::default(),
            usage: Usage::default(),
            unsettled: UnsettledHashes::default(),
            has_lock_waiters: AtomicBool::new(false),
            pending: OnceLock::new(),
            reply_max: AtomicUsize::new(REPLY_LENGTH_MAX),
        };
        for counters in &shared.counters {
            counters.first_due_us.store(u64::MAX, Ordering::Relaxed);
        }
        shared
    }

    /// How keys are placed. It changes once, while there is no key yet.
    #[inline]
    pub fn hasher(&self) -> Hasher {
        Hasher { seed: self.seed.load(Ordering::Acquire), shard_bits: self.shards.bits }
    }

    pub fn set_seed(&self, seed: u64) {
        self.seed.store(seed, Ordering::Release);
    }

    pub fn shards(&self) -> usize {
        self.shards.locks.len()
    }

    pub fn read(&self, shard: usize) -> RwLockReadGuard<'_, Shard> {
        self.shards.locks[shard].read()
    }

    /// Gets the lock of a shard on its way from memory, with the first table beside it.
    #[inline]
    pub fn prefetch(&self, shard: usize) {
        prefetch_index(&self.shards.locks, shard);
    }

    pub fn write(&self, shard: usize) -> RwLockWriteGuard<'_, Shard> {
        let guard = self.shards.locks[shard].write();
        // The lock keeps other writers out.
        self.shards.generations[shard]
            .store(self.generation(shard).wrapping_add(1), Ordering::Release);
        guard
    }

    /// A number that changes before anything in the shard does.
    pub(crate) fn generation(&self, shard: usize) -> u64 {
        self.shards.generations[shard].load(Ordering::Acquire)
    }

    pub fn try_read(&self, shard: usize) -> Option<RwLockReadGuard<'_, Shard>> {
        self.shards.locks[shard].try_read()
    }

    #[inline]
    pub fn reply_max(&self) -> usize {
        self.reply_max.load(Ordering::Relaxed)
    }

    #[inline]
    pub fn version(&self) -> Version {
        Version::new(self.version.load(Ordering::Acquire))
    }

    /// Whether the feature is in force.
    #[inline(always)]
    pub fn has(&self, feature: Feature) -> bool {
        self.version().has(feature)
    }

    /// The setting of that name, without a lock.
    #[inline]
    pub fn clock_free_reads(&self) -> ClockFreeReads {
        ClockFreeReads::ALL[usize::from(self.clock_free_reads.load(Ordering::Acquire))].0
    }

    pub fn publish_version(&self, version: u32) {
        self.version.store(version, Ordering::Release);
    }

    #[inline]
    pub fn work_max(&self) -> u64 {
        self.work_max.load(Ordering::Relaxed)
    }

    /// Limits the work of a step to what fits beside `memory_max` bytes of data.
    pub(crate) fn limit_work(&self, memory_max: Option<u64>) {
        let fitting = memory_max.unwrap_or(u64::MAX) / MEMORY_PER_WORK;
        self.work_max.store(fitting.clamp(TRANSACTION_WORK_MAX, STEP_WORK_MAX), Ordering::Relaxed);
    }

    #[inline]
    pub fn clock(&self) -> Clock {
        Clock {
            log_time_us: self.clock.log_time_us.load(Ordering::Acquire),
            date_ahead_us: self.clock.date_ahead_us.load(Ordering::Acquire),
        }
    }

    pub fn next_slot(&self) -> u64 {
        self.next_slot.load(Ordering::Acquire)
    }

    pub fn checkpoint(&self) -> Checkpoint {
        *self.checkpoint.read()
    }

    #[inline]
    pub fn order(&self) -> Order {
        Order(self.order.load(Ordering::Acquire))
    }

    pub fn keys(&self, db: usize) -> u64 {
        self.counters[db].keys.load(Ordering::Acquire)
    }

    pub fn volatile(&self, db: usize) -> u64 {
        self.counters[db].volatile.load(Ordering::Acquire)
    }

    pub fn first_due_us(&self, db: usize) -> u64 {
        self.counters[db].first_due_us.load(Ordering::Acquire)
    }

    /// The digest of the database that has the scripts and functions.
    pub fn scripts_digest(&self) -> u64 {
        self.counters[PARTS].digest.load(Ordering::Acquire)
    }

    pub fn mean_due_ms(&self, db: usize) -> u64 {
        self.counters[db].mean_due_ms.load(Ordering::Relaxed)
    }

    pub fn publish_mean_deadlines(&self, state: &State) {
        let tables = state.stats.timed_tables().take_while(|(table, _)| *table < DATABASES);
        for (table, db_stats) in tables.filter(|(_, db_stats)| db_stats.volatile > 0) {
            let mean = db_stats.deadlines.mean_due_ms(state.clock);
            self.counters[table].mean_due_ms.store(mean, Ordering::Relaxed);
        }
    }

    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    pub fn counts(&self) -> (ClientCounts, LockCounts, EtcdCounts) {
        let counts = self.counts.read();
        (counts.clients, counts.locks, counts.etcd)
    }

    pub fn memory_use(&self) -> MemoryUse {
        self.counts.read().memory.clone()
    }

    pub fn holdings(&self) -> Holdings {
        let counts = self.counts.read();
        let mut holdings = counts.holdings.clone();
        holdings.feeds = counts.memory.index.as_ref().map(|it| it.creators()).unwrap_or_default();
        holdings
    }

    pub fn quotas(&self) -> Vec<QuotaUse> {
        self.counts.read().quotas.clone()
    }

    pub(crate) fn publish_quotas(&self, update: impl FnOnce(&mut Vec<QuotaUse>)) {
        update(&mut self.counts.write().quotas);
    }

    pub fn publish_counts(&self, state: &mut State, locks: LockCounts) {
        let mut counts = self.counts.write();
        counts.holdings.update(state);
        counts.clients = state.clients.client_counts();
        if (locks.waiting > 0) != (counts.locks.waiting > 0) {
            self.has_lock_waiters.store(locks.waiting > 0, Ordering::Relaxed);
        }
        counts.locks = locks;
        counts.etcd = state.etcd.counts;
        counts.memory.update(state);
    }

    /// Lets readers know that the log clock has come this far, before anything is done then.
    pub fn publish_clock(&self, clock: Clock) {
        self.clock.date_ahead_us.store(clock.date_ahead_us, Ordering::Release);
        self.clock.log_time_us.store(clock.log_time_us, Ordering::Release);
    }

    pub fn publish_checkpoint(&self, checkpoint: Checkpoint) {
        *self.checkpoint.write() = checkpoint;
        self.publish_clock(checkpoint.clock());
        self.next_slot.store(checkpoint.next_slot, Ordering::Release);
    }

    #[inline]
    pub fn publish_stats(&self, db: usize, state: &State) {
        let State { stats, clock, order, .. } = state;
        let db_stats = &stats.databases[db];
        let counters = &self.counters[db];
        let first = if db_stats.volatile > 0 { db_stats.deadlines.first(*clock) } else { None };
        let first = first.map_or(u64::MAX, |(deadline, _)| clock.due_us(deadline));
        counters.keys.store(db_stats.keys, Ordering::Release);
        counters.volatile.store(db_stats.volatile, Ordering::Release);
        counters.first_due_us.store(first, Ordering::Release);
        counters.digest.store(db_stats.digest, Ordering::Release);
        // Writes that wait for the size of a backing Redis are no data yet.
        let waiting = if state.redis_size.is_some() { state.client_bytes() } else { 0 };
        self.used_bytes.store(stats.used_bytes - waiting, Ordering::Relaxed);
        // Every read loads it, so a store would take the line from their caches.
        if self.order() != *order {
            self.order.store(order.0, Ordering::Release);
        }
    }
}
