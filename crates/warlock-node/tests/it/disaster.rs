//! A cluster begins anew with a backup, or with what a survivor has; the power fails at every step
//! of it.

use warlock_node::{Recovery, Survivor, incarnation_of, lineage_after, restore};
use warlock_paxos::{
    Batch, FeatureVersion, Incarnation, LogTime, NodeId, Origin, PValue, Proposal, Record, Run,
    Slot, Stamp,
};
use warlock_store::entry;
use warlock_store::entry::Head;
use warlock_wal::{
    Claim, Disk, Failure, FaultyDisk, FaultyFile, Outcome, SnapshotReader, Snapshots,
};

use crate::rig::{Rig, options, seed};

const NEVER: u64 = u64::MAX;
const ADDRESS: &str = "n1:7379";

/// The newest snapshot of a node that wrote on after it.
fn backup() -> SnapshotReader<FaultyFile> {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, 1);
    for number in 0..50 {
        rig.expect(&format!("SET key{number} {number}\r\n"), "+OK\r\n");
    }
    rig.tick();
    rig.expect("SET later 1\r\n", "+OK\r\n");
    let snapshots = Snapshots::new(rig.disk.clone());
    let slot = snapshots.slots().expect("the disk works").pop().expect("one was taken");
    snapshots.open(slot).expect("it is whole")
}

/// A directory that was founded with a backup.
pub(crate) fn restored(disk: FaultyDisk, number: u8) -> Result<FaultyDisk, String> {
    restore(
        disk.clone(),
        &options(number),
        ADDRESS,
        backup(),
        lineage_after(&backup(), Claim::NONE),
    )
    .map(|()| disk)
    .map_err(|error| error.to_string())
}

#[test]
fn a_backup_begins_a_cluster_that_has_all_of_it_and_nothing_else() {
    let disk = restored(FaultyDisk::new(2), 9).expect("the disk works");
    let recovery = Recovery::run(disk.clone(), &options(3)).expect("it is a cluster's");
    let membership = recovery.membership.expect("it is in force");
    assert_eq!(membership.to_string(), "v1[n1]");
    assert!(membership.admits(NodeId::new(1), incarnation_of(&seed(9))));
    assert!(recovery.identity.key().is_some());
    let log_time = backup().meta().log_time;
    assert_eq!(recovery.log_time.micros(), log_time.micros(), "it never goes back behind that");
    assert_eq!(recovery.log_time.run(), Run::NONE, "those of the old cluster mean nothing");
    assert!(!recovery.roles.acceptor.state_lost && recovery.roles.acceptor.unknown.is_empty());
    assert_eq!(recovery.log_start, recovery.roles.replica.snapshot, "there is no log before");
    drop(recovery.wal);
    let mut rig = Rig::start(disk, 8, NEVER);
    rig.expect("DBSIZE\r\nGET key49\r\nGET later\r\n", ":50\r\n$2\r\n49\r\n$-1\r\n");
    rig.expect("SET own 1\r\n", "+OK\r\n");
    let mut rig = Rig::start(rig.disk.restart(Outcome::Lost), 8, NEVER);
    rig.expect("DBSIZE\r\n", ":51\r\n");
}

#[test]
fn a_backup_takes_the_place_of_nothing() {
    let used = Rig::start(FaultyDisk::new(3), 7, NEVER).disk.restart(Outcome::Kept);
    let before = used.list().expect("the disk works");
    let why = restored(used.clone(), 9).expect_err("it is not empty");
    assert!(why.contains("it is not empty") && why.contains("name an empty directory"), "{why}");
    assert_eq!(used.list().expect("the disk works"), before);
}

#[test]
fn a_restore_that_loses_power_left_nothing_or_is_done() {
    for outcome in Outcome::ALL {
        let mut is_done = false;
        for step in 1.. {
            let disk = FaultyDisk::new(step);
            disk.crash_at(step);
            let finished = restored(disk.clone(), 9).is_ok();
            let disk = disk.restart(outcome);
            let again = restored(disk.clone(), 10);
            is_done |= again.is_err();
            assert!(!finished || again.is_err(), "{outcome:?} {step}: it was done");
            let mut rig = Rig::start(disk, 8, NEVER);
            rig.expect("DBSIZE\r\nGET key7\r\n", ":50\r\n$1\r\n7\r\n");
            let number = if again.is_ok() { 10 } else { 9 };
            assert_eq!(rig.incarnation, incarnation_of(&seed(number)), "{outcome:?} {step}");
            if finished {
                break;
            }
        }
        assert!(is_done);
    }
}

#[test]
fn a_restore_that_finds_no_room_is_no_new_directory() {
    // The first step makes the file.
    for step in 2.. {
        let disk = FaultyDisk::new(step);
        disk.fail_at(step, Failure::Full);
        if restored(disk.clone(), 9).is_ok() {
            assert!(step > 5, "the state was written");
            break;
        }
        let is_done = match Recovery::run(disk, &options(3)) {
            Ok(recovery) => recovery.identity.key().is_some(),
            Err(error) => error.to_string().contains("not all of it came"),
        };
        assert!(is_done, "{step}: a new directory");
    }
}

/// Commands of another node in `slot`.
fn batch(words: &[&[u8]], log_time: LogTime) -> Batch {
    let mut commands = Vec::new();
    entry::encode(Head::command(0), words.iter().copied(), &mut commands);
    let origin = Origin { node: NodeId::new(2), incarnation: Incarnation::new(2), sequence: 1 };
    let stamp = Stamp { log_time, seed: 1, feature_version: FeatureVersion::FIRST };
    Batch::new(stamp, &[Proposal { origin, commands: commands.into() }])
}

/// A member that wrote, and accepted something at the end of which it never heard again.
fn survivor() -> (FaultyDisk, Slot) {
    let disk = restored(FaultyDisk::new(5), 9).expect("the disk works");
    let mut rig = Rig::start(disk, 8, NEVER);
    rig.expect("SET key0 new\r\nSET last 1\r\n", "+OK\r\n+OK\r\n");
    let disk = rig.disk.restart(Outcome::Kept);
    let Recovery { mut wal, recorded, roles, last_time: log_time, .. } =
        Recovery::run(disk.clone(), &options(8)).expect("the disk works");
    let ballot = roles.acceptor.ballot;
    let accept = |slot, batch| Record::Accept(PValue { ballot, slot, batch });
    wal.append(&accept(recorded, batch(&[b"SET", b"lock", b"held"], log_time)));
    // What was between them is nowhere.
    let behind = recorded.next().next();
    wal.append(&accept(behind, batch(&[b"SET", b"behind", b"1"], log_time)));
    wal.sync().expect("the disk works");
    (disk.restart(Outcome::Kept), behind.next())
}

#[test]
fn a_survivor_goes_on_with_all_that_it_ever_accepted() {
    for is_end_known in [true, false] {
        let (disk, slot) = survivor();
        if !is_end_known {
            disk.remove("log-end").expect("the disk works");
        }
        goes_on_with_all(disk, slot, is_end_known);
    }
}

fn goes_on_with_all(disk: FaultyDisk, slot: Slot, is_end_known: bool) {
    let before = disk.list().expect("the disk works");
    let survivor = Survivor::read(disk.clone(), &options(11)).expect("it has data");
    assert_eq!((survivor.slot, survivor.recorded, survivor.lost), (slot, slot, 1));
    assert!(survivor.undecided >= 2, "{}", survivor.undecided);
    assert_eq!(survivor.may_lack_end, !is_end_known);
    assert_eq!(disk.list().expect("the disk works"), before, "reading changes nothing");
    let old = survivor.identity.key().expect("it belongs to a cluster").id;
    survivor.refound(&options(11), ADDRESS, Claim::NONE).expect("the disk works");
    let recovery = Recovery::run(disk.clone(), &options(8)).expect("it is a cluster's");
    assert_ne!(recovery.identity.key().expect("it belongs to a cluster").id, old);
    drop(recovery);
    let mut rig = Rig::start(disk, 8, NEVER);
    let all = "GET key0\r\nGET last\r\nGET lock\r\nGET behind\r\nDBSIZE\r\n";
    rig.expect(all, "$3\r\nnew\r\n$1\r\n1\r\n$4\r\nheld\r\n$1\r\n1\r\n:53\r\n");
}

#[test]
fn a_recovery_that_loses_power_left_the_old_cluster_or_the_new_one() {
    let (image, _) = survivor();
    let image = image.image();
    for outcome in Outcome::ALL {
        let mut found = [false; 2];
        for step in 1.. {
            let disk = FaultyDisk::from_image(&image, step);
            disk.crash_at(step);
            let survivor = Survivor::read(disk.clone(), &options(11));
            let finished =
                survivor.and_then(|it| it.refound(&options(11), ADDRESS, Claim::NONE)).is_ok();
            let disk = disk.restart(outcome);
            let recovery = Recovery::run(disk.clone(), &options(8)).expect("it is a node's");
            let is_new = recovery.incarnation == incarnation_of(&seed(11));
            assert!(is_new || recovery.incarnation == incarnation_of(&seed(9)));
            assert!(is_new || !finished, "{outcome:?} {step}");
            found[usize::from(is_new)] = true;
            drop(recovery);
            // Whatever it is, it can be done once more, and nothing is lost.
            let survivor = Survivor::read(disk.clone(), &options(12)).expect("it has data");
            survivor.refound(&options(12), ADDRESS, Claim::NONE).expect("the disk works");
            let mut rig = Rig::start(disk, 8, NEVER);
            rig.expect("GET lock\r\nDBSIZE\r\n", "$4\r\nheld\r\n:53\r\n");
            if finished {
                break;
            }
        }
        assert_eq!(found, [true; 2], "{outcome:?}");
    }
}
