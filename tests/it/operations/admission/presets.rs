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
fn founders_agree_on_them_and_a_restart_undoes_no_live_change() {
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

    logged_in(cluster.node(1)).ok(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    cluster.node_mut(3).kill();
    cluster.node_mut(3).start_with(&FLAGS);
    let settings = call(&mut logged_in(cluster.node(3)), &["CONFIG", "GET", "maxmemory-policy"]);
    assert!(settings.contains("noeviction"), "{settings}");
}

#[test]
fn a_follower_with_a_first_password_is_closed_until_the_cluster_has_it() {
    let mut cluster = Cluster::start();
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.node_mut(1).start_with(&FLAGS[..2]);
    cluster.node(1).await_log("recovered from disk");
    let reply = call(&mut cluster.node(1).connect(), &["GET", "k"]);
    assert!(reply.contains("until its cluster has the security settings"), "{reply}");
    cluster.node_mut(2).start();
    logged_in(cluster.node(1));
    logged_in(cluster.node(2));
}
