//! What holds of feeds for every command of the table, with random arguments.

use std::collections::BTreeMap;

use warlock_resp::{Protocol, ReplyWriter, Value};
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::{Dialect, Draw, Replica, Words, with_request};
use warlock_store::entry::{Caller, ConnectionId, Head, Kind, User};
use warlock_store::{
    COMMANDS, Class, CommandSpec, Directive, Event, Group, Lookups, Process, Transaction, check,
};
use warlock_support::seeds::seed;

use crate::oracle::parsed;

/// The commands on keys. Random words are no scripts and no tokens.
fn specs() -> Vec<&'static CommandSpec> {
    let specs = COMMANDS.iter().filter(|it| !matches!(it.class, Class::Connection(_)));
    specs
        .filter(|it| {
            ![Group::Etcd, Group::Feed, Group::Lock, Group::PubSub, Group::Scripting]
                .contains(&it.group)
        })
        .collect()
}

fn slices(words: &Words) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

fn split(line: &str) -> Words {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

fn ask(replica: &mut Replica, line: &str) -> Value {
    parsed(&replica.apply(&slices(&split(line))))
}

fn elements(value: Value) -> Vec<Value> {
    let Value::Array(values) = value else { panic!("not an array: {value:?}") };
    values
}

fn bytes(value: &Value) -> Vec<u8> {
    let Value::Bulk(bytes) = value else { panic!("not a string: {value:?}") };
    bytes.clone()
}

/// Random requests for each command, in which each word in turn is `name`.
fn naming(name: &str) -> Vec<Words> {
    let (mut draw, mut all) = (Draw(seed(5)), Vec::new());
    for spec in specs().into_iter().filter(|it| !it.name.starts_with("flush")) {
        for _ in 0..if spec.docs.usage.contains('[') || spec.docs.usage.is_empty() { 16 } else { 3 }
        {
            let words = draw.command_in(&[spec], Dialect::Warlock);
            for place in 1..words.len() {
                all.push([&words[..place], &split(name), &words[place + 1..]].concat());
            }
        }
    }
    all
}

/// Executes a command alone, in a transaction, in a script or under a guard, by `turn`.
fn send(replica: &mut Replica, user: User, turn: usize, words: &Words) -> Vec<u8> {
    let (words, mut transaction) = (slices(words), Transaction::default());
    let token = ask(replica, "LOCK.ACQUIRE lock owner PX 100000");
    let Value::Integer(token) = token else { panic!("{token:?}") };
    let start = split(&match turn % 4 {
        2 => "EVAL return(redis.call(unpack(ARGV))) 0".to_owned(),
        _ => format!("LOCK.GUARD lock {token}"),
    });
    let (kind, words) = match turn % 4 {
        0 => (Kind::Command(0), words),
        1 => {
            with_request(&words, |request| transaction.push(0, request));
            (Kind::Transaction, transaction.words().collect())
        }
        _ => (Kind::Command(0), [slices(&start), words].concat()),
    };
    replica.apply_entry(Head { user, ..Head::of(kind) }, &words)
}

#[test]
fn no_command_changes_a_feed() {
    let mut replica = Replica::new(crate::small());
    let lines = ["FEED.CREATE feed PREFIX fed:", "SET fed:1 v", "XGROUP CREATE feed g1 0"];
    lines.into_iter().for_each(|line| _ = ask(&mut replica, line));
    let looks = ["FEED.LIST", "XRANGE feed - +", "PTTL feed"];
    let before = looks.map(|line| ask(&mut replica, line));
    let odd = [
        "SORT list0 STORE feed BY STORE ALPHA",
        "SORT list0 STORE other STORE feed",
        "COPY fed:1 feed DB 1 DB 0 REPLACE",
        "RESTORE feed 1 x REPLACE ABSTTL",
    ];
    let mut refused = 0;
    for (turn, words) in odd.map(split).into_iter().chain(naming("feed")).enumerate() {
        let reply = String::from_utf8_lossy(&send(&mut replica, User::ANONYMOUS, turn, &words))
            .contains("'feed' is a feed");
        assert!(reply || turn >= odd.len(), "{}", odd[turn]);
        refused += usize::from(reply);
        let line = words.join(&b' ').escape_ascii().to_string();
        assert_eq!(looks.map(|line| ask(&mut replica, line)), before, "{line}");
    }
    assert!(refused > 500, "{refused}");
}

#[test]
fn no_command_shows_a_feed_to_a_user_who_lacks_its_prefix() {
    let mut replica = Replica::new(crate::small());
    let rules = split("on nopass +@all ~[^_]*");
    let alice = Change::Users(UsersChange::Set { name: "alice".to_owned(), rules });
    let act = Act::of_node("", vec![alice]).encode();
    replica.apply_entry(Head::of(Kind::Directive), &Directive::Admin(&act).words());
    let user = replica.reader.access().users.named(b"alice").unwrap().number();
    let lines = ["FEED.CREATE feed PREFIX _ VALUES", "SET _ secret", "XGROUP CREATE feed g1 0"];
    lines.into_iter().for_each(|line| _ = ask(&mut replica, line));
    let before = ask(&mut replica, "XINFO STREAM feed FULL");
    let sure = ["XREAD STREAMS feed 0", "XRANGE feed - +", "DUMP feed", "COPY feed mine"];
    let sure = sure.into_iter().chain(["XREADGROUP GROUP g1 streams STREAMS feed >"]);
    let sure = sure.flat_map(|line| std::iter::repeat_n((split(line), true), 4));
    for (turn, (words, is_sure)) in
        sure.chain(naming("feed").into_iter().map(|it| (it, false))).enumerate()
    {
        let mut replies = vec![send(&mut replica, user, turn, &words)];
        with_request(&slices(&words), |request| {
            if let Some(spec) = check(request).ok().filter(|it| it.class == Class::Read) {
                let (mut out, now_us) = (Vec::new(), replica.log_time_us);
                let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
                let lookups = &mut Lookups::default();
                _ = replica.reader.read_checked(spec, (user, 0), request, now_us, reply, lookups);
                replies.push(out);
            }
        });
        for reply in replies.iter().map(|reply| reply.escape_ascii().to_string()) {
            let is_kept = !reply.contains("secret") && (!is_sure || reply.contains("NOPERM"));
            assert!(is_kept, "{}: {reply}", words.join(&b' ').escape_ascii());
        }
    }
    assert_eq!(ask(&mut replica, "XINFO STREAM feed FULL"), before);
}

/// All keys of database 0 but the feed, each with its value and its deadline.
fn contents(replica: &mut Replica) -> BTreeMap<Vec<u8>, [Vec<u8>; 2]> {
    let keys = elements(ask(replica, "KEYS *"));
    let keys = keys.iter().map(bytes).filter(|key| key != b"feed");
    let described = keys.map(|key| {
        // What a consumer group has read is no change of its stream, nor is an encoding.
        let value = match &replica.apply(&[b"TYPE", &key])[..] {
            b"+stream\r\n" => replica.apply(&[b"XRANGE", &key, b"-", b"+"]),
            b"+string\r\n" => replica.apply(&[b"GET", &key]),
            _ => replica.apply(&[b"DUMP", &key]),
        };
        let deadline = replica.apply(&[b"PEXPIRETIME", &key]);
        (key, [value, deadline])
    });
    described.collect()
}

/// The events and keys that subscribers were told of.
fn notified(replica: &mut Replica) -> Vec<(Vec<u8>, Vec<u8>)> {
    let pushes = replica.applier.take_events().into_iter().filter_map(|event| match event {
        Event::Message { push, .. } => Some(elements(parsed(&push))),
        _ => None,
    });
    let all = pushes.map(|it| (bytes(&it[2])["__keyevent@0__:".len()..].to_vec(), bytes(&it[3])));
    all.filter(|(_, key)| key != b"feed").collect()
}

/// Random writes, and then each write on keys that are absent. Before them come some that change
/// a key although they fail.
fn writes() -> Vec<Words> {
    let (mut draw, mut specs) = (Draw(seed(3)), specs());
    specs.retain(|it| it.class == Class::Write);
    let failing = |at| split(&format!("BITFIELD bits OVERFLOW FAIL INCRBY u2 {at} 9"));
    let mut all = Vec::from([10, 30, 50, 70, 90, 90].map(failing));
    all.extend((0..4000).map(|_| draw.command_in(&specs, Dialect::Warlock)));
    for spec in specs.iter().flat_map(|spec| [*spec; 8]) {
        all.extend([split("FLUSHDB"), draw.command_in(&[spec], Dialect::Warlock)]);
    }
    all
}

#[test]
fn every_change_has_an_entry_and_the_entries_are_the_notifications() {
    let mut replica = Replica::new(crate::small_on(2));
    replica.applier.begin_proposal(Process { node: 1, start: 1 }, true);
    let setting = Directive::Configure(b"notify-keyspace-events\nEA\n");
    replica.apply_entry(Head::of(Kind::Directive), &setting.words());
    let caller = Some(Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 });
    replica.apply_entry(Head { caller, ..Head::command(0) }, &[b"PSUBSCRIBE", b"__keyevent@0__:*"]);
    replica.apply(&[b"FEED.CREATE", b"feed", b"PREFIX", b"", b"VALUES"]);
    let (mut position, mut before) = ("0".to_owned(), BTreeMap::new());
    for (turn, words) in writes().into_iter().enumerate() {
        let line = words.join(&b' ').escape_ascii().to_string();
        replica.log_time_us += 5_000_000;
        send(&mut replica, User::ANONYMOUS, turn, &words);
        let (mut entries, mut values) = (Vec::new(), BTreeMap::new());
        for entry in elements(ask(&mut replica, &format!("XRANGE feed ({position} +"))) {
            let entry = elements(entry);
            position = String::from_utf8(bytes(&entry[0])).unwrap();
            let fields: Vec<_> = elements(entry[1].clone()).iter().map(bytes).collect();
            values.insert(fields[1].clone(), fields.get(7).cloned());
            entries.push((fields[3].clone(), fields[1].clone()));
        }
        let is_reset = entries.pop_if(|(event, _)| event == b"reset").is_some();
        let (mut expected, after) = (notified(&mut replica), contents(&mut replica));
        // A `BITFIELD` whose operations all fail makes room for them, and notifies nobody.
        if words[0].eq_ignore_ascii_case(b"bitfield")
            && let Some(key) = words.get(1)
            && after.get(key).is_some_and(|it| before.get(key) != Some(it))
            && !expected.iter().any(|(event, _)| event == b"setbit")
        {
            expected.push((b"setbit".to_vec(), key.clone()));
        }
        assert_eq!(entries, expected, "{line}");
        for key in before.keys().chain(after.keys()).filter(|_| !is_reset) {
            let is_told = values.contains_key(key);
            assert!(is_told || before.get(key) == after.get(key), "{line}: {key:?}");
        }
        for (key, value) in values.into_iter().filter(|_| !is_reset) {
            let string = match parsed(&replica.apply(&[b"GET", &key])) {
                Value::Bulk(string) if string.len() <= super::FEED_VALUE_MAX => Some(string),
                _ => None,
            };
            assert_eq!(value, string, "{line}");
        }
        before = after;
    }
}
