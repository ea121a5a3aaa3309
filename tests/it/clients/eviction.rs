//! A cache keeps what is read, on whichever node, and whoever is master.

use warlock_support::needs;
use warlock_tests::{Cluster, eventually, run_ok, text};

#[test]
fn a_new_master_keeps_what_was_read_on_the_old_one_and_on_a_follower() {
    needs!("redis-cli");
    let mut cluster = Cluster::builder().set("backend.memory_max", "2000000").start();
    let master = cluster.master();
    let (reader, other) = (master % 3 + 1, (master + 1) % 3 + 1);
    let mut client = cluster.node(other).connect();
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", "0"]);
    client.ok(&["CONFIG", "SET", "lfu-decay-time", "0"]);
    client.ok(&["SET", "lock", "mine", "NX", "PX", "1000000"]);
    let value = "x".repeat(20_000);
    for (node, key) in [(master, "first"), (reader, "second")] {
        let (mut near, mut clients) = (cluster.node(node).connect(), cluster.clients());
        near.ok(&["SET", key, &value]);
        // A sample can be lost, and then the next one makes up for it.
        eventually("every node knows of the reads", || {
            (0..20).for_each(|_| assert_eq!(near.text(&["STRLEN", key]), "20000"));
            let counts = clients.iter_mut().map(|(_, it)| it.text(&["OBJECT", "FREQ", key]));
            let least = counts.map(|count| count.parse::<u8>().unwrap()).min();
            if least >= Some(25) { Ok(()) } else { Err(format!("{least:?}")) }
        });
    }
    let address = cluster.node(other).client;
    let (host, port) = (address.ip().to_string(), address.port().to_string());
    let hot = run_ok("redis-cli", &["-h", &host, "-p", &port, "--hotkeys"]);
    let hottest = Vec::from_iter(hot.lines().filter(|it| it.starts_with("hot key found")).take(2));
    assert!(hottest.len() == 2 && !hottest.concat().contains("lock"), "{hot}");

    cluster.node_mut(master).kill();
    cluster.master();
    for round in 0..5 {
        let set = |page| vec!["SET".to_owned(), format!("page:{round}:{page}"), value.clone()];
        let replies = client.pipeline(&Vec::from_iter((0..50).map(set))).unwrap();
        assert!(replies.iter().all(|reply| text(reply) == "OK"), "{replies:?}");
    }
    eventually("the data is within its limit", || {
        let keys = client.text(&["DBSIZE"]);
        if keys.parse::<u64>().unwrap() < 100 { Ok(()) } else { Err(keys) }
    });
    assert_eq!(client.text(&["EXISTS", "first", "second", "lock"]), "3");
    cluster.node_mut(master).start();
    cluster.await_ready();
    cluster.await_agreement();
}
