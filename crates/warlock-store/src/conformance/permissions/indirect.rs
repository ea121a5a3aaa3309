//! A command that names no key neither ends nor shows what its user may not reach.

use warlock_data::access::{Act, Change, UsersChange};
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Caller, ConnectionId, Head, Kind, User};
use warlock_resp::Protocol;

use super::{ALICE, Bench, SECRET, WITHOUT_KEYS, Way, is_in, number, requests, rules, split};
use crate::apply::applier::Applier;
use crate::apply::reader::Reader;
use crate::commands::spec::CommandSpec;
use crate::commands::table::COMMANDS;

const BOB: User = User(ALICE.0 + 1);

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    foreign_sessions_are_not_changed(make);
    an_abandoned_session_ends_by_the_right_to_all_it_holds(make);
    all_listings_hide_the_same_sessions_and_channels(make);
}

fn foreign_sessions_are_not_changed(make: &impl Fn() -> (Applier, Reader)) {
    let mut bench = with_bob(make);
    let mut sessions = Vec::new();
    for (user, holding) in [
        (User::ANONYMOUS, "LOCK.ACQUIRE secret:held o"),
        (User::ANONYMOUS, "LOCK.ACQUIRE secret:lock waiter QUEUE 0"),
        (User::ANONYMOUS, "SET secret:bound secret"),
        (BOB, "LOCK.ACQUIRE a:held o"),
    ] {
        sessions.push(open(&mut bench, user, holding));
    }
    // A renewal would show in the time that is left.
    bench.replica.log_time_us += 1_000_000;
    let state = |bench: &mut Bench| {
        Vec::from_iter(sessions.iter().map(|id| bench.replica.text(&format!("SESSION.INFO {id}"))))
    };
    let before = state(&mut bench);
    let specs = COMMANDS.iter().filter(|spec| is_in(WITHOUT_KEYS, spec) && !is_subscribing(spec));
    for words in specs.filter(|spec| spec.subcommands.is_empty()).flat_map(requests) {
        for id in &sessions {
            let mut words = words.clone();
            words.iter_mut().skip(1).take(1).for_each(|word| word.clone_from(id));
            for way in Way::ALL.into_iter().filter(|_| bench.has(&words)).collect::<Vec<_>>() {
                let reply = bench.send(way, &words);
                assert!(!reply.contains(SECRET), "{way:?}: {words:?}: {reply}");
                assert_eq!(state(&mut bench), before, "{way:?}: {words:?}: {reply}");
            }
        }
    }
    for id in &sessions {
        for line in
            ["SET a:k v SESSION @", "LOCK.ACQUIRE a:l o SESSION @", "SESSION.ONCE @ 1 INCR a:n"]
        {
            let reply = bench.send(Way::Alone, &split(&line.replace('@', id)));
            assert!(reply.starts_with("-NOPERM "), "{line}: {reply}");
        }
    }
}

fn an_abandoned_session_ends_by_the_right_to_all_it_holds(make: &impl Fn() -> (Applier, Reader)) {
    let mut bench = Bench::new(make());
    let id = open(&mut bench, User::ANONYMOUS, "SET a:bound v");
    let [renew, close] = ["RENEW", "CLOSE"].map(|verb| split(&format!("SESSION.{verb} {id}")));
    assert_eq!(bench.send(Way::Alone, &renew), "+OK\r\n");
    act(&mut bench, &rules("resetkeys %R~a:*"));
    assert!(bench.send(Way::Alone, &close).starts_with("-NOPERM "));
    act(&mut bench, &rules("~a:*"));
    assert_eq!(bench.send(Way::Alone, &close), ":1\r\n");
    bench.replica.expect("EXISTS a:bound", ":0\r\n");
}

fn all_listings_hide_the_same_sessions_and_channels(make: &impl Fn() -> (Applier, Reader)) {
    let mut bench = with_bob(make);
    let [own, foreign] = [ALICE, BOB].map(|user| open(&mut bench, user, "SET a:bound v"));
    for line in ["SESSION.LIST", "SESSION.SCAN 0"] {
        let reply = bench.send(Way::Alone, &split(line));
        let has = |id: &str| reply.contains(&format!(":{id}\r\n"));
        assert!(has(&own) && !has(&foreign), "{line}: {reply}");
    }
    let reply = bench.send(Way::Alone, &split(&format!("SESSION.INFO {foreign}")));
    assert!(reply.starts_with("-NOPERM "), "{reply}");
    act(&mut bench, &rules("resetchannels &a:*"));
    for (verb, kind) in [("SUBSCRIBE", ""), ("SSUBSCRIBE", "SHARD")] {
        let caller = Some(Caller { connection: ConnectionId(7), protocol: Protocol::Resp3 });
        let words = [verb.as_bytes(), b"a:news", b"secret:news"];
        bench.replica.apply_entry(Head { caller, ..Head::command(0) }, &words);
        let mut ask = |rest: &str| bench.send(Way::Alone, &split(&format!("PUBSUB {kind}{rest}")));
        assert_eq!(ask("CHANNELS"), "*1\r\n$6\r\na:news\r\n");
        assert!(ask("NUMSUB a:news").ends_with(":1\r\n"));
        assert!(!ask("NUMSUB secret:news").ends_with(":1\r\n"));
    }
}

/// These need a connection, which the entries of [`Bench::send`] lack.
fn is_subscribing(spec: &CommandSpec) -> bool {
    spec.name.ends_with("subscribe")
}

fn with_bob(make: &impl Fn() -> (Applier, Reader)) -> Bench {
    let mut bench = Bench::new(make());
    let rules = ["on", "nopass", "+@all", "~*"].map(Vec::from).into();
    let change = UsersChange::Set { name: "bob".to_owned(), rules };
    act(&mut bench, &Act::of_node("", vec![Change::Users(change)]).encode());
    bench
}

fn act(bench: &mut Bench, act: &[u8]) {
    let words = Directive::Admin(act).words();
    assert_eq!(bench.replica.apply_entry(Head::of(Kind::Directive), &words), b"+OK\r\n");
}

/// Has a user open a session and bind something to it. Returns the id.
fn open(bench: &mut Bench, user: User, holding: &str) -> String {
    let mut send = |line: &str| {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let reply = bench.replica.apply_entry(Head { user, ..Head::command(0) }, &words);
        String::from_utf8_lossy(&reply).into_owned()
    };
    let id = number(&send("SESSION.OPEN 100000"));
    let reply = send(&format!("{holding} SESSION {id}"));
    assert!(!reply.starts_with('-') || reply.contains("back end redis"), "{holding}: {reply}");
    id
}
