//! `WARLOCK WATCH`, and its changes as server-sent events.

use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_tests::{Cluster, Events, Http, text};

fn watch(http: Http, pattern: &str) -> Events {
    let events = http.events(&format!("/v1/watch?match={pattern}"), &[]).expect("a response");
    events.response.assert_status(200);
    events
}

/// The data of the next event, or `None` at the end of the stream.
fn next(events: &mut Events) -> Option<Json> {
    let mut all = std::iter::from_fn(|| events.receive().expect("no broken stream"));
    all.find(|it| !it.data.is_empty()).map(|it| it.json())
}

#[test]
fn a_watcher_gets_the_changes_of_all_nodes_in_order_on_every_backend() {
    needs!("redis-server");
    for backend in ["memory", "ordered", "disk", "redis"] {
        let mut cluster = Cluster::builder().set("backend.kind", &format!("\"{backend}\"")).start();
        let (follower, master) = (cluster.follower(), cluster.master());
        let mut watcher = cluster.node(follower).connect();
        let mut writer = cluster.node(master).connect();
        watcher.ok(&["WARLOCK", "WATCH", "a*"]);
        let token = writer.text(&["LOCK.ACQUIRE", "a-lock", "me", "PX", "90000"]);
        for line in ["SET b 1", "SELECT 2", "SET a1 1", "DEL a1", "FLUSHDB"] {
            writer.ok(&line.split(' ').collect::<Vec<_>>());
        }
        let mut slots = Vec::new();
        for (kind, rest) in [
            ("lock granted", &format!("a-lock me {token}")[..]),
            ("key", "a1 2"),
            ("key", "a1 2"),
            ("database flushdb", " 2"),
        ] {
            let push = text(&watcher.receive().expect("a change"));
            let (slot, change) = push.strip_prefix("[change ").unwrap().split_once(' ').unwrap();
            let is_it = change.starts_with(kind) && change.ends_with(&format!("{rest}]"));
            assert!(is_it, "{backend}: {push} is not {kind} {rest}");
            slots.push(slot.parse::<u64>().unwrap());
        }
        assert!(slots.is_sorted(), "{slots:?}");
        assert_eq!(watcher.text(&["RESET"]), "RESET");
        writer.ok(&["SET", "a2", "1"]);
        assert_eq!(watcher.text(&["DBSIZE"]), "1", "it is told of nothing more");
    }
}

#[test]
fn a_stream_has_only_what_its_user_may_read_and_ends_with_a_change_of_its_rights() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    resp.ok(&["ACL", "SETUSER", "app", "on", ">secret", "~a:*", "+warlock|watch"]);
    let mut events = watch(node.gateway().with_login("app", "secret"), "*");
    let long = format!("a:{}", "x".repeat(100_000));
    resp.ok(&["ACL", "SETUSER", "other", "on"]);
    for words in [
        &["SET", "b:1", "v"][..],
        &["LOCK.ACQUIRE", "b:2", "me", "PX", "9000"],
        &["SET", &long, "v"],
        &["SET", "a:\n", "v"],
    ] {
        resp.ok(words);
    }
    assert!(next(&mut events).unwrap()["reason"].as_str().unwrap().contains("too long"));
    let mut change = next(&mut events).unwrap();
    assert!(change["slot"].take().is_u64());
    assert_eq!(
        change,
        json!({ "slot": null, "kind": "key", "event": "set", "name": "a:\n", "database": 0 })
    );
    resp.ok(&["ACL", "SETUSER", "app", "resetkeys", "~c:*"]);
    resp.ok(&["SET", "a:late", "v"]);
    assert!(next(&mut events).unwrap()["reason"].is_string());
    assert_eq!(next(&mut events), None);
    resp.ok(&["ACL", "SETUSER", "app", "-warlock|watch"]);
    node.gateway().with_login("app", "secret").get("/v1/watch").assert_problem(403, "NOPERM");
    let command = json!(["WARLOCK", "WATCH", "*"]);
    node.gateway().json("POST", "/v1/command", &command).assert_problem(400, "command-refused");
}

#[test]
fn a_watcher_of_a_node_that_falls_behind_misses_nothing_without_a_gap() {
    let mut cluster = Cluster::builder().with_gateway().start();
    let (follower, master) = (cluster.follower(), cluster.master());
    let mut events = watch(cluster.node(follower).gateway(), "k*");
    cluster.node_mut(follower).pause();
    let (mut writer, value) = (cluster.node(master).connect(), "v".repeat(1 << 20));
    let mut written = Vec::new();
    for round in 0..80 {
        written.push(format!("k{round}"));
        writer.ok(&["SET", &written[round], &value]);
        if round % 20 == 19 {
            writer.ok(&["SAVE"]);
        }
    }
    cluster.node_mut(follower).resume();
    for key in &written {
        let change = next(&mut events).expect("a stream ends with a gap");
        if change["reason"].is_string() {
            return assert_eq!(next(&mut events), None);
        }
        assert_eq!(change["name"], key[..], "a change is missing without a gap");
    }
}
