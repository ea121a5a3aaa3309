//! The path of the data directory comes to name another directory while the node runs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Node, Traffic, done, eventually, run_ok};

/// A single node that has a lock in a snapshot or its engine.
fn holding_a_lock(backend: &str) -> Cluster {
    let cluster = Cluster::builder()
        .founders(0)
        .set("backend.kind", &format!("{backend:?}"))
        .set("backend.cache_max", "4194304")
        .set("wal.segment_bytes", "1048576")
        .set("wal.snapshot_after_bytes", "1048576")
        .start();
    cluster.node(1).connect().ok(&["SET", "lock", "first"]);
    done(cluster.node(1), &["snapshot"]);
    cluster
}

/// Restarts the node without its data, so that it bootstraps again and grants the lock again.
fn start_without_data(cluster: &mut Cluster, volume: &Path) {
    let node = cluster.node_mut(1);
    node.terminate();
    fs::rename(&node.data, volume).expect("the directory is there");
    node.start();
    cluster.await_ready();
    assert_eq!(cluster.node(1).connect().text(&["SET", "lock", "second", "NX"]), "OK");
}

fn await_holder(node: &Node, holder: &str) {
    eventually("the node serves the directory that its path names", || {
        let mut client = node.try_connect().map_err(|error| error.to_string())?;
        let found = warlock_tests::text(&client.fate(&["GET", "lock"]).done()?);
        (found == holder).then_some(()).ok_or(found)
    });
}

fn exchange(one: &Path, other: &Path) {
    renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE).expect("both exist");
}

#[test]
fn a_busy_node_of_any_backend_moves_to_the_directory_that_takes_the_name() {
    needs!("redis-server");
    for backend in ["memory", "ordered", "disk", "redis"] {
        let mut cluster = holding_a_lock(backend);
        let volume = cluster.directory().join("volume");
        start_without_data(&mut cluster, &volume);
        let node = cluster.node(1);
        let traffic = Traffic::start(2, &[node.client]);
        traffic.await_acknowledged(50);
        exchange(&volume, &node.data);
        await_holder(node, "first");
        drop(traffic.stop());
        exchange(&volume, &node.data);
        await_holder(node, "second");
        let log = node.log_text();
        assert_eq!(log.matches("now names another directory").count(), 2, "{backend}: {log}");
        assert!(!log.contains("damaged"), "{backend}: {log}");
    }
}

#[test]
fn an_idle_node_follows_a_mount_and_an_unmount() {
    needs!(Root, "unshare", "nsenter");
    let mut cluster = holding_a_lock("disk");
    let volume = cluster.directory().join("volume");
    // The mount ends with the process.
    cluster.node_mut(1).wrap(["unshare", "--mount"].map(str::to_owned).into());
    start_without_data(&mut cluster, &volume);
    let node = cluster.node(1);
    let target = format!("--target={}", node.process_id());
    let [volume, data] = [&volume, &node.data].map(|path| path.to_str().unwrap());
    run_ok("nsenter", &[&target, "--mount", "mount", "--bind", volume, data]);
    await_holder(node, "first");
    run_ok("nsenter", &[&target, "--mount", "umount", "--lazy", data]);
    await_holder(node, "second");
}

#[test]
fn a_node_that_waits_for_its_cluster_follows_a_link() {
    let mut cluster = Cluster::start();
    cluster.node(2).connect().ok(&["SET", "lock", "first"]);
    let [volume, bare, link] = ["volume", "bare", "link"].map(|it| cluster.directory().join(it));
    (1..=3).for_each(|id| cluster.node_mut(id).kill());
    let node = cluster.node_mut(1);
    fs::rename(&node.data, &volume).unwrap();
    fs::create_dir(&bare).unwrap();
    symlink(&bare, &node.data).unwrap();
    node.start();
    eventually("it has used the bare directory", || {
        fs::metadata(bare.join("log-end")).map_err(|error| error.to_string())
    });
    symlink(&volume, &link).unwrap();
    fs::rename(link, &node.data).unwrap();
    node.await_log("now names another directory");
    (2..=3).for_each(|id| cluster.node_mut(id).start());
    await_holder(cluster.node(1), "first");
}

#[test]
fn a_node_whose_engine_is_replaced_verifies_the_new_one() {
    let mut cluster = holding_a_lock("disk");
    let node = cluster.node_mut(1);
    let (engine, copy) = (node.data.join("engine"), node.data.with_file_name("copy"));
    node.pause();
    run_ok("cp", &["--archive", engine.to_str().unwrap(), copy.to_str().unwrap()]);
    exchange(&engine, &copy);
    node.resume();
    node.await_log(&format!("{}: its path now names another directory", engine.display()));
    node.await_log("no file of the engine has a wrong checksum");
    await_holder(node, "first");
}

#[test]
fn a_node_whose_path_names_nothing_exits_and_bootstraps_no_cluster() {
    let mut cluster = holding_a_lock("memory");
    let node = cluster.node_mut(1);
    fs::rename(&node.data, node.data.with_file_name("moved")).unwrap();
    let finished = node.finish();
    assert_eq!((finished.code, node.data.exists()), (Some(1), false), "{}", finished.log);
    assert!(finished.log.contains("it was moved, removed or hidden"), "{}", finished.log);
}
