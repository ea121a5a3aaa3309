//! How the memory limit is shown, also where there is none.

use serde_json::{Value as Json, json};
use warlock_tests::{Cluster, Http, Node, done, eventually};

#[track_caller]
fn assert_limit(node: &Node, limit: Option<u32>) {
    let (bytes, mut client) = (limit.unwrap_or(0), node.connect());
    assert_eq!(client.text(&["CONFIG", "GET", "maxmemory"]), format!("[maxmemory {bytes}]"));
    for request in [&["INFO", "memory"][..], &["EVAL", "return redis.call('info')", "0"]] {
        let info = client.text(request);
        assert!(info.contains(&format!("\nmaxmemory:{bytes}\r")), "{info}");
    }
    assert_eq!(node.metric("warlock_memory_max_bytes"), Ok(bytes.into()));
    let metrics = Http::connect(node.etcd_address()).unwrap().get("/metrics").body;
    let metrics = String::from_utf8(metrics).unwrap();
    let quota = metrics.lines().find_map(|it| it.strip_prefix("etcd_server_quota_backend_bytes "));
    assert_eq!(quota.map(|it| it.parse().unwrap()), limit);

    let ask = |command| serde_json::from_str::<Json>(&done(node, &["--json", command])).unwrap();
    assert_eq!(ask("status")["memory"]["max_bytes"], json!(limit));
    assert_eq!(done(node, &["status"]).contains(", no limit: keys"), limit.is_none());
    let usage = ask("usage");
    let memory = usage["limits"].as_array().unwrap().iter().find(|it| it["name"] == "memory");
    assert_eq!(json!(memory.map(|it| &it["max"])), json!(limit));
    eventually("the overview has the limit", || {
        let overview = client.text(&["WARLOCK", "OVERVIEW"]);
        let reports = serde_json::from_str::<Json>(&overview).unwrap()["reports"].take();
        (reports["1"]["memory_max"] == bytes).ok_or(overview)
    });
}

#[test]
fn the_disk_backend_shows_no_limit_unless_one_is_set() {
    let cluster = Cluster::builder().nodes(1).with_etcd().set("backend.kind", "\"disk\"").start();
    let node = cluster.node(1);
    assert_limit(node, None);
    for (value, limit) in [("70368744177664", None), ("1gb", Some(1 << 30)), ("0", None)] {
        node.connect().ok(&["CONFIG", "SET", "maxmemory", value]);
        assert_limit(node, limit);
    }
}
