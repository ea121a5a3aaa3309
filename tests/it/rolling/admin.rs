//! The `warlock-admin` of each version operates nodes of the other.

use warlock_tests::{Cluster, Node, eventually};

use super::Version::{self, Manual, New, Old};
use super::restart_as;

/// Three members and a node that can join. With `Manual`, they stay at the old feature version.
fn start(nodes: Version) -> Cluster {
    let founders = if nodes == Manual { Old } else { nodes };
    let mut cluster =
        Cluster::builder().nodes(4).founders(3).programs(&founders.programs()).start();
    if nodes == Manual {
        (1..=3).for_each(|id| restart_as(&mut cluster, id, Manual));
    }
    nodes.install(cluster.node_mut(4));
    cluster
}

fn operate(admin: Version, nodes: Version) {
    let mut cluster = start(nodes);
    cluster.await_agreement();
    let master = cluster.master();
    let node = cluster.node(1);
    admin.done(node, &["wait-ready"]);
    admin.done(node, &["exec", "SET", "key", "value"]);
    let status = admin.json(node, &["status"]);
    assert_eq!(status["master"], master, "{status}");
    assert_eq!(status["nodes"].as_array().map(Vec::len), Some(3), "{status}");
    for command in ["status", "members", "check", "version", "digest", "snapshot", "sessions"] {
        admin.done(node, &[command]);
    }

    let token = admin.done(node, &["lock", "job", "--", "printenv", "WARLOCK_TOKEN"]);
    assert!(token.trim().parse::<u64>().is_ok(), "{token}");
    node.connect().ok(&["LOCK.ACQUIRE", "job", "holder", "PX", "3600000"]);
    assert!(admin.done(node, &["locks"]).contains("holder"));
    assert_eq!(
        admin.admin(node, &["lock", "job", "--wait", "0", "--", "true"]).status.code(),
        Some(11)
    );
    admin.done(node, &["force-unlock", "job", "--reason", "test"]);

    let backup = cluster.directory().join("backup").display().to_string();
    back_up(admin, nodes, node, &backup);

    let follower = cluster.follower();
    admin.done(cluster.node(1), &["transfer-master", &follower.to_string()]);
    assert_eq!(cluster.master(), follower);

    cluster.node_mut(4).start_with(&["--cluster.join", ""]);
    eventually("node 4 listens", || cluster.node(4).try_connect().map_err(|why| why.to_string()));
    admin.done(cluster.node(4), &["join", &cluster.node(1).peer.to_string()]);
    cluster.await_ready();
    assert_eq!(cluster.node(4).connect().text(&["GET", "key"]), "value");
    admin.done(cluster.node(4), &["remove", "n3", "--yes"]);
    cluster.node_mut(3).finish();
    assert_eq!(
        admin.json(cluster.node(1), &["members"])["nodes"].as_array().map(Vec::len),
        Some(3)
    );
    cluster.await_agreement();
}

fn back_up(admin: Version, nodes: Version, node: &Node, backup: &str) {
    if (admin, nodes) == (Old, New) {
        assert_eq!(admin.json(node, &["backup", backup])["verified"], "checksums");
        assert_eq!(New.json(node, &["verify", backup])["keys"], 1);
    } else {
        assert_eq!(admin.json(node, &["backup", backup])["keys"], 1);
        for version in [Old, New] {
            assert_eq!(version.json(node, &["verify", backup])["keys"], 1, "{version:?}");
        }
    }
}

#[test]
fn the_old_admin_operates_new_nodes_during_an_upgrade() {
    operate(Old, Manual);
}

#[test]
fn the_old_admin_operates_new_nodes_at_the_newest_feature_version() {
    operate(Old, New);
}

#[test]
fn the_new_admin_operates_old_nodes() {
    operate(New, Old);
}
