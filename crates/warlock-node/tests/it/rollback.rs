//! Listing the log of a stopped node, and founding a cluster from the state before a slot.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::mpsc::{Sender, channel};

use warlock_node::apply::tracker::{Position, Tracker, names_at};
use warlock_node::{History, LoggedCommand, Recovery, RecoveryError, Survivor};
use warlock_paxos::{Batch, Incarnation, NodeId, Origin, PValue, Proposal, Record, Slot, Stamp};
use warlock_store::entry::{self, Head};
use warlock_wal::{Claim, FaultyDisk, Outcome};

use crate::rig::{Rig, options};

const NEVER: u64 = u64::MAX;

/// Sends the names of the commands of each entry that is applied.
#[derive(Debug)]
struct Names(Sender<BTreeSet<String>>, Option<Batch>);

impl Tracker for Names {
    fn begin(&mut self, _: Slot, batch: &Batch) {
        self.1 = Some(batch.clone());
    }

    fn reach(&mut self, position: Position) {
        if matches!(position, Position::At(..)) {
            let _ = self.0.send(names_at(position, self.1.as_ref().expect("a batch began")));
        }
    }

    fn reach_assembled(&mut self, names: BTreeSet<String>) {
        let _ = self.0.send(names);
    }

    fn end(&mut self) {
        self.1 = None;
    }
}

/// The disk of a node that has executed these pipelines, one after the other.
fn after(pipelines: &[&str]) -> FaultyDisk {
    let disk = crate::disaster::restored(FaultyDisk::new(5), 9).expect("the disk works");
    let mut rig = Rig::start(disk, 8, NEVER);
    for pipeline in pipelines {
        rig.replies(&format!("{pipeline}\r\n"));
    }
    rig.disk.restart(Outcome::Kept)
}

fn listing(disk: &FaultyDisk) -> Vec<LoggedCommand> {
    let (history, outliner) = History::open(disk, &options(11)).expect("it has data");
    let mut commands = Vec::new();
    let _ = history.visit::<()>(outliner, |command| {
        commands.push(command);
        ControlFlow::Continue(())
    });
    commands
}

fn slot_of(disk: &FaultyDisk, name: &str) -> Slot {
    listing(disk).iter().find(|it| it.outline.command == name).expect("it is in the log").slot
}

fn roll_back(disk: &FaultyDisk, slot: Slot) -> Result<(), RecoveryError> {
    let tracker = Box::new(Names(channel().0, None));
    let survivor = Survivor::read_before(disk.clone(), &options(11), slot, tracker)?;
    survivor.refound(&options(11), "n1:7379", Claim::NONE)
}

#[test]
fn commands_are_listed_and_tracked_inside_wrappers_and_in_parts() {
    let long = format!("APPEND long {}", "x".repeat(2000));
    let disk = after(&[
        "MSET a 1 b 2",
        "LOCK.ACQUIRE job me PX 9 ALSO other",
        "MULTI",
        "LOCK.GUARD job 1 INCR c",
        "EXEC",
        &long,
    ]);
    let line = |LoggedCommand { outline, .. }| {
        format!("{} {}", outline.command, outline.keys.join(&b' ').escape_ascii())
    };
    let lines = Vec::from_iter(listing(&disk).into_iter().map(line));
    assert_eq!(lines, ["MSET a b", "LOCK.ACQUIRE job other", "INCR c", "APPEND long"]);
    let (tx, rx) = channel();
    Survivor::read_tracked(disk, &options(11), Box::new(Names(tx, None))).expect("it has data");
    let names = Vec::from_iter(rx.try_iter().flatten().filter(|it| !it.starts_with("INTERNAL")));
    assert_eq!(names, ["MSET", "LOCK.ACQUIRE", "INCR in LOCK.GUARD in EXEC", "APPEND"]);
}

#[test]
fn no_token_of_an_undecided_slot_is_issued_again_although_its_clock_was_ahead() {
    let disk = after(&["INCR a"]);
    let Recovery { mut wal, recorded, roles, last_time, .. } =
        Recovery::run(disk.clone(), &options(8)).expect("the disk works");
    let tomorrow = last_time.date_micros() + 86_400_000_000;
    let mut commands = Vec::new();
    let words = ["LOCK.ACQUIRE", "job", "me", "PX", "9"].map(str::as_bytes);
    entry::encode(Head::command(0), words.into_iter(), &mut commands);
    let origin = Origin { node: NodeId::new(2), incarnation: Incarnation::new(2), sequence: 1 };
    let feature_version = options(8).feature_version;
    let stamp = Stamp { log_time: last_time.dated(tomorrow), seed: 1, feature_version };
    let batch = Batch::new(stamp, &[Proposal { origin, commands: commands.into() }]);
    wal.append(&Record::Accept(PValue { ballot: roles.acceptor.ballot, slot: recorded, batch }));
    wal.sync().expect("the disk works");
    let disk = disk.restart(Outcome::Kept);
    roll_back(&disk, recorded).expect("the log reaches that far");
    let mut rig = Rig::start(disk, 8, NEVER);
    let reply = rig.replies("LOCK.ACQUIRE job you PX 9\r\n");
    let token: u64 = reply.trim_start_matches(':').trim().parse().expect("the lock is free");
    assert!(token > tomorrow, "{token}");
    assert!(slot_of(&rig.disk.restart(Outcome::Kept), "LOCK.ACQUIRE") > recorded);
}

#[test]
fn a_slot_out_of_reach_is_refused_and_both_ends_of_the_reach_work() {
    let image = after(&["INCR a", "FLUSHALL"]).image();
    let attempt = |slot| roll_back(&FaultyDisk::from_image(&image, 1), slot);
    let Err(RecoveryError::OutOfReach(_, reach)) = attempt(Slot::FIRST) else {
        panic!("the cluster began with a backup");
    };
    let (first, last) = reach.0[0].clone().into_inner();
    let slots = [Slot::new(first.position() - 1), first, last, last.next()];
    assert_eq!(slots.map(|slot| attempt(slot).is_ok()), [false, true, true, false]);
}

#[test]
fn a_rollback_that_loses_power_is_complete_or_can_be_repeated() {
    let disk = after(&["INCR a", "FLUSHALL", "INCR b"]);
    let slot = slot_of(&disk, "FLUSHALL");
    let image = disk.image();
    for step in 1.. {
        let disk = FaultyDisk::from_image(&image, step);
        disk.crash_at(step);
        let is_finished = roll_back(&disk, slot).is_ok();
        let disk = disk.restart(Outcome::Lost);
        let again = roll_back(&disk, slot);
        assert!(matches!(again, Ok(()) | Err(RecoveryError::OutOfReach(..))), "{again:?}");
        Rig::start(disk, 8, NEVER).expect("DBSIZE\r\nEXISTS b\r\n", ":51\r\n:0\r\n");
        if is_finished {
            break;
        }
    }
}
