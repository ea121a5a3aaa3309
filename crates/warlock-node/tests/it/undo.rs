//! A flush can be undone long after the log has moved on, in bounded space.

use std::ops::ControlFlow;
use std::sync::Arc;

use warlock_node::apply::tracker::Untracked;
use warlock_node::limits::UNDO_POINTS_MAX;
use warlock_node::status::RollbackStatus;
use warlock_node::{History, Recovery, RecoveryOptions, Survivor};
use warlock_paxos::Slot;
use warlock_store::conformance::MapEngine;
use warlock_store::{Backend, DiskOptions};
use warlock_wal::{Claim, Disk, FaultyDisk, Outcome};

use crate::rig::{Rig, UNDO, options};

const SNAPSHOT_AFTER_BYTES: u64 = 64 * 1024;

/// A node that has had 51 keys in database 0: some in its stored state, one only in its log.
struct Node {
    rig: Rig,
    options: RecoveryOptions<'static>,
}

impl Node {
    fn on(backend: Backend) -> Self {
        let disk = crate::disaster::restored(FaultyDisk::new(5), 9).expect("the disk works");
        let options = RecoveryOptions { backend, segment_bytes: 128 * 1024, ..options(11) };
        let mut node = Self { rig: Rig::start_with(disk, &options, SNAPSHOT_AFTER_BYTES), options };
        node.write_on();
        node.send("DEL filler;SET last 1");
        node
    }

    fn on_each_backend() -> [Self; 2] {
        let engine = DiskOptions { engine: Arc::new(MapEngine::default()), changed_bytes: 1 << 20 };
        [Backend::Memory, Backend::Disk(engine)].map(Self::on)
    }

    fn send(&mut self, commands: &str) {
        for command in commands.split(';') {
            let reply = self.rig.replies(&format!("{command}\r\n"));
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
    }

    /// Writes enough to replace all snapshots and segments.
    fn write_on(&mut self) {
        for _ in 0..80 {
            self.send("INCR filler");
            self.rig.tick();
        }
    }

    fn restart(&mut self) {
        let disk = self.rig.disk.restart(Outcome::Lost);
        self.rig = Rig::start_with(disk, &self.options, SNAPSHOT_AFTER_BYTES);
    }

    fn reach(&mut self) -> RollbackStatus {
        self.rig.tick_later();
        let reply = self.rig.replies("WARLOCK STATUS\r\n");
        let (_, json) = reply.split_once('\n').expect("a bulk string");
        let mut status: serde_json::Value = serde_json::from_str(json).expect("it is JSON");
        serde_json::from_value(status["rollback"].take()).expect("the node reports its reach")
    }

    fn kept_files(&self) -> Vec<String> {
        let names = self.rig.disk.list().expect("the disk works").into_iter();
        names.filter(|name| name.starts_with("undo-")).collect()
    }

    /// Rolls back to before the flush of the 51 keys, which the log lists as `command`.
    fn undo(&mut self, command: &str) {
        let reach = self.reach();
        let flush = reach.flushes.iter().find(|it| it.keys == 51).expect("it is kept");
        assert!(flush.slot < reach.oldest_slot, "{reach:?}");
        let (slot, disk) = (Slot::new(flush.slot), self.rig.disk.restart(Outcome::Lost));
        let (history, outliner) = History::open(&disk, &self.options).expect("it has data");
        let listed = history.visit(outliner, |it| match it.slot == slot {
            true => ControlFlow::Break(it.outline.command),
            false => ControlFlow::Continue(()),
        });
        assert_eq!(listed.expect("it can be read").break_value().as_deref(), Some(command));
        let survivor = Survivor::read_before(disk, &self.options, slot, Box::new(Untracked));
        let survivor = survivor.expect("the slot is within reach");
        assert!(survivor.slot.position() >= reach.oldest_slot, "no slot is used again");
        survivor.refound(&self.options, "n1:7379", Claim::NONE).expect("the disk works");
        self.restart();
        assert!(self.kept_files().is_empty());
        self.rig.expect("DBSIZE\r\nGET last\r\n", ":51\r\n$1\r\n1\r\n");
    }
}

#[test]
fn any_kind_of_flush_is_undone_after_restarts_and_many_writes() {
    let mistakes = [
        ("FLUSHALL", "FLUSHALL"),
        ("MULTI;FLUSHDB ASYNC;EXEC", "FLUSHDB"),
        ("EVAL \"redis.call('flushall')\" 0", "EVAL"),
    ];
    for (mistake, listed) in mistakes {
        for mut node in Node::on_each_backend() {
            node.send(mistake);
            for _ in 0..2 {
                node.restart();
                node.write_on();
            }
            let kept = node.reach().kept_bytes;
            node.write_on();
            assert_eq!(node.reach().kept_bytes, kept, "later writes are not kept");
            node.undo(listed);
        }
    }
}

#[test]
fn a_neighbour_that_flushes_all_the_time_displaces_only_its_own_flushes() {
    for mut node in Node::on_each_backend() {
        for round in 0..24 {
            node.send("SELECT 1;EVAL \"for i=1,200 do redis.call('set',i,i) end\" 0;FLUSHDB");
            node.write_on();
            match round {
                10 => node.send("SELECT 0;FLUSHDB"),
                15 => node.restart(),
                _ => {}
            }
        }
        let reach = node.reach();
        assert!(reach.flushes.len() <= UNDO_POINTS_MAX + 2, "{reach:?}");
        assert!(reach.kept_bytes <= UNDO.bytes_max, "{reach:?}");
        node.undo("FLUSHDB");
    }
}

#[test]
fn a_flush_that_removes_nothing_keeps_nothing() {
    let mut node = Node::on(Backend::Memory);
    node.send("SELECT 1;FLUSHDB");
    node.write_on();
    assert!(node.kept_files().is_empty());
}

#[test]
fn the_files_go_with_time_a_full_disk_or_a_reset() {
    let ends: [fn(&mut Node); 3] = [
        |node| {
            for _ in 0..UNDO.time.millis() / 1000 {
                node.rig.tick_later();
                node.send("INCR filler");
            }
            assert_eq!(node.reach().flushes, []);
        },
        |node| {
            node.rig.disk.set_full(true);
            assert_eq!(node.reach().flushes, []);
            node.send("SET still 1");
        },
        |node| {
            node.rig.disk = node.rig.disk.restart(Outcome::Kept);
            let all = Slot::new(u64::MAX);
            assert!(Recovery::forget(node.rig.disk.clone(), &node.options, all).unwrap());
        },
    ];
    for end in ends {
        let mut node = Node::on(Backend::Memory);
        node.send("FLUSHALL");
        node.write_on();
        assert!(node.reach().kept_bytes > 0);
        end(&mut node);
        assert!(node.kept_files().is_empty());
    }
}

#[test]
fn a_flush_whose_files_were_deleted_is_no_longer_offered() {
    let mut node = Node::on(Backend::Memory);
    node.send("FLUSHALL");
    node.write_on();
    let state = node.kept_files().into_iter().find(|name| name.ends_with(".state")).unwrap();
    node.rig.disk.remove(&state).unwrap();
    assert_eq!(node.reach().flushes, []);
    assert!(node.kept_files().is_empty());
}
