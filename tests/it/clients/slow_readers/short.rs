//! Checks the claim that a command has a short reply, with arguments that follow from its syntax.

use warlock_store::CommandSpec;
use warlock_store::usage::{self, Argument, Shape};

use super::commands;
use super::fixture::Fixture;
use super::samples::{SHORT, Sample};

/// Bytes of a short reply.
const SHORT_MAX: usize = 64 * 1024;

/// A large key of each type.
const KEYS: [&str; 6] = ["string", "list", "set", "sorted", "hash", "stream"];

/// The commands change the data, so no sample can follow.
pub(super) fn check_claims(fixture: &mut Fixture) {
    let mut long_among = |names: &str| {
        let claimed = commands().filter(|it| names.split_whitespace().any(|name| name == it.name));
        Vec::from_iter(claimed.filter(|it| has_long_reply(fixture, it)).map(|it| it.name))
    };
    let false_claims = "acl|list get hget lpop lrange smembers xrange zrangebyscore lock.list";
    let found = long_among(false_claims);
    assert_eq!(found.len(), false_claims.split(' ').count(), "only {found:?} were found");
    let long = long_among(SHORT);
    assert!(long.is_empty(), "{long:?} have long replies: give each a sample");
}

fn has_long_reply(fixture: &mut Fixture, spec: &CommandSpec) -> bool {
    let mut words = Vec::from_iter(spec.name.split('|'));
    usage::parse(spec.docs.usage).iter().for_each(|it| add_words(it, &mut words));
    let line = words.join(" ");
    let lines = match words.contains(&"copy") {
        true => KEYS.map(|key| format!("COPY {key} copy REPLACE; {line}")).to_vec(),
        false => vec![line],
    };
    lines.iter().any(|line| fixture.reply_to(&Sample::of(line)).len() > SHORT_MAX)
}

/// Adds the tokens that an argument needs, with values that select as much as possible.
fn add_words(argument: &Argument, words: &mut Vec<&str>) {
    if argument.is_optional {
        return;
    }
    words.extend(argument.token);
    match argument.shape {
        Shape::Token => {}
        Shape::Block => argument.members.iter().for_each(|it| add_words(it, words)),
        Shape::OneOf => add_words(&argument.members[0], words),
        Shape::Value => words.push(match &*argument.name {
            _ if argument.kind() == "key" => "copy",
            "start" | "index" | "cursor" | "min" => "0",
            "stop" | "end" | "max" => "9999999",
            "pattern" => "*",
            _ => "1",
        }),
    }
}
