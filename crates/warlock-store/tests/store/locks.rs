//! Native locks and sessions: against a model that knows one rule, and at their edges.

mod calls;
mod commits;
mod delays;
mod grant_values;
mod marks;
mod once;
mod overview;
mod pages;
mod streams;
mod sweeps;
mod users;

use warlock_store::Directive;
use warlock_store::limits::{CLAIMS_PER_NAME, LOCKS_EXPIRED_PER_BATCH, NAMES_PER_CLAIM};
use warlock_support::seeds::seed;

use crate::trio::{NOTHING, Trio};
use warlock_store::conformance::{Draw, MapEngine, Replica};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A request in the model, which keeps them in the order in which they came.
#[derive(Debug)]
struct Request {
    owner: String,
    names: Vec<&'static str>,
    /// 0 for any number.
    permits: usize,
    session: Option<String>,
}

/// A request holds its names unless earlier ones conflict with it.
fn holds(requests: &[Request], place: usize) -> bool {
    let Request { names, permits, .. } = &requests[place];
    names.iter().all(|name| {
        let earlier = requests[..place].iter().filter(|it| it.names.contains(name));
        let counts = Vec::from_iter(earlier.map(|it| it.permits).chain([*permits]));
        counts.iter().all(|it| *it == 0) || counts.iter().all(|it| *it >= counts.len())
    })
}

/// The owners that hold a name, each with its token, and those that wait for it.
fn line(trio: &mut Trio, name: &str) -> (Vec<(String, String)>, Vec<String>) {
    let info = trio.ask(11, &format!("LOCK.INFO {name}")).replace(['[', ']'], "");
    let fields = |text: &str, field: &str| -> Vec<String> {
        let words: Vec<&str> = text.split(' ').collect();
        words.windows(2).filter(|pair| pair[0] == field).map(|pair| pair[1].to_owned()).collect()
    };
    let (holders, waiters) = info.split_once("waiters").unwrap();
    let holders = fields(holders, "owner").into_iter().zip(fields(holders, "token"));
    (holders.collect(), fields(waiters, "owner"))
}

fn acquire(trio: &mut Trio, draw: &mut Draw, owner: String, sessions: &[String]) -> Request {
    let mut names = vec![draw.one(&NAMES), draw.one(&NAMES)];
    names.truncate(draw.one(&[1, 1, 2]));
    names.dedup();
    let (permits, session) =
        (draw.one(&[0, 0, 1, 2, 2, 3, 3, 4, 5]), sessions.get(draw.below(6)).cloned());
    let mode = if permits == 0 { "SHARED".to_owned() } else { format!("PERMITS {permits}") };
    let life = session.as_ref().map_or("PX 900000".to_owned(), |id| format!("SESSION {id}"));
    let also = names.get(1).map_or(String::new(), |name| format!(" ALSO {name}"));
    trio.ask(21, &format!("LOCK.ACQUIRE {} {owner} {mode} {life} QUEUE 0{also}", names[0]));
    Request { owner, names, permits, session }
}

#[test]
fn a_request_waits_behind_every_earlier_one_that_it_conflicts_with_and_no_other() {
    let (mut trio, mut draw, mut requests) = (Trio::new(), Draw(seed(1)), Vec::<Request>::new());
    let mut sessions: Vec<String> = (0..3).map(|_| trio.ask(11, "SESSION.OPEN 900000")).collect();
    for round in 0..4000 {
        match draw.below(20) {
            0 => trio.restore(),
            1 => {
                let over = sessions.remove(0);
                assert_eq!(trio.ask(31, &format!("SESSION.CLOSE {over}")), "1");
                requests.retain(|it| it.session.as_ref() != Some(&over));
                sessions.push(trio.ask(11, "SESSION.OPEN 900000"));
            }
            2..11 if !requests.is_empty() => {
                let Request { owner, names, .. } = requests.remove(draw.below(requests.len()));
                let token = trio.ask(31, &format!("LOCK.CANCEL {} {owner}", names[0]));
                if token != "nil" {
                    assert_eq!(trio.ask(31, &format!("LOCK.RELEASE {} {token}", names[0])), "OK");
                }
            }
            _ => requests.push(acquire(&mut trio, &mut draw, format!("o{round}"), &sessions)),
        }
        for name in NAMES {
            let of_name = (0..requests.len()).filter(|it| requests[*it].names.contains(&name));
            let (held, waiting): (Vec<_>, Vec<_>) = of_name.partition(|it| holds(&requests, *it));
            let owners = |all: Vec<usize>| all.into_iter().map(|it| requests[it].owner.clone());
            let (holders, waiters) = line(&mut trio, name);
            let (mut held, mut holders): (Vec<_>, Vec<_>) =
                (owners(held).collect(), holders.into_iter().map(|(owner, _)| owner).collect());
            held.sort();
            holders.sort();
            assert_eq!(
                (holders, waiters),
                (held, owners(waiting).collect()),
                "{name}: {requests:#?}"
            );
        }
    }
}

#[test]
fn different_counts_conflict_until_feature_version_6_admits_their_waiters() {
    let mut trio = Trio::new();
    let request = |trio: &mut Trio, version| {
        trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
    };
    request(&mut trio, 5);
    for (owner, count) in [("a", 3), ("b", 4), ("c", 4), ("d", 4)] {
        trio.ask(11, &format!("LOCK.ACQUIRE pool {owner} PX 9000 PERMITS {count} QUEUE 0"));
    }
    assert_eq!(line(&mut trio, "pool").1, ["b", "c", "d"]);
    request(&mut trio, 6);
    (0..2).for_each(|_| trio.pass(1));
    assert_eq!(line(&mut trio, "pool").1, ["d"]);
    let token = trio.ask(11, "LOCK.CANCEL pool a");
    let undone = format!("redis.call('LOCK.RELEASE','pool','{token}')while\ttrue\tdo\tend");
    assert!(trio.ask(11, &format!("EVAL {undone} 0")).starts_with('-'));
    trio.ask(11, "LOCK.CANCEL pool d");
    assert_eq!(trio.ask(11, "LOCK.ACQUIRE pool e PX 9000 PERMITS 4"), "nil");
    trio.ask(11, &format!("LOCK.RELEASE pool {token}"));
    for owner in ["e", "f", "g"] {
        trio.ask(11, &format!("LOCK.ACQUIRE pool {owner} PX 9000 PERMITS 4 QUEUE 0"));
    }
    assert_eq!(line(&mut trio, "pool").1, ["g"]);
}

#[test]
fn who_blocks_is_granted_in_turn_with_growing_tokens_also_after_a_snapshot() {
    let mut trio = Trio::new();
    let mut token: u64 = trio.ask(11, "LOCK.ACQUIRE a first PX 100").parse().unwrap();
    for who in [31, 12, 21] {
        assert_eq!(trio.ask(who, &format!("LOCK.ACQUIRE a o{who} PX 100 BLOCK 0")), "");
    }
    trio.restore();
    for who in [31, 12, 21] {
        trio.pass(99);
        assert_eq!(trio.told(), NOTHING);
        trio.pass(2);
        let [told] = &trio.told()[..] else { panic!("one at a time") };
        let next = told.strip_prefix(&format!("{who} ")).unwrap().parse().unwrap();
        assert!(std::mem::replace(&mut token, next) < next);
    }
}

#[test]
fn who_has_gone_or_whose_time_is_up_holds_nobody_up() {
    let mut trio = Trio::new();
    trio.ask(11, "LOCK.ACQUIRE a reader PX 9000 SHARED");
    trio.ask(21, "LOCK.ACQUIRE a gone PX 9000 BLOCK 0");
    trio.ask(22, "LOCK.ACQUIRE a hasty PX 9000 BLOCK 50");
    trio.ask(31, "LOCK.ACQUIRE a second PX 9000 SHARED BLOCK 0");
    trio.direct(20, Directive::Cancel(&21_u64.to_le_bytes()));
    trio.told();
    trio.pass(51);
    let told = trio.told();
    assert!(told[0] == "22 nil" && told[1].starts_with("31 1"), "{told:?}");
}

#[test]
fn a_waiter_whose_session_is_over_is_not_granted_before_that_is_swept_up() {
    let mut trio = Trio::new();
    let token = trio.ask(11, "LOCK.ACQUIRE a first PX 9000");
    trio.ask(31, "SUBSCRIBE __lock__:a");
    (0..3 * LOCKS_EXPIRED_PER_BATCH).for_each(|_| _ = trio.ask(11, "SESSION.OPEN 50"));
    let session = trio.ask(11, "SESSION.OPEN 60");
    trio.ask(21, &format!("LOCK.ACQUIRE a late SESSION {session} QUEUE 0"));
    trio.pass(100);
    trio.ask(11, &format!("LOCK.RELEASE a {token}"));
    let told = trio.told().concat();
    assert!(told.contains("released") && !told.contains("granted"), "{told}");
}

#[test]
fn the_keys_of_a_session_are_gone_before_anybody_gets_its_lock() {
    let mut trio = Trio::new();
    let session = trio.ask(11, "SESSION.OPEN 100");
    trio.ask(11, &format!("SET address here SESSION {session}"));
    trio.ask(11, &format!("LOCK.ACQUIRE leader old SESSION {session}"));
    trio.ask(21, "LOCK.ACQUIRE leader new PX 9000 BLOCK 0");
    trio.pass(90);
    assert_eq!(trio.ask(11, &format!("SESSION.RENEW {session}")), "OK");
    trio.restore();
    trio.pass(99);
    assert_eq!((trio.ask(31, "GET address"), trio.told()), ("here".to_owned(), vec![]));
    trio.pass(2);
    assert_eq!((trio.told().len(), trio.ask(31, "GET address")), (1, "nil".to_owned()));
}

#[test]
fn tokens_grow_in_a_state_that_has_lost_its_counter() {
    let (mut old, mut restored) = (Trio::new(), Trio::new());
    let last = (0..100).map(|it| old.ask(11, &format!("LOCK.ACQUIRE n{it} me PX 9"))).last();
    restored.pass(1);
    let [last, next] = [last.unwrap(), restored.ask(11, "LOCK.ACQUIRE n me PX 9")]
        .map(|it| it.parse::<u64>().unwrap());
    assert!(last < next && next < 1 << 53, "{last} {next}");
}

#[test]
fn tokens_grow_over_a_restore_after_the_date_was_ahead() {
    let (mut old, mut restored) = (Trio::new(), Trio::new());
    let take = |trio: &mut Trio, name: &str| -> u64 {
        trio.ask(11, &format!("LOCK.ACQUIRE {name} me PX 9")).parse().unwrap()
    };
    for trio in [&mut old, &mut restored] {
        for (name, ahead_us) in [("early", 3_600_000_000), ("corrected", 0)] {
            trio.replicas.iter_mut().for_each(|it| it.applier.set_date_ahead(ahead_us));
            take(trio, name);
        }
    }
    let last = (0..100).map(|it| take(&mut old, &format!("n{it}"))).max().unwrap();
    restored.restore();
    restored.pass(1);
    assert!(take(&mut restored, "n") > last);
}

#[test]
fn a_crowd_is_let_in_over_several_batches_and_in_its_order() {
    const READERS: usize = 200;
    let mut trio = Trio::new();
    let names: Vec<String> = (1..NAMES_PER_CLAIM).map(|it| format!("n{it:0250}")).collect();
    let all = format!("PX 900000 QUEUE 0 ALSO {}", names.join(" "));
    let first = trio.ask(11, &format!("LOCK.ACQUIRE a first {all}"));
    for number in 0..READERS {
        trio.ask(21, &format!("LOCK.ACQUIRE a r{number} SHARED {all}"));
    }
    let session = trio.ask(31, "SESSION.OPEN 1");
    trio.ask(31, &format!("SET address here SESSION {session}"));
    trio.ask(11, &format!("LOCK.RELEASE a {first}"));
    trio.pass(2);
    assert_eq!(trio.ask(31, "GET address"), "nil", "what expires does not wait for them");
    assert!(line(&mut trio, "a").0.len() < READERS, "one step has done it all");
    assert_eq!(
        trio.ask(31, &format!("LOCK.ACQUIRE {} late PX 900000 QUEUE 0", names[9])),
        "QUEUED"
    );
    trio.restore();
    let is_due = |it: &Replica| it.applier.next_deadline_us() <= Some(it.log_time_us + 1000);
    let mut steps = 0;
    while is_due(&trio.replicas[0]) {
        steps += 1;
        assert!(steps <= 8 * READERS, "the line does not move");
        trio.pass(1);
    }
    let (holders, waiters) = line(&mut trio, &names[9]);
    assert!(holders.into_iter().map(|it| it.0).eq((0..READERS).map(|it| format!("r{it}"))));
    assert_eq!(waiters, ["late"]);
}

#[test]
fn a_large_session_that_ends_holds_up_no_other_expiry() {
    let mut trio = Trio::new();
    let session = trio.ask(11, "SESSION.OPEN 100");
    for number in 0..10 * LOCKS_EXPIRED_PER_BATCH {
        trio.ask(11, &format!("LOCK.ACQUIRE n{number} me SESSION {session}"));
    }
    trio.ask(21, "LOCK.ACQUIRE a first PX 150");
    trio.ask(21, "LOCK.ACQUIRE a next PX 9000 QUEUE 0");
    (0..4).for_each(|_| trio.pass(100));
    assert_eq!(line(&mut trio, "a").0.len(), 1);
}

#[test]
fn a_line_has_an_end_and_leaves_nothing_behind() {
    let mut trio = Trio::new();
    // That engine copies all that it has for most writes.
    let seldom = MapEngine::backend(200_000);
    trio.replicas[2] = Replica::new(warlock_store::with_backend(crate::SHARDS, seldom));
    trio.ask(11, "LOCK.ACQUIRE a first PX 1");
    trio.pass(2);
    let empty = trio.replicas[0].reader.checkpoint();
    let session = trio.ask(11, "SESSION.OPEN 100");
    for number in 0..=CLAIMS_PER_NAME {
        let reply = trio.ask(11, &format!("LOCK.ACQUIRE a o{number} SESSION {session} QUEUE 0"));
        assert_eq!(reply == "-ERR", number == CLAIMS_PER_NAME);
    }
    (0..100).for_each(|_| trio.pass(10));
    assert_eq!([trio.ask(11, "LOCK.LIST"), trio.ask(11, "SESSION.LIST")], ["[]", "[]"]);
    assert_ne!(trio.replicas[0].reader.checkpoint(), empty, "the counter is in the digest");
}

#[test]
fn without_room_an_owner_still_learns_what_it_has() {
    let mut trio = Trio::new();
    let token = trio.ask(11, "LOCK.ACQUIRE a first PX 9000");
    trio.ask(21, "LOCK.ACQUIRE a second PX 9000 QUEUE 0");
    // The disks are full, so there is no reserve.
    trio.direct(10, Directive::Limit(&[&u64::MAX.to_le_bytes()[..], &[1]].concat()));
    assert_eq!(trio.ask(11, "LOCK.ACQUIRE a first PX 9000"), token);
    assert_eq!(trio.ask(21, "LOCK.ACQUIRE a second PX 9000 QUEUE 0"), "QUEUED");
    assert_eq!(trio.ask(31, "LOCK.ACQUIRE b third PX 9000"), "-OOM");
}

#[test]
fn a_token_is_above_those_that_other_names_got_during_its_wait_or_in_the_same_microsecond() {
    let mut trio = Trio::new();
    let first = trio.ask(11, "LOCK.ACQUIRE a first PX 9000");
    trio.ask(21, "LOCK.ACQUIRE a last PX 9000 QUEUE 0");
    let other = trio.ask(31, "LOCK.ACQUIRE b other PX 9000");
    trio.ask(11, &format!("LOCK.RELEASE a {first}"));
    let tokens = [first, other, trio.ask(21, "LOCK.CANCEL a last")];
    let [first, other, last] = tokens.map(|token| token.parse::<u64>().unwrap());
    assert!(first < other && other < last, "{first} {other} {last}");
}
