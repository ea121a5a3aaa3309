//! Files of the log are gone, empty, cut, older or not those of their name: missing is never empty.

use std::io::IoSlice;

use warlock_paxos::{Memory, Record, Slot, SlotRange};
use warlock_wal::{Disk, DiskFile, DiskImage, FaultyDisk, Outcome, Wal, WalOptions};

use crate::model::{
    OPTIONS, Op, Recovered, Run, accept, ballot, decided, in_force, membership_record, open,
    promise, start, write_snapshot,
};

/// Several segments, of which the last promise is in the newest.
fn written() -> (DiskImage, Run) {
    let disk = FaultyDisk::new(3);
    let mut run = Run::new();
    let mut ops = vec![Op::CountStart, Op::Append(promise(1)), Op::Sync];
    for slot in 1..=30 {
        ops.push(Op::Append(accept(slot, 1, 3000)));
        ops.push(Op::Append(decided(slot.saturating_sub(2).max(1))));
        ops.push(Op::Sync);
    }
    ops.extend([Op::Append(promise(7)), Op::Sync]);
    assert!(run.perform(&disk, &ops).is_some());
    (disk.restart(Outcome::Kept).image(), run)
}

fn segments(disk: &FaultyDisk) -> Vec<String> {
    let names = disk.list().unwrap().into_iter();
    names.filter(|name| name.starts_with("wal-")).collect()
}

fn replace(disk: &FaultyDisk, name: &str, content: &[u8]) {
    let file = disk.create(name).unwrap();
    file.write_at(&mut [IoSlice::new(content)], 0).unwrap();
    file.sync_data().unwrap();
    disk.sync_directory().unwrap();
}

/// What can happen to a file, and how.
type Loss = (&'static str, fn(&FaultyDisk, &str));

const LOSSES: [Loss; 7] = [
    ("missing", |disk, name| disk.remove(name).unwrap()),
    ("empty", |disk, name| disk.cut(name, 0)),
    ("cut within its first page", |disk, name| disk.cut(name, 700)),
    ("cut to one page", |disk, name| disk.cut(name, 4096)),
    ("cut in the middle", |disk, name| disk.cut(name, 20_000)),
    ("full of zeros", |disk, name| {
        let length = disk.content(name).unwrap().len();
        disk.zero(name, 0, length as u64);
    }),
    ("another one of them", |disk, name| {
        let other = segments(disk).into_iter().find(|other| other != name).unwrap();
        let content = disk.content(&other).unwrap();
        replace(disk, name, &content);
    }),
];

/// A vote that was given counts: it is there, or the node knows that it may not be.
fn check(run: &Run, recovered: &Recovered, story: &str) {
    let mut run = run.clone();
    if recovered.state_lost {
        run.acknowledged.ballot = run.acknowledged.ballot.min(recovered.ballot);
    }
    run.check_damaged(recovered, story);
}

#[test]
fn a_lost_segment_is_never_taken_for_an_empty_one() {
    let (image, run) = written();
    let names = segments(&FaultyDisk::from_image(&image, 0));
    assert!(names.len() > 3);
    for (what, lose) in LOSSES {
        for (index, name) in names.iter().enumerate() {
            let disk = FaultyDisk::from_image(&image, 1);
            lose(&disk, name);
            let story = format!("{name} is {what}");
            let (wal, recovered) = open(&disk).unwrap();
            check(&run, &recovered, &story);
            let is_newest = index + 1 == names.len();
            assert_eq!(recovered.state_lost, is_newest, "{story}: the newest has the last promise");
            drop(wal);
            let (_, recovered) = open(&disk.restart(Outcome::Lost)).unwrap();
            check(&run, &recovered, &format!("{story}, second start"));
            assert_eq!(recovered.state_lost, is_newest, "{story}: no start makes up for it");
        }
        let disk = FaultyDisk::from_image(&image, 1);
        let last = names.iter().skip(usize::from(what == "another one of them"));
        last.for_each(|name| lose(&disk, name));
        let (_, recovered) = open(&disk).unwrap();
        check(&run, &recovered, &format!("all are {what}"));
        assert!(recovered.state_lost, "all are {what}");
    }
}

#[test]
fn an_oldest_segment_that_no_snapshot_covers_is_missed() {
    let (image, run) = written();
    let disk = FaultyDisk::from_image(&image, 1);
    write_snapshot(&disk, 10, 1).unwrap();
    open(&disk).unwrap().0.truncate_below(Slot::new(10)).unwrap();
    let (_, recovered) = open(&disk.restart(Outcome::Lost)).unwrap();
    assert_eq!(recovered.unknown, [], "what a snapshot covers is not missed");
    assert!(recovered.notes.is_empty(), "{:?}", recovered.notes);
    let disk = FaultyDisk::from_image(&disk.image(), 1);
    disk.remove(&segments(&disk)[0]).unwrap();
    let (_, recovered) = open(&disk).unwrap();
    assert!(!recovered.unknown.is_empty() && !recovered.state_lost);
    assert!(recovered.notes[0].to_string().contains("the log before is gone"));
    let mut run = run;
    run.acknowledged.snapshot = Slot::new(10);
    check(&run, &recovered, "the oldest is gone");
}

#[test]
fn an_older_copy_from_before_the_last_start_is_recognised() {
    let disk = FaultyDisk::new(3);
    let (mut wal, _) = open(&disk).unwrap();
    wal.append(&promise(1));
    wal.sync().unwrap();
    let name = segments(&disk).pop().unwrap();
    let older = disk.content(&name).unwrap();
    wal.append(&promise(2));
    wal.sync().unwrap();
    let disk = disk.restart(Outcome::Kept);
    drop(open(&disk).unwrap());
    replace(&disk, &name, &older);
    let (_, recovered) = open(&disk).unwrap();
    assert!(recovered.state_lost);
}

#[test]
fn the_record_of_the_end_may_lose_a_page_but_not_be_gone() {
    let (image, run) = written();
    for page in 0..4 {
        let disk = FaultyDisk::from_image(&image, 1);
        disk.zero("log-end", page * 4096, 4096);
        let name = segments(&disk).pop().unwrap();
        let (_, recovered) = open(&disk).unwrap();
        assert!(!recovered.state_lost);
        check(&run, &recovered, "one page is gone");
        let disk = FaultyDisk::from_image(&image, 1);
        disk.zero("log-end", page * 4096, 4096);
        disk.remove(&name).unwrap();
        assert!(open(&disk).unwrap().1.state_lost, "page {page} is gone, and the newest segment");
    }
    let disk = FaultyDisk::from_image(&image, 1);
    disk.remove("log-end").unwrap();
    assert!(open(&disk).unwrap().1.state_lost, "nobody knows where the log ended");
}

#[test]
fn a_log_that_is_gone_is_not_a_new_one() {
    let options = WalOptions { may_create: false, ..OPTIONS };
    let (_, recovered) = Wal::open(FaultyDisk::new(1), options).unwrap();
    assert!(recovered.state_lost);
}

fn reminded(round: u64, end: u64) -> Record {
    Record::Reminded(Memory { ballot: ballot(round), end: Slot::new(end), reconfiguration: None })
}

/// The newest segment is gone, and the others have told what matters.
fn reminded_log(disk: &FaultyDisk) -> Option<Wal<FaultyDisk>> {
    let (mut wal, _) = open(disk).ok()?;
    wal.append(&reminded(9, 33));
    wal.sync().ok()?;
    Some(wal)
}

#[test]
fn what_others_told_of_lost_promises_holds_once_it_is_synced() {
    let (image, run) = written();
    let lost = |seed| {
        let disk = FaultyDisk::from_image(&image, seed);
        disk.remove(&segments(&disk).pop().unwrap()).unwrap();
        disk.sync_directory().unwrap();
        disk
    };
    let disk = lost(0);
    let before = disk.steps();
    assert!(reminded_log(&disk).is_some());
    for step in 1..=disk.steps() - before {
        for outcome in Outcome::ALL {
            let disk = lost(step);
            disk.crash_at(disk.steps() + step);
            let told = reminded_log(&disk).is_some();
            let disk = disk.restart(outcome);
            let story = format!("step {step} {outcome:?}");
            let (mut wal, recovered) = open(&disk).unwrap();
            check(&run, &recovered, &story);
            assert!(recovered.state_lost || recovered.ballot == ballot(9), "{story}");
            assert!(!(told && recovered.state_lost), "{story}");
            if recovered.state_lost {
                wal.append(&reminded(9, 33));
                wal.sync().unwrap();
            }
            // What is accepted anew is known again, and the rest stays unknown.
            wal.append(&accept(31, 9, 50));
            wal.sync().unwrap();
            let (_, recovered) = open(&disk.restart(Outcome::Lost)).unwrap();
            assert!(!recovered.state_lost, "{story}");
            let last = SlotRange { first: Slot::new(32), last: Slot::new(32) };
            assert_eq!(recovered.unknown.last(), Some(&last), "{story}");
            assert_eq!(recovered.pvalues.last().unwrap().slot, Slot::new(31), "{story}");
        }
    }
}

#[test]
fn a_segment_that_comes_back_later_is_not_taken_for_what_was_written_since() {
    let (image, run) = written();
    let disk = FaultyDisk::from_image(&image, 1);
    let name = segments(&disk).pop().unwrap();
    let content = disk.content(&name).unwrap();
    disk.remove(&name).unwrap();
    let mut wal = reminded_log(&disk).unwrap();
    wal.append(&accept(31, 9, 50));
    wal.sync().unwrap();
    replace(&disk, &name, &content);
    let (_, recovered) = open(&disk.restart(Outcome::Lost)).unwrap();
    assert_eq!((recovered.state_lost, recovered.ballot), (false, ballot(9)));
    let mut run = run;
    run.acknowledged.record(&accept(31, 9, 50));
    check(&run, &recovered, "the lost segment is back");
}

#[test]
fn a_log_that_was_not_synced_is_lost_with_the_power() {
    let weak = WalOptions { syncs: false, ..OPTIONS };
    let disk = FaultyDisk::new(1);
    let state_lost = |options| Wal::open(disk.clone(), options).unwrap().1.state_lost;
    assert!(!state_lost(weak), "it is new");
    assert!(!state_lost(weak), "only the process was started anew");
    assert!(!state_lost(OPTIONS), "from now on everything is synced");
    assert!(!state_lost(WalOptions { boot: 2, ..OPTIONS }));
    assert!(!state_lost(WalOptions { boot: 2, ..weak }));
    assert!(state_lost(WalOptions { boot: 3, ..weak }), "the machine was started anew");
    assert!(state_lost(OPTIONS), "and nobody told since what was lost");
}

#[test]
fn an_older_copy_of_the_newest_segment_is_a_lost_one() {
    let disk = FaultyDisk::new(1);
    let (mut wal, _) = start(&disk).unwrap();
    wal.append(&accept(1, 1, 50));
    wal.sync().unwrap();
    let name = segments(&disk).pop().unwrap();
    let content = disk.content(&name).unwrap();
    // `log-end` has the header of the last frame, and of no other.
    wal.append(&accept(2, 2, 50));
    wal.sync().unwrap();
    wal.append(&accept(3, 3, 50));
    wal.close().unwrap();
    replace(&disk, &name, &content);
    let (_, recovered) = open(&disk.restart(Outcome::Lost)).unwrap();
    assert!(recovered.state_lost, "the promises of the last frames are gone");
}

#[test]
fn zeros_in_the_place_of_the_last_frames_are_a_lost_end() {
    let disk = FaultyDisk::new(1);
    let (mut wal, _) = start(&disk).unwrap();
    for slot in 1..=3 {
        wal.append(&accept(slot, slot, 50));
        wal.sync().unwrap();
    }
    drop(wal);
    let name = segments(&disk).pop().unwrap();
    let length = disk.content(&name).unwrap().len() as u64;
    // Everything behind the frame of the first slot, but for the copy of the header.
    disk.zero(&name, 2 * 4096, length - 3 * 4096);
    let (_, recovered) = open(&disk.restart(Outcome::Kept)).unwrap();
    assert!(recovered.state_lost, "the promises of two frames are gone");
}

#[test]
fn a_log_that_was_closed_outlives_a_planned_restart() {
    let weak = WalOptions { syncs: false, ..OPTIONS };
    let disk = FaultyDisk::new(1);
    disk.set_lying(true);
    let (mut wal, _) = Wal::open(disk.clone(), weak).unwrap();
    wal.append(&accept(1, 1, 50));
    wal.close().unwrap();
    let disk = disk.restart(Outcome::Lost);
    disk.set_lying(true);
    let next = WalOptions { boot: 2, ..weak };
    let (mut wal, recovered) = Wal::open(disk.clone(), next).unwrap();
    assert_eq!((recovered.state_lost, recovered.pvalues.len()), (false, 1));
    wal.append(&accept(2, 1, 50));
    wal.sync().unwrap();
    let disk = disk.restart(Outcome::Lost);
    let (_, recovered) = Wal::open(disk, WalOptions { boot: 3, ..weak }).unwrap();
    assert!(recovered.state_lost, "it was closed, and then written again");
}

#[test]
fn a_membership_survives_a_power_failure_without_syncs() {
    let weak = WalOptions { syncs: false, ..OPTIONS };
    let disk = FaultyDisk::new(1);
    disk.set_lying(true);
    let (mut wal, _) = Wal::open(disk.clone(), weak).unwrap();
    wal.append(&in_force(2));
    wal.sync().unwrap();
    let disk = disk.restart(Outcome::Lost);
    let (_, recovered) = Wal::open(disk, WalOptions { boot: 2, ..weak }).unwrap();
    assert_eq!(recovered.membership, Some(membership_record(2)));
}
