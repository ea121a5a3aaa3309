//! Write-backs: the incremental snapshots of the `disk` backend.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use warlock_data::storage::disk::{Disk, Frozen};
use warlock_data::storage::saved::Header;

use crate::keyspace::Keyspace;
use crate::keyspace::shared::Shared;

/// The changes up to one slot, to be written to the engine on any thread.
#[derive(Clone, Debug)]
pub struct WriteBack(Arc<Job>);

#[derive(Debug)]
struct Job {
    shared: Arc<Shared>,
    disk: Arc<Disk>,
    /// Until they are written.
    changes: Mutex<Option<(Frozen, Vec<u8>)>>,
    is_written: AtomicBool,
}

impl WriteBack {
    /// Freezes all changes of the state that `header` describes.
    pub fn new(keyspace: &mut Keyspace, header: Header, label: Vec<u8>) -> Self {
        let Keyspace { shared, state } = keyspace;
        let disk = shared.storage.disk().expect("the back end has an engine");
        let mut frozen = Frozen::new(&disk);
        (0..shared.shards()).for_each(|shard| frozen.freeze(&mut shared.write(shard)));
        state.saving.grown_bytes = 0;
        let totals = state.stats.databases.iter().map(|database| database.totals());
        let root = frozen.seal(&mut shared.write(0), header, totals, label);
        let (shared, changes) = (Arc::clone(shared), Mutex::new(Some((frozen, root))));
        Self(Arc::new(Job { shared, disk, changes, is_written: AtomicBool::new(false) }))
    }

    pub fn is_written(&self) -> bool {
        self.0.is_written.load(Ordering::Acquire)
    }

    /// Has the engine hold the state, unless it does; waits if another thread is at that.
    ///
    /// # Errors
    /// What the engine reports. Nothing is lost, and it may be tried again.
    pub fn write(&self) -> io::Result<()> {
        let Job { shared, changes, is_written, .. } = &*self.0;
        let mut changes = changes.lock();
        let Some((frozen, root)) = &*changes else { return Ok(()) };
        let written = frozen.write(Some(root))?;
        (0..shared.shards()).for_each(|shard| written.thaw(&mut shared.write(shard)));
        is_written.store(true, Ordering::Release);
        *changes = None;
        Ok(())
    }

    /// Removes some of what belongs to no state any more, once this one is written:
    /// databases that were emptied or replaced. Says whether there was any.
    ///
    /// # Errors
    /// What the engine reports.
    pub fn sweep(&self) -> io::Result<bool> {
        assert!(self.is_written(), "the state before may need what goes");
        self.0.disk.sweep()
    }
}

/// Removes from an engine what belongs to no state: databases that were emptied or replaced, and
/// what is left of restores that failed. It may run on any thread, beside batches and write-backs.
#[derive(Debug)]
pub struct Sweep(pub Arc<Disk>);

impl Sweep {
    /// Removes some of it, and says whether there was any.
    ///
    /// # Errors
    /// What the engine reports. The sweep after the next write-back goes on with it.
    pub fn step(&self) -> io::Result<bool> {
        self.0.sweep()
    }
}
