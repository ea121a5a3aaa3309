//! `warlock-admin import` of a backup.

use std::fs::File;
use std::process::Command;

use serde_json::Value as Json;
use warlock_tests::{Archive, Node, Traffic, admin, done, operate, refused};

use super::{single_node, write_dated};

/// The exit status and the summary of an import.
fn import(node: &Node, arguments: &[&str]) -> (Option<i32>, Json) {
    let output = operate(node, &[&["--json", "import"], arguments].concat());
    (
        output.status.code(),
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}")),
    )
}

#[test]
fn a_deleted_prefix_comes_back_while_the_cluster_serves() {
    let (cluster, archive) = (single_node(&[]), Archive::in_folder());
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    let _archiver = archive.start(node.client, &[]);
    archive.await_level(node);
    client.ok(&["MSET", "shop:name", "old", "shop:price", "old", "other", "old"]);
    client.ok(&["RPUSH", "shop:orders", "one", "two"]);
    client.ok(&["EXPIRE", "shop:orders", "100000"]);
    let before = write_dated(node, "shop:same", "old");
    client.ok(&["DEL", "shop:name", "shop:orders", "other"]);
    client.ok(&["SET", "shop:price", "new"]);
    archive.await_level(node);

    let traffic = Traffic::patient(1, &[node.client]);
    archive.get(&["--at", &before]).unwrap();
    let file = archive.path("backup");
    assert!(refused(node, &["import", &file]).contains("--match"), "the advice names the flag");
    let (status, summary) = import(node, &[&file, "--match", "shop:*"]);
    assert_eq!(
        (status, &summary["copied"], &summary["existing"]["count"]),
        (Some(9), &2.into(), &1.into())
    );
    assert_eq!(client.text(&["GET", "shop:price"]), "new");
    assert_eq!(client.text(&["LINDEX", "shop:orders", "1"]), "two");
    assert!(client.text(&["TTL", "shop:orders"]).parse::<u32>().unwrap() > 90_000);
    assert_eq!(client.text(&["EXISTS", "other"]), "0");

    // A script that runs twice must not revive what was deleted on purpose meanwhile.
    client.ok(&["DEL", "shop:orders"]);
    assert!(refused(node, &["import", &file, "--match", "shop:*"]).contains("--again"));
    let (status, _) = import(node, &[&file, "--match", "shop:p*", "--prefix", "old:"]);
    assert_eq!((status, client.text(&["GET", "old:shop:price"])), (Some(0), "old".to_owned()));
    assert_eq!(client.text(&["EXISTS", "shop:orders"]), "0");
    traffic.stop().expect_all_acknowledged();
    for flags in [&["--prefix", "old:"][..], &["--match", "*", "--replace"]] {
        assert_eq!(operate(node, &[&["import", &file], flags].concat()).status.code(), Some(2));
    }
    assert!(refused(node, &["import", &archive.path("key"), "--match", "*"]).contains("no backup"));
}

#[test]
fn a_whole_backup_fills_an_empty_cluster_and_names_what_only_a_restore_brings() {
    let cluster = single_node(&[]);
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    let file = cluster.directory().join("backup").display().to_string();
    client.ok(&["MSET", "one", "1", "two", "2"]);
    done(node, &["backup", &file]);
    client.ok(&["FLUSHALL"]);
    let mut piped = Command::new(admin());
    piped
        .args(["--addr", &node.client.to_string(), "import", "-"])
        .stdin(File::open(&file).unwrap());
    assert!(piped.output().unwrap().status.success());
    assert_eq!(client.text(&["GET", "two"]), "2");

    client.ok(&["ETCD.TXN", "PUT", "key", "1"]);
    done(node, &["backup", &file, "--overwrite"]);
    let (status, summary) = import(node, &[&file, "--replace"]);
    assert!(
        status == Some(9) && summary["warnings"].to_string().contains("1 etcd key"),
        "{summary}"
    );
}
