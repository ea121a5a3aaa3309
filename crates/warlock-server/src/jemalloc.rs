//! The allocator of `warlockd`. Its options are in `jemalloc_options.c`.

use tikv_jemalloc_ctl::{background_thread, epoch, stats, version};
use warlock_daemon::{Allocator, HeapFacts};

#[global_allocator]
static GLOBAL: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

pub(crate) struct Jemalloc;

impl Allocator for Jemalloc {
    fn start_purging(&self) -> Result<(), String> {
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
