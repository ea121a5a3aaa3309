//! Detects a full disk or full memory before a write can fail.
//!
//! The node reserves disk space for the next log files, and for the snapshot that makes the older
//! ones obsolete. While the reserve is complete, no acknowledged write can fail for lack of space.
//! Once it is not, the node reports a shortage, and the cluster accepts only what it can commit
//! without this node or what needs no space. The log never uses the snapshot's share: it waits,
//! because only a snapshot frees space.
//!
//! Memory use is computed from the contents of the state alone. Nodes with the same limit therefore
//! reach it together, and none fails first.

use std::mem;

use warlock_paxos::{Instant, Shortage, Span};
use warlock_store::{Applier, Directive, Measurement, Scarcity, Settings};

use crate::api::worker::Chunk;
use crate::health::heap::MachineMemory;
use crate::util::throttle::LogThrottle;

/// How often the reserve is renewed.
const INTERVAL: Span = Span::from_millis(1_000);

/// Bytes for all small files, and for the parts of a snapshot other than the state.
const OTHERS_BYTES: u64 = 256 * 1024;

/// The state may grow by the inverse of this fraction before clients learn that the disk is full.
const GROWTH_SHARE: u64 = 8;

/// A proposal of the limits that has had no effect is repeated after this long.
pub(crate) const LIMIT_PATIENCE: Span = Span::from_millis(5_000);

/// A proposal of the size of a backing Redis that has had no effect is repeated after this long.
/// Writes may be waiting for it.
pub(crate) const SIZE_TIMEOUT: Span = Span::from_millis(500);

/// The time after the data was at its limit in which reports of full memory are attributed to the
/// limit.
const REPORT_DELAY_MAX: Span = Span::from_millis(5_000);

/// The disk reserve and the memory limit of a node.
#[derive(Debug, Default)]
pub(crate) struct Capacity {
    /// Bytes reserved for the next log files.
    log_reserve: u64,
    renew_at: Option<Instant>,
    /// The size of the log on disk at the last renewal.
    log_bytes: u64,
    is_renewing: bool,
    is_disk_short: bool,
    /// The log has no space left and waits.
    is_log_blocked: bool,
    disk_log: LogThrottle,
    memory_max: u64,
    /// What `CONFIG SET maxmemory` has put in its place.
    cluster_memory_max: Option<u64>,
    machine: Option<MachineMemory>,
    /// The limit that this node proposes as master: `memory_max`, or less for a cache.
    wanted_max: u64,
    is_heap_full: bool,
    heap_log: LogThrottle,
    is_memory_full: bool,
    memory_log: LogThrottle,
    /// When this node, as master, last proposed its limits.
    limits_proposed: Option<Instant>,
    /// When the data was last seen at its limit.
    limit_reached: Option<Instant>,
    /// When this node last proposed the size of its backing Redis, and the size to be replaced.
    size_proposed: Option<(Instant, Measurement)>,
}

impl Capacity {
    /// The numbers are bytes.
    pub(crate) fn new(log_reserve: u64, memory_max: u64, machine: Option<MachineMemory>) -> Self {
        Self { log_reserve, memory_max, machine, wanted_max: memory_max, ..Self::default() }
    }

    /// The bytes to reserve in all, and the snapshot's share of them, if a renewal is due. It is
    /// due early when `log_bytes` has changed, as a new log file may have used part of the reserve.
    pub(crate) fn renew_reserve(
        &mut self,
        now: Instant,
        log_bytes: u64,
        state_bytes: impl FnOnce() -> u64,
    ) -> Option<(u64, u64)> {
        if self.is_renewing || (Some(now) < self.renew_at && log_bytes == self.log_bytes) {
            return None;
        }
        (self.log_bytes, self.renew_at) = (log_bytes, Some(now.after(INTERVAL)));
        self.is_renewing = true;
        let state = state_bytes();
        // The log grows with the state.
        let snapshot = state + state / GROWTH_SHARE + self.log_reserve + OTHERS_BYTES;
        Some((snapshot + self.log_reserve, snapshot))
    }

    /// Records the result of a renewal. Returns whether the shortage has changed.
    pub(crate) fn note_reserved(&mut self, now: Instant, is_short: bool) -> bool {
        self.is_renewing = false;
        if is_short && self.disk_log.lasts(now) {
            tracing::error!(
                "the disk is full: cannot reserve space for the log and the next snapshot; free \
                 space or enlarge the volume"
            );
        } else if !is_short && self.disk_log.ends() {
            tracing::info!("the disk has free space again");
        }
        mem::replace(&mut self.is_disk_short, is_short) != is_short
    }

    /// Records that the log has no space left. Returns whether the shortage has changed.
    pub(crate) const fn note_log_blocked(&mut self) -> bool {
        self.is_log_blocked = true;
        !mem::replace(&mut self.is_disk_short, true)
    }

    /// Records the start of a snapshot, which will free space for the log.
    pub(crate) const fn note_snapshot(&mut self) {
        self.is_log_blocked = false;
    }

    /// Records the memory limit of the whole cluster, if it has one.
    pub(crate) fn note_cluster_limit(&mut self, limit: Option<u64>) {
        if mem::replace(&mut self.cluster_memory_max, limit) != limit
            && let Some(maxmemory) = limit.filter(|limit| *limit != self.memory_max)
        {
            tracing::warn!(
                maxmemory,
                memory_max = Settings::default().memory_limit(self.memory_max).unwrap_or(0),
                "CONFIG SET maxmemory overrides backend.memory_max: `CONFIG SET maxmemory 0` ends \
                 that"
            );
        }
    }

    /// Compares the heap with the machine's memory, unless the cluster has a limit of its own.
    pub(crate) fn watch_heap(&mut self, now: Instant, used: u64, evicts: bool, is_any_full: bool) {
        let machine = self.machine.filter(|_| self.cluster_memory_max.is_none());
        let verdict = machine.map(|it| it.judge(used, self.memory_max, is_any_full));
        let limit = verdict.filter(|_| evicts).map_or(self.memory_max, |(limit, _)| limit);
        self.is_heap_full = verdict.is_some_and(|(_, is_full)| is_full);
        if mem::replace(&mut self.wanted_max, limit) != limit {
            self.limits_proposed = None;
        }
        if (self.is_heap_full || limit < used.min(self.memory_max)) && self.heap_log.lasts(now) {
            tracing::warn!(
                used,
                "a node is near the memory limit of its machine, so the data cannot reach \
                 backend.memory_max: add memory, or restart the nodes one at a time"
            );
        }
    }

    /// Records the bytes that the state uses. Returns whether the shortage has changed. Memory does
    /// not become full while the next batches evict keys.
    pub(crate) fn note_memory(&mut self, now: Instant, used: u64, is_evicting: bool) -> bool {
        let memory_max = self.cluster_memory_max.unwrap_or(self.memory_max);
        if used >= memory_max {
            self.limit_reached = Some(now);
        }
        let is_full =
            self.is_heap_full || (used >= memory_max && (self.is_memory_full || !is_evicting));
        if mem::replace(&mut self.is_memory_full, is_full) == is_full {
            return false;
        }
        if is_full && !self.is_heap_full && self.memory_log.lasts(now) {
            tracing::error!(
                used,
                memory_max,
                "the memory limit is reached: delete keys, or raise it with CONFIG SET maxmemory"
            );
        } else if !is_full && self.memory_log.ends() {
            tracing::info!("memory use is below the limit again");
        }
        true
    }

    /// The proposal that puts the master's limits into the state, if they differ from those in it.
    /// They go through the log so that all replicas refuse the same commands.
    pub(crate) fn propose_limits(
        &mut self,
        now: Instant,
        state: &Applier,
        scarcity: Option<Scarcity>,
    ) -> Option<Chunk> {
        let known = state.status().master_memory_max.unwrap_or(u64::MAX);
        if (known, state.status().scarcity) == (self.wanted_max, scarcity) {
            self.limits_proposed = None;
            return None;
        }
        if self.limits_proposed.is_some_and(|at| now.since(at) < LIMIT_PATIENCE) {
            return None;
        }
        self.limits_proposed = Some(now);
        let limits = self.wanted_max.to_le_bytes().into_iter().chain(scarcity.map(|it| it as u8));
        Some(Chunk::of(Directive::Limit(&limits.collect::<Vec<u8>>())))
    }

    /// The proposal that puts the size of the master's backing Redis into the state, if the state
    /// needs it.
    pub(crate) fn propose_size(&mut self, now: Instant, state: &Applier) -> Option<Chunk> {
        let [recorded, new] = state.redis_size_update()?;
        let is_pending = |(at, replaced): (Instant, Measurement)| {
            replaced == recorded && now.since(at) < SIZE_TIMEOUT
        };
        if self.size_proposed.is_some_and(is_pending) {
            return None;
        }
        self.size_proposed = Some((now, recorded));
        Some(Chunk::of(Directive::Size(&new.encode())))
    }

    /// Why nodes report full memory. Their reports lag, so the data may be below its limit again.
    pub(crate) fn memory_scarcity(&self, now: Instant) -> Scarcity {
        let was_at_limit = self.limit_reached.is_some_and(|at| now.since(at) < REPORT_DELAY_MAX);
        if was_at_limit && !self.is_heap_full { Scarcity::MemoryLimit } else { Scarcity::Memory }
    }

    /// The resource that has run out, if any.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        let disk = self.is_disk_short.then_some(Shortage::Disk);
        disk.or(self.is_memory_full.then_some(Shortage::Memory))
    }

    /// Whether the disk is nearly full.
    pub(crate) const fn is_disk_short(&self) -> bool {
        self.is_disk_short
    }

    /// Whether a snapshot would free needed space, when the log takes `log_bytes` on the disk.
    pub(crate) const fn wants_snapshot(&self, log_bytes: u64) -> bool {
        self.is_disk_short && (self.is_log_blocked || log_bytes > self.log_reserve / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_full_from_the_limit_until_use_drops_below_it() {
        let (mut capacity, now) = (Capacity::new(0, 100, None), Instant::from_nanos(0));
        assert!(!capacity.note_memory(now, 99, false) && !capacity.note_memory(now, 100, true));
        assert_eq!(capacity.shortage(), None);
        assert!(capacity.note_memory(now, 100, false) && !capacity.note_memory(now, 101, false));
        assert!(!capacity.note_memory(now, 100, true));
        assert_eq!(capacity.shortage(), Some(Shortage::Memory));
        assert!(capacity.note_memory(now, 99, true) && capacity.shortage().is_none());
    }

    #[test]
    fn late_reports_are_attributed_to_the_limit_and_lasting_ones_to_a_machine() {
        let (mut capacity, now) = (Capacity::new(0, 100, None), Instant::from_nanos(0));
        capacity.note_memory(now, 99, false);
        assert_eq!(capacity.memory_scarcity(now), Scarcity::Memory);
        capacity.note_memory(now, 100, false);
        capacity.note_memory(now, 10, false);
        assert_eq!(capacity.memory_scarcity(now), Scarcity::MemoryLimit);
        assert_eq!(capacity.memory_scarcity(now.after(REPORT_DELAY_MAX)), Scarcity::Memory);
    }
}
