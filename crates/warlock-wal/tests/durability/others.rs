//! Files that somebody put into a data directory: older ones, or those of another directory.

use std::io::IoSlice;

use warlock_paxos::{Incarnation, NodeId, Span};
use warlock_wal::{
    ClusterId, ClusterKey, Disk, DiskFile, FaultyDisk, Identity, Lineage, Note, Secret, Snapshots,
    Wal, WalOptions,
};

use crate::model::{OPTIONS, accept, promise, write_snapshot};

/// A directory of a node in the cluster with this id.
fn directory(id: u128) -> FaultyDisk {
    let disk = FaultyDisk::new(1);
    let (incarnation, seed) = (Incarnation::new(id), Secret::new([9; 32]));
    let node = NodeId::new(1);
    let mut identity = Identity::create(disk.clone(), "c", node, incarnation, seed).unwrap();
    let key = ClusterKey { id: ClusterId::new(id), secret: Secret::new([5; 32]) };
    identity.record_admission(node, key, Lineage::NONE).unwrap();
    disk
}

/// Starts a node that accepts something; says whether it had lost promises, and why.
fn run(disk: &FaultyDisk, number: u64, salt: u64) -> (bool, Vec<Note>) {
    let mut identity = Identity::load(disk.clone()).unwrap().unwrap();
    let may_create = identity.starts().count() == 0;
    let (mut wal, recovered) =
        Wal::open(disk.clone(), WalOptions { may_create, salt, ..OPTIONS }).unwrap();
    identity.record_boot(number, Span::from_millis(500)).unwrap();
    wal.append(&promise(number));
    wal.append(&accept(number, number, 100));
    wal.close().unwrap();
    (recovered.state_lost, recovered.notes)
}

/// Puts the files whose names begin so in the place of those that are there.
fn put(from: &FaultyDisk, to: &FaultyDisk, beginnings: &[&str]) {
    let chosen = |disk: &FaultyDisk| {
        let mut names = disk.list().unwrap();
        names.retain(|name| beginnings.iter().any(|it| name.starts_with(it)));
        names
    };
    chosen(to).iter().for_each(|name| to.remove(name).unwrap());
    for name in chosen(from) {
        let file = to.create(&name).unwrap();
        file.write_at(&mut [IoSlice::new(&from.content(&name).unwrap())], 0).unwrap();
        file.sync_data().unwrap();
    }
    to.sync_directory().unwrap();
}

#[test]
fn the_log_of_an_earlier_start_is_not_taken_for_the_newest() {
    let disk = directory(5);
    for number in 1..=3 {
        assert_eq!(run(&disk, number, 7), (false, Vec::new()));
        let copy = FaultyDisk::from_image(&disk.image(), 1);
        run(&disk, number + 10, 7);
        let later = FaultyDisk::from_image(&disk.image(), 1);
        put(&copy, &later, &["wal-", "log-end"]);
        let (state_lost, notes) = run(&later, 30, 7);
        assert!(state_lost && notes.contains(&Note::OtherLog), "{notes:?}");
        put(&copy, &disk, &[""]);
    }
}

#[test]
fn the_log_of_another_directory_is_not_taken_for_that_of_this_one() {
    for beginnings in [&["wal-", "log-end"][..], &["wal-"]] {
        let (disk, other) = (directory(5), directory(6));
        run(&disk, 1, 7);
        run(&other, 2, 8);
        put(&other, &disk, beginnings);
        let (mut wal, recovered) =
            Wal::open(disk, WalOptions { may_create: false, salt: 7, ..OPTIONS }).unwrap();
        assert!(recovered.state_lost && recovered.pvalues.is_empty(), "{:?}", recovered.notes);
        wal.append(&promise(1));
        wal.sync().unwrap();
    }
}

#[test]
fn a_snapshot_of_another_cluster_does_not_count() {
    let (disk, other) = (directory(5), directory(6));
    write_snapshot(&disk, 5, 3).unwrap();
    write_snapshot(&other, 9, 3).unwrap();
    let newest = |disk: &FaultyDisk| Snapshots::new(disk.clone()).newest().unwrap();
    let own = newest(&disk).snapshot;
    assert!(own.is_some() && newest(&other).snapshot.is_some());
    let file = "snapshot-0000000000000009.snap";
    put(&other, &disk, &[file]);
    let newest = newest(&disk);
    assert_eq!((newest.snapshot, newest.damaged), (own, vec![file.to_owned()]));
}
