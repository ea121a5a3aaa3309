//! What a page of `SCAN` costs an engine, and what a script is charged for it.

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::Head;
use warlock_store::limits::SHARDS;

use super::{page, set};
use crate::counting::Counting;

#[test]
fn a_page_on_disk_needs_few_queries_however_many_keys_there_are() {
    let engine = Counting::new();
    let mut replica = Replica::new(warlock_store::with_backend(SHARDS, engine.backend(1 << 30)));
    for keys in [1, 8, 10_000] {
        (0..keys).for_each(|key| set(&mut replica, &format!("key:{key}")));
        replica.write_back().unwrap();
        // The next batch forgets what was written back.
        replica.batch(|_| ());
        let before = engine.queries();
        assert_eq!(page(&replica, "0", "10").1.len(), keys.min(10));
        let needed = engine.queries() - before;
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
