//! What the log does with the entries of a user who lacks a right, or loses one (A2 to A5).

mod acts;
mod revocations;

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::access::{Change, UsersChange};
use warlock_store::conformance::with_request;
use warlock_store::entry::{ConnectionId, Head, Kind};
use warlock_store::limits::LOCK_RECORDS_AT_ONCE;
use warlock_store::{Directive, ListingStep, Transaction};

use crate::trio::{NOTHING, Trio};

/// Alice has the clients 11, 21 and 22. All others have not logged in, and may do everything.
fn with_alice(rules: &str) -> Trio {
    let mut trio = Trio::new();
    trio.set_user(&format!("alice on nopass {rules}"));
    [11, 21, 22].into_iter().for_each(|who| trio.log_in(who, "alice"));
    trio
}

fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}

/// The whole reply to an entry of Alice, which only the first replica applies.
fn reply_to(trio: &mut Trio, kind: Kind, words: &[&[u8]]) -> String {
    let head = Head { user: trio.user(11), ..Head::of(kind) };
    String::from_utf8(trio.replicas[0].apply_entry(head, words)).unwrap()
}

#[test]
fn a_command_is_judged_by_the_users_of_its_step_and_only_its_node_is_told() {
    let mut trio = with_alice("+@all ~a:*");
    assert_eq!(trio.ask(21, "SET a:1 old"), "OK");
    trio.set_user("alice resetkeys %R~a:*");
    assert_eq!(trio.ask(21, "SET a:1 new"), "-NOPERM");
    assert_eq!(trio.ask(21, "GET b:1"), "-NOPERM");
    assert_eq!(trio.told(), ["21 denied alice TopLevel"; 2]);
    assert_eq!(trio.ask(21, "GET a:1"), "old");
    trio.set_user("alice off");
    assert_eq!(trio.ask(21, "GET a:1"), "-NOAUTH");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn a_transaction_is_refused_whole_and_its_commands_are_judged_in_their_databases() {
    let mut trio = with_alice("+@all ~a:* db=0,1");
    assert_eq!(trio.transact(11, &["SET a:1 v", "PING", "SET b:1 v"]), "-NOPERM");
    assert_eq!(trio.told(), ["11 denied alice Transaction"]);
    assert_eq!(trio.ask(12, "EXISTS a:1 b:1"), "0");
    trio.set_user("alice -exec");
    assert_eq!(trio.transact(11, &["SET a:1 v"]), "-NOPERM");
    trio.set_user("alice +exec");
    let mut transact_in = |db| {
        let mut transaction = Transaction::default();
        with_request(&[b"INCR", b"a:1"], |request| transaction.push(0, request));
        with_request(&[b"INCR", b"a:1"], |request| transaction.push(db, request));
        reply_to(&mut trio, Kind::Transaction, &transaction.words().collect::<Vec<_>>())
    };
    let refusal = transact_in(2);
    assert!(refusal.starts_with("-NOPERM ACLs rules changed between the moment"), "{refusal}");
    assert_eq!(transact_in(1), "*2\r\n:1\r\n:1\r\n");
}

#[test]
fn each_call_of_a_script_or_function_is_judged_as_the_caller() {
    let mut trio = with_alice("+@all -del ~a:* db=0");
    let script = "redis.call('set','a:1',1)redis.call('set','b:1',1)";
    assert_eq!(trio.ask(21, &format!("EVAL {script} 0")), "-ERR");
    assert_eq!(trio.ask(12, "MGET a:1 b:1"), "[1 nil]");
    assert_eq!(trio.told(), ["21 denied alice Script"]);
    let asks = ["'get','a:1'", "'get','b:1'", "'del','a:1'", "'select',1"];
    let asks = asks.map(|words| format!("redis.acl_check_cmd({words})")).join(",");
    assert_eq!(trio.ask(21, &format!("EVAL return{{{asks}}} 0")), "[1 nil nil nil]");
    assert_eq!(trio.ask(12, &format!("EVAL return{{{asks}}} 0")), "[1 1 1 1]");
    assert_eq!(trio.told(), NOTHING);
    let probing = "for\ti=1,1000\tdo\tredis.pcall('get','b:'..i)end";
    assert_eq!(trio.ask(21, &format!("EVAL {probing} 0")), "nil");
    assert_eq!(trio.told().len(), 16, "one entry is reported only so often");
    let library = "#!lua name=l\nredis.register_function('f',function()redis.call('del','a:1')end)";
    trio.replicas[0].apply(&[b"FUNCTION", b"LOAD", library.as_bytes()]);
    let reply = reply_to(&mut trio, Kind::Command(0), &[b"FCALL", b"f", b"0"]);
    let text = "-ERR ACL failure in script: User alice has no permissions to run the 'del' command";
    assert!(reply.starts_with(text), "{reply}");
}

#[test]
fn directives_of_clients_need_the_right_to_their_command_and_those_of_nodes_none() {
    let mut trio = with_alice("+@read +@transaction ~a:*");
    let watch = |key: &str| {
        let keys = [key.as_bytes()].into_iter();
        Transaction::default().register((ConnectionId(11), 1), 0, keys, 1)
    };
    assert_eq!(trio.ask(12, "BLPOP q 0"), "");
    assert_eq!(trio.direct(11, Directive::Watch(&watch("a:1"))), "OK");
    let (id, foreign) = (12_u64.to_le_bytes(), watch("b:1"));
    for directive in [
        Directive::Watch(&foreign),
        Directive::Track,
        Directive::Unblock(&id),
        Directive::TimeOut(&id),
        Directive::Configure(b"notify-keyspace-events\nKEA\n"),
    ] {
        assert_eq!(trio.direct(11, directive), "-NOPERM", "{directive:?}");
        assert_eq!(trio.told(), ["11 denied alice TopLevel"]);
    }
    trio.set_user("admin on nopass +@all ~* &*");
    trio.log_in(13, "admin");
    assert_eq!(trio.ask(13, "BLPOP r 0"), "");
    trio.set_user("default off");
    assert_eq!(trio.told(), ["12 -NOPERM"]);
    assert_eq!(trio.direct(10, Directive::Cancel(&13_u64.to_le_bytes())), "");
    assert_eq!(trio.told(), ["13 -UNBLOCKED"]);
}

#[test]
fn the_step_that_takes_a_right_ends_the_waits_that_need_it() {
    let delete = || Change::Users(UsersChange::Delete(vec!["alice".to_owned()]));
    let load = || Change::Users(UsersChange::Replace(Vec::new()));
    for (wait, write) in [
        ("BLPOP a:q a:other 0", "RPUSH a:q x"),
        ("BLMOVE a:q a:other LEFT LEFT 0", "RPUSH a:q x"),
        ("BZPOPMIN a:q 0", "ZADD a:q 1 x"),
        ("XREAD BLOCK 0 STREAMS a:q $", "XADD a:q 1 f x"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS a:s >", "XADD a:s 1 f x"),
    ] {
        for way in ["resetkeys ~a:other", "-@all", "db=1", "off", "delete", "load"] {
            let mut trio = with_alice("+@all ~a:*");
            trio.ask(12, "XGROUP CREATE a:s g $ MKSTREAM");
            assert_eq!([trio.ask(21, wait), trio.ask(31, wait)], ["", ""]);
            trio.restore();
            trio.set_user("alice ~c:* resetchannels");
            assert_eq!(trio.told(), NOTHING, "{wait}");
            match way {
                "delete" => trio.change(delete()),
                "load" => trio.change(load()),
                rules => trio.set_user(&format!("alice {rules}")),
            }
            assert_eq!(trio.told(), ["21 -NOPERM"], "{wait}, {way}");
            trio.ask(12, write);
            let told = trio.told();
            assert!(matches!(&told[..], [only] if only.starts_with("31 ")), "{wait}: {told:?}");
        }
    }
}

#[test]
fn what_is_on_offer_to_a_revoked_client_goes_to_the_next() {
    let mut trio = with_alice("+@all ~a:*");
    trio.silent.push(2);
    assert_eq!([trio.ask(21, "BLPOP a:q 0"), trio.ask(31, "BLPOP a:q 0")], ["", ""]);
    trio.ask(12, "RPUSH a:q x");
    assert_eq!(trio.told(), NOTHING);
    trio.set_user("alice resetkeys");
    assert_eq!(trio.told(), ["21 -NOPERM", "31 [a:q x]"]);
}

#[test]
fn a_revocation_ends_the_waits_for_a_lock_and_shortens_no_grant() {
    for rules in ["resetkeys ~a:1", "-@lock", "resetchannels", "off"] {
        let mut trio = with_alice("+@all ~a:* &news");
        let held = trio.ask(11, "LOCK.ACQUIRE a:held alice PX 9000");
        let token = trio.ask(12, "LOCK.ACQUIRE a:1 holder PX 9000");
        let terms = |how| format!("PX 9000 {how} 0 NOTIFY news ALSO a:2");
        assert_eq!(trio.ask(21, &format!("LOCK.ACQUIRE a:1 blocked {}", terms("BLOCK"))), "");
        assert_eq!(trio.ask(22, &format!("LOCK.ACQUIRE a:1 queued {}", terms("QUEUE"))), "QUEUED");
        assert_eq!(trio.ask(31, "LOCK.ACQUIRE a:1 next PX 9000 BLOCK 0"), "");
        trio.set_user("alice ~c:*");
        assert_eq!(trio.told(), NOTHING);
        trio.set_user(&format!("alice {rules}"));
        assert_eq!(trio.told(), ["21 -NOPERM"], "{rules}");
        assert_eq!(trio.ask(12, &format!("LOCK.RELEASE a:1 {token}")), "OK");
        let told = trio.told();
        assert!(matches!(&told[..], [only] if only.starts_with("31 1")), "{rules}: {told:?}");
        assert_eq!(trio.ask(12, "LOCK.LIST"), "[a:1 a:held]", "{rules}");
        assert_eq!(trio.ask(12, &format!("LOCK.CHECK a:held {held}")), "9000");
    }
}

#[test]
fn the_step_that_takes_a_right_ends_the_subscriptions_that_need_it() {
    for (subscribe, publish) in
        [("SUBSCRIBE n1", "PUBLISH"), ("PSUBSCRIBE n*", "PUBLISH"), ("SSUBSCRIBE n1", "SPUBLISH")]
    {
        for rules in ["resetchannels &other", "-@pubsub", "off"] {
            let mut trio = with_alice("+@all &n* &other");
            [21, 31].into_iter().for_each(|who| drop(trio.ask(who, subscribe)));
            trio.restore();
            trio.set_user("alice ~a:*");
            assert_eq!(trio.ask(12, &format!("{publish} n1 before")), "2");
            assert_eq!(trio.told().len(), 2);
            trio.set_user(&format!("alice {rules}"));
            assert_eq!(trio.told(), ["21 dismissed"], "{subscribe}, {rules}");
            assert_eq!(trio.ask(12, &format!("{publish} n1 after")), "1");
        }
    }
}

#[test]
fn clients_that_have_not_logged_in_stop_waiting_and_listening_with_nopass() {
    let mut trio = with_alice("+@all ~* &*");
    [21, 31].into_iter().for_each(|who| drop(trio.ask(who, "SUBSCRIBE news")));
    [22, 32].into_iter().for_each(|who| drop(trio.ask(who, "BLPOP q 0")));
    assert_eq!(trio.direct(33, Directive::Track), "OK");
    // A subscription is that of the user who has made it last.
    trio.ask(34, "SUBSCRIBE news");
    trio.log_in(34, "alice");
    trio.ask(34, "SUBSCRIBE news");
    trio.set_user(&format!("default #{}", "0".repeat(64)));
    assert_eq!(sorted(trio.told()), ["31 dismissed", "32 -NOPERM", "33 dismissed"]);
    assert_eq!(trio.ask(11, "PUBLISH news x"), "2");
}

#[test]
fn notifications_and_channel_lists_omit_foreign_names() {
    let mut trio = with_alice("+@all ~a:* &* db=0");
    assert_eq!(trio.direct(12, Directive::Configure(b"notify-keyspace-events\nKEA\n")), "OK");
    [21, 23].into_iter().for_each(|who| drop(trio.ask(who, "PSUBSCRIBE *")));
    trio.restore();
    let heard_by = |trio: &mut Trio, line: &str| {
        trio.ask(12, line);
        trio.told().iter().map(|line| &line[..2]).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(heard_by(&mut trio, "SET a:1 v"), "21 23 21 23");
    assert_eq!(heard_by(&mut trio, "SET b:1 v"), "23 23");
    assert_eq!(heard_by(&mut trio, "COPY b:1 a:1 DB 1"), "23 23");
    assert_eq!(heard_by(&mut trio, "LOCK.ACQUIRE a:1 o PX 9000 NOTIFY c"), "21 23 21 23");
    assert_eq!(heard_by(&mut trio, "LOCK.ACQUIRE b:1 o PX 9000 NOTIFY c"), "23 23");
    trio.set_user("alice resetkeys ~b:*");
    assert_eq!(heard_by(&mut trio, "SET a:1 v"), "23 23");
    trio.ask(31, "SUBSCRIBE __keyspace@0__:a:1 __keyspace@0__:b:1 __keyspace@1__:b:1 __lock__:a c");
    assert_eq!(trio.ask(11, "PUBSUB CHANNELS"), "[__keyspace@0__:b:1 c]");
}

#[test]
fn values_are_listed_only_by_a_selector_that_allows_the_listing() {
    let mut trio = with_alice("+@all ~a:*");
    let rules = vec![b"(+exists ~b:*)".to_vec()];
    trio.change(Change::Users(UsersChange::Set { name: "alice".to_owned(), rules }));
    trio.ask(12, "MSET a:1 own b:1 foreign c:1 foreign");
    for who in [11, 21] {
        assert_eq!(trio.ask(who, "KEY.RANGE - +"), "[a:1 b:1]");
        assert_eq!(trio.ask(who, "KEY.RANGE - + WITHVALUES"), "[a:1 own]");
    }
}

#[test]
fn listings_in_steps_omit_foreign_names() {
    let mut trio = with_alice("+@all ~a:*");
    let pairs: String = (0..6000).map(|number| format!(" b:{number} foreign")).collect();
    trio.ask(12, &format!("MSET a:1 v{pairs}"));
    let session = trio.ask(12, "SESSION.OPEN 9000");
    trio.ask(12, &format!("LOCK.ACQUIRE a:1 o SESSION {session} ALSO b:also"));
    let locks =
        (0..=LOCK_RECORDS_AT_ONCE).map(|it| format!("LOCK.ACQUIRE b:{it} o SESSION {session}"));
    for part in locks.collect::<Vec<_>>().chunks(100) {
        trio.transact(12, &part.iter().map(String::as_str).collect::<Vec<_>>());
    }
    let info = format!("SESSION.INFO {session}");
    let lines =
        ["KEYS *", "SCAN 0 COUNT 9000", "RANDOMKEY", "KEY.RANGE - + REV LIMIT 1 WITHVALUES"];
    for line in lines.into_iter().chain(["LOCK.LIST", &info]) {
        for replica in &trio.replicas {
            let (reader, now_us, mut out) = (&replica.reader, replica.log_time_us, Vec::new());
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let listing = with_request(&words, |request| {
                let (spec, reply) = (reader.check(request).unwrap(), (Protocol::Resp2, usize::MAX));
                reader.listing(spec, (trio.user(11), 0), *request, now_us, reply)
            });
            let mut listing = listing.expect(line);
            assert!((0..100_000).any(|_| listing.step(now_us) == ListingStep::Done), "{line}");
            listing.reply(&mut ReplyWriter::new(&mut out, Protocol::Resp2));
            let reply = String::from_utf8(out).unwrap();
            assert!(reply.contains("a:1") && !reply.contains("b:"), "{line}: {reply}");
        }
    }
}
