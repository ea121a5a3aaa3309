//! The client's node reaches the same state as any other, whatever it counts, shows and replies.

use warlock_resp::Protocol;
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::{Draw, MapEngine, Words};
use warlock_store::entry::{Caller, ConnectionId, User};
use warlock_store::limits::KEPT_REPLY_LENGTH;
use warlock_store::{Class, Directive, FEATURE_VERSION};
use warlock_support::needs;
use warlock_support::seeds::seed;

use super::backing;
use super::node::{Log, Twins};
use super::workload::{self, Client, Wrapper, run, text, words};

/// The rules of the users from number 2 on. The first may name the feed `stream3`, but may not read
/// all keys under its prefix.
const RULES: [&str; 3] = [
    "+@all &* ~[^h]* ~hash* ~hyperloglog* ~held",
    "+@all %R~* ~held ~seen ~after",
    "+@all -@dangerous -@list ~*0 %W~*1 ~*3 ~held ~seen ~after",
];
const WITHOUT_FEED: User = User(2);

fn create_users(twins: &mut Twins) {
    for (number, rules) in RULES.iter().enumerate() {
        let rules = words(&format!("on nopass {rules}"));
        let change = UsersChange::Set { name: format!("user{number}"), rules };
        let act = Act::of_node("", vec![Change::Users(change)]).encode();
        workload::direct(twins, Directive::Admin(&act));
    }
}

/// Sends every command as each of `users`, in every wrapper.
fn compare(mut twins: Twins, users: &[User], mut draw: Draw) {
    create_users(&mut twins);
    let mut successes = [0; Wrapper::ALL.len()];
    let commands = workload::commands(&twins.own.replica.reader);
    for spec in &commands {
        workload::fill(&mut twins);
        for user in users {
            let mut client = Client::new(&mut twins, *user);
            for (wrapper, successes) in Wrapper::ALL.into_iter().zip(&mut successes) {
                let fitting = client.fitting(spec).filter(|_| draw.below(3) == 0);
                let mut command = fitting.unwrap_or_else(|| workload::request(spec, &mut draw));
                name_feed(&mut command, &mut draw);
                client.head.caller = caller(&twins, &mut draw);
                let entry = client.wrap(&mut twins, wrapper, &command);
                let reply = apply_with_local_limits(&mut twins, &entry, &mut draw);
                *successes += usize::from(!reply.starts_with(b"-"));
            }
        }
    }
    let least = commands.len() * users.len() / 5;
    assert!(successes.iter().all(|count| *count > least), "{successes:?}");
    let lookups = twins.own.lookups();
    assert!(lookups.hits > 100 && lookups.misses > 100, "{lookups:?}");
}

/// Replaces some keys by the feed, whose lookup can fail.
fn name_feed(command: &mut Words, draw: &mut Draw) {
    let is_key = |word: &[u8]| matches!(word, [_, _, .., b'a'..=b'z', b'0'..=b'3']);
    for word in command.iter_mut().filter(|word| is_key(word) && draw.below(6) == 0) {
        *word = b"stream3".to_vec();
    }
}

/// A node names the caller of every entry only if it has a backing Redis.
fn caller(twins: &Twins, draw: &mut Draw) -> Option<Caller> {
    let connection = ConnectionId(2 + draw.below(50) as u64);
    let protocol = draw.one(&[Protocol::Resp2, Protocol::Resp3]);
    let is_named = twins.own.replica.reader.backend().is_remote() || draw.below(2) == 0;
    is_named.then_some(Caller { connection, protocol })
}

fn apply_with_local_limits(twins: &mut Twins, entry: &[u8], draw: &mut Draw) -> Vec<u8> {
    let own = &mut twins.own;
    own.protocol = draw.one(&[Protocol::Resp2, Protocol::Resp3]);
    own.room = draw.one(&[8, usize::MAX, usize::MAX]);
    own.replica.reader.limit_replies(draw.one(&[8, 1 << 20, 1 << 20]));
    // A backing Redis cannot undo a trial.
    let may_try = !own.replica.reader.backend().is_remote();
    own.trial_fuel = (may_try && draw.below(2) == 0).then(|| draw.below(2000) as u64);
    let reply = twins.apply(entry);
    twins.own.room = usize::MAX;
    reply
}

#[test]
fn nodes_agree_on_every_command_user_and_wrapper() {
    let users = [User::ANONYMOUS, WITHOUT_FEED, User(3), User(4)];
    compare(Twins::new(crate::small, FEATURE_VERSION), &users, Draw(seed(1)));
}

/// Only long strings add to the cost of a write.
#[test]
fn nodes_agree_on_the_cost_of_writes_that_reply_with_long_strings() {
    let (mut twins, mut draw) = (Twins::new(crate::small, FEATURE_VERSION), Draw(seed(1)));
    let long = "x".repeat(100);
    let lengthening = [
        "SET string# ~",
        "HSET hash# a0 ~ a1 ~ b0 ~",
        "LPUSH list# ~ ~",
        "RPUSH list# ~ ~",
        "SADD set# a~ b~ c~ d~",
        "ZADD sorted-set# -2 a~ -1 b~ 8 c~ 9 d~",
        "XADD stream# * ~ ~",
    ];
    let mut long_replies = 0;
    for spec in workload::commands(&twins.own.replica.reader) {
        for _ in (0..10).filter(|_| spec.class == Class::Write) {
            workload::fill(&mut twins);
            for line in lengthening.iter().flat_map(|it| ["0", "1"].map(|n| it.replace('#', n))) {
                run(&mut twins, &line.replace('~', &long));
            }
            let entry = workload::encode(workload::HEAD, &workload::request(spec, &mut draw));
            long_replies += usize::from(text(&twins.apply(&entry)).contains(&long));
        }
    }
    assert!(long_replies > 10, "{long_replies}");
}

#[test]
fn nodes_with_an_engine_agree_under_version_2() {
    let store = || warlock_store::with_backend(crate::SHARDS, MapEngine::backend(200_000));
    compare(Twins::new(store, 2), &[WITHOUT_FEED], Draw(seed(1)));
}

#[test]
fn nodes_with_a_backing_redis_agree_on_every_command_and_wrapper() {
    needs!("redis-server");
    let twins = Twins::new(backing::plain, FEATURE_VERSION);
    compare(twins, &[WITHOUT_FEED], Draw(seed(1)));
}

/// Sends `line` under a serial, after `setup`. Returns the reply, and whether the serial is used.
fn once_without_feed(version: u32, setup: &str, line: &str) -> (String, bool) {
    let mut twins = Twins::new(crate::small, version);
    create_users(&mut twins);
    workload::fill(&mut twins);
    run(&mut twins, setup);
    let client = Client::new(&mut twins, WITHOUT_FEED);
    let entry = client.wrap(&mut twins, Wrapper::Once, &words(line));
    let reply = text(&twins.apply(&entry));
    (reply, client.once(&mut twins)[2] == b"2")
}

#[test]
fn counting_a_forbidden_feed_does_not_refuse_the_command() {
    for version in [2, FEATURE_VERSION] {
        let line = "XREADGROUP GROUP g1 alice STREAMS stream0 stream3 > >";
        let (reply, is_used) = once_without_feed(version, "DEL stream0", line);
        assert!(reply.starts_with("-NOGROUP") && is_used, "{reply}");
    }
}

#[test]
fn a_refusal_that_only_the_node_of_the_client_reaches_uses_the_serial() {
    let room = 2 * KEPT_REPLY_LENGTH - "*2\r\n".len();
    for version in [2, FEATURE_VERSION] {
        for (length, error) in [(1, "-NOPERM"), (room, "-NOPERM"), (room + 1, "-UNKNOWN")] {
            let setup = format!("SETRANGE long {} v", length - 1);
            let (reply, is_used) = once_without_feed(version, &setup, "MGET long stream3");
            assert!(reply.starts_with(error), "{length}: {reply}");
            assert_eq!(is_used, length > room);
        }
    }
}
