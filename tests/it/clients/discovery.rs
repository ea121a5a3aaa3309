//! How clients of Sentinel and of Redis Cluster find the master, and hear of another.

use warlock_resp::Value;
use warlock_tests::{Client, Cluster, Fate, done, eventually, text};

/// Takes pushes until one has this word in it.
fn await_push(client: &mut Client, word: &str) -> String {
    loop {
        let push = format!("{:?}", client.receive().expect("a push comes"));
        if push.contains(word) {
            return push;
        }
    }
}

#[test]
fn every_node_names_the_master_and_tells_of_the_next() {
    let mut cluster = Cluster::steady();
    let (master, follower) = (cluster.master(), cluster.follower());
    let (old, new) = (cluster.node(master).client, cluster.node(follower).client);
    for (_, mut client) in cluster.clients() {
        let named = client.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]);
        let words = [old.ip().to_string(), old.port().to_string()];
        assert_eq!(named, Value::Array(words.map(|it| Value::Bulk(it.into_bytes())).to_vec()));
        let nodes = client.text(&["CLUSTER", "NODES"]);
        let leader = nodes.lines().find(|line| line.ends_with(" 0-16383")).expect("all slots");
        assert!(leader.contains(&old.to_string()) && nodes.lines().count() == 3, "{nodes}");
    }
    let (mut subscriber, mut notified) =
        (cluster.node(master).connect(), cluster.node(follower).connect());
    subscriber.ok(&["SUBSCRIBE", "+switch-master"]);
    subscriber.ok(&["SUBSCRIBE", "+slave"]);
    notified.ok(&["HELLO", "3"]);
    notified.ok(&["CLIENT", "MAINT_NOTIFICATIONS", "ON"]);
    done(cluster.node(master), &["transfer-master", &follower.to_string()]);
    let [from, to] = [old, new].map(|it| format!("{} {}", it.ip(), it.port()));
    for event in [format!("mymaster {from} {to}"), format!("slave {old} {from} @ mymaster {to}")] {
        eventually("the switch is published", || match subscriber.receive() {
            Ok(Value::Array(words)) if words.last().map(text) == Some(event.clone()) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
    await_push(&mut notified, "FAILED_OVER");
    cluster.node_mut(follower).terminate();
    // As in Redis, no push asks the client to move: its connection only closes.
    while let Ok(push) = notified.receive() {
        assert!(text(&push).contains("FAIL"), "{push:?}");
    }
}

#[test]
fn as_a_node_of_a_cluster_a_follower_redirects_all_but_our_own_programs() {
    let mut cluster = Cluster::builder().steady().set("client.role", "\"cluster\"").start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let moved = format!("MOVED 12182 {}", cluster.node(master).client);
    let fate = cluster.node(follower).connect().fate(&["SET", "foo", "1"]);
    assert!(matches!(&fate, Fate::NotExecuted(text) if *text == moved), "{fate:?}");
    done(cluster.node(follower), &["exec", "SET", "foo", "2"]);
    assert_eq!(cluster.node(master).connect().text(&["GET", "foo"]), "2");
}
