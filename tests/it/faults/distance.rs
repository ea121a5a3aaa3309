//! Nodes that are far from each other, and a tool that is far from them.

use std::process::Command;
use std::time::Duration;

use warlock_support::relay::Relay;
use warlock_tests::{Cluster, admin, done};

#[test]
fn a_far_follower_serves_reads_and_the_lock_of_a_far_tool() {
    let builder = Cluster::builder().set("consensus.lease_ms", "2000");
    let mut cluster = builder.with_delay(Duration::from_millis(65)).start();
    let (master, follower) = (cluster.master(), cluster.follower());
    cluster.node(master).connect().ok(&["SET", "k", "v"]);
    let node = cluster.node(follower);
    assert_eq!(node.connect().text(&["GET", "k"]), "v");
    assert!(done(node, &["status"]).contains("round trips from"));

    // The greeting alone takes longer than the tool waits before it tries another node.
    let relay = Relay::start(node.client, Duration::from_millis(270)).unwrap();
    let address = relay.address.to_string();
    let words = ["--addr", &address, "--timeout", "60s", "lock", "job", "--", "echo", "ran"];
    let output = Command::new(admin()).args(words).output().unwrap();
    assert_eq!(output.stdout, b"ran\n", "{output:?}");
}
