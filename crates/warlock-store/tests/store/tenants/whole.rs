//! A request that exceeds a limit is refused whole, and only while it exceeds the limit (T11).

use warlock_store::access::{Act, Change};
use warlock_store::{Directive, FEATURE_VERSION, Scarcity};

use super::{BILLING, assert_no_room, assert_taken, shared_at};
use crate::trio::Trio;

const MEMORY_MAX: u64 = 1_000_000;
const PUSH: &str = "return(redis.call('rpush','r:done','job'))";
const LIBRARY: &str = "#!lua\tname=jobs\n\
    redis.register_function('record',function()return(redis.call('rpush','r:done','job'))end)";

fn declare(trio: &mut Trio, scarcity: Option<Scarcity>) {
    let limit = MEMORY_MAX.to_le_bytes().into_iter().chain(scarcity.map(|it| it as u8));
    trio.direct(10, Directive::Limit(&Vec::from_iter(limit)));
}

fn with_queue(version: u32) -> Trio {
    let mut trio = shared_at(version);
    assert_taken(&mut trio, BILLING, &["RPUSH queue a b c", &format!("FUNCTION LOAD {LIBRARY}")]);
    trio
}

fn fill_quota(trio: &mut Trio) {
    let change = Change::Quota { prefix: "r:".into(), max_bytes: Some(10_000) };
    trio.direct(10, Directive::Admin(&Act::of_node("", vec![change]).encode()));
    assert_taken(trio, BILLING, &["SETRANGE r:large 10000 x"]);
}

fn fill_memory(trio: &mut Trio) {
    declare(trio, None);
    assert_taken(trio, BILLING, &[&format!("SETRANGE r:large {MEMORY_MAX} x")]);
}

#[test]
fn a_script_without_room_undoes_its_transaction() {
    for fill in [fill_quota, fill_memory] {
        let mut trio = with_queue(FEATURE_VERSION);
        let [sha, session, token] =
            [&format!("SCRIPT LOAD {PUSH}"), "SESSION.OPEN 9000", "LOCK.ACQUIRE l me PX 9000"]
                .map(|line| trio.ask(BILLING, line));
        fill(&mut trio);
        let once = format!("SESSION.ONCE {session} 1");
        for script in [
            &format!("EVAL {PUSH} 0"),
            &format!("EVAL #!lua\n{PUSH} 0"),
            &format!("EVALSHA {sha} 0"),
            &format!("LOCK.GUARD l {token} EVALSHA {sha} 0"),
            "EVAL redis.pcall('rpush',KEYS[1],'job') 1 r:done",
            "FCALL record 0",
        ] {
            for once in ["", &once] {
                let reply = trio.transact_once(BILLING, once, &["LPOP queue", script]);
                assert_eq!(reply, "-OOM", "{once} {script}");
            }
        }
        let release = "EVAL return(redis.call('del','r:large')) 0";
        let lines = ["LPOP queue", "EVAL return(redis.call('llen','queue')) 0", release];
        assert_eq!(trio.transact_once(BILLING, &once, &lines), "[a 2 1]");
    }
}

#[test]
fn version_6_refuses_only_the_script() {
    let mut trio = with_queue(6);
    fill_quota(&mut trio);
    assert_eq!(trio.transact(BILLING, &["LPOP queue", &format!("EVAL {PUSH} 0")]), "[a -OOM]");
}

#[test]
fn a_lock_without_room_undoes_its_transaction_or_script() {
    let mut trio = with_queue(FEATURE_VERSION);
    declare(&mut trio, Some(Scarcity::DiskOrMemory));
    assert_eq!(trio.transact(BILLING, &["LPOP queue", "LOCK.ACQUIRE l me PX 9000"]), "-OOM");
    let script = "EVAL redis.call('lpop','queue');redis.call('lock.acquire','l','me','PX',9) 0";
    assert_no_room(&mut trio, BILLING, &[script]);
    assert_eq!(trio.ask(BILLING, "LLEN queue"), "3");
}

#[test]
fn a_script_that_has_popped_is_undone_far_beyond_the_limit() {
    for (version, left) in [(6, "1"), (FEATURE_VERSION, "3")] {
        let mut trio = with_queue(version);
        let session = trio.ask(BILLING, "SESSION.OPEN 9000");
        // This key is beyond the limit that comes after it.
        assert_taken(&mut trio, BILLING, &["SETRANGE r:large 70000000 x"]);
        declare(&mut trio, None);
        let script = "EVAL redis.call('rpush','r:done',redis.call('lpop','queue')) 0";
        assert_no_room(
            &mut trio,
            BILLING,
            &[script, &format!("SESSION.ONCE {session} 1 {script}")],
        );
        assert_eq!(trio.ask(BILLING, "LLEN queue"), left);
        // A script that goes on after the refusal of its first write has lost nothing.
        let script = "EVAL redis.pcall('set','a',1);return(redis.call('del','r:large')) 0";
        assert_eq!(trio.ask(BILLING, script), "1");
    }
}

#[test]
fn a_script_that_writes_and_then_returns_a_refusal_is_undone() {
    let script = "EVAL local\te=redis.pcall('incr','r:n');redis.call('lpop','queue');return(e) 0";
    for (version, left) in [(6, "1"), (FEATURE_VERSION, "3")] {
        for fill in [fill_quota, fill_memory] {
            let mut trio = with_queue(version);
            let session = trio.ask(BILLING, "SESSION.OPEN 9000");
            fill(&mut trio);
            let once = format!("SESSION.ONCE {session} 1");
            assert_no_room(&mut trio, BILLING, &[script, &format!("{once} {script}")]);
            assert_eq!(trio.ask(BILLING, "LLEN queue"), left);
            if version == FEATURE_VERSION {
                assert_eq!(trio.ask(BILLING, &format!("{once} LPOP queue")), "a");
            }
        }
    }
}

#[test]
fn a_script_finishes_a_transaction_that_has_begun_with_room() {
    let mut trio = with_queue(FEATURE_VERSION);
    declare(&mut trio, None);
    let lines = [&format!("SETRANGE large {MEMORY_MAX} x")[..], &format!("EVAL {PUSH} 0")];
    assert_eq!(trio.transact(BILLING, &lines), "[1000001 1]");
}

#[test]
fn a_shortage_at_the_limit_ends_with_the_deletion() {
    for is_recorded_late in [false, true] {
        let mut trio = with_queue(FEATURE_VERSION);
        let session = trio.ask(BILLING, "SESSION.OPEN 9000");
        let lines = [
            &format!("EVAL {PUSH} 0")[..],
            &format!("SESSION.ONCE {session} 1 INCR n"),
            "FCALL record 0",
            &format!("FUNCTION LOAD REPLACE {LIBRARY}"),
        ];
        fill_memory(&mut trio);
        if !is_recorded_late {
            declare(&mut trio, Some(Scarcity::MemoryLimit));
        }
        assert_no_room(&mut trio, BILLING, &lines);
        assert_taken(&mut trio, BILLING, &["DEL r:large"]);
        if is_recorded_late {
            declare(&mut trio, Some(Scarcity::MemoryLimit));
        }
        trio.restore();
        assert_taken(&mut trio, BILLING, &lines);
        // The size of the data says nothing about the memory of a machine.
        declare(&mut trio, Some(Scarcity::Memory));
        assert_no_room(&mut trio, BILLING, &lines[..1]);
    }
}
