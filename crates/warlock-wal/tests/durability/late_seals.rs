//! `log-end` stands in for the seal until the log is idle.

use warlock_paxos::Record;
use warlock_wal::{Disk, FaultyDisk, Outcome, Tail, Wal};

use crate::model::{FIRST_SEGMENT, Recovered, accept, ballot, open};

const PAGE: u64 = 4096;

/// Where the last frame of [`written`] starts.
const LAST: u64 = 3 * PAGE;

/// Three frames with rising ballots, of which the last has a batch of this `length`.
fn written(length: usize) -> (FaultyDisk, Wal<FaultyDisk>) {
    let disk = FaultyDisk::new(1);
    let (mut wal, _) = open(&disk).unwrap();
    for (slot, length) in [(1, 50), (2, 50), (3, length)] {
        wal.append(&accept(slot, slot, length));
        wal.sync().unwrap();
    }
    (disk, wal)
}

fn killed(length: usize) -> FaultyDisk {
    written(length).0.restart(Outcome::Kept)
}

/// As [`killed`], after the log was idle and has sealed its last frame.
fn killed_when_idle(length: usize) -> FaultyDisk {
    let (disk, mut wal) = written(length);
    wal.append(&Record::Probe);
    wal.sync().unwrap();
    disk.restart(Outcome::Kept)
}

fn assert_last_frame_is_damaged(disk: &FaultyDisk, story: &str) {
    let (_, recovered) = open(disk).unwrap();
    assert_eq!((recovered.state_lost, recovered.ballot), (false, ballot(3)), "{story}");
    let unknown = recovered.unknown.iter().map(|it| (it.first.position(), it.last.position()));
    assert_eq!(unknown.collect::<Vec<_>>(), [(3, 3)], "{story}");
}

#[test]
fn a_sync_writes_no_seal() {
    let (disk, mut wal) = written(50);
    let before = disk.steps();
    wal.append(&accept(4, 4, 50));
    wal.sync().unwrap();
    assert_eq!(disk.steps() - before, 3);
    assert!(!disk.content(FIRST_SEGMENT).unwrap()[5 * PAGE as usize..].starts_with(b"WLKseal"));
    assert_eq!(disk.content("log-end").unwrap()[4 * PAGE as usize + 12], 2);
}

#[test]
fn every_single_fault_after_a_kill_has_the_same_result_as_with_a_seal() {
    let faults: [fn(&FaultyDisk, u64); 5] = [
        |disk, at| disk.flip_bit(FIRST_SEGMENT, at * 8 + at / 64 % 512),
        |disk, at| disk.zero(FIRST_SEGMENT, at / 512 * 512, 512),
        |disk, at| disk.zero(FIRST_SEGMENT, at / PAGE * PAGE, PAGE),
        |disk, at| disk.garble(FIRST_SEGMENT, at / PAGE * PAGE, PAGE),
        |disk, at| disk.cut(FIRST_SEGMENT, at),
    ];
    for length in [50, 5000] {
        for (kind, fault) in faults.iter().enumerate() {
            for at in (0..8 * PAGE).step_by(64) {
                let [sealed, noted] = [killed_when_idle(length), killed(length)].map(|disk| {
                    fault(&disk, at);
                    let Recovered { stored: it, pvalues, .. } = open(&disk).unwrap().1;
                    (!it.state_lost).then_some((it.tail, it.ballot, it.unknown, pvalues))
                });
                assert_eq!(noted, sealed, "fault {kind} at {at}, batch of {length}");
            }
        }
    }
}

#[test]
fn a_lost_last_frame_stays_damaged_wherever_the_next_start_crashes() {
    for step in 1.. {
        let mut is_open = false;
        for outcome in Outcome::ALL {
            let disk = FaultyDisk::from_image(&killed(50).image(), step);
            // The system has written its cache back since the kill.
            disk.sync_all().unwrap();
            disk.zero(FIRST_SEGMENT, LAST, PAGE);
            disk.crash_at(disk.steps() + step);
            is_open = open(&disk).is_ok();
            assert_last_frame_is_damaged(&disk.restart(outcome), &format!("{step} {outcome:?}"));
        }
        if is_open {
            break;
        }
    }
}

#[test]
fn a_probe_makes_the_seal_durable() {
    let (disk, mut wal) = written(50);
    wal.append(&Record::Probe);
    wal.sync().unwrap();
    let disk = disk.restart(Outcome::Lost);
    disk.zero(FIRST_SEGMENT, LAST, PAGE);
    assert_last_frame_is_damaged(&disk, "the power failed");
}

#[test]
fn the_loss_of_more_than_the_last_frame_is_a_lost_end() {
    let disk = killed(50);
    disk.zero(FIRST_SEGMENT, LAST - PAGE, 2 * PAGE);
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!((recovered.state_lost, recovered.tail), (true, Tail::Lost { sequence: 2 }));
}

#[test]
fn damage_to_the_copy_of_the_header_loses_nothing() {
    for byte in 4 * PAGE..4 * PAGE + 200 {
        let disk = killed(50);
        disk.flip_bit("log-end", byte * 8);
        let (_, recovered) = open(&disk).unwrap();
        assert_eq!((recovered.tail, recovered.pvalues.len()), (Tail::Clean, 3), "{byte}");
    }
}
