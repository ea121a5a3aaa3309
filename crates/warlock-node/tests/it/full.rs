//! A full disk refuses what needs space, in time, and nothing else.

use warlock_paxos::Fault;
use warlock_wal::FaultyDisk;

use crate::rig::Rig;

const REFUSED: &str = "-OOM disk full on n1: the command was not executed\r\n";

#[test]
fn a_full_disk_refuses_what_needs_space_and_serves_the_rest() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    rig.expect("SET k v\r\nSET l v\r\n", "+OK\r\n+OK\r\n");
    rig.tick_later();
    rig.disk.set_full(true);
    rig.tick_later();
    rig.expect("SET k w\r\n", "+OK\r\n");
    // Somebody else took what was set aside, or it never was there.
    rig.disk.take_reserve();
    rig.disk.set_full(true);
    rig.tick_later();
    rig.expect("SET k x\r\nGET k\r\nDEL l\r\n", &format!("{REFUSED}$1\r\nw\r\n:1\r\n"));
    rig.disk.set_full(false);
    rig.tick_later();
    rig.expect("SET k x\r\n", "+OK\r\n");
}

#[test]
fn what_is_set_aside_lets_a_snapshot_make_room() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    let value = "v".repeat(60_000);
    for key in 0..3 {
        rig.expect(&format!("SET key{key} {value}\r\n"), "+OK\r\n");
    }
    rig.tick_later();
    rig.disk.set_full(true);
    let (mut written, mut refused) = (0, 0);
    for round in 0..400 {
        let mut replies = rig.replies(&format!("SET key{} {value}\r\n", round % 3));
        written += usize::from(replies == "+OK\r\n");
        refused += usize::from(replies == REFUSED);
        replies = rig.replies(&format!("DEL key{}\r\n", round % 3));
        assert!(replies.starts_with(':'), "deletes go on: {replies}");
        rig.tick_later();
    }
    assert_eq!(written + refused, 400);
    assert!(written * 60_000 > 4 * 1024 * 1024, "the log was cut again and again: {written}");
    assert!(rig.snapshots > 1);
}

/// A state that grew has snapshots that need more room each time, until there is none for a third.
#[test]
fn deletes_go_on_however_long_a_disk_is_full() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, 2 * 1024 * 1024);
    let value = "v".repeat(60_000);
    for key in 0..150 {
        rig.expect(&format!("SET key{key} {value}\r\n"), "+OK\r\n");
        rig.tick();
    }
    rig.tick_later();
    rig.disk.set_full(true);
    let before = rig.snapshots;
    for _ in 0..600 {
        rig.expect(&format!("DEL {value}\r\n"), ":0\r\n");
        rig.tick_later();
    }
    assert!(rig.snapshots > before + 3, "the log was cut again and again: {}", rig.snapshots);
    rig.disk.set_full(false);
    rig.tick_later();
    rig.expect("SET k x\r\n", "+OK\r\n");
}

#[test]
fn a_node_that_gets_no_further_takes_nothing_that_it_could_never_answer() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    rig.expect("SET k v\r\n", "+OK\r\n");
    rig.find_fault(Some(Fault::Behind));
    let replies = rig.replies("INCR n\r\nGET k\r\n");
    assert_eq!(replies.matches("-CLUSTERDOWN ").count(), 2, "{replies}");
    rig.send("INCR n\r\nGET k\r\n");
    rig.find_fault(None);
    rig.expect("", ":1\r\n$1\r\nv\r\n");
}

#[test]
fn a_log_that_waits_for_room_has_clients_refused_at_once() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    rig.expect("SET k v\r\n", "+OK\r\n");
    rig.log_waits();
    rig.expect("SET k x\r\nGET k\r\n", &format!("{REFUSED}$1\r\nv\r\n"));
}

#[test]
fn a_snapshot_that_finds_no_room_is_not_tried_all_the_time() {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
    let value = "v".repeat(60_000);
    for _ in 0..30 {
        rig.expect(&format!("SET key {value}\r\n"), "+OK\r\n");
    }
    rig.disk.take_reserve();
    rig.disk.set_full(true);
    for _ in 0..30 {
        rig.tick_later();
    }
    let begun = rig.snapshots_begun;
    assert!((2..=7).contains(&begun) && rig.snapshots == 0, "{begun} begun in half a minute");
}
