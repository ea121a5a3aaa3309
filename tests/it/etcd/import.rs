//! `warlock-admin import` from a real etcd.

use serde_json::json;
use warlock_support::needs;
use warlock_tests::{done, refused};

use super::client::Etcd;
use super::real::RealEtcd;
use super::{builder, revision};

#[test]
fn an_import_keeps_revisions_versions_and_leases() {
    needs!(RealEtcd::program());
    let cluster = builder().nodes(1).set("etcd.request_max", "500000").start();
    let (real, node) = (RealEtcd::start(&cluster), cluster.node(1));
    let (source, target, url) = (&real.client, Etcd::of(node), format!("etcd://{}", real.address));
    for batch in 0..12 {
        let put = |it| json!({"request_put": {"key": format!("k/{it}"), "value": "v".repeat(it)}});
        let puts = Vec::from_iter((100 * batch..100 * batch + 120).map(put));
        source.ok("Txn", json!({"success": puts}));
    }
    let [lease, unused] = [source.grant(), source.grant()];
    source.ok("Put", json!({"key": "\0\u{ff}", "value": "x".repeat(600_000), "lease": lease}));
    source.ok("DeleteRange", json!({"key": "k/7"}));

    let said = done(node, &["import", &url]);
    assert!(said.contains("cannot write 1 key again") && said.contains("\\x00\\xff ("), "{said}");
    let [expected, copy] =
        [source, &target].map(|it| it.ok("Range", json!({"key": "\0", "range_end": "\0"})));
    let newest = revision(&expected);
    assert_eq!((revision(&copy), copy["count"].as_u64()), (newest, Some(1220)));
    assert!(copy["kvs"] == expected["kvs"], "the pairs differ");
    assert_eq!(target.ok("LeaseKeepAlive", json!({"ID": unused}))["TTL"], 3600);

    // The events up to the imported revision are unknown, so no watch may pass over them.
    let [mut behind, mut level] = [newest, newest + 1]
        .map(|it| target.watch(json!({"key": "\0", "range_end": "\0", "start_revision": it})));
    assert!(behind.receive().unwrap()["compact_revision"].as_i64() >= Some(newest));
    target.ok("LeaseRevoke", json!({"ID": lease}));
    let deletion = json!({"type": "DELETE", "kv": {"key": "\0\u{ff}", "mod_revision": newest + 1}});
    assert_eq!(level.events_until(newest + 1), [deletion]);

    assert!(refused(node, &["import", &url]).contains("etcd keys"));
    assert!(target.get("\0\u{ff}").is_null());
    target.put("only here", "");
    done(node, &["import", &url, "--replace"]);
    assert!(target.ok("Range", json!({"key": "\0", "range_end": "\0"}))["kvs"] == expected["kvs"]);
}
