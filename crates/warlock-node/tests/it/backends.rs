//! A node whose data is in an engine, and one that changes its back end.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use warlock_node::{Fatal, Recovery, RecoveryOptions};
use warlock_paxos::Slot;
use warlock_store::conformance::MapEngine;
use warlock_store::{Backend, Change, DiskOptions, Edition, Engine};
use warlock_wal::{FaultyDisk, Outcome};

use crate::rig::{Rig, options};

#[derive(Debug, Default)]
struct Breakable {
    inner: MapEngine,
    is_broken: AtomicBool,
}

impl Engine for Breakable {
    fn edition(&self) -> Arc<dyn Edition> {
        self.inner.edition()
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()> {
        match self.is_broken.load(Ordering::Relaxed) {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => self.inner.write(changes),
        }
    }
}

fn engine_of(engine: &Arc<Breakable>) -> DiskOptions {
    DiskOptions { engine: Arc::<Breakable>::clone(engine), changed_bytes: 4000 }
}

fn on(engine: &Arc<Breakable>) -> RecoveryOptions<'static> {
    RecoveryOptions { backend: Backend::Disk(engine_of(engine)), ..options(7) }
}

/// Sets keys of 200 bytes.
fn fill(rig: &mut Rig, keys: std::ops::Range<u32>) {
    for key in keys {
        rig.expect(&format!("SET k{key} {key:0200}\r\n"), "+OK\r\n");
        rig.tick();
    }
}

fn restart(rig: Rig, options: &RecoveryOptions<'_>, keys: u32) -> Rig {
    let mut rig = Rig::start_with(rig.disk.restart(Outcome::Lost), options, u64::MAX);
    rig.expect("DBSIZE\r\n", &format!(":{keys}\r\n"));
    rig.expect("GET k0\r\n", &format!("$200\r\n{:0200}\r\n", 0));
    rig
}

#[test]
fn the_engine_takes_the_place_of_snapshots() {
    let engine = Arc::default();
    let mut rig = Rig::start_with(FaultyDisk::new(1), &on(&engine), u64::MAX);
    fill(&mut rig, 0..100);
    assert_eq!(rig.snapshots_begun, 0);
    let found = Recovery::run(rig.disk.restart(Outcome::Lost), &on(&engine)).unwrap();
    assert!(found.log_start > Slot::new(80) && found.replay.flatten().flatten().count() < 20);
    restart(rig, &on(&engine), 100);
}

#[test]
fn the_log_stays_for_what_the_engine_has_not_taken() {
    let engine = Arc::<Breakable>::default();
    let mut rig = Rig::start_with(FaultyDisk::new(1), &on(&engine), u64::MAX);
    fill(&mut rig, 0..30);
    engine.is_broken.store(true, Ordering::Relaxed);
    let mut keys = 30;
    while rig.fatal.is_none() {
        fill(&mut rig, keys..keys + 1);
        keys += 1;
        assert!(keys < 100, "changes gather in memory without end");
    }
    assert!(matches!(rig.fatal, Some(Fatal::Engine(_))));
    engine.is_broken.store(false, Ordering::Relaxed);
    let found = Recovery::run(rig.disk.restart(Outcome::Lost), &on(&engine)).unwrap();
    assert!(found.log_start <= found.kept);
    drop(found);
    restart(rig, &on(&engine), keys);
}

#[test]
fn a_node_moves_from_each_back_end_to_the_next_with_all_its_data() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, 2000);
    fill(&mut rig, 0..50);
    let engine = Arc::default();
    let mut rig = restart(rig, &on(&engine), 50);
    fill(&mut rig, 50..100);
    let ordered = RecoveryOptions { backend: Backend::Ordered, ..options(7) };
    let leaving = RecoveryOptions { former: Some(engine_of(&engine)), ..ordered.clone() };
    let mut rig = restart(rig, &leaving, 100);
    fill(&mut rig, 100..110);
    // The engine was not removed in time, and is older than the log.
    let rig = restart(rig, &leaving, 110);
    let mut rig = restart(rig, &ordered, 110);
    rig.expect("KEY.PREFIX k REV LIMIT 1\r\n", "*1\r\n$3\r\nk99\r\n");
}

fn records(engine: &Breakable) -> usize {
    engine.edition().keys(0..u128::MAX, usize::MAX).len()
}

#[test]
fn what_the_log_deletes_before_the_first_tick_leaves_the_engine() {
    for deletion in ["FLUSHALL\r\n", "DEL long\r\n"] {
        let engine = Arc::<Breakable>::default();
        let mut rig = Rig::start_with(FaultyDisk::new(1), &on(&engine), u64::MAX);
        for _ in 0..40 {
            rig.expect(&format!("EVAL \"{PUSH}\" 0\r\n"), "$-1\r\n");
            rig.tick();
        }
        assert!(records(&engine) > 20);
        rig.expect(deletion, if deletion.starts_with('F') { "+OK\r\n" } else { ":1\r\n" });
        let mut rig = Rig::start_with(rig.disk.restart(Outcome::Lost), &on(&engine), u64::MAX);
        rig.expect("DBSIZE\r\n", ":0\r\n");
        rig.tick();
        assert!(records(&engine) < 9, "{deletion}: {} records", records(&engine));
    }
}

const PUSH: &str = "redis.call('rpush', 'long', string.rep('v', 50000))";

#[test]
fn a_start_removes_what_no_state_refers_to() {
    let engine = Arc::<Breakable>::default();
    let mut rig = Rig::start_with(FaultyDisk::new(1), &on(&engine), u64::MAX);
    fill(&mut rig, 0..30);
    let unused = 1000 << 66;
    engine.write(&mut [(unused, Some(vec![1]))].into_iter()).unwrap();
    restart(rig, &on(&engine), 30).tick();
    assert_eq!(engine.edition().get(unused), None);
}

#[test]
fn starts_that_fail_after_their_restore_leave_one_copy() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, 2000);
    fill(&mut rig, 0..50);
    let (engine, disk) = (Arc::<Breakable>::default(), rig.disk.restart(Outcome::Lost));
    let copies = [(); 3].map(|()| {
        drop(Recovery::run(disk.clone(), &on(&engine)).unwrap());
        records(&engine)
    });
    assert!(copies[0] > 20 && copies == [copies[0]; 3], "{copies:?}");
}

#[test]
fn a_lone_node_needs_its_engine_once_the_log_is_cut() {
    let mut rig = Rig::start_with(FaultyDisk::new(1), &on(&Arc::default()), u64::MAX);
    rig.record_membership();
    for (keys, is_needed) in [(0..1, false), (1..100, true)] {
        fill(&mut rig, keys);
        assert_eq!(Recovery::needs_engine(&rig.disk, &options(7)).unwrap(), is_needed);
    }
}

#[test]
fn the_engine_of_another_directory_counts_for_nothing() {
    let engine = Arc::default();
    fill(&mut Rig::start_with(FaultyDisk::new(1), &on(&engine), u64::MAX), 0..50);
    let other = RecoveryOptions { backend: Backend::Disk(engine_of(&engine)), ..options(8) };
    Rig::start_with(FaultyDisk::new(2), &other, u64::MAX).expect("DBSIZE\r\n", ":0\r\n");
}
