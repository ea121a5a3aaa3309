//! How many commands of a pipeline enter the log together.

use warlock_store::usage::{self, Argument, Shape};
use warlock_store::{COMMANDS, Class, CommandSpec};

use super::transactions::master;
use super::*;

const DEPTH: usize = 32;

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
    let arguments = usage::parse(spec.docs.usage);
    let required = arguments.iter().filter(|it| !it.is_optional).flat_map(|it| words(it, key));
    format!("{} {}\r\n", spec.name.replace('|', " "), Vec::from_iter(required).join(" "))
}

/// How many entries leave for the log before it has answered any.
fn entries_at_once(desk: &mut Desk, input: &str) -> usize {
    desk.receive(input);
    desk.turn.batcher.flush(desk.turn.now);
    let calls = |ask: &WorkerRequest| {
        let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
        chunk.calls.len()
    };
    desk.finish().iter().map(calls).sum()
}

#[test]
fn each_write_shares_its_slot() {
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
    assert_eq!(waiting, [""; 0]);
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
