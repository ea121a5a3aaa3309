//! Keys with a deadline: gone on every node afterwards, and on none before, whoever is master.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use warlock_tests::{Client, Cluster, eventually, text};

/// Reads until the key is gone from a node, and checks that it was not gone too early.
#[track_caller]
fn await_expiry(client: &mut Client, key: &str, written: Instant, ttl: Duration) {
    let gone = eventually("the key is gone", || {
        let value = client.text(&["GET", key]);
        if value == "nil" { Ok(written.elapsed()) } else { Err(value) }
    });
    assert!(gone >= ttl, "{key} lived {gone:?} of {ttl:?}");
}

#[test]
fn a_key_expires_on_every_node_and_not_too_early() {
    const TTL: Duration = Duration::from_millis(1500);
    let mut cluster = Cluster::steady();
    let mut clients = cluster.clients();
    let written = Instant::now();
    for (number, (_, client)) in clients.iter_mut().enumerate() {
        client.ok(&["SET", &format!("k{number}"), "v", "PX", &TTL.as_millis().to_string()]);
    }
    for (_, client) in &mut clients {
        for key in ["k0", "k1", "k2"] {
            await_expiry(client, key, written, TTL);
            assert_eq!(client.text(&["PTTL", key]), "-2");
        }
        assert_eq!(client.text(&["EXISTS", "k0", "k1", "k2"]), "0");
    }
    eventually("nobody keeps what is gone", || {
        let size = clients[0].1.text(&["DBSIZE"]);
        if size == "0" { Ok(()) } else { Err(size) }
    });
    cluster.await_agreement();
}

#[test]
fn a_cluster_at_rest_keeps_none_of_many_keys_that_expire_together() {
    let cluster = Cluster::start();
    let deadline = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(2);
    let deadline = deadline.as_millis().to_string();
    let set = |number| ["SET", &format!("k{number}"), "v", "PXAT", &deadline].map(str::to_owned);
    let commands: Vec<Vec<String>> = (0..5000).map(|number| set(number).to_vec()).collect();
    let replies = cluster.node(1).connect().pipeline(&commands).unwrap();
    assert!(replies.iter().all(|reply| text(reply) == "OK"));
    for node in &cluster.nodes {
        eventually("it has no key left", || match node.metric("warlock_keys")? {
            0.0 => Ok(()),
            keys => Err(keys.to_string()),
        });
    }
}

#[test]
fn a_time_to_live_is_never_shortened_by_a_failover() {
    const TTL: Duration = Duration::from_secs(6);
    let mut cluster = Cluster::start();
    let first = cluster.master();
    let mut client = cluster.node(first).connect();
    let written = Instant::now();
    client.ok(&["SET", "k", "v", "PX", &TTL.as_millis().to_string()]);
    client.ok(&["SET", "for ever", "v"]);
    for _ in 0..2 {
        let master = cluster.master();
        cluster.node_mut(master).kill();
        let next = cluster.master();
        let mut client = cluster.node(next).connect();
        let left: i64 = client.text(&["PTTL", "k"]).parse().unwrap();
        let elapsed = i64::try_from(written.elapsed().as_millis()).unwrap();
        let total = i64::try_from(TTL.as_millis()).unwrap();
        if left >= 0 {
            assert!(left + elapsed + 1 >= total, "{left} ms left after {elapsed} ms");
        } else {
            assert!(elapsed + 1 >= total, "gone after {elapsed} ms");
        }
        cluster.node_mut(master).start();
        cluster.await_ready();
    }
    for (_, mut client) in cluster.clients() {
        await_expiry(&mut client, "k", written, TTL);
        assert_eq!(client.text(&["GET", "for ever"]), "v");
    }
    cluster.await_agreement();
}

#[test]
fn a_time_to_live_survives_the_restart_of_all_nodes() {
    const TTL: Duration = Duration::from_secs(100);
    let mut cluster = Cluster::start();
    let mut client = cluster.node(1).connect();
    client.ok(&["SET", "k", "v", "PX", &TTL.as_millis().to_string()]);
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    cluster.await_ready();
    for (node, mut client) in cluster.clients() {
        let left: u128 = client.text(&["PTTL", "k"]).parse().unwrap();
        assert!(left > 0 && left <= TTL.as_millis(), "{left} ms left at n{node}");
        assert_eq!(client.text(&["GET", "k"]), "v");
    }
}
