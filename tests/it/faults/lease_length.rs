//! The length of the lease changes while the cluster runs.

use serde_json::Value as Json;
use warlock_tests::{Cluster, Node, Traffic, done, eventually};

/// Waits until every node goes by a lease of this length and source.
fn await_lease(cluster: &Cluster, length_ms: u64, source: &str) {
    for node in &cluster.nodes {
        eventually("the lease is in force", || {
            let lease = &node.status()?["lease"];
            let is_so = lease["length_ms"] == length_ms && lease["source"] == source;
            if is_so { Ok(()) } else { Err(lease.to_string()) }
        });
    }
}

fn elections(cluster: &Cluster) -> Vec<Result<u64, String>> {
    let count = |node: &Node| node.metric("warlock_elections_total").map(f64::to_bits);
    cluster.nodes.iter().map(count).collect()
}

#[test]
fn one_command_changes_the_lease_under_load_without_an_election() {
    let mut cluster = Cluster::builder().set("consensus.lease_ms", "1500").start();
    cluster.await_company();
    let (before, follower) = (elections(&cluster), cluster.follower());
    let traffic = Traffic::start(3, &cluster.addresses());
    traffic.await_acknowledged(50);
    let said = done(cluster.node(follower), &["lease", "3s"]);
    assert_eq!(said.trim(), "the lease is 3000 ms, as set for the cluster");
    traffic.await_acknowledged(50);
    cluster.node(follower).connect().ok(&["CONFIG", "SET", "consensus.lease_ms", "1000"]);
    await_lease(&cluster, 1000, "cluster");
    traffic.await_acknowledged(50);
    let ledger = traffic.stop();
    ledger.expect_all_acknowledged();
    ledger.check(&mut cluster.clients());
    assert_eq!(elections(&cluster), before);

    cluster.node_mut(follower).kill();
    cluster.node_mut(follower).start();
    await_lease(&cluster, 1000, "cluster");
    let lease: Json =
        serde_json::from_str(&done(cluster.node(1), &["--json", "lease", "reset"])).unwrap();
    assert!(lease["length_ms"] == 1500 && lease["source"] == "settings", "{lease}");
}

#[test]
fn the_longest_setting_is_in_force_while_the_nodes_restart_one_by_one() {
    let mut cluster = Cluster::start();
    let restart = |cluster: &mut Cluster, id, lease, heartbeat| {
        cluster.node_mut(id).terminate();
        let flags = ["--consensus.lease_ms", lease, "--consensus.heartbeat_ms", heartbeat];
        cluster.node_mut(id).start_with(&flags);
        cluster.await_ready();
    };
    let follower = cluster.follower();
    restart(&mut cluster, follower, "1600", "400");
    await_lease(&cluster, 1600, "settings");
    let status = done(cluster.node(1), &["status"]);
    assert!(status.contains(&format!("in the settings of n{follower}\n")), "{status}");
    cluster.node(follower).connect().ok(&["SET", "key", "value"]);
    restart(&mut cluster, follower, "400", "50");
    await_lease(&cluster, 500, "settings");
}
