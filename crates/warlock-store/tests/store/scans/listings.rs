//! Commands that list many keys or fields in steps, while the log goes on.

use warlock_resp::{Protocol, ReplyWriter, Value};
use warlock_store::conformance::{MapEngine, Replica, with_request};
use warlock_store::entry::User;
use warlock_store::limits::LISTINGS_MAX;
use warlock_store::{Backend, Listing, ListingStep};

use super::{parsed, text};

/// More than a single step lists.
const KEYS: usize = 6000;

fn ask(replica: &mut Replica, line: &str) -> Value {
    parsed(&replica.apply(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()))
}

/// Runs `command` with the words that `words` makes of each of many numbers.
fn fill(replica: &mut Replica, command: &str, words: fn(usize) -> String) {
    let all: Vec<String> = (0..KEYS).map(words).collect();
    let reply = ask(replica, &format!("{command} {}", all.join(" ")));
    assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
}

/// A replica with many keys on each backend.
fn filled() -> [Replica; 3] {
    [Backend::Memory, Backend::Ordered, MapEngine::backend(100_000)].map(|backend| {
        let mut replica = Replica::new(warlock_store::with_backend(64, backend));
        fill(&mut replica, "MSET", |number| format!("k{number} v{number}"));
        // On disk, such a value is overwritten without being read.
        let long = "x".repeat(2000);
        (0..50).for_each(|number| drop(ask(&mut replica, &format!("SET k{number} {long}"))));
        replica.write_back().unwrap();
        replica
    })
}

fn start_with(replica: &Replica, line: &str, now_us: u64, room: usize) -> Option<Listing> {
    with_request(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), |request| {
        let spec = replica.reader.check(request).unwrap();
        replica.reader.listing(
            spec,
            (User::ANONYMOUS, 0),
            *request,
            now_us,
            (Protocol::Resp2, room),
        )
    })
}

fn start(replica: &Replica, line: &str) -> Listing {
    start_with(replica, line, replica.log_time_us, usize::MAX).expect(line)
}

/// Calls `between` after each step but the last. Gives the reply and the number of steps.
fn finish(
    mut listing: Listing,
    replica: &mut Replica,
    mut between: impl FnMut(&mut Replica, usize),
) -> (Value, usize) {
    for step in 1..10_000 {
        if listing.step(replica.log_time_us) == ListingStep::Done {
            let mut out = Vec::new();
            listing.reply(&mut ReplyWriter::new(&mut out, Protocol::Resp2));
            return (parsed(&out), step);
        }
        between(replica, step);
    }
    panic!("it does not end");
}

fn reply(listing: Listing, replica: &mut Replica) -> Value {
    finish(listing, replica, |_, _| ()).0
}

fn sorted(reply: &Value) -> Vec<String> {
    let Value::Array(keys) = reply else { panic!("{reply:?}") };
    let mut keys: Vec<String> = keys.iter().map(text).collect();
    keys.sort();
    keys
}

/// Changes keys in every way, and lets some expire.
fn churn(replica: &mut Replica, step: usize) {
    let [a, b, c, d] = [7, 11, 13, 17].map(|factor| step * factor % KEYS);
    let undone = "redis.call('del',KEYS[1])string.rep('x',2^30)";
    replica.log_time_us += 1000;
    for line in [
        format!("SET k{} changed{step}", step % 50),
        format!("RENAME k{a} k{a}{step}"),
        format!("DEL k{b}"),
        format!("SADD k{b} member"),
        format!("PEXPIRE k{c} 3"),
        format!("EVAL {undone} 1 k{d}"),
    ] {
        ask(replica, &line);
    }
    if step == 20 {
        replica.write_back().unwrap();
    }
}

#[test]
fn keys_are_listed_as_they_were_at_the_first_step() {
    for mut replica in filled() {
        for line in [
            "KEY.PREFIX k WITHVALUES",
            "KEYS *",
            "KEYS *7",
            "SCAN 0 COUNT 5100",
            "SCAN 4000000000000000 COUNT 9000 MATCH *1* TYPE string",
            "KEY.RANGE (k1 + REV LIMIT 5100",
        ] {
            let expected = ask(&mut replica, line);
            let (listed, steps) = finish(start(&replica, line), &mut replica, churn);
            assert!(listed == expected, "{line} on {}", replica.reader.backend_name());
            assert!(steps > 20, "{line} takes {steps} steps");
        }
    }
}

#[test]
fn fields_are_listed_as_they_were_at_the_start() {
    for mut replica in filled() {
        fill(&mut replica, "HSET hash", |number| format!("f{number} v"));
        fill(&mut replica, "SADD set", |number| format!("f{number}"));
        fill(&mut replica, "ZADD sorted", |number| format!("{number}.5 f{number}"));
        replica.write_back().unwrap();
        for (line, removal) in [
            ("HSCAN hash 0 COUNT 5100 NOVALUES", "HDEL hash"),
            ("HSCAN hash 0 COUNT 9000 MATCH *1*", "HDEL hash"),
            ("SSCAN set 0 COUNT 9000", "SREM set"),
            ("ZSCAN sorted 1000000000 COUNT 9000", "ZREM sorted"),
        ] {
            let expected = ask(&mut replica, line);
            let (listed, steps) = finish(start(&replica, line), &mut replica, |replica, step| {
                ask(replica, &format!("{removal} f{step}"));
            });
            assert!(listed == expected, "{line} on {}", replica.reader.backend_name());
            assert!(steps > 20, "{line} takes {steps} steps");
        }
    }
}

#[test]
fn short_and_invalid_commands_need_no_listing() {
    let [replica, ..] = filled();
    for line in ["SCAN 0", "SCAN x COUNT 9000", "RANDOMKEY", "HSCAN k1 0 COUNT 9000"] {
        assert!(start_with(&replica, line, replica.log_time_us, usize::MAX).is_none(), "{line}");
    }
}

#[test]
fn a_listing_never_mixes_two_databases() {
    for mut replica in filled() {
        let all = ask(&mut replica, "KEYS *");
        let chunks: Vec<_> = replica.applier.snapshot().collect();
        let mut listed_across = |change: &dyn Fn(&mut Replica)| {
            let listing = start(&replica, "KEYS *");
            let between = |replica: &mut Replica, step| (step == 9).then(|| change(replica));
            let listed = finish(listing, &mut replica, |it, step| _ = between(it, step)).0;
            replica.restore(&chunks).unwrap();
            listed
        };
        assert!(listed_across(&|it| drop(ask(it, "SWAPDB 0 1"))) == all);
        assert_eq!(listed_across(&|it| drop(ask(it, "FLUSHDB"))), Value::Array(Vec::new()));
        let mut other = Replica::new(warlock_store::new(64));
        ask(&mut other, "SET only v");
        let few: Vec<_> = other.applier.snapshot().collect();
        assert_eq!(sorted(&listed_across(&|it| it.restore(&few).unwrap())), ["only"]);
    }
}

#[test]
fn a_listing_waits_a_moment_for_the_log_to_expire_a_key() {
    for mut replica in filled() {
        ask(&mut replica, "SET k5999x v PX 10");
        let now_us = replica.log_time_us + 20_000;
        let [mut prompt, mut late] =
            [(); 2].map(|()| start_with(&replica, "KEYS k5999*", now_us, usize::MAX).unwrap());
        assert_eq!(prompt.step(now_us), ListingStep::Waits);
        assert_eq!(late.step(now_us + 1_000_000), ListingStep::More);
        replica.log_time_us = now_us;
        replica.batch(|_| ());
        assert_eq!(sorted(&reply(prompt, &mut replica)), ["k5999"]);
        assert_eq!(sorted(&reply(late, &mut replica)), ["k5999", "k5999x"]);
    }
}

#[test]
fn a_listing_past_the_limit_waits_for_its_turn() {
    let [mut replica, ..] = filled();
    let mut running: Vec<_> = (0..LISTINGS_MAX).map(|_| start(&replica, "KEYS *")).collect();
    // Its node has no estimate of log time at first.
    let mut next = start_with(&replica, "KEYS k77", u64::MAX, usize::MAX).unwrap();
    assert!(running.iter_mut().all(|it| it.step(replica.log_time_us) == ListingStep::More));
    assert_eq!(next.step(u64::MAX), ListingStep::Waits);
    running.remove(3);
    assert_eq!(sorted(&reply(next, &mut replica)), ["k77"]);
}

#[test]
fn a_reply_without_room_is_an_error() {
    let [mut replica, ..] = filled();
    fill(&mut replica, "SADD set", |number| format!("f{number}"));
    for line in ["KEYS *", "KEY.PREFIX k", "SCAN 0 COUNT 9000", "SSCAN set 0 COUNT 9000"] {
        let listing = start_with(&replica, line, replica.log_time_us, 1000).unwrap();
        let reply = reply(listing, &mut replica);
        assert!(matches!(&reply, Value::Error(text) if text.contains("ask for less")), "{line}");
    }
}
