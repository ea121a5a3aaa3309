//! What a page of `SCAN` costs an engine, and what a script is charged for it.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_resp::Value;
use warlock_store::conformance::{MapEngine, Replica};
use warlock_store::limits::SHARDS;
use warlock_store::{Backend, Change, DiskOptions, Edition, Engine};

use super::{page, parsed, set};

/// An engine that counts the queries of its editions.
#[derive(Debug)]
struct Counting {
    inner: MapEngine,
    newest: Mutex<Arc<Counted>>,
}

#[derive(Debug)]
struct Counted(Arc<dyn Edition>, AtomicU64);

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

#[test]
fn a_page_on_disk_needs_few_queries_however_many_keys_there_are() {
    let inner = MapEngine::default();
    let newest = Mutex::new(Arc::new(Counted(inner.edition(), AtomicU64::new(0))));
    let engine = Arc::new(Counting { inner, newest });
    let options = DiskOptions { engine: Arc::<Counting>::clone(&engine), changed_bytes: 1 << 30 };
    let mut replica = Replica::new(warlock_store::with_backend(SHARDS, Backend::Disk(options)));
    for keys in [1, 8, 10_000] {
        (0..keys).for_each(|key| set(&mut replica, &format!("key:{key}")));
        replica.write_back().unwrap();
        // The next batch forgets what was written back.
        replica.batch(|_| ());
        let queries = || engine.newest.lock().1.load(Ordering::Relaxed);
        let before = queries();
        assert_eq!(page(&replica, "0", "10").1.len(), keys.min(10));
        let needed = queries() - before;
        assert!((1..=64).contains(&needed), "{needed} queries with {keys} keys");
    }
}

/// Whether a script may run `command` so many times under a feature version.
fn fits(version: u32, command: &str, times: u32) -> bool {
    let mut replica = Replica::new(warlock_store::new(SHARDS));
    replica.applier.request_feature_version(version);
    let script = format!("for i = 1, {times} do redis.call({command}) end");
    !matches!(parsed(&replica.apply(&[b"EVAL", script.as_bytes(), b"0"])), Value::Error(_))
}

#[test]
fn a_script_pays_for_the_empty_shards_that_it_scans() {
    assert!(fits(2, "'scan', 0", 1000));
    assert!(!fits(2, "'scan', 0", 25_000));
    assert!(fits(1, "'scan', 0", 25_000));
}
