//! How many commands of a pipeline enter the log together.

use warlock_store::usage::{self, Argument, Shape};
use warlock_store::{COMMANDS, Class, CommandSpec};

use super::transactions::master;
use super::*;
use crate::client::limits::VISITED_IN_FLIGHT_MAX;

const DEPTH: usize = 32;

/// The commands that wait for the reply to the one before, and why.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("it frees whole databases", "flushall flushdb"),
    ("it compiles or frees any amount of code", "function script"),
    ("it ends any number of locks, keys or entries", "feed.drop lock.force session.close"),
    ("it is rare, and has no estimate", "feed.create shared.tag"),
    ("it may end any number of subscriptions", "punsubscribe sunsubscribe unsubscribe"),
    ("it costs what the command behind it costs, which is unknown here", "lock.guard session.once"),
];

/// The shortest words that fit an argument. Each key is `key`.
fn words(argument: &Argument, key: &str) -> Vec<String> {
    let members = argument.members.iter().filter(|it| !it.is_optional);
    let content = match argument.shape {
        Shape::Token => Vec::new(),
        Shape::Value if argument.kind() == "key" => vec![key.to_owned()],
        Shape::Value => vec!["1".to_owned()],
        Shape::Block => members.flat_map(|it| words(it, key)).collect(),
        Shape::OneOf => words(&argument.members[0], key),
    };
    argument.token.map(str::to_owned).into_iter().chain(content).collect()
}

fn line(spec: &CommandSpec, key: &str) -> String {
    let arguments = usage::parse(spec.usage);
    let required = arguments.iter().filter(|it| !it.is_optional).flat_map(|it| words(it, key));
    format!("{} {}\r\n", spec.name.replace('|', " "), Vec::from_iter(required).join(" "))
}

/// How many entries leave for the log before it has answered any.
fn entries_at_once(desk: &mut Desk, input: &str) -> usize {
    desk.receive(input);
    desk.turn.batcher.flush(desk.turn.now);
    let calls = |ask: &WorkerRequest| {
        let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
        if chunk.weight == 0 { chunk.calls.len() } else { 0 }
    };
    desk.finish().iter().map(calls).sum()
}

/// A desk whose keys have 10 MB each.
fn with_large_keys() -> Desk {
    let mut desk = master();
    let element = "e".repeat(250);
    for batch in 0..200 {
        let numbers = 200 * batch..200 * (batch + 1);
        let members = String::from_iter(numbers.map(|it| format!(" {it} {it}{element}")));
        let entries = format!("XADD stream * job {element}\r\n").repeat(200);
        desk.receive(format!("RPUSH list{}\r\n", format!(" {element}").repeat(200)));
        desk.receive(format!("ZADD sorted{members}\r\n{entries}"));
        while !desk.finish().is_empty() {
            desk.execute_asked();
            desk.connection.resume(&mut desk.spans, &mut desk.turn);
        }
    }
    for line in ["XGROUP CREATE stream workers 0\r\n", "SETBIT bits 80000000 1\r\n"] {
        desk.receive(line);
        desk.execute();
    }
    assert!(!desk.replies().contains("-ERR"));
    desk
}

#[test]
fn each_write_on_small_keys_shares_its_slot_or_has_a_reason() {
    let mut waiting = Vec::new();
    for family in COMMANDS.iter().filter(|it| it.class == Class::Write) {
        let own = Some(family).filter(|it| it.subcommands.is_empty());
        for spec in own.into_iter().chain(family.subcommands) {
            let input = String::from_iter((0..DEPTH).map(|it| line(spec, &format!("k{it}"))));
            let mut desk = master();
            // One that gets its reply at once has only read.
            if entries_at_once(&mut desk, &input) < DEPTH && desk.connection.awaits_log() {
                waiting.push(family.name);
            }
        }
    }
    let mut excepted = Vec::from_iter(EXCEPTIONS.iter().flat_map(|(_, names)| names.split(' ')));
    waiting.sort_unstable();
    waiting.dedup();
    excepted.sort_unstable();
    assert_eq!(waiting, excepted);
}

#[test]
fn what_applications_send_shares_its_slot() {
    for (lines, entries) in [
        ("LPUSH l p; LTRIM l 0 99", 2),
        ("RPUSH l p; LREM l 1 p; LPOP l 5", 3),
        ("SELECT 1; SET k v; PING; SELECT 0", 1),
        ("MULTI; ZREMRANGEBYSCORE z 0 5; ZADD z 9 m; ZCARD z; EXPIRE z 60; EXEC", 1),
        ("MULTI; INCR n; SESSION.ONCE 1 1 EXEC", 1),
        ("LOCK.GUARD lock 1 LTRIM l 0 9", 1),
        ("INCR n; GET n; PING; MULTI; INCR n; EXEC", 3),
        ("LOCK.ACQUIRE l me PX 1000 BLOCK 100; BLPOP q 0", 2),
    ] {
        let input = format!("{}\r\n", lines.replace("; ", "\r\n")).repeat(DEPTH);
        assert_eq!(entries_at_once(&mut master(), &input), entries * DEPTH, "{lines}");
    }
}

#[test]
fn a_command_is_charged_for_its_work_and_not_for_its_key() {
    let desk = &mut with_large_keys();
    let mut count = |line: &str| {
        let entries = entries_at_once(desk, &format!("{line}\r\n").repeat(DEPTH));
        // The next line starts on an idle connection, and on the same data.
        let client = Arc::clone(&desk.connection.pipeline.state.client);
        desk.connection.abandon(&mut desk.turn);
        desk.connection = Connection::new(ConnectionId(1), client, &desk.turn);
        desk.finish();
        entries
    };
    for little in [
        "XREADGROUP GROUP workers w COUNT 1 STREAMS stream >",
        "XAUTOCLAIM stream workers w 0 0 COUNT 1",
        "XGROUP CREATECONSUMER stream workers w",
        "XTRIM stream MAXLEN 39999",
        "LTRIM list 1 -1",
        "LPOP list 10",
        "ZPOPMIN sorted 10",
        "ZREMRANGEBYSCORE sorted 0 5",
        "SETBIT bits 70000000 1",
        "BITFIELD bits INCRBY u8 70000000 1",
    ] {
        assert_eq!(count(little), DEPTH, "{little}");
    }
    for much in [
        "XREADGROUP GROUP workers w STREAMS stream >",
        "XTRIM stream MAXLEN 10",
        "LTRIM list 0 9",
        "LREM list 0 absent",
        "LPOP list 30000",
        "ZREMRANGEBYSCORE sorted 0 +inf",
        "ZUNIONSTORE copy 1 sorted",
        "SORT list ALPHA STORE copy",
        "SETBIT new 70000000 1",
        "MULTI\r\nLTRIM list 0 9\r\nEXEC",
    ] {
        assert_eq!(count(much), 0, "the host paces {much}");
    }
    assert!(count(&format!("LREM list -1 {}", "e".repeat(250))) > 1, "it ends at once");
    assert_eq!(count("SORT small by weight:*"), 1, "it looks up other keys");
    let some = count("LPOP list 500");
    assert!((2..=VISITED_IN_FLIGHT_MAX / (500 * 250)).contains(&some), "{some}");
    assert_eq!(count("RENAME list small\r\nLREM small 0 absent"), 1, "its size is not known yet");
}
