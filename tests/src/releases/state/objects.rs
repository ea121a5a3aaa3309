//! Shared sets and counters, with their clients and their history.

use super::{describe, shorten};
use crate::releases::server::{elements, pairs};
use crate::{Client, text};

const DAY_S: u64 = 24 * 60 * 60;

pub(super) fn fill(client: &mut Client, part: &str) {
    let now_s: u64 = text(&elements(&client.ok(&["TIME"]))[0]).parse().expect("a number");
    let [own, other] = [1, 2].map(|number| format!("{}000-{number:016x}", now_s + 30 * DAY_S));
    let mut run = |command: String| client.ok(&Vec::from_iter(command.split(' ')));
    run(format!("SET {part}:object:client {own}"));
    run(format!("SHARED.APPLY {part}:object:counter {own} 1 INCRBY 5 INCRBY -2"));
    run(format!("SUNIONSTORE {part}:object:large {part}:large:set"));
    run(format!("SHARED.TAG {part}:object:large"));
    // The add that this removes has not arrived yet.
    run(format!("SHARED.APPLY {part}:object:set {own} 1 ADD a - REMOVE early {other}:3"));
    run("HELLO 3".to_owned());
    let state = run(format!("SHARED.READ {part}:object:set"));
    let position = pairs(&state).iter().find(|(name, _)| text(name) == "position");
    let (_, position) = position.expect("an object has a position");
    run(format!("SET {part}:object:position {}", text(position)));
    run(format!("SHARED.APPLY {part}:object:set {other} 1 ADD a - ADD b -"));
}

/// Describes each object, and the history of one.
pub(super) fn contents(client: &mut Client, part: &str) -> [(String, String); 4] {
    let position = client.text(&["GET", &format!("{part}:object:position")]);
    ["counter", "large", "set", &format!("set {position}")].map(|object| {
        let command = format!("SHARED.READ {part}:object:{object}");
        let reply = client.ok(&Vec::from_iter(command.split(' ')));
        (command, shorten(describe(&reply)))
    })
}
