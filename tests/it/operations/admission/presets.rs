//! `--requirepass` and `--maxmemory-policy` are in force from the first reply (A15).

use warlock_tests::{Client, Cluster, Node, text};

use super::first_answer;

const FLAGS: [&str; 4] = ["--requirepass", "correct-horse", "--maxmemory-policy", "volatile-ttl"];

fn call(client: &mut Client, words: &[&str]) -> String {
    text(&client.call(words).expect("the node replies"))
}

#[track_caller]
fn logged_in(node: &Node) -> Client {
    assert!(first_answer(node).contains("NOAUTH"));
    let mut client = node.connect();
    assert!(call(&mut client, &["AUTH", FLAGS[1]]).contains("OK"));
    client
}

#[test]
fn founders_agree_on_them_and_a_restart_changes_neither() {
    let mut cluster = Cluster::builder().prepare();
    cluster.node_mut(1).start_with(&FLAGS);
    cluster.node_mut(2).start_with(&FLAGS);
    cluster.node_mut(3).start_with(&FLAGS[2..]);
    cluster.node(3).await_log("have different values");
    cluster.node_mut(3).kill();
    cluster.node_mut(3).start_with(&FLAGS);
    for node in &cluster.nodes {
        let settings = call(&mut logged_in(node), &["CONFIG", "GET", "maxmemory-policy", "req*"]);
        assert!(settings.contains("volatile-ttl") && !settings.contains(FLAGS[1]), "{settings}");
        assert!(!node.log_text().contains(FLAGS[1]));
    }

    cluster.node_mut(3).kill();
    cluster.node_mut(3).start_with(&["--requirepass", "other", "--maxmemory-policy=noeviction"]);
    cluster.node(3).await_log("the cluster has another password");
    cluster.node(3).await_log("run CONFIG SET maxmemory-policy noeviction");
    logged_in(cluster.node(3));
}

#[test]
fn an_open_cluster_gets_the_password_only_from_its_master() {
    let mut cluster = Cluster::start();
    let follower = cluster.follower();
    cluster.node_mut(follower).kill();
    cluster.node_mut(follower).start_with(&FLAGS[..2]);
    cluster.node(follower).await_log("started");
    warlock_tests::eventually("the follower is closed", || {
        let mut client = cluster.node(follower).try_connect().map_err(|it| it.to_string())?;
        let reply = text(&client.call(&["GET", "k"]).map_err(|it| it.to_string())?);
        if reply.contains("until its cluster has a password") { Ok(()) } else { Err(reply) }
    });
    for id in cluster.others(follower) {
        cluster.node_mut(id).kill();
        cluster.node_mut(id).start_with(&FLAGS[..2]);
    }
    for node in &cluster.nodes {
        logged_in(node);
    }
}
