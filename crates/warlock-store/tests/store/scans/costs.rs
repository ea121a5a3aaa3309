//! What a page of `SCAN` costs an engine, and what a script is charged for it.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::conformance::{MapEngine, Replica, with_request};
use warlock_store::entry::Head;
use warlock_store::limits::SHARDS;
use warlock_store::{Backend, Change, DiskOptions, Edition, Engine};

use super::{page, set};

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

/// Whether a script may scan an empty database so many times, with the small budget that is left
/// after other scripts of its batch.
fn may_scan(version: u32, times: u32) -> bool {
    let mut replica = Replica::new(warlock_store::new(SHARDS));
    replica.applier.request_feature_version(version);
    let endless = "local a = ('x'):rep(1e5) while not a:find('y', 1, true) do end";
    let scans = format!("for i = 1, {times} do redis.call('scan', 0) end return 1");
    let mut out = Vec::new();
    replica.batch(|applier| {
        for script in [endless, endless, &scans] {
            out.clear();
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            with_request(&[b"EVAL", script.as_bytes(), b"0"], |request| {
                applier.apply(Head::command(0), request, &mut reply);
            });
        }
    });
    out == b":1\r\n"
}

#[test]
fn a_script_pays_for_the_empty_shards_that_it_scans() {
    assert!(may_scan(2, 5));
    assert!(!may_scan(2, 50));
    assert!(may_scan(1, 50));
}
