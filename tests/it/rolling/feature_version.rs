//! When the feature version rises, and what that means for the old release.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;
use warlock_tests::releases::state;
use warlock_tests::{Cluster, Node, eventually, text};

use super::Version::{Manual, New, Old};
use super::upgrade::assert_same_state;
use super::{
    NEWEST, OLD, await_feature_version, feature_version, mixed_cluster, mixed_kinds, old_cluster,
    restart_as, start_as,
};
use crate::etcd::client::Etcd;

/// Runs `upgrade finish`. It must refuse and name the node that is in the way.
#[track_caller]
fn assert_finish_changes_nothing(node: &Node, culprit: &str) {
    let output = New.admin(node, &["upgrade", "finish"]);
    let is_said = String::from_utf8_lossy(&output.stderr).contains(culprit);
    assert!(output.status.code() == Some(1) && is_said, "{output:?}");
    assert_eq!(feature_version(node), OLD);
}

/// Starts the old release on the directory of a stopped node, which it must refuse and not harm.
fn assert_directory_refused(node: &mut Node) {
    let (before, seen) = (files(&node.data), node.log_text().len());
    Old.install(node);
    let finished = node.start_and_fail();
    let said = &finished.log[seen..];
    assert!(matches!(finished.code, Some(1 | 3)), "n{}: {said}", node.id);
    assert!(said.contains("upgrade") && !said.contains("damaged"), "{said}");
    // Any start is noted in some files. No file may be lost, and no snapshot may change.
    let after = files(&node.data);
    for (path, bytes) in &before {
        let is_snapshot = path.extension().is_some_and(|extension| extension == "snap");
        let is_kept = after.get(path).is_some_and(|now| !is_snapshot || now == bytes);
        assert!(is_kept || path.starts_with(node.data.join("engine")), "{}", path.display());
    }
}

/// Every file below `directory` with its bytes.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(directory).expect("a directory").flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(&path).expect("a file can be read"));
        }
    }
    found
}

#[test]
fn a_new_cluster_has_the_newest_version_from_its_first_reply() {
    let mut cluster = Cluster::builder().prepare();
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        eventually("the node takes a write", || {
            let mut client = node.try_connect().map_err(|why| why.to_string())?;
            client.fate(&["SET", "key", "value"]).done()
        });
        // INFO reads the state itself. WARLOCK STATUS shows a copy that may be a moment old.
        let info = node.connect().text(&["INFO"]);
        assert!(info.contains(&format!("warlock_feature_version:{NEWEST}\r")), "{info}");
    }
}

#[test]
fn a_manual_upgrade_can_be_undone_after_the_last_node() {
    let (mut cluster, parts) = (mixed_cluster(), ["snapshot", "log"]);
    // One member with the setting holds the version down, whoever is master.
    for (id, version) in [(1, Manual), (2, New), (3, New)] {
        restart_as(&mut cluster, id, version);
    }
    cluster.make_master(2);
    state::fill(cluster.node(3), "snapshot", mixed_kinds());
    for (_, client) in &mut cluster.clients() {
        client.ok(&["SAVE"]);
    }
    state::fill(cluster.node(1), "log", mixed_kinds());
    let contents = assert_same_state(&mut cluster, &parts, mixed_kinds());
    assert_eq!(feature_version(cluster.node(2)), OLD);

    for id in [2, 3, 1] {
        restart_as(&mut cluster, id, Old);
    }
    assert_eq!(assert_same_state(&mut cluster, &parts, mixed_kinds()), contents);
}

#[test]
fn finish_needs_every_member() {
    let mut cluster = old_cluster("memory").start();
    let node = cluster.node_mut(1);
    node.terminate();
    Manual.install(node);
    node.start_with(&["--etcd.listen", &node.etcd_address().to_string()]);
    cluster.await_ready();
    cluster.await_company();
    restart_as(&mut cluster, 2, Manual);
    cluster.make_master(1);
    let status = New.json(cluster.node(1), &["upgrade", "status"]);
    let nodes = status["nodes"].as_array().expect("the status lists nodes");
    let supported: Vec<_> = nodes.iter().map(|node| node["feature_version_max"].as_u64()).collect();
    let expected = [NEWEST, NEWEST, OLD].map(|it| Some(u64::from(it)));
    assert_eq!(supported, expected, "{status}");
    let version = nodes[2]["version"].as_str().expect("a node has a version");
    let released = Old.done(cluster.node(3), &["--version"]);
    assert_eq!(released.split_whitespace().nth(1), Some(version), "{status}");
    assert_finish_changes_nothing(cluster.node(1), "n3");
    Etcd::of(cluster.node(1)).ok("Put", json!({"key": "key"}));

    // A silent member may have gone back to the old release.
    restart_as(&mut cluster, 3, Manual);
    cluster.node_mut(3).terminate();
    cluster.await_company();
    assert_finish_changes_nothing(cluster.node(1), "n3");

    start_as(&mut cluster, 3, Manual);
    New.done(cluster.node(2), &["upgrade", "finish"]);
    assert_eq!(feature_version(cluster.node(2)), NEWEST);
    await_feature_version(&cluster, &[1, 3], NEWEST);
    Etcd::of(cluster.node(1)).ok("Put", json!({"key": "key"}));
    cluster.await_agreement();
}

#[test]
fn both_releases_read_with_the_chosen_proof() {
    let mut cluster = old_cluster("memory").start();
    restart_as(&mut cluster, 1, New);
    for (master, chosen, proof) in [(1, "yes", "quorum"), (2, "yes", "quorum"), (1, "no", "lease")]
    {
        cluster.make_master(master);
        cluster.node(2).connect().ok(&["CONFIG", "SET", "clock-free-reads", chosen]);
        let value = format!("{master}{chosen}");
        cluster.node(3).connect().ok(&["SET", "key", &value]);
        for node in &cluster.nodes {
            assert_eq!(node.connect().text(&["GET", "key"]), value);
        }
        eventually("the status shows the proof", || {
            let status = New.json(cluster.node(master), &["status"]);
            (status["reads"] == proof).then_some(()).ok_or_else(|| status.to_string())
        });
    }
}

#[test]
fn the_old_release_refuses_a_directory_once_the_version_has_risen() {
    let mut cluster = mixed_cluster();
    state::fill(cluster.node(1), "kept", mixed_kinds());
    for id in 1..=3 {
        restart_as(&mut cluster, id, New);
    }
    await_feature_version(&cluster, &[1, 2, 3], NEWEST);
    let contents = assert_same_state(&mut cluster, &["kept"], mixed_kinds());
    // Node 1 has the new version only in its log, node 2 also in a snapshot.
    cluster.node(2).connect().ok(&["SAVE"]);
    for id in [1, 2] {
        cluster.node_mut(id).terminate();
        assert_directory_refused(cluster.node_mut(id));
        start_as(&mut cluster, id, New);
    }
    assert_eq!(assert_same_state(&mut cluster, &["kept"], mixed_kinds()), contents);
}

#[test]
fn the_old_release_cannot_join_a_new_cluster() {
    let mut cluster = Cluster::builder().nodes(4).founders(3).start();
    cluster.node(1).connect().ok(&["SET", "key", "value"]);
    Old.install(cluster.node_mut(4));
    cluster.node_mut(4).start();
    cluster.node(4).await_log("upgrade");
    cluster.node_mut(4).kill();
    let membership = cluster.node(1).membership().expect("the node answers");
    assert_eq!(membership["members"].as_array().map(Vec::len), Some(3), "{membership}");
    start_as(&mut cluster, 4, New);
    eventually("node 4 votes", || match cluster.node(1).membership()? {
        membership if membership["members"][3]["seat"] == "voter" => Ok(()),
        membership => Err(membership.to_string()),
    });
    cluster.await_agreement();
}

#[test]
fn a_full_cluster_grants_locks_throughout_an_upgrade() {
    let mut cluster = old_cluster("memory").set("backend.memory_max", "2000000").start();
    cluster.node(1).connect().ok(&["SETRANGE", "jobs", "2000000", "x"]);
    let ask = |node: &Node, line: &str| {
        let reply = node.connect().call(&Vec::from_iter(line.split(' ')));
        reply.map(|reply| text(&reply)).map_err(|lost| lost.to_string())
    };
    let await_refusal = |node: &Node, line: &str| {
        eventually(line, || {
            ask(node, line).and_then(|it| it.contains("OOM ").then_some(()).ok_or(it))
        });
    };
    for id in 1..=3 {
        await_refusal(cluster.node(1), "RPUSH queue job");
        let reply = ask(cluster.node(1), &format!("LOCK.ACQUIRE step{id} web PX 60000")).unwrap();
        assert!(reply.parse::<u64>().is_ok(), "{reply}");
        cluster.await_agreement();
        restart_as(&mut cluster, id, New);
    }
    await_feature_version(&cluster, &[1, 2, 3], NEWEST);
    await_refusal(cluster.node(1), "RPUSH queue job");
    cluster.node(1).connect().ok(&["LOCK.ACQUIRE", "run", "web", "PX", "60000"]);
    cluster.await_agreement();
}
