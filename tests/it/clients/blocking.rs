//! Clients that wait and listen while nodes fail.

use warlock_resp::Value;
use warlock_support::{Root, needs};
use warlock_tests::{Client, Cluster, Node, eventually, text};

use super::conversations::await_parked;

fn parked(node: &Node) -> Client {
    let mut client = node.connect();
    let id = client.text(&["CLIENT", "ID"]);
    client.send(&["BLPOP", "q", "0"]).expect("the request is sent");
    await_parked(node.client, &id);
    client
}

fn subscribed(node: &Node) -> Client {
    let mut client = node.connect();
    client.ok(&["SUBSCRIBE", "news"]);
    client
}

fn next(client: &mut Client) -> String {
    text(&client.receive().expect("a reply comes"))
}

/// Waits until the cluster has so many parked clients.
fn await_queue(node: &Node, length: usize) {
    let mut client = node.connect();
    eventually("the queue has this length", || {
        let info = client.text(&["INFO", "clients"]);
        info.contains(&format!("cluster_blocked_clients:{length}\r")).then_some(()).ok_or(info)
    });
}

/// Tells a connection that the node has closed from one that only stayed silent.
fn assert_dismissed(node: &Node, count: usize) {
    let info = node.connect().text(&["INFO"]);
    assert!(info.contains(&format!("dismissed_clients:{count}\r")), "{info}");
}

#[test]
fn the_clients_of_a_dead_master_give_their_places_up_and_all_others_keep_theirs() {
    let mut cluster = Cluster::steady();
    let master = cluster.master();
    let [one, two] = cluster.others(master)[..] else { panic!("three nodes") };
    let mut queue = [master, two, master, one].map(|id| parked(cluster.node(id)));
    let mut subscriber = subscribed(cluster.node(one));
    let mut client = cluster.node(two).connect();
    cluster.node_mut(master).kill();
    assert_eq!(client.text(&["RPUSH", "q", "a", "b", "c"]), "3");
    assert_eq!([next(&mut queue[1]), next(&mut queue[3])], ["[q a]", "[q b]"]);
    assert_eq!(client.text(&["LRANGE", "q", "0", "-1"]), "[c]");
    assert_eq!(client.text(&["PUBLISH", "news", "on"]), "1");
    assert_eq!(next(&mut subscriber), "[message news on]");
}

#[test]
fn a_pipeline_of_free_locks_or_of_pops_that_find_elements_takes_few_slots() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    let (node, mut client) = (cluster.node(master), cluster.node(master).connect());
    client.ok(&[&["RPUSH", "q"][..], &["e"; 500]].concat());
    let decided = || node.metric("warlock_slots_decided_total").expect("the node has metrics");
    for line in ["LOCK.ACQUIRE l# me PX 60000 BLOCK 60000\r\n", "BLPOP q 0\r\n"] {
        let before = decided();
        let input = String::from_iter((0..500).map(|it| line.replace('#', &it.to_string())));
        client.send_raw(input.as_bytes()).unwrap();
        for reply in (0..500).map(|_| next(&mut client)) {
            assert!(reply == "[q e]" || reply.parse::<u64>().is_ok(), "{reply}");
        }
        let slots = decided() - before;
        assert!(slots <= 10.0, "{slots} slots for {line}");
    }
}

#[test]
fn a_block_in_a_pipeline_holds_the_rest_up_across_a_failover() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    let [one, two] = cluster.others(master)[..] else { panic!("three nodes") };
    let (mut worker, mut other) = (cluster.node(one).connect(), cluster.node(two).connect());
    other.ok(&["RPUSH", "q", "a", "b", "c"]);
    let token = other.text(&["LOCK.ACQUIRE", "held", "other", "PX", "600000"]);
    let [held, free] = ["held", "free"].map(|it| format!("LOCK.ACQUIRE {it} me PX 600000 BLOCK 0"));
    let lines = ["BLPOP q 0", &held, &free, "BLPOP q 0", "BLPOP none 0.01", "BLPOP q 0", "LLEN q"];
    worker.send_raw((lines.join("\r\n") + "\r\n").as_bytes()).unwrap();
    assert_eq!(next(&mut worker), "[q a]");
    await_queue(cluster.node(two), 1);
    cluster.node_mut(master).kill();
    assert_eq!(other.text(&["RPUSH", "q", "d"]), "3");
    assert_eq!(other.text(&["LOCK.INFO", "free"]), "[holders [] waiters []]");
    other.ok(&["LOCK.RELEASE", "held", &token]);
    let tokens = [token, next(&mut worker), next(&mut worker)].map(|it| it.parse::<u64>().unwrap());
    assert!(tokens.is_sorted(), "{tokens:?}");
    assert_eq!([(); 4].map(|()| next(&mut worker)), ["[q b]", "nil", "[q c]", "1"]);
}

#[test]
fn a_client_that_goes_away_and_a_follower_that_dies_give_their_places_up() {
    let mut cluster = Cluster::start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let [gone, _dead, mut last] = [master, follower, master].map(|id| parked(cluster.node(id)));
    drop(gone);
    cluster.node_mut(follower).kill();
    await_queue(cluster.node(master), 1);
    cluster.node(master).connect().ok(&["RPUSH", "q", "a"]);
    assert_eq!(next(&mut last), "[q a]");
}

#[test]
fn nothing_is_given_to_clients_from_before_all_nodes_were_down() {
    let mut cluster = Cluster::start();
    let _queue = [1, 2, 3].map(|id| (parked(cluster.node(id)), subscribed(cluster.node(id))));
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    let mut client =
        eventually("n1 listens", || cluster.node(1).try_connect().map_err(|it| it.to_string()));
    eventually("it takes a write", || client.fate(&["RPUSH", "q", "a"]).done());
    assert_eq!(client.text(&["BLPOP", "q", "0"]), "[q a]");
    eventually("nobody listens", || match client.text(&["PUBLISH", "news", "x"]) {
        count if count == "0" => Ok(()),
        count => Err(count),
    });
}

#[test]
fn a_node_that_was_not_heard_took_nothing_and_tells_only_who_has_asked() {
    let mut cluster = Cluster::start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let node = cluster.node(follower);
    let (mut plain, mut curious) = ([parked(node), subscribed(node)], node.connect());
    curious.ok(&["CLIENT", "CLOSE-REASON", "ON"]);
    curious.send(&["BLPOP", "q", "0"]).expect("the request is sent");
    await_queue(cluster.node(master), 2);
    let mut living = parked(cluster.node(master));
    cluster.node_mut(follower).pause();
    let mut producer = cluster.node(master).connect();
    assert_eq!(producer.text(&["RPUSH", "q", "a", "b", "c"]), "3");
    assert_eq!(next(&mut living), "[q a]");
    cluster.node_mut(follower).resume();
    assert!(next(&mut curious).starts_with("-UNBLOCKED the master did not hear"));
    assert!(plain.iter_mut().all(|client| client.receive().is_err()));
    assert_dismissed(cluster.node(follower), 2);
    assert_eq!(producer.text(&["LRANGE", "q", "0", "-1"]), "[b c]");
}

#[test]
fn a_pause_of_its_own_node_is_no_timeout_for_a_pop() {
    let mut cluster = Cluster::builder().set("client.request_timeout_ms", "2000").start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let mut producer = cluster.node(master).connect();
    producer.ok(&["RPUSH", "q", "a"]);
    let mut worker = cluster.node(follower).connect();
    let mut observer = cluster.node(follower).connect();
    // The pop leaves its node while the master cannot answer it.
    cluster.node_mut(master).pause();
    worker.send(&["BLPOP", "q", "0"]).expect("the request is sent");
    eventually("the node has taken the pop", || {
        let clients = observer.text(&["CLIENT", "LIST"]);
        clients.contains("cmd=blpop").then_some(()).ok_or(clients)
    });
    cluster.node_mut(follower).pause();
    cluster.node_mut(master).resume();
    // This wait makes the pause longer than the timeout.
    eventually("the others go on", || producer.fate(&["BLPOP", "none", "3"]).done());
    cluster.node_mut(follower).resume();
    assert_eq!(next(&mut worker), "[q a]");
}

#[test]
fn a_node_without_a_majority_leaves_nobody_waiting() {
    let mut cluster = Cluster::start();
    let (mut waiter, mut subscriber) = (parked(cluster.node(1)), subscribed(cluster.node(1)));
    let mut cache = cluster.node(1).connect();
    cache.ok(&["HELLO", "3"]);
    cache.ok(&["CLIENT", "TRACKING", "ON"]);
    cluster.node_mut(2).kill();
    cluster.node_mut(3).kill();
    assert!(waiter.receive().is_err() && subscriber.receive().is_err());
    assert_eq!(next(&mut cache), "[invalidate nil]");
    assert_dismissed(cluster.node(1), 3);
}

#[test]
fn a_node_that_reaches_the_master_by_way_of_another_keeps_its_clients() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().start();
    let (master, follower) = (cluster.master(), cluster.follower());
    drop(subscribed(cluster.node(follower)));
    cluster.network().mute(master, follower);
    cluster.network().mute(follower, master);
    let mut publisher = cluster.node(master).connect();
    eventually("a subscriber there gets twenty messages in a row", || {
        let mut subscriber = cluster.node(follower).connect();
        subscriber.fate(&["SUBSCRIBE", "news"]).done()?;
        (0..20).try_for_each(|_| {
            publisher.fate(&["PUBLISH", "news", "x"]).done()?;
            // The wait takes the place of a pause between two messages.
            publisher.fate(&["BLPOP", "none", "0.05"]).done()?;
            let message = subscriber.receive().map(|it| text(&it)).map_err(|lost| lost.0)?;
            (message == "[message news x]").then_some(()).ok_or(message)
        })
    });
}

#[test]
fn a_monitor_sees_what_clients_send_to_its_node_but_no_secrets() {
    let cluster = Cluster::builder().set("client.workers", "2").start();
    let (mut monitor, mut client) = (cluster.node(1).connect(), cluster.node(1).connect());
    monitor.ok(&["MONITOR"]);
    client.ok(&["CONFIG", "GET", "port"]);
    for (words, shown) in [
        (&["SET", "k", "a\"\n\u{1}"][..], r#"] "SET" "k" "a\"\n\x01""#),
        (&["GET", "k"], r#"] "GET" "k""#),
        (&["AUTH", "default", "secret"], r#"] "AUTH" "(redacted)" "(redacted)""#),
    ] {
        client.ok(words);
        let line = next(&mut monitor);
        assert!(line.ends_with(shown), "{line}");
    }
}

#[test]
fn a_cache_never_refuses_a_write_and_keeps_its_locks() {
    let mut cluster = Cluster::builder().set("backend.memory_max", "4000000").start();
    let mut client = cluster.node(2).connect();
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-random"]);
    client.ok(&["SET", "lock", "mine", "NX", "PX", "1000000"]);
    let value = "x".repeat(20_000);
    for number in 0..1000 {
        client.ok(&["SET", &format!("page:{number}"), &value]);
    }
    assert_eq!(client.text(&["GET", "lock"]), "mine");
    assert!(client.text(&["DBSIZE"]).parse::<u64>().unwrap() < 200);
    cluster.await_agreement();
}

#[test]
fn what_is_pushed_right_behind_a_kill_does_not_go_to_its_victim() {
    let cluster = Cluster::start();
    for node in &cluster.nodes {
        let _victim = parked(node);
        let mut client = node.connect();
        client.send_raw(b"CLIENT KILL TYPE normal\r\nLPUSH q a\r\nLPOP q\r\n").unwrap();
        let replies = [(); 3].map(|()| next(&mut client));
        assert_eq!(replies[1..], ["1", "a"]);
    }
}

#[test]
fn what_is_pushed_right_after_a_waiter_has_closed_stays_in_its_queue() {
    let mut cluster = Cluster::builder().set("client.workers", "2").start();
    let master = cluster.master();
    let [one, two] = cluster.others(master)[..] else { panic!("three nodes") };
    for (waits, pushes) in [(master, master), (one, one), (one, master), (one, two)] {
        let mut producers = [(); 2].map(|()| cluster.node(pushes).connect());
        for round in 0..20 {
            let producer = &mut producers[round % 2];
            parked(cluster.node(waits)).finish_sending();
            producer.ok(&["RPUSH", "q", "job"]);
            assert_eq!(producer.text(&["LPOP", "q"]), "job", "n{waits} waits, n{pushes} pushes");
        }
    }
}

#[test]
fn the_keys_of_a_script_are_tracked() {
    let cluster = Cluster::start();
    let mut cache = cluster.node(1).connect();
    cache.ok(&["HELLO", "3"]);
    cache.ok(&["CLIENT", "TRACKING", "ON"]);
    cache.ok(&["EVAL", "return redis.call('get', KEYS[1])", "1", "key"]);
    cluster.node(2).connect().ok(&["SET", "key", "new"]);
    assert!(matches!(cache.receive(), Ok(Value::Push(words)) if text(&words[0]) == "invalidate"));
}
