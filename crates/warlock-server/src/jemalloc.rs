//! The allocator of `warlockd`. Its options are in `jemalloc_options.c`.

use std::hint::black_box;

use tikv_jemalloc_ctl::{background_thread, epoch, stats, version};
use warlock_daemon::{Allocator, HeapFacts};

#[global_allocator]
static GLOBAL: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// From this size on, jemalloc keeps blocks in an arena of their own.
const OVERSIZE_BYTES: usize = 8 * 1024 * 1024;

pub(crate) struct Jemalloc;

impl Allocator for Jemalloc {
    fn start_purging(&self) -> Result<(), String> {
        // If that arena exists before the thread, it returns a freed block at once. Otherwise large
        // replies would pile up for a second, beyond `client.memory_max`.
        drop(black_box(Vec::<u8>::with_capacity(OVERSIZE_BYTES)));
        background_thread::write(true).map_err(|error| error.to_string())
    }

    fn facts(&self) -> Option<HeapFacts> {
        epoch::advance().ok()?;
        Some(HeapFacts {
            allocator: format!("jemalloc-{}", version::read().ok()?.split('-').next()?),
            allocated_bytes: stats::allocated::read().ok()? as u64,
            active_bytes: stats::active::read().ok()? as u64,
            resident_bytes: stats::resident::read().ok()? as u64,
        })
    }
}
