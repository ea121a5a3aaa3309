//! Keeps a node within the memory of its machine or container.
//!
//! The memory limit counts the data. When the sizes of values change, a few old ones keep many
//! pages in use, and the heap can grow to 2.5 times the limit. A cache then evicts as if its limit
//! were lower. A node whose heap grows further reports that its memory is full.

/// The sixteenths of the machine's memory from which a cache evicts, and from which a node is full.
const EVICTING_AT: u64 = 13;
const FULL_AT: u64 = 14;

/// Data below the inverse of this fraction of its limit is not what fills the heap.
const FLOOR_SHARE: u64 = 4;

/// A lowered limit has so many steps, because each change of it goes through the log.
const STEPS: u64 = 64;

/// What the allocator reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeapFacts {
    /// Its name and version.
    pub allocator: String,
    /// The blocks in use, rounded up to their size classes.
    pub allocated_bytes: u64,
    /// The pages that hold them.
    pub active_bytes: u64,
    /// Those pages, the allocator's own records, and free pages that it has not returned yet.
    pub resident_bytes: u64,
}

/// The memory of a machine, and the means to see how much of it the heap takes.
#[derive(Clone, Copy, Debug)]
pub struct MachineMemory {
    /// What the process may take.
    pub bytes: u64,
    /// Asks the allocator.
    pub heap: fn() -> Option<HeapFacts>,
}

impl MachineMemory {
    /// The limit for a cache that has `used` of `limit` bytes, and whether this node is full. The
    /// cache also shrinks while any node `is_full` before its data has reached the limit.
    pub(crate) fn judge(self, used: u64, limit: u64, is_full: bool) -> (u64, bool) {
        let floor = limit / FLOOR_SHARE;
        let Some(heap) = (used >= floor).then(self.heap).flatten() else { return (limit, false) };
        let fitting = (used + self.bytes / 16 * EVICTING_AT).saturating_sub(heap.active_bytes);
        let fitting = if is_full && used < limit { fitting.min(used - used / 16) } else { fitting };
        let stepped = fitting - fitting % limit.div_ceil(STEPS).max(1);
        let lowered = if fitting < limit { stepped.max(floor) } else { limit };
        (lowered, heap.resident_bytes >= self.bytes / 16 * FULL_AT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on a machine of 12,800 bytes, with the default limit.
    fn judge<const HEAP: u64>(used: u64, is_full: bool) -> (u64, bool) {
        let heap =
            || Some(HeapFacts { active_bytes: HEAP, resident_bytes: HEAP, ..HeapFacts::default() });
        MachineMemory { bytes: 12_800, heap }.judge(used, 6400, is_full)
    }

    #[test]
    fn a_cache_gives_up_what_its_heap_has_too_much() {
        assert_eq!(judge::<10_400>(6400, false), (6400, false));
        assert_eq!(judge::<10_000>(5000, false), (5400, false));
        assert_eq!(judge::<10_650>(6400, false), (6100, false));
        assert_eq!(judge::<11_200>(2000, false), (1600, true));
        assert_eq!(judge::<12_000>(1599, false), (6400, false));
    }

    #[test]
    fn a_cache_shrinks_for_a_node_that_is_full_below_the_limit() {
        assert_eq!(judge::<6000>(4800, true), (4500, false));
        assert_eq!(judge::<8000>(6400, true), (6400, false));
    }
}
