//! Random commands, executed by the store and by a real Redis side by side.
//!
//! What may be said comes from the table of commands, so a new command is compared as soon as it is
//! there. `WARLOCK_COMPARED=2000000` compares so many commands.
//!
//! The server is that of [`redis::oracle`]. [`Dialect`] has the differences between Redis 7.2,
//! Redis 8.8 and Valkey 9.1.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_in_result,
    reason = "the server to compare with has a clock and a process, and a test may panic"
)]

mod arguments;
mod values;

use std::collections::BTreeSet;
use std::env;
use std::time::{SystemTime, UNIX_EPOCH};

use tempfile::TempDir;
use warlock_resp::{Protocol, Value};
use warlock_store::conformance::{Dialect, Draw, Replica, Words, with_request};
use warlock_store::entry::{Caller, ConnectionId, Head, Kind};
use warlock_store::{
    COMMANDS, Class, CommandSpec, Directive, Event, Group, Process, Transaction, check,
};
use warlock_support::ports::free_address;
use warlock_support::process::OwnedProcess;
use warlock_support::seeds::seed;
use warlock_support::{needs, redis};

use crate::oracle::{Oracle, own, parsed};
use crate::transcripts::Warlock;

/// One command, or several that make a transaction.
type Item = Vec<Words>;

/// Commands of one case: the fewer, the less depends on each other; the more, the less is empty.
const CASE_LENGTH: usize = 60;

/// Differences that are shrunk and shown.
const REPORTED_MAX: usize = 20;

#[test]
fn random_commands_get_the_replies_of_redis() {
    needs!(redis::oracle());
    let redis = Redis::start();
    let wanted: usize = env::var("WARLOCK_COMPARED").map_or(30_000, |text| text.parse().unwrap());
    let only = env::var("WARLOCK_COMPARED_ONLY").unwrap_or_default();
    let mut oracle = Witnesses::of(&redis);
    let dialect = oracle.dialect;
    let mut draw = Draw(seed(1));
    let specs: Vec<&CommandSpec> = COMMANDS
        .iter()
        .filter(|spec| !matches!(spec.class, Class::Connection(_)))
        .filter(|spec| !spec.name.ends_with("subscribe"))
        // Random words are no scripts, and Redis has no locks: both have tests of their own.
        .filter(|spec| ![Group::Etcd, Group::Scripting, Group::Lock].contains(&spec.group))
        .filter(|spec| !UNCOMPARED.iter().any(|(name, _)| *name == spec.name))
        .filter(|spec| dialect.has_command(spec.name))
        .filter(|spec| {
            only.is_empty() || only.split(',').any(|it| it == spec.name || it == spec.group.name())
        })
        .collect();
    let (mut different, mut known) = (Vec::new(), BTreeSet::new());
    for case in 0..wanted.div_ceil(CASE_LENGTH) {
        let protocol = if case % 2 == 0 { Protocol::Resp2 } else { Protocol::Resp3 };
        oracle.backend = case;
        let commands: Vec<Item> =
            (0..CASE_LENGTH).map(|_| draw.commands_in(&specs, dialect)).collect();
        let Some(first) = first_difference(&mut oracle, protocol, &commands) else {
            continue;
        };
        // One of each kind is enough to begin with.
        if known.insert(commands[first.0][0][0].clone()) && different.len() < REPORTED_MAX {
            different.push(shrunk(&mut oracle, protocol, commands, first));
        }
    }
    assert!(different.is_empty(), "\n{}", different.join("\n"));
}

/// Among all commands, too few find a stream with pending entries.
#[test]
fn random_commands_on_streams_with_groups_get_the_replies_of_redis() {
    needs!(redis::oracle());
    const START: &str = "xadd S 1-1 f v,xadd S 2-1 f v,xadd S 3 f v,xadd S 4 f v,xadd S 5-5 f v,\
                         xgroup create S g1 0,xgroup create S g2 2-1,\
                         xreadgroup GROUP g1 alice COUNT 4 STREAMS S >,\
                         xreadgroup GROUP g2 bob COUNT 2 STREAMS S >";
    const END: &str = "xrange S - +,xpending S g1 - + 9,xpending S g2 - + 9,xpending S g1";
    let lines = |lines: &str| -> Vec<Item> {
        let lines = lines.replace(" S ", " stream0 ");
        let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        lines.split(',').map(|line| vec![words(line)]).collect()
    };
    let redis = Redis::start();
    let mut oracle = Witnesses::of(&redis);
    let mut draw = Draw(seed(1));
    let dialect = oracle.dialect;
    let specs =
        COMMANDS.iter().filter(|it| it.group == Group::Stream && dialect.has_command(it.name));
    let specs: Vec<&CommandSpec> = specs.collect();
    let is_about_it = |item: &Item| item[0].iter().any(|word| word == b"stream0");
    let is_alike = |item: &Item| item.iter().all(|words| dialect.treats_groups_alike(words));
    let mut different = Vec::new();
    for case in 0..300 {
        let protocol = if case % 2 == 0 { Protocol::Resp2 } else { Protocol::Resp3 };
        let drawn = std::iter::repeat_with(|| draw.commands_in(&specs, dialect));
        let commands = [
            lines(START),
            drawn.filter(is_about_it).take(12).filter(is_alike).collect(),
            lines(END),
        ]
        .concat();
        if let Some(first) = first_difference(&mut oracle, protocol, &commands)
            && different.len() < REPORTED_MAX
        {
            different.push(shrunk(&mut oracle, protocol, commands, first));
        }
    }
    assert!(different.is_empty(), "\n{}", different.join("\n"));
}

#[test]
fn keys_are_the_words_that_redis_takes_for_them() {
    needs!(redis::oracle());
    let (redis, mut warlock, mut draw) = (Redis::start(), Warlock::new(), Draw(seed(1)));
    let (mut oracle, dialect) = (redis.connect(), redis.dialect());
    let specs: Vec<&CommandSpec> = COMMANDS.iter().collect();
    for _ in 0..10_000 {
        let asked = ["COMMAND", "GETKEYS"].map(|word| word.as_bytes().to_vec());
        let words = [&asked[..], &draw.command_in(&specs, dialect)].concat();
        // It refuses what it does not know, or what makes no sense.
        let expected = oracle.command(&words);
        if matches!(&expected, Value::Array(keys) if !keys.is_empty()) {
            let text = words.join(&b' ').escape_ascii().to_string();
            assert_eq!(warlock.command(&words), expected, "{text}");
        }
    }
}

/// Commands that are not compared, and why.
pub(crate) const UNCOMPARED: &[(&str, &str)] = &[
    ("feed.create", "Redis does not have it"),
    ("feed.drop", "Redis does not have it"),
    ("feed.list", "Redis does not have it"),
    ("shared.apply", "Redis does not have it"),
    ("shared.hello", "Redis does not have it"),
    ("shared.read", "Redis does not have it"),
    ("shared.tag", "Redis does not have it"),
    ("key.prefix", "Redis does not have it"),
    ("key.range", "Redis does not have it"),
    ("dump", "each writes in its own way"),
    ("restore", "random bytes are no values"),
    ("memory", "each counts in its own way"),
    ("time", "clocks differ"),
    ("randomkey", "a matter of chance"),
    ("spop", "a matter of chance"),
    ("hrandfield", "a matter of chance"),
    ("srandmember", "a matter of chance"),
    ("zrandmember", "a matter of chance"),
];

/// A server for the test.
pub(crate) struct Redis {
    _process: OwnedProcess,
    _directory: TempDir,
    address: String,
}

impl Redis {
    pub(crate) fn start() -> Self {
        let (address, directory) = (free_address().unwrap(), TempDir::new().unwrap());
        let process = redis::start(redis::oracle(), address, directory.path(), &[]).unwrap();
        Self { _process: process, _directory: directory, address: address.to_string() }
    }

    pub(crate) fn connect(&self) -> Oracle {
        Oracle::connect(&self.address)
    }

    /// Asking for it empties the server.
    pub(crate) fn dialect(&self) -> Dialect {
        let mut oracle = self.connect();
        Dialect::of(|name| {
            let words = ["COMMAND", "INFO", name].map(|word| word.as_bytes().to_vec());
            oracle.command(&words) != Value::Array(vec![Value::Null])
        })
    }
}

/// Two connections to Redis: one sends commands, and one hears their keyspace notifications.
struct Witnesses {
    sender: Oracle,
    listener: Oracle,
    dialect: Dialect,
    /// Which back end they are compared with.
    backend: usize,
}

const LISTENED: [&[u8]; 2] = [b"PSUBSCRIBE", b"__keyevent@*"];
const LAST_MESSAGE: [&[u8]; 3] = [b"PUBLISH", b"__keyevent@end", b""];

impl Witnesses {
    fn of(redis: &Redis) -> Self {
        let (mut sender, mut listener, dialect) =
            (redis.connect(), redis.connect(), redis.dialect());
        let set = ["CONFIG", "SET", "notify-keyspace-events", "AEn"];
        sender.command(&set.map(|word| word.as_bytes().to_vec()));
        listener.command(&LISTENED.map(<[u8]>::to_vec));
        Self { sender, listener, dialect, backend: 0 }
    }

    /// Has the store tell the same.
    fn listen_to(replica: &mut Replica) {
        replica.applier.begin_proposal(Process::default(), true);
        let configure = Directive::Configure(b"notify-keyspace-events\nAEn\n");
        replica.apply_entry(Head::of(Kind::Directive), &configure.words());
        let caller = Some(Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 });
        replica.apply_entry(Head { caller, ..Head::command(0) }, &LISTENED);
    }

    /// What Redis has told since the last call. It is left empty, so that nothing expires later.
    fn heard(&mut self) -> Vec<Value> {
        self.sender.command(&[b"FLUSHALL".to_vec()]);
        self.sender.command(&LAST_MESSAGE.map(<[u8]>::to_vec));
        let messages =
            std::iter::repeat_with(|| notification(self.listener.reply(&[]), self.dialect));
        messages.flatten().take_while(|it| !is_called(it, "@end")).collect()
    }
}

/// Channel and key of a message, as text.
fn notification(message: Value, dialect: Dialect) -> Option<Value> {
    let Value::Array(words) = message else { panic!("{message:?}") };
    let [.., Value::Bulk(channel), Value::Bulk(key)] = &words[..] else { panic!("{words:?}") };
    let channel = channel.escape_ascii().to_string();
    let (db, name) = channel.split_once(':').unwrap_or((&channel, ""));
    Some(Value::Simple(format!("{db}:{} {}", dialect.notification(name)?, key.escape_ascii())))
}

fn is_called(notification: &Value, name: &str) -> bool {
    matches!(notification, Value::Simple(text) if text.contains(name))
}

/// The first command whose reply differs, and both replies; or the last command, and the
/// notifications of all if they differ.
fn first_difference(
    oracle: &mut Witnesses,
    protocol: Protocol,
    commands: &[Item],
) -> Option<(usize, Value, Value)> {
    let mut replica = Replica::new(crate::small_on(oracle.backend));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    replica.log_time_us = u64::try_from(now.as_micros()).unwrap();
    Witnesses::listen_to(&mut replica);
    let dialect = oracle.dialect;
    let difference =
        first_other_reply(&mut oracle.sender, &mut replica, (dialect, protocol), commands);
    let told = replica.applier.take_events().into_iter().filter_map(|event| match event {
        Event::Message { push, .. } => notification(parsed(&push), dialect),
        _ => None,
    });
    let both: [Vec<Value>; 2] = [told.collect(), oracle.heard()];
    // Redis 7.2 sets a key whose date has passed, to expire it when it likes.
    let is_past = |pair: &[Vec<u8>]| pair[0].ends_with(b"XAT") && pair[1].len() < 12;
    let is_open = |words: &Words| words.windows(2).any(is_past) || !dialect.notifies_alike(words);
    let is_open = commands.iter().flatten().any(is_open);
    let same = both[0].iter().zip(&both[1]).take_while(|(one, two)| one == two).count();
    let [told, heard] = both.map(|all| Value::Array(all[same..].to_vec()));
    difference.or((told != heard && !is_open).then(|| (commands.len() - 1, told, heard)))
}

fn first_other_reply(
    oracle: &mut Oracle,
    replica: &mut Replica,
    (dialect, protocol): (Dialect, Protocol),
    commands: &[Item],
) -> Option<(usize, Value, Value)> {
    let version = if protocol == Protocol::Resp2 { "2" } else { "3" };
    oracle.command(&["HELLO", version].map(|word| word.as_bytes().to_vec()));
    replica.protocol = protocol;
    let word = |text: &str| vec![text.as_bytes().to_vec()];
    let sent = commands.iter().flat_map(|item| match &item[..] {
        [only] => vec![only.clone()],
        all => [&[word("MULTI")], all, &[word("EXEC")]].concat(),
    });
    let mut replies = oracle.pipeline(&sent.collect::<Vec<_>>()).into_iter();
    for (index, item) in commands.iter().enumerate() {
        // Pending entries are claimed in the order of their deliveries.
        replica.log_time_us += 1000;
        if let [words] = &item[..] {
            let (shown, expected) = (own(replica, words), replies.next().unwrap());
            if !is_same(dialect, words, &shown, &expected) {
                return Some((index, shown, expected));
            }
            continue;
        }
        let expected = replies.by_ref().take(item.len() + 2).last().unwrap();
        let shown = transact(replica, item);
        let is_same = match (&shown, &expected) {
            (Value::Array(shown), Value::Array(expected)) => {
                let mut replies = shown.iter().zip(expected);
                item.iter()
                    .all(|words| replies.next().is_some_and(|(a, b)| is_same(dialect, words, a, b)))
            }
            (shown, expected) => shown == expected,
        };
        if !is_same {
            return Some((index, shown, expected));
        }
    }
    None
}

/// Has the store execute a transaction, as the front end does.
fn transact(replica: &mut Replica, item: &Item) -> Value {
    let mut transaction = Transaction::default();
    for words in item {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        if with_request(&words, check).is_err() {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return Value::Error(text.to_owned());
        }
        with_request(&words, |request| transaction.push(0, request));
    }
    let words: Vec<&[u8]> = transaction.words().collect();
    parsed(&replica.apply_entry(Head::of(Kind::Transaction), &words))
}

/// Leaves commands out for as long as there is a difference, and tells what is left.
fn shrunk(
    oracle: &mut Witnesses,
    protocol: Protocol,
    mut commands: Vec<Item>,
    first: (usize, Value, Value),
) -> String {
    let mut different = |commands: &[Item]| first_difference(oracle, protocol, commands);
    let (last, mut shown, mut expected) = first;
    commands.truncate(last + 1);
    for index in (0..=last).rev() {
        let mut fewer = commands.clone();
        fewer.remove(index);
        if !fewer.is_empty()
            && let Some((_, one, two)) = different(&fewer)
        {
            (commands, shown, expected) = (fewer, one, two);
        }
    }
    let mut text = format!("--- {protocol:?}\n");
    for words in commands.iter().flatten() {
        let words: Vec<String> = words.iter().map(|word| word.escape_ascii().to_string()).collect();
        text.push_str(&format!("> {}\n", words.join(" ")));
    }
    format!("{text}    here  {shown:?}\n    Redis {expected:?}\n")
}

/// Whether two replies to a command mean the same.
fn is_same(dialect: Dialect, words: &Words, shown: &Value, expected: &Value) -> bool {
    let name = words[0].to_ascii_lowercase();
    let name = std::str::from_utf8(&name).unwrap();
    let is_of_time = name.ends_with("ttl") || name.ends_with("expiretime");
    match (shown, expected) {
        _ if dialect.explains(name, shown, expected) => true,
        // Redis 8 also names the ID `+` in this error.
        (Value::Error(one), Value::Error(two)) if dialect == Dialect::Redis8 && name == "xread" => {
            *one == two.replace("ID, '+', or", "ID or")
        }
        _ if dialect == Dialect::Redis8 && name.starts_with("geo") => {
            equal(&with_17_decimals(shown), &with_17_decimals(expected), Order::None)
        }
        // Those of fields.
        (Value::Array(one), Value::Array(two)) if is_of_time && one.len() == two.len() => {
            one.iter().zip(two).all(|(one, two)| is_same(dialect, words, one, two))
        }
        (Value::Array(_) | Value::Map(_), _) if name == "xpending" || name == "xreadgroup" => {
            timeless(shown) == timeless(expected)
        }
        (Value::Integer(one), Value::Integer(two)) if name.ends_with("ttl") => {
            one.abs_diff(*two) < if name == "ttl" { 3 } else { 3_000 }
        }
        // Redis rounds the date of a time to live in its own way.
        (Value::Integer(one), Value::Integer(two)) if name.ends_with("expiretime") => {
            one.abs_diff(*two) < if name == "expiretime" { 3 } else { 3_000 }
        }
        // Small integers are shared there, and it is known when a key was used.
        (Value::Integer(0 | 1), Value::Integer(_)) if name == "object" => true,
        // Where all weigh the same, any order will do, and so will any part of it.
        (Value::Array(one), Value::Array(two))
            if name.starts_with("sort") && words.iter().any(|word| word == b"BY") =>
        {
            one.len() == two.len()
        }
        // It tells of nodes and of times.
        (Value::Array(_) | Value::Map(_), Value::Array(_) | Value::Map(_)) if name == "xinfo" => {
            true
        }
        // What has expired counts there until it is removed.
        (Value::Integer(one), Value::Integer(two)) if name == "dbsize" => one <= two,
        // It has another encoding for the number that `INCRBYFLOAT` made.
        (Value::Bulk(one), Value::Bulk(two)) if name == "object" => {
            one == two || (one == b"int" && two == b"embstr")
        }
        // Where a page ends is a matter of each.
        (Value::Array(one), Value::Array(two))
            if name.ends_with("scan") && ![one, two].iter().all(|it| is_end(it)) =>
        {
            true
        }
        _ => {
            let order = if UNORDERED.contains(&name) { Order::None } else { Order::AsIs };
            let order = if name.starts_with("geo") { Order::None } else { order };
            let order = if name == "hgetall" || name == "hscan" { Order::Pairs } else { order };
            equal(shown, expected, order)
        }
    }
}

/// A reply about pending entries without the times for which they have been idle.
fn timeless(reply: &Value) -> Value {
    match reply {
        Value::Array(all) => match &all[..] {
            [id, what, Value::Integer(0..), count] => {
                Value::Array(vec![id.clone(), what.clone(), count.clone()])
            }
            all => Value::Array(all.iter().map(timeless).collect()),
        },
        Value::Map(all) => Value::Map(all.iter().map(|(a, b)| (a.clone(), timeless(b))).collect()),
        other => other.clone(),
    }
}

/// Redis 8 writes a coordinate with the fewest digits that identify it, and 7.2 with 17 decimals.
fn with_17_decimals(reply: &Value) -> Value {
    let number = match reply {
        Value::Array(all) => return Value::Array(all.iter().map(with_17_decimals).collect()),
        Value::Bulk(text) => String::from_utf8_lossy(text).parse().ok(),
        Value::Double(number) => Some(*number),
        _ => None,
    };
    number.map_or_else(|| reply.clone(), |it| Value::Bulk(format!("{it:.17}").into_bytes()))
}

/// Whether the reply to a scan is the last one.
fn is_end(reply: &[Value]) -> bool {
    reply.first() == Some(&Value::Bulk(b"0".to_vec()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    AsIs,
    /// Elements come in any order.
    None,
    /// So do keys, each with its value behind it.
    Pairs,
}

/// Commands whose replies have no order.
const UNORDERED: &[&str] =
    &["keys", "scan", "smembers", "sunion", "sinter", "sdiff", "hkeys", "hvals", "sscan", "zscan"];

fn equal(one: &Value, two: &Value, order: Order) -> bool {
    let all = |one: &[Value], two: &[Value]| {
        one.len() == two.len() && one.iter().zip(two).all(|(one, two)| equal(one, two, order))
    };
    match (one, two) {
        (Value::Double(one), Value::Double(two)) => one == two,
        (Value::Set(one), Value::Set(two)) | (Value::Array(one), Value::Array(two)) => {
            all(&sorted(one, order), &sorted(two, order))
        }
        (Value::Map(one), Value::Map(two)) => {
            let flat = |pairs: &[(Value, Value)]| -> Vec<Value> {
                pairs.iter().flat_map(|(key, value)| [key.clone(), value.clone()]).collect()
            };
            all(&sorted(&flat(one), Order::Pairs), &sorted(&flat(two), Order::Pairs))
        }
        _ => one == two,
    }
}

fn sorted(values: &[Value], order: Order) -> Vec<Value> {
    let width = match order {
        Order::AsIs => return values.to_vec(),
        Order::None => 1,
        Order::Pairs => 2,
    };
    let mut groups: Vec<&[Value]> = values.chunks(width).collect();
    groups.sort_by_key(|group| format!("{group:?}"));
    groups.concat()
}
