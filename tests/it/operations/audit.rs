//! The audit trail of a running cluster, in its state and in `audit.file`.

use std::fs;

use serde_json::Value as Json;
use warlock_tests::{Cluster, Node, done, eventually};

fn trail(node: &Node) -> Vec<Json> {
    let said: Json = serde_json::from_str(&done(node, &["--json", "audit"])).expect("it is JSON");
    said["records"].as_array().expect("it lists records").clone()
}

/// Waits for the record of an act, and returns it.
#[track_caller]
fn await_act(node: &Node, act: &str) -> Json {
    eventually(act, || {
        let trail = trail(node);
        let found = trail.iter().find(|it| it["act"].as_str().is_some_and(|it| it.contains(act)));
        found.cloned().ok_or_else(|| format!("{trail:?}"))
    })
}

#[test]
fn acts_are_on_record_on_every_node_and_in_the_file_once() {
    let mut cluster = Cluster::start();
    let file = cluster.directory().join("audit.jsonl");
    let flags = ["--audit.file", file.to_str().unwrap()];
    cluster.make_master(1);
    let mut client = cluster.node(2).connect();
    client.ok(&["ACL", "SETUSER", "ops", "on", ">hunter2", "~*", "+@all"]);
    cluster.node_mut(3).kill();
    cluster.node_mut(3).start_with(&flags);
    client.ok(&["AUTH", "ops", "hunter2"]);
    client.ok(&["CONFIG", "SET", "notify-keyspace-events", "KEA"]);
    client.ok(&["LOCK.ACQUIRE", "job", "worker", "PX", "60000"]);
    client.ok(&["LOCK.FORCE", "job", "stuck\n\u{1b}[2J"]);
    for act in ["CONFIG SET notify-keyspace-events", "LOCK.FORCE"] {
        let record = await_act(cluster.node(1), act);
        assert_eq!((&record["user"], &record["node"]), (&"ops".into(), &2.into()), "{record}");
        assert!(record["address"].as_str().is_some_and(|it| it.starts_with("127.")), "{record}");
    }
    cluster.await_ready();
    cluster.await_company();
    done(cluster.node(1), &["transfer-master", "2"]);
    await_act(cluster.node(1), "TRANSFER");
    done(cluster.node(1), &["reset"]);
    await_act(cluster.node(2), "RESET");

    cluster.node_mut(3).kill();
    client.ok(&["ACL", "SETUSER", "missed"]);
    cluster.node_mut(3).start_with(&flags);
    cluster.await_ready();
    let expected = trail(cluster.node(2));
    assert_eq!(trail(cluster.node(1)), expected);
    eventually("the file has the trail", || {
        let text = fs::read_to_string(&file).map_err(|error| error.to_string())?;
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
        if lines.eq(expected.iter().cloned()) { Ok(()) } else { Err(text) }
    });
    let shown = done(cluster.node(3), &["audit"]);
    assert!(!shown.contains("hunter2") && !shown.contains('\u{1b}'), "{shown}");
}
