//! Disks that are full, read-only, taken, or somebody else's.

use std::fs;
use std::io::IoSlice;
use std::process::Command;
use std::time::Duration;

use rustix::fs::{IFlags, ioctl_getflags};
use warlock_resp::Value;
use warlock_support::{Root, needs};
use warlock_tests::{
    Cluster, Disk, Fate, HeldThread, Traffic, Volume, done, eventually, operate, within,
};
use warlock_wal::{Disk as _, DiskFile, FsDisk};

const MIB: u64 = 1024 * 1024;

/// Enough for three nodes that hold little.
const DISK_BYTES: u64 = 256 * MIB;

/// Length of log files of which two, which a node sets aside, have room for all that can come
/// before clients are told that a disk is full.
const SEGMENT_BYTES: u64 = 8 * MIB;

#[test]
fn one_full_disk_stops_nobody() {
    needs!(Root, "mkfs.ext4");
    let disk = Disk::new(DISK_BYTES);
    let mut cluster = Cluster::builder()
        .data(1, disk.path().join("data"))
        .set("wal.segment_bytes", &MIB.to_string())
        .start();
    await_disk(&cluster, false);
    disk.fill();
    let traffic = Traffic::start(4, &cluster.addresses());
    // More than what it has set aside: it waits, and the others go on without it.
    overwrite(&cluster, 2, 24);
    cluster.node(1).await_log("the disk is full, so the log is paused");
    traffic.await_acknowledged(200);
    disk.empty();
    await_disk(&cluster, false);
    cluster.node(1).await_log("the log has resumed");
    assert!(cluster.node_mut(1).is_live(), "{}", cluster.node(1).log_text());
    let ledger = traffic.stop();
    ledger.check(&mut cluster.clients());
    cluster.await_agreement();
}

#[test]
fn full_disks_refuse_writes_and_serve_the_rest() {
    needs!(Root, "mkfs.ext4");
    let disk = Disk::new(DISK_BYTES);
    let mut builder = Cluster::builder().set("wal.segment_bytes", &SEGMENT_BYTES.to_string());
    for node in 1..=3 {
        builder = builder.data(node, disk.path().join(format!("n{node}")));
    }
    let mut cluster = builder.start();
    await_disk(&cluster, false);
    let mut client = cluster.node(2).connect();
    client.text(&["SET", "kept", "before"]);
    client.text(&["SET", "deleted", "before"]);
    disk.fill();
    let large = "x".repeat(64 * 1024);
    eventually("writes are refused", || match client.fate(&["SET", "large", &large]) {
        Fate::NotExecuted(text) if text.starts_with("OOM disk full on n") => Ok(()),
        other @ (Fate::Done(_) | Fate::NotExecuted(_) | Fate::Unknown(_)) => {
            Err(format!("{other:?}"))
        }
    });
    assert_eq!(client.text(&["GET", "kept"]), "before");
    assert_eq!(client.ok(&["DEL", "deleted"]), Value::Integer(1));
    for node in 1..=3 {
        assert!(cluster.node_mut(node).is_live(), "{}", cluster.node(node).log_text());
    }
    disk.empty();
    eventually("writes are taken again", || client.fate(&["SET", "large", &large]).done());
}

/// Each node has a disk that its own data fills, and the space of a snapshot or two decides.
#[test]
fn deletes_make_room_on_full_disks_of_all_nodes() {
    needs!(Root);
    let disks: Vec<Volume> = (0..3).map(|_| Volume::new(60 * MIB)).collect();
    let mut builder = Cluster::builder()
        .set("wal.segment_bytes", &MIB.to_string())
        .set("wal.snapshot_after_bytes", &(4 * MIB).to_string());
    for (node, disk) in (1..).zip(&disks) {
        builder = builder.data(node, disk.path().join("data"));
    }
    let mut cluster = builder.start();
    let mut client = cluster.node(1).connect();
    let large = "x".repeat(10_000);
    let mut keys = 0;
    let refused = loop {
        match client.fate(&["SET", &format!("key{keys}"), &large]) {
            Fate::Done(_) => keys += 1,
            Fate::NotExecuted(text) => break text,
            Fate::Unknown(text) => panic!("{text}"),
        }
    };
    assert!(refused.starts_with("OOM disk full on n"), "{refused}");
    // What goes into the log for them is as long as what would be written.
    for key in 0..keys {
        let key = format!("key{key}");
        eventually("a key is deleted", || client.fate(&["DEL", &key, &large]).done());
    }
    eventually("writes are taken again", || client.fate(&["SET", "key", &large]).done());
    for node in 1..=3 {
        assert!(cluster.node_mut(node).is_live(), "{}", cluster.node(node).log_text());
    }
}

/// Btrfs keeps checksums only for files with copy-on-write.
#[test]
fn a_btrfs_with_two_copies_keeps_its_checksums_and_serves_when_it_is_full() {
    needs!(Root, "mkfs.btrfs");
    let disk = Disk::formatted("mkfs.btrfs --data dup", 1200 * MIB);
    let builder = Cluster::builder().nodes(1).set("wal.segment_bytes", &(8 * MIB).to_string());
    let cluster = builder.data(1, disk.path().join("data")).start();
    for file in fs::read_dir(&cluster.node(1).data).unwrap() {
        let flags = ioctl_getflags(fs::File::open(file.unwrap().path()).unwrap()).unwrap();
        assert!(!flags.contains(IFlags::NOCOW));
    }
    let mut client = cluster.node(1).connect();
    (0..100).for_each(|key| _ = client.ok(&["SET", &format!("job{key}"), "waiting"]));
    disk.fill();
    (0..100).for_each(|key| _ = client.ok(&["DEL", &format!("job{key}")]));
}

/// With copy-on-write, overwriting the log would need space.
#[test]
fn deletes_go_on_while_another_program_keeps_a_btrfs_full() {
    needs!(Root, "mkfs.btrfs");
    let disk = Disk::formatted("mkfs.btrfs", 400 * MIB);
    let builder = Cluster::builder().nodes(1).set("wal.segment_bytes", &(8 * MIB).to_string());
    let cluster = builder.data(1, disk.path().join("data")).start();
    let mut client = cluster.node(1).connect();
    (0..400).for_each(|key| _ = client.ok(&["SET", &format!("job{key}"), "waiting"]));
    for key in 0..400 {
        if key % 20 == 0 {
            disk.fill();
        }
        assert_eq!(client.ok(&["DEL", &format!("job{key}")]), Value::Integer(1));
    }
}

/// Waits until every node says of n1 whether its disk is full.
fn await_disk(cluster: &Cluster, is_full: bool) {
    for node in &cluster.nodes {
        eventually("the disk of n1 is judged", || {
            let status = node.status()?;
            let said = status["nodes"][0]["disk_full"].as_bool().unwrap_or(false);
            if said == is_full { Ok(()) } else { Err(status.to_string()) }
        });
    }
}

/// Writes so many MiB by way of a node, to a few keys.
fn overwrite(cluster: &Cluster, node: u16, mib: u64) {
    let large = "x".repeat(64 * 1024);
    let mut client = cluster.node(node).connect();
    for number in 0..mib * 16 {
        let key = format!("large {}", number % 3);
        eventually("a large value is taken", || client.fate(&["SET", &key, &large]).done());
    }
}

/// Ports that nobody of the cluster has, so that only the data directory is in common.
const ELSEWHERE: [&str; 6] = [
    "--client.listen",
    "127.0.0.1:6990",
    "--peer.listen",
    "127.0.0.1:6991",
    "--http.listen",
    "127.0.0.1:6992",
];

#[test]
fn a_node_whose_disk_is_full_at_start_says_so() {
    needs!(Root);
    let volume = Volume::new(64 * 1024);
    let mut cluster = Cluster::builder().data(1, volume.path().join("data")).prepare();
    let finished = cluster.node_mut(1).start_and_fail();
    assert_eq!(finished.code, Some(1), "{}", finished.log);
    assert!(finished.log.contains("No space left on device"), "{}", finished.log);
    let directory = volume.path().display().to_string();
    assert!(finished.log.contains(&directory), "it names the place: {}", finished.log);
}

#[test]
fn a_data_directory_that_cannot_be_written_is_named() {
    needs!(Root);
    let volume = Volume::new(MIB);
    volume.make_read_only();
    let mut cluster = Cluster::builder().data(1, volume.path().join("data")).prepare();
    let finished = cluster.node_mut(1).start_and_fail();
    assert_eq!(finished.code, Some(1), "{}", finished.log);
    assert!(finished.log.contains("Read-only file system"), "{}", finished.log);
    let directory = volume.path().display().to_string();
    assert!(finished.log.contains(&directory), "it names the place: {}", finished.log);
}

#[test]
fn a_file_in_place_of_the_data_directory_is_named() {
    let mut cluster = Cluster::builder().prepare();
    let node = cluster.node_mut(1);
    fs::write(&node.data, "not a directory").unwrap();
    let finished = node.start_and_fail();
    assert_eq!(finished.code, Some(1), "{}", finished.log);
    assert!(finished.log.contains(&node.data.display().to_string()), "{}", finished.log);
    assert!(finished.log.contains("it is a file: name a directory"), "{}", finished.log);
    assert_eq!(fs::read_to_string(&node.data).unwrap(), "not a directory");
}

#[test]
fn a_second_process_on_a_data_directory_is_refused() {
    let mut cluster = Cluster::start();
    let node = cluster.node(1);
    let finished = node.run_another(&ELSEWHERE);
    assert_eq!(finished.code, Some(1), "{}", finished.log);
    assert!(finished.log.contains(&node.data.display().to_string()), "{}", finished.log);
    assert!(finished.log.contains("in use by another process"), "{}", finished.log);
    // The first one did not notice.
    cluster.await_ready();
    assert_eq!(cluster.node(1).connect().text(&["SET", "k", "v"]), "OK");
}

#[test]
fn a_data_directory_of_another_node_or_cluster_is_refused() {
    let mut cluster = Cluster::start();
    for (flags, word) in [(["--node_id", "2"], "n1"), (["--cluster.name", "other"], "other")] {
        cluster.node_mut(1).kill();
        let node = cluster.node(1);
        let finished = node.run_another(&[flags.as_slice(), &ELSEWHERE].concat());
        assert_eq!(finished.code, Some(1), "{}", finished.log);
        let data = node.data.display().to_string();
        for expected in [data.as_str(), word] {
            assert!(finished.log.contains(expected), "{expected} in {}", finished.log);
        }
        cluster.node_mut(1).start();
        cluster.await_ready();
    }
}

#[test]
fn a_node_that_lost_its_disk_is_not_taken_for_the_old_one() {
    let mut cluster = Cluster::start();
    let traffic = Traffic::start(2, &cluster.addresses());
    traffic.await_acknowledged(200);
    let ledger = traffic.stop();
    let follower = cluster.follower();
    cluster.node_mut(follower).kill();
    fs::remove_dir_all(&cluster.node(follower).data).unwrap();
    // Its promises are gone with its disk, so it must not vote: with one more node down, the last
    // one and it are no quorum.
    let refused = cluster.node_mut(follower).start_and_fail();
    assert!(refused.log.contains("belongs to a cluster already"), "{}", refused.log);
    let others = cluster.others(follower);
    let mut client = cluster.node(others[0]).connect();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    cluster.node_mut(others[1]).kill();
    eventually("the rest is no quorum", || match client.call(&["SET", "k", "w"]) {
        Ok(Value::Error(text)) if text.starts_with("CLUSTERDOWN ") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    cluster.node_mut(others[1]).start();
    eventually("the old members serve again", || client.fate(&["SET", "k", "x"]).done());
    let mut clients: Vec<_> = others.iter().map(|id| (*id, cluster.node(*id).connect())).collect();
    ledger.check(&mut clients);
}

#[test]
fn a_node_whose_files_were_removed_confirms_nothing() {
    let mut cluster = Cluster::start();
    let left = cluster.master();
    let mut client = cluster.node(left).connect();
    assert_eq!(client.text(&["SET", "before", "v"]), "OK");
    for other in cluster.others(left) {
        fs::remove_dir_all(&cluster.node(other).data).unwrap();
    }
    let fate = client.fate(&["SET", "lock", "a", "NX"]);
    assert!(!matches!(fate, Fate::Done(_)), "two of three disks are gone: {fate:?}");
    for other in cluster.others(left) {
        let finished = cluster.node_mut(other).finish();
        assert_eq!(finished.code, Some(1), "{}", finished.log);
        assert!(finished.log.contains("somebody has removed the file"), "{}", finished.log);
    }
}

#[test]
fn every_node_says_that_a_directory_set_back_is_refused() {
    let mut cluster = Cluster::start();
    let follower = cluster.follower();
    let asked = cluster.others(follower)[0];
    cluster.node_mut(follower).terminate();
    let data = cluster.node(follower).data.clone();
    let backup = data.with_extension("backup");
    let copied = Command::new("cp").arg("-r").arg(&data).arg(&backup).status().unwrap();
    assert!(copied.success());
    cluster.node_mut(follower).start();
    cluster.await_ready();
    cluster.await_company();
    cluster.node_mut(follower).terminate();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    cluster.node_mut(follower).start();
    eventually("the others say why it is down", || {
        let text = done(cluster.node(asked), &["status"]);
        let reason = "it is not let in: its data directory is an older copy";
        if text.contains(reason) { Ok(()) } else { Err(text) }
    });
    eventually("it says so itself", || {
        let said = operate(cluster.node(follower), &["status"]);
        let text = String::from_utf8_lossy(&said.stdout).into_owned();
        let reason = "not ready: this data directory is an older copy";
        if text.contains(reason) { Ok(()) } else { Err(text) }
    });
}

#[test]
fn files_that_were_removed_make_room_on_a_full_disk() {
    needs!(Root);
    const LARGE: u64 = 20 * MIB;
    let volume = Volume::new(24 * MIB);
    let disk = FsDisk::open(&volume.path().join("data")).unwrap().freeing_slowly();
    // Their space is given back a little at a time, and nobody asks for that here.
    disk.create("first").unwrap().allocate(LARGE, false).unwrap();
    disk.remove("first").unwrap();
    disk.create("reserved").unwrap().allocate(LARGE, false).unwrap();
    disk.remove("reserved").unwrap();
    let written = disk.create("written").unwrap();
    let bytes = vec![1; usize::try_from(LARGE).unwrap()];
    written.write_at(&mut [IoSlice::new(&bytes)], 0).unwrap();
    assert_eq!(written.length().unwrap(), LARGE);
}

/// A node in good order needs no reads, so its disk could fail unnoticed until the next start.
#[test]
fn a_disk_that_answers_no_reads_is_named() {
    needs!(Root, "python3");
    let cluster = Cluster::start();
    // What reads for others hangs, as behind a disk that does not answer.
    let held = HeldThread::hold(cluster.node(2).thread("transfers"));
    let is_named = |is: bool| {
        let status = cluster.node(1).status()?.to_string();
        let found = status.contains("its disk does not answer reads");
        if found == is { Ok(()) } else { Err(status) }
    };
    within(Duration::from_secs(60), "the disk is named", || is_named(true));
    drop(held);
    eventually("it is well again", || is_named(false));
}
