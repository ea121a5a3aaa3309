//! The memory of etcd keys (E7), the limit on watches, and where an operator sees them.

use serde_json::json;
use warlock_tests::{eventually, operate};

use super::client::Etcd;
use super::{await_metric, builder, command};
use crate::access::usage::{add_teams, await_figure};

const NO_SPACE: &str = "8 etcdserver: mvcc: database space exceeded";

#[test]
fn memory_is_freed_without_an_operator_and_no_key_is_evicted() {
    let mut cluster = builder().set("backend.memory_max", "2000000").start();
    let (node, value) = (cluster.node(1), "x".repeat(40_000));
    let client = Etcd::of(node);
    let (lease, first) = (client.grant(), client.put("kept", ""));
    // All versions together would take twice the limit.
    (0..100).for_each(|_| _ = client.put("kept", &value));
    let error = client.call("Range", json!({"key": "kept", "revision": first})).unwrap_err();
    assert_eq!(error, "11 etcdserver: mvcc: required revision has been compacted");

    let fill = |it: usize| client.call("Put", json!({"key": format!("fill/{it}"), "value": value}));
    // Fifty values exceed the limit. Refusals begin when the nodes have told each other so.
    let mut stored = (0..50).filter(|it| fill(*it).is_ok()).count();
    let mut further = (50..).map(fill);
    eventually("a write is refused", || {
        let refusal = further.next().unwrap().err();
        stored += usize::from(refusal.is_none());
        refusal.ok_or_else(|| "it was stored".to_owned())
    });
    further.take(15).for_each(|it| assert_eq!(it.unwrap_err(), NO_SPACE));
    assert_eq!(client.ok("LeaseKeepAlive", json!({"ID": lease}))["TTL"], 3600);
    let deletion = client.ok("DeleteRange", json!({"key": "fill/", "range_end": "fill0"}));
    assert_eq!(deletion["deleted"], stored);
    (0..20).for_each(|it| drop(eventually("writes resume", || fill(it))));

    command(node, "CONFIG SET maxmemory-policy allkeys-lru");
    (0..70).for_each(|it| drop(command(node, &format!("SET page:{it} {value}"))));
    (20..30).for_each(|it| drop(eventually("the cache makes room", || fill(it))));
    assert!(command(node, "DBSIZE").parse::<u32>().unwrap() < 50);
    command(node, "FLUSHALL");
    let all = json!({"key": "\0", "range_end": "\0", "count_only": true});
    assert_eq!(client.ok("Range", all)["count"], 31);
    cluster.await_agreement();
}

#[test]
fn status_metrics_verify_and_export_count_the_keys() {
    let cluster = builder().start();
    let (node, client) = (cluster.node(1), Etcd::of(cluster.node(2)));
    ["a", "b", "b"].into_iter().for_each(|key| _ = client.put(key, ""));
    client.ok("Put", json!({"key": "c", "lease": client.grant()}));
    client.ok("Compact", json!({"revision": 2}));
    let mut watch = client.watch(json!({"key": "c"}));
    for (name, value) in
        [("keys", 3), ("leases", 1), ("watches", 1), ("revision", 5), ("compacted_revision", 2)]
    {
        await_metric(cluster.node(2), &format!("warlock_etcd_{name}"), value);
    }
    let await_output = |arguments: &[&str], part: &str| {
        eventually(part, || {
            let output = operate(node, arguments);
            let said = format!("{output:?}");
            (output.status.success() && said.contains(part)).then_some(()).ok_or(said)
        });
    };
    let [backup, export] =
        ["backup", "export.rdb"].map(|it| cluster.directory().join(it).display().to_string());
    await_output(&["status"], "etcd revision 5: 3 keys, 1 lease, 1 watch,");
    await_output(&["backup", &backup, "--overwrite"], "3 etcd keys");
    await_output(&["verify", &backup], "3 etcd keys");
    let partial = operate(node, &["export", &export]);
    let is_named = String::from_utf8_lossy(&partial.stdout).contains("3 etcd keys");
    assert!(is_named && partial.status.code() == Some(9), "{partial:?}");

    let session = command(node, "SESSION.LIST");
    command(node, &format!("SESSION.CLOSE {}", session.trim_matches(['[', ']'])));
    assert_eq!(watch.events_until(6)[0]["type"], "DELETE");
    await_metric(node, "warlock_etcd_leases", 0);
}

#[test]
fn a_lock_waits_and_is_granted_while_another_user_has_all_watches() {
    let cluster = builder().nodes(1).start();
    let (node, mut admin) = (cluster.node(1), add_teams(cluster.node(1)));
    let [reports, billing] = ["reports", "billing"].map(|name| {
        let client = Etcd::of(node);
        let login = client.ok("Authenticate", json!({"name": name, "password": "secret"}));
        client.with("token", login["token"].as_str().unwrap())
    });
    // Each counts as a thousand.
    let mut leaked = reports.open("Watch");
    let long = leaked.frame(json!({"create_request": {"key": "k".repeat(999 * 1024)}}));
    for _ in 0..100 {
        leaked.send_raw(long.clone(), false);
        leaked.receive().unwrap();
    }
    let (_, refusal) = reports.try_watch(&json!({"key": "k"}));
    assert!(refusal.to_string().contains("limit of watches"), "{refusal}");

    let request = || json!({"name": "leader", "lease": billing.grant()});
    let held = billing.ok("Lock", request());
    let mut waiter = billing.begin("Lock", request());
    await_figure(&mut admin, "billing", "watches", 2);
    billing.ok("Unlock", json!({"key": held["key"]}));
    waiter.receive().unwrap();
    let status = warlock_tests::done(node, &["status"]);
    assert!(status.starts_with("degraded") && status.contains("reports has 100000"), "{status}");
}
