//! When the feature version rises, and what that means for the old release.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;
use warlock_tests::releases::state;
use warlock_tests::{Cluster, Node, eventually, text};

use super::Version::{Manual, New, Old};
use super::upgrade::{assert_same_state, fillable};
use super::{
    NEWEST, await_feature_version, feature_version, old_cluster, old_feature_version, restart_as,
    start_as,
};
use crate::etcd::client::Etcd;

/// Runs `upgrade finish`, which must refuse and name the node that is in the way.
#[track_caller]
fn assert_finish_refused(node: &Node, culprit: &str) {
    let output = New.admin(node, &["upgrade", "finish", "--timeout", "5s"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(culprit), "{output:?}");
    assert_eq!(feature_version(node), old_feature_version());
}

/// Checks that the etcd API, its ACL category and its setting all name the feature version.
fn assert_etcd_refused(node: &Node) {
    let names_version = |said: String| said.contains("feature version").then_some(()).ok_or(said);
    for method in ["Put", "Range", "LeaseGrant", "Watch"] {
        eventually(method, || {
            names_version(Etcd::of(node).call(method, json!({"key": "key"})).expect_err(method))
        });
    }
    for line in ["ACL SETUSER app +@etcd", "CONFIG SET etcd-history-bytes 1mb", "ETCD.TXN DEL k"] {
        eventually(line, || {
            let reply = node.connect().call(&Vec::from_iter(line.split(' ')));
            names_version(text(&reply.map_err(|lost| lost.to_string())?))
        });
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
    for backend in ["memory", "disk"] {
        let mut cluster = old_cluster(backend).start();
        // One member with the setting holds the version down, whoever is master.
        for (id, version) in [(1, Manual), (2, New), (3, New)] {
            restart_as(&mut cluster, id, version);
        }
        cluster.make_master(2);
        state::fill(cluster.node(3), "snapshot", fillable(backend));
        for (_, client) in &mut cluster.clients() {
            client.ok(&["SAVE"]);
        }
        state::fill(cluster.node(1), "log", fillable(backend));
        let contents = assert_same_state(&mut cluster, &["snapshot", "log"], fillable(backend));
        assert_eq!(feature_version(cluster.node(2)), old_feature_version());

        for id in [2, 3, 1] {
            restart_as(&mut cluster, id, Old);
        }
        assert_eq!(
            assert_same_state(&mut cluster, &["snapshot", "log"], fillable(backend)),
            contents
        );
    }
}

#[test]
fn finish_waits_for_every_member() {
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
    let expected = [NEWEST, NEWEST, old_feature_version()].map(|it| Some(u64::from(it)));
    assert_eq!(supported, expected, "{status}");
    let version = nodes[2]["version"].as_str().expect("a node has a version");
    let released = Old.done(cluster.node(3), &["--version"]);
    assert_eq!(released.split_whitespace().nth(1), Some(version), "{status}");
    assert_finish_refused(cluster.node(1), "n3");
    if old_feature_version() < 3 {
        assert_etcd_refused(cluster.node(1));
    } else {
        Etcd::of(cluster.node(1)).ok("Put", json!({"key": "key"}));
    }

    // A silent member may have gone back to the old release.
    restart_as(&mut cluster, 3, Manual);
    cluster.node_mut(3).terminate();
    cluster.await_company();
    assert_finish_refused(cluster.node(1), "n3");

    start_as(&mut cluster, 3, Manual);
    New.done(cluster.node(2), &["upgrade", "finish"]);
    assert_eq!(feature_version(cluster.node(2)), NEWEST);
    await_feature_version(&cluster, &[1, 3], NEWEST);
    Etcd::of(cluster.node(1)).ok("Put", json!({"key": "key"}));
    cluster.await_agreement();
}

#[test]
fn the_old_release_refuses_an_upgraded_directory_and_leaves_it_unharmed() {
    for backend in ["memory", "disk"] {
        let mut cluster = old_cluster(backend).start();
        state::fill(cluster.node(1), "kept", fillable(backend));
        for id in 1..=3 {
            restart_as(&mut cluster, id, New);
        }
        await_feature_version(&cluster, &[1, 2, 3], NEWEST);
        let contents = assert_same_state(&mut cluster, &["kept"], fillable(backend));
        // Node 2 has the new version only in its log, node 3 also in a snapshot.
        cluster.node(3).connect().ok(&["SAVE"]);
        for id in [2, 3] {
            cluster.node_mut(id).terminate();
            let data = cluster.node(id).data.clone();
            let (before, seen) = (files(&data), cluster.node(id).log_text().len());
            Old.install(cluster.node_mut(id));
            let finished = cluster.node_mut(id).start_and_fail();
            let said = &finished.log[seen..];
            assert!(matches!(finished.code, Some(1 | 3)), "n{id} on {backend}: {said}");
            assert!(said.contains("upgrade") && !said.contains("damaged"), "{said}");
            // Any start is noted in some files. No file may be lost, and no snapshot may change.
            let after = files(&data);
            for (path, bytes) in &before {
                let is_snapshot = path.extension().is_some_and(|extension| extension == "snap");
                let is_kept = after.get(path).is_some_and(|now| !is_snapshot || now == bytes);
                assert!(is_kept || path.starts_with(data.join("engine")), "{}", path.display());
            }
            start_as(&mut cluster, id, New);
            assert_eq!(assert_same_state(&mut cluster, &["kept"], fillable(backend)), contents);
        }
    }
}

#[test]
fn the_old_release_cannot_join_after_the_version_has_risen() {
    let mut cluster = Cluster::builder().nodes(4).founders(3).start();
    Old.install(cluster.node_mut(4));
    cluster.node_mut(4).start();
    cluster.node(4).await_log("upgrade");
    cluster.node_mut(4).kill();
    let membership = cluster.node(1).membership().expect("the node answers");
    assert_eq!(membership["members"].as_array().map(Vec::len), Some(3), "{membership}");

    start_as(&mut cluster, 4, New);
    cluster.await_agreement();
}

#[test]
fn a_full_cluster_is_upgraded_and_then_grants_locks() {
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
        await_refusal(cluster.node(1), "LOCK.ACQUIRE run web PX 60000");
        cluster.await_agreement();
        restart_as(&mut cluster, id, New);
    }
    await_feature_version(&cluster, &[1, 2, 3], NEWEST);
    await_refusal(cluster.node(1), "RPUSH queue job");
    cluster.node(1).connect().ok(&["LOCK.ACQUIRE", "run", "web", "PX", "60000"]);
    cluster.await_agreement();
}
