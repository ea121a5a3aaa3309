//! Recovery gives back what clients were told, and knows whose disk it is.

use std::io::IoSlice;

use warlock_node::{Recovery, RecoveryOptions, incarnation_of};
use warlock_paxos::{NodeId, Slot, Span};
use warlock_wal::{Disk, DiskFile, FaultyDisk, Outcome, SnapshotMeta, Snapshots};

use crate::rig::{Rig, options, seed};

const NEVER: u64 = u64::MAX;

#[test]
fn acknowledged_writes_survive_the_loss_of_power() {
    for outcome in Outcome::ALL {
        let mut rig = Rig::start(FaultyDisk::new(1), 7, NEVER);
        rig.expect("SET k v\r\nINCR n\r\nGET k\r\nINCR n\r\n", "+OK\r\n:1\r\n$1\r\nv\r\n:2\r\n");
        let disk = rig.disk.restart(outcome);
        let mut rig = Rig::start(disk, 8, NEVER);
        assert_eq!(rig.incarnation, incarnation_of(&seed(7)), "the directory is the same (P7)");
        rig.expect("GET k\r\nINCR n\r\n", "$1\r\nv\r\n:3\r\n");
    }
}

#[test]
fn a_snapshot_takes_the_place_of_the_log() {
    let mut rig = Rig::start(FaultyDisk::new(2), 7, 1);
    for number in 0..50 {
        rig.expect(&format!("SET key{number} {number}\r\n"), "+OK\r\n");
    }
    rig.tick();
    assert_eq!(rig.snapshots, 1);
    rig.expect("SET last 1\r\n", "+OK\r\n");
    let disk = rig.disk.restart(Outcome::Lost);
    let mut rig = Rig::start(disk, 8, NEVER);
    rig.expect("DBSIZE\r\nGET key49\r\nGET last\r\n", ":51\r\n$2\r\n49\r\n$1\r\n1\r\n");
}

#[test]
fn a_directory_of_another_node_or_cluster_is_refused() {
    let disk = FaultyDisk::new(3);
    let own = RecoveryOptions { cluster: "blue", ..options(7) };
    assert!(Recovery::run(disk.clone(), &own).is_ok());
    for other in [
        RecoveryOptions { cluster: "green", ..own.clone() },
        RecoveryOptions { node: NodeId::new(2), ..own.clone() },
    ] {
        assert!(Recovery::run(disk.clone(), &other).is_err(), "{other:?}");
    }
    assert!(Recovery::run(disk, &own).is_ok());
}

fn recover(disk: &FaultyDisk) -> Recovery<FaultyDisk> {
    Recovery::run(disk.clone(), &options(7)).expect("damage to a snapshot stops no node")
}

/// A node that took two snapshots and wrote on; the slots that they cover.
fn with_two_snapshots() -> (FaultyDisk, Slot, Slot) {
    let mut rig = Rig::start(FaultyDisk::new(4), 7, 1);
    for round in 0..2 {
        for number in 0..20 {
            rig.expect(&format!("SET key{number} {round}\r\n"), "+OK\r\n");
        }
        rig.tick();
    }
    assert_eq!(rig.snapshots, 2);
    rig.expect("SET last 1\r\n", "+OK\r\n");
    let disk = rig.disk.restart(Outcome::Kept);
    let slots = Snapshots::new(disk.clone()).slots().expect("the disk works");
    (disk, slots[0], slots[1])
}

/// Writes the snapshot anew, in order as a file, but without what its last chunk says.
fn spoil(disk: &FaultyDisk, slot: Slot) {
    let snapshots = Snapshots::new(disk.clone());
    let mut reader = snapshots.open(slot).expect("the disk works");
    let meta = reader.meta().clone();
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk().expect("the disk works") {
        chunks.push(chunk);
    }
    chunks.pop();
    let mut writer = snapshots.begin(&meta).expect("the disk works");
    chunks.iter().for_each(|chunk| writer.write_chunk(chunk).expect("the disk works"));
    writer.finish().expect("the disk works");
}

const DAMAGES: [fn(&FaultyDisk, Slot); 4] = [
    |disk, slot| disk.zero(&file(slot), 60, 64),
    |disk, slot| disk.set_unreadable(&file(slot), true),
    |disk, slot| disk.remove(&file(slot)).expect("the disk works"),
    spoil,
];

fn file(slot: Slot) -> String {
    format!("snapshot-{:016x}.snap", slot.position())
}

/// Long commands follow each other at once, so that the state is away whenever a snapshot is due.
#[test]
fn a_start_repeats_no_more_than_some_seconds_of_long_commands() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    rig.work_takes = Span::from_millis(7000);
    for begun in [0, 0, 1, 1, 1, 2] {
        rig.expect("SUNIONSTORE all some others\r\n", ":0\r\n");
        assert_eq!(rig.snapshots_begun, begun);
    }
}

#[test]
fn a_start_repeats_no_more_than_some_seconds_of_short_commands() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    for begun in [0, 0, 1, 1, 1, 2] {
        rig.expect("SET k v\r\n", "+OK\r\n");
        (0..1100).for_each(|_| rig.note_pace(Span::from_millis(1)));
        rig.tick();
        assert_eq!(rig.snapshots_begun, begun);
    }
}

#[test]
fn a_node_alone_loses_nothing_with_one_snapshot() {
    for damage in DAMAGES {
        let (disk, older, newer) = with_two_snapshots();
        let sound = recover(&disk);
        assert_eq!(sound.roles.replica.snapshot, newer);
        assert_eq!(sound.log_start, older, "the log reaches back to the older one");
        damage(&disk, newer);
        let mut rig = Rig::start(disk.clone(), 8, NEVER);
        rig.expect("DBSIZE\r\nGET key7\r\nGET last\r\n", ":21\r\n$1\r\n1\r\n$1\r\n1\r\n");
        let slots = || Snapshots::new(disk.clone()).slots().expect("the disk works");
        assert_eq!(slots(), [older], "the other one counts no more");
        rig.tick();
        assert_eq!(rig.snapshots, 1, "another one takes its place soon");
        let names = disk.list().expect("the disk works");
        assert_eq!(names.iter().filter(|name| name.starts_with("snapshot")).count(), 2);
    }
}

#[test]
fn a_log_that_lost_what_a_snapshot_has_leads_there_from_no_older_one() {
    let mut rig = Rig::start(FaultyDisk::new(4), 7, 1);
    rig.expect("SET key 1\r\n", "+OK\r\n");
    rig.tick();
    let early = FaultyDisk::from_image(&rig.disk.image(), 5);
    rig.expect("SET key 2\r\n", "+OK\r\n");
    rig.tick();
    let newer = Snapshots::new(rig.disk.clone()).slots().expect("the disk works")[1];
    // The state was durable before the log that led to it.
    let content = rig.disk.content(&file(newer)).expect("it was just taken");
    let copy = early.create(&file(newer)).expect("the disk works");
    copy.write_at(&mut [IoSlice::new(&content)], 0).expect("the disk works");
    copy.sync_data().expect("the disk works");
    early.sync_directory().expect("the disk works");
    let mut disk = early;
    for round in 0..3 {
        let recovery = recover(&disk);
        assert_eq!((recovery.fallback, recovery.log_start), (None, newer), "round {round}");
        drop(recovery);
        let mut rig = Rig::start(disk, 8, NEVER);
        rig.expect("GET key\r\nSET other 1\r\n", "$1\r\n2\r\n+OK\r\n");
        disk = rig.disk.restart(Outcome::Kept);
    }
}

#[test]
fn what_a_snapshot_of_a_peer_had_is_unknown_without_it() {
    let (disk, older, newer) = with_two_snapshots();
    let sound = recover(&disk);
    let Recovery { mut wal, roles, .. } = sound;
    // As after its installation.
    wal.truncate_below(newer).expect("the disk works");
    drop(wal);
    spoil(&disk, newer);
    let recovery = recover(&disk);
    assert_eq!(recovery.roles.replica.snapshot, older, "P6: the older one is used");
    let acceptor = &recovery.roles.acceptor;
    assert_eq!(acceptor.ballot, roles.acceptor.ballot, "P2: no promise is lost");
    assert_eq!(acceptor.decided, older);
    assert!(acceptor.known >= newer, "what it cannot read is decided all the same");
    assert!(acceptor.unknown.iter().any(|range| range.contains(older)), "P6");
    assert_eq!(recovery.log_start, newer, "what the log has below counts no more");
}

#[test]
fn the_installation_of_a_snapshot_of_a_peer_is_finished_by_the_next_start() {
    let (disk, older, newer) = with_two_snapshots();
    let snapshots = Snapshots::new(disk.clone());
    let mut reader = snapshots.open(newer).expect("the disk works");
    let meta = SnapshotMeta { node: NodeId::new(2), ..reader.meta().clone() };
    let mut writer = snapshots.begin(&meta).expect("the disk works");
    while let Some(chunk) = reader.next_chunk().expect("the disk works") {
        writer.write_chunk(&chunk).expect("the disk works");
    }
    writer.finish().expect("the disk works");
    assert_eq!(recover(&disk).log_start, newer, "older records may be of ballots that lost");
    spoil(&disk, newer);
    assert!(recover(&disk).roles.acceptor.unknown.iter().any(|range| range.contains(older)));
}

#[test]
fn a_node_alone_whose_snapshots_are_damaged_does_not_start_empty() {
    let (disk, older, newer) = with_two_snapshots();
    spoil(&disk, older);
    spoil(&disk, newer);
    let recovery = recover(&disk);
    assert_eq!(recovery.roles.replica.snapshot, Slot::FIRST);
    assert!(recovery.roles.acceptor.known >= newer);
    let mut rig = Rig::start(disk, 8, NEVER);
    let refused = "-CLUSTERDOWN no master: the content of s1 is lost; the command was not \
                   executed\r\n";
    rig.expect("SET key1 2\r\n", refused);
    rig.expect("GET key1\r\n", "-CLUSTERDOWN no master: the content of s1 is lost\r\n");
}
