//! A node that refuses to start changes nothing: it will refuse the next time too.

use std::collections::BTreeMap;

use warlock_node::{Recovery, RecoveryOptions};
use warlock_paxos::{Membership, NodeId, Record, View};
use warlock_wal::{Disk, FaultyDisk, Outcome};

use crate::rig::options;

/// The directory of a node that ran in a cluster of so many, and what a process left unfinished.
fn used(voters: u16) -> FaultyDisk {
    let disk = FaultyDisk::new(1);
    let mut recovery = Recovery::run(disk.clone(), &options(7)).expect("the disk is new");
    let membership = Membership::new(View::new(2), (1..=voters).map(NodeId::new));
    recovery.wal.append(&Record::InForce(membership.record().clone()));
    recovery.wal.sync().expect("the disk works");
    drop(recovery);
    disk.create("snapshot-0000000000000009.snap.tmp").expect("the disk works");
    disk.sync_directory().expect("the disk works");
    disk.restart(Outcome::Kept)
}

fn contents(disk: &FaultyDisk) -> BTreeMap<String, Option<Vec<u8>>> {
    let names = disk.list().expect("the disk works").into_iter();
    names.map(|name| (name.clone(), disk.content(&name))).collect()
}

fn refuses(disk: &FaultyDisk, options: &RecoveryOptions<'_>, reason: &str) {
    let before = contents(disk);
    for start in 1..=3 {
        let refusal = Recovery::run(disk.clone(), options).err().map(|error| error.to_string());
        let refusal = refusal.unwrap_or_else(|| panic!("start {start} is not refused: {reason}"));
        assert!(refusal.contains(reason), "start {start}: {refusal}");
        assert!(contents(disk) == before, "start {start} changed the directory: {reason}");
    }
}

fn newest_segment(disk: &FaultyDisk) -> String {
    let mut names = disk.list().expect("the disk works").into_iter();
    names.rfind(|name| name.starts_with("wal-")).expect("a log")
}

#[test]
fn settings_of_another_node_or_cluster_change_nothing() {
    let disk = used(3);
    refuses(&disk, &RecoveryOptions { cluster: "other", ..options(7) }, "belongs to cluster");
    refuses(&disk, &RecoveryOptions { node: NodeId::new(9), ..options(7) }, "belongs to node");
    assert!(Recovery::run(disk, &options(7)).is_ok(), "and the right ones work");
}

#[test]
fn files_that_a_node_cannot_do_without_stay_lost() {
    for (file, reason) in [("identity", "the identity"), ("membership", "the membership")] {
        let disk = used(3);
        disk.zero(file, 0, disk.content(file).expect("a file").len() as u64);
        refuses(&disk, &options(7), reason);
        disk.remove(file).expect("the disk works");
        refuses(&disk, &options(7), reason);
    }
}

#[test]
fn a_lone_node_that_lost_the_end_of_its_log_does_not_start() {
    let disk = used(1);
    disk.cut(&newest_segment(&disk), 0);
    refuses(&disk, &options(7), "no other node has it");
    let disk = used(1);
    disk.remove(&newest_segment(&disk)).expect("the disk works");
    refuses(&disk, &options(7), "no other node has it");
}

#[test]
fn what_was_lost_before_there_was_a_cluster_is_for_nobody_to_tell() {
    let disk = FaultyDisk::new(1);
    drop(Recovery::run(disk.clone(), &options(7)).expect("it is new"));
    disk.remove(&newest_segment(&disk)).expect("the disk works");
    for _ in 0..2 {
        let recovery = Recovery::run(disk.clone(), &options(7)).expect("it belongs to nobody");
        assert!(!recovery.roles.acceptor.state_lost && !recovery.roles.leader.state_lost);
    }
}

#[test]
fn a_member_that_lost_the_end_of_its_log_starts_and_knows_it_each_time() {
    let disk = used(3);
    disk.remove(&newest_segment(&disk)).expect("the disk works");
    for _ in 0..3 {
        let recovery = Recovery::run(disk.clone(), &options(7)).expect("others can tell");
        assert!(recovery.roles.acceptor.state_lost && recovery.roles.leader.state_lost);
    }
}
