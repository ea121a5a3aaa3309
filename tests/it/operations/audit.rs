//! The audit trail of a running cluster, in its state and in `audit.file`.

use std::fs;

use serde_json::Value as Json;
use warlock_client::Credentials;
use warlock_tests::{Cluster, Node, done, eventually, refused};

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
    client.ok(&["FLUSHALL"]);
    for act in ["CONFIG SET notify-keyspace-events", "LOCK.FORCE", "FLUSHALL"] {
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

    cluster.make_master(1);
    done(cluster.node(1), &["remove", "1", "--yes"]);
    await_act(cluster.node(2), "REMOVE 1");
}

#[test]
fn an_interrupted_init_is_finished_by_the_same_command() {
    let mut cluster = Cluster::builder().nodes(1).start();
    cluster.await_ready();
    let file = cluster.directory().join("admin.credentials");
    let init = ["secure", "init", "--out", file.to_str().unwrap()];
    let begun = Credentials::new("admin", "5".repeat(64));
    // Interrupted before the cluster knew of the password, and after that.
    for _ in 0..2 {
        begun.write(&file).unwrap();
        done(cluster.node(1), &init);
        let finished = Credentials::read(&file).unwrap();
        assert!(finished.password == begun.password && finished.ca.is_some());
    }
    assert!(refused(cluster.node(1), &init).contains("exists"));
    assert!(refused(cluster.node(1), &["secure", "enforce"]).contains("this connection"));
}
