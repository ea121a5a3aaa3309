//! `SESSION.ONCE` gives the reply of its command, the first time and again, in either protocol.

use warlock_data::base::number::parse_double;
use warlock_data::log::entry::{Head, Kind};
use warlock_data::log::transaction::{Serial, Transaction};
use warlock_resp::Protocol;

use super::redis::{dialect_of, is_open};
use super::{Dialect, Draw, Replica, Words, with_request};
use crate::apply::applier::Applier;
use crate::apply::reader::Reader;
use crate::commands::spec::{Class, CommandSpec};
use crate::commands::table::COMMANDS;

const PROTOCOLS: [Protocol; 2] = [Protocol::Resp2, Protocol::Resp3];

/// They are refused, or tell of the session or of what a replica has seen.
const UNCOMPARED: &str = "key.prefix key.range lock.guard object session.call session.close \
                          session.info session.once session.watch";

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    let mut plain = PROTOCOLS.map(|protocol| Replica { protocol, ..Replica::new(make()) });
    let mut once = Replica::new(make());
    plain.iter_mut().for_each(|replica| drop(replica.text(OPEN)));
    let session = once.text(OPEN)[1..].trim().parse().expect("an id");
    let has_redis = once.reader.backend().is_remote();
    let dialect = if has_redis { dialect_of(&once) } else { Dialect::Warlock };
    let is_compared = |spec: &&CommandSpec| {
        !matches!(spec.class, Class::Connection(_))
            && !spec.is_subscription()
            && !UNCOMPARED.split(' ').any(|name| name == spec.name)
            && once.reader.commands.refusal(spec).is_none()
    };
    let (specs, mut draw) = (COMMANDS.iter().filter(is_compared).collect::<Vec<_>>(), Draw(23));
    let mut serial = 1;
    for round in 0..if has_redis { 1500 } else { 4000 } {
        let commands = draw.commands_in(&specs, dialect);
        let is_valid =
            |words: &Words| with_request(&slices(words), |it| once.reader.check(it).is_ok());
        if !commands.iter().all(is_valid)
            || commands.iter().flatten().any(|it| has_redis && is_open(it))
        {
            continue;
        }
        let (call, order) = (Some(Serial::new(session, serial)), [round % 2, 1 - round % 2]);
        once.protocol = PROTOCOLS[order[0]];
        let first = send(&mut once, &commands, call);
        let is_used = once
            .text(&format!("SESSION.ONCE {session} 0 TIME"))
            .starts_with(&format!("-SERIAL expected {} ", serial + 1));
        once.protocol = PROTOCOLS[order[1]];
        let again = send(&mut once, &commands, call);
        let is_refused = first.starts_with("-ERR the back end redis refuses")
            || first[1..].starts_with(CommandSpec::NOT_ONCE);
        let expected = plain.each_mut().map(|replica| {
            let reply = (!is_refused).then(|| send(replica, &commands, None));
            // All draw their chances from the same slots.
            (0..2 + usize::from(is_refused)).for_each(|_| replica.batch(|_| ()));
            reply
        });
        let shown = commands.concat().join(&b' ').escape_ascii().to_string();
        assert!(is_used || first.starts_with('-'), "{shown}: {first}");
        for (reply, protocol) in [first, again].iter().zip(order) {
            let Some(expected) = &expected[protocol] else { continue };
            let agrees = reply == expected || (has_redis && contents(reply) == contents(expected));
            assert!(agrees, "round {round}: {shown}: {reply:?} instead of {expected:?}");
        }
        serial += u64::from(is_used);
    }
    assert!(serial > 500, "only {serial} calls were executed");
}

const OPEN: &str = "SESSION.OPEN 100000000";

/// Applies one command, or several as a transaction.
fn send(replica: &mut Replica, commands: &[Words], serial: Option<Serial>) -> String {
    let reply = if let [words] = commands {
        let numbers = serial.map(|it| [it.session(), it.number()].map(|it| it.to_string()));
        let head = numbers.iter().flat_map(|[id, number]| ["SESSION.ONCE", id, number]);
        replica.apply(&head.map(str::as_bytes).chain(slices(words)).collect::<Vec<_>>())
    } else {
        let mut transaction = Transaction::default();
        commands.iter().for_each(|it| with_request(&slices(it), |it| transaction.push(0, it)));
        serial.into_iter().for_each(|serial| transaction.execute_once(serial));
        replica.apply_entry(Head::of(Kind::Transaction), &transaction.words().collect::<Vec<_>>())
    };
    String::from_utf8_lossy(&reply).into_owned()
}

/// The lines of a reply, whatever their order and the digits of a double.
fn contents(reply: &str) -> Vec<String> {
    let lines = reply.split("\r\n").filter(|line| !line.starts_with('$') || *line == "$-1");
    let number = |line: &str| parse_double(line.trim_start_matches(',').as_bytes());
    let text = |line: &str| number(line).map_or_else(|| line.to_owned(), |it| it.to_string());
    let mut lines: Vec<String> = lines.map(text).collect();
    lines.sort_unstable();
    lines
}

fn slices(words: &Words) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}
