//! Measures what commands cost an engine.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_store::conformance::MapEngine;
use warlock_store::{Backend, Change, DiskOptions, Edition, Engine};

/// An engine that counts the queries of its editions.
#[derive(Debug)]
pub(crate) struct Counting {
    inner: MapEngine,
    newest: Mutex<Arc<Counted>>,
}

#[derive(Debug)]
struct Counted(Arc<dyn Edition>, AtomicU64);

impl Counting {
    pub(crate) fn new() -> Arc<Self> {
        let inner = MapEngine::default();
        let newest = Mutex::new(Arc::new(Counted(inner.edition(), AtomicU64::new(0))));
        Arc::new(Self { inner, newest })
    }

    pub(crate) fn backend(self: &Arc<Self>, changed_bytes: u64) -> Backend {
        Backend::Disk(DiskOptions { engine: Arc::<Self>::clone(self), changed_bytes })
    }

    /// The queries since the last write.
    pub(crate) fn queries(&self) -> u64 {
        self.newest.lock().1.load(Ordering::Relaxed)
    }
}

impl Engine for Counting {
    fn edition(&self) -> Arc<dyn Edition> {
        Arc::<Counted>::clone(&self.newest.lock())
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()> {
        self.inner.write(changes)?;
        *self.newest.lock() = Arc::new(Counted(self.inner.edition(), AtomicU64::new(0)));
        Ok(())
    }
}

impl Edition for Counted {
    fn get(&self, key: u128) -> Option<Vec<u8>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.get(key)
    }

    fn keys(&self, range: Range<u128>, most: usize) -> Vec<u128> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.keys(range, most)
    }
}
