//! Callers that share links and the reader of changes keep their own rights (G7, E10).

use serde_json::json;
use warlock_tests::Node;

use super::client::Etcd;
use super::logins::{DENIED, INVALID_TOKEN, end_of};
use super::{builder, command, revision};

/// How many links the node has for this user.
fn links(node: &Node, user: &str) -> usize {
    let clients = command(node, "CLIENT LIST");
    let of_user = |line: &&str| line.contains(&format!(" user={user} "));
    clients.split("id=").filter(of_user).count()
}

#[test]
fn the_tokens_and_addresses_of_a_user_share_links_and_end_one_by_one() {
    let cluster = builder().start();
    let (node, stranger) = (cluster.node(2), Etcd::of(cluster.node(2)));
    command(node, "ACL SETUSER app on >secret >old ~app/* +@etcd");
    let login = stranger.ok("Authenticate", json!({"name": "app", "password": "old"}));
    let old = stranger.with("token", login["token"].as_str().unwrap());
    let fleet = Vec::from_iter((0..40).map(|_| stranger.elsewhere().log_in("app")));
    fleet.iter().chain([&old]).for_each(|client| _ = client.put("app/key", "first"));
    assert!(links(node, "app") < 30, "{}", command(node, "CLIENT LIST"));

    command(cluster.node(1), "ACL SETUSER app <old");
    let put = |client: &Etcd, key: &str| client.begin("Put", json!({"key": key}));
    let calls = fleet.iter().map(|it| [put(it, "app/key"), put(&old, "app/old"), put(it, "other")]);
    for mut calls in Vec::from_iter(calls) {
        let errors = calls.each_mut().map(|call| call.receive().err().unwrap_or_default());
        assert_eq!(errors, ["", INVALID_TOKEN, DENIED]);
    }
    assert!(fleet[0].get("app/old").is_null());
    let denials = command(node, "ACL LOG");
    assert!(denials.contains("addr=127.0.0.77:"), "{denials}");
}

#[test]
fn watchers_on_all_threads_get_whole_revisions() {
    let cluster = builder().nodes(1).start();
    let (node, range) = (cluster.node(1), json!({"key": "big/", "range_end": "big0"}));
    let mut watches = Vec::from_iter((0..6).map(|_| Etcd::of(node).watch(range.clone())));
    let puts = (0..500).map(|it| json!({"request_put": {"key": format!("big/{it}")}}));
    let (writer, txn) = (Etcd::of(node), json!({"success": Vec::from_iter(puts)}));
    for (method, request) in [("Txn", &txn), ("DeleteRange", &range)].repeat(3) {
        let last = revision(&writer.ok(method, request.clone()));
        for watch in &mut watches {
            assert_eq!(watch.events_until(last).len(), 500, "{method}");
        }
    }
}

#[test]
fn watchers_of_many_users_get_only_their_keys_and_outlast_the_first_of_them() {
    let cluster = builder().start();
    let (node, writer) = (cluster.node(2), Etcd::of(cluster.node(1)));
    let mut watches = Vec::from_iter((0..6).map(|number| {
        command(node, &format!("ACL SETUSER db{number} on >secret ~{number}/* +@etcd"));
        let range = json!({"key": format!("{number}/"), "range_end": format!("{number}0")});
        Etcd::of(node).log_in(&format!("db{number}")).watch(range)
    }));
    // The subscription of the reader is in the name of the first.
    for gone in 0..3 {
        command(node, &format!("ACL DELUSER db{gone}"));
        let puts = Vec::from_iter((0..6).map(|it| json!({"key": format!("{it}/key")})));
        let puts = Vec::from_iter(puts.iter().map(|it| json!({"request_put": it})));
        let last = revision(&writer.ok("Txn", json!({"success": puts})));
        assert_eq!(end_of(&mut watches[gone]), INVALID_TOKEN);
        for (number, watch) in watches.iter_mut().enumerate().skip(gone + 1) {
            let events = watch.events_until(last);
            let keys = Vec::from_iter(events.iter().map(|it| &it["kv"]["key"]));
            assert_eq!(keys, [&json!(format!("{number}/key"))]);
        }
    }
}
