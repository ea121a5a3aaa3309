//! Several clusters in one store.

use std::fs;

use warlock_support::bucket::Bucket;
use warlock_tests::{Archive, Cluster, Node, eventually};

use super::{keys_with, refusal, state_of, write_dated};

fn restore(node: &mut Node, backup: &str, flags: &[&str]) -> String {
    let restored = node.run_another(&[&["restore", backup], flags].concat());
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    node.start();
    eventually("the new cluster serves", || node.ask("READY"));
    node.membership().unwrap()["cluster_id"].as_str().unwrap().to_owned()
}

#[test]
fn v4_a_successor_and_a_copy_have_folders_of_their_own() {
    let mut cluster = Cluster::builder().nodes(2).founders(0).patient().start();
    let bucket = Bucket::start().unwrap();
    let archive = Archive::in_bucket(&bucket);
    let _archiver = archive.start(cluster.node(1).client, &["--keep", "1s"]);
    archive.await_level(cluster.node(1));
    let early = write_dated(cluster.node(1), "key", "first");
    let first = archive.await_level(cluster.node(1));
    let first_id = archive.listing()["cluster_id"].as_str().unwrap().to_owned();
    cluster.node_mut(1).kill();
    fs::remove_dir_all(&cluster.node(1).data).unwrap();

    // The archiver still runs when another cluster appears at the address.
    assert_eq!(state_of(archive.get(&[])), first);
    let old_objects = keys_with(&bucket, &first_id);
    let successor_id = restore(cluster.node_mut(1), &archive.path("backup"), &[]);
    assert_eq!(cluster.node(1).connect().text(&["GET", "key"]), "first");
    archive.await_level(cluster.node(1));
    write_dated(cluster.node(1), "key", "second");
    let second = archive.await_level(cluster.node(1));
    assert_eq!(state_of(archive.get(&[])), second);
    assert_eq!(state_of(archive.get(&["--at", &early])), first);

    let copy_id = restore(cluster.node_mut(2), &archive.path("backup"), &["--copy"]);
    let _of_copy = archive.start(cluster.node(2).client, &["--keep", "1s"]);
    archive.await_level(cluster.node(2));
    let shared = write_dated(cluster.node(2), "key", "of the copy");
    let copy = archive.await_level(cluster.node(2));
    write_dated(cluster.node(1), "key", "third");
    let failure = eventually("both cover the time", || match archive.get(&["--at", &shared]) {
        Err((1, failure)) if failure["code"] == "several-clusters" => Ok(failure),
        other => Err(format!("{other:?}")),
    });
    let message = failure["message"].as_str().unwrap();
    assert!(message.contains(&successor_id) && message.contains(&copy_id), "{message}");
    assert_eq!(refusal(archive.get(&[])), (1, "several-clusters".to_owned()));
    assert_eq!(state_of(archive.get(&["--cluster", &copy_id[..8]])), copy);
    assert_eq!(state_of(archive.get(&["--at", &early])), first);
    assert_eq!(keys_with(&bucket, &first_id), old_objects);
}
