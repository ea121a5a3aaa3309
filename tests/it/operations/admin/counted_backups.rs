//! Which copies of a snapshot count for the alert `WarlockNoRecentBackup`.

use std::fs;

use warlock_tests::{Cluster, Node, done, eventually, operate, refused};

const CONFIRM: [&str; 4] = ["exec", "WARLOCK", "BACKUP", "CONFIRM"];

/// The date of the last backup that counts.
fn last_backup(node: &Node) -> Option<f64> {
    assert!(node.metric("warlock_keys").is_ok(), "the node serves no metrics");
    node.metric("warlock_last_backup_timestamp_seconds").ok()
}

#[test]
fn only_a_backup_that_is_stored_counts() {
    let cluster = Cluster::builder().nodes(1).start();
    let node = cluster.node(1);
    let path = |name: &str| cluster.directory().join(name).display().to_string();
    node.connect().ok(&["SET", "k", "v"]);
    assert!(refused(node, &CONFIRM).contains("no-backup-sent"));
    for (arguments, status) in [
        (["backup", "/dev/full"], 1),
        (["export", "/dev/full"], 1),
        (["export", &path("export.rdb")], 0),
        (["backup", "/dev/null"], 0),
    ] {
        let output = operate(node, &arguments);
        assert_eq!(output.status.code(), Some(status), "{arguments:?}: {output:?}");
        assert_eq!(last_backup(node), None, "{arguments:?}");
    }

    let mut last = None;
    fs::create_dir(path("series")).unwrap();
    for target in [&path("backup"), &path("series"), "-"] {
        let output = operate(node, &["backup", target]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !said.contains("warning"), "{target}: {said}");
        assert!(last_backup(node) > last, "{target}");
        last = last_backup(node);
    }
    done(node, &CONFIRM);
    assert_eq!(last_backup(node), last, "a second confirmation makes it no younger");
}

#[test]
fn a_backup_without_a_master_does_not_count() {
    let mut cluster = Cluster::start();
    [2, 3].into_iter().for_each(|id| cluster.node_mut(id).kill());
    let (node, file) = (cluster.node(1), cluster.directory().join("backup"));
    eventually("the master is lost", || node.known_master().err().ok_or_else(String::new));
    let output = operate(node, &["backup", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    assert!(file.with_extension("unconfirmed").exists());
    assert_eq!(last_backup(node), None);
}
