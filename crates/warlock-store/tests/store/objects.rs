//! Shared objects execute each operation once, in any order of clients, on all back ends alike.

use std::collections::BTreeSet;

use warlock_store::conformance::Draw;
use warlock_store::limits::{
    OBJECT_BYTES_MAX, OBJECT_CLIENT_MS_MAX, OBJECT_HISTORY_MS, OBJECT_MEMBER_LENGTH,
    OBJECT_OPERATIONS_MAX,
};
use warlock_support::seeds::{seeds, size};

use crate::trio::Trio;

const DAY_MS: u64 = 86_400_000;

/// The id of a client that expires in a week.
fn client(trio: &Trio, number: usize) -> String {
    format!("{}-{number:016x}", trio.now_us() / 1000 + 7 * DAY_MS)
}

fn members(trio: &mut Trio) -> BTreeSet<String> {
    let all = trio.ask(12, "SMEMBERS s");
    all.trim_matches(['[', ']']).split_whitespace().map(str::to_owned).collect()
}

/// The last position in a reply to `SHARED.READ`.
fn position(reply: &str) -> String {
    reply.rsplit("position ").next().unwrap().split(' ').next().unwrap().to_owned()
}

fn used_bytes(trio: &Trio) -> u64 {
    trio.replicas[0].reader.used_bytes()
}

/// An operation, with every tag of its member that its client has seen.
struct Made {
    is_add: bool,
    member: usize,
    seen: Vec<(usize, usize)>,
}

/// By the definition: a member is there if one of its adds was seen by no other operation.
fn defined(made: &[Vec<Made>], arrived: &[usize]) -> BTreeSet<String> {
    let all = || (0..made.len()).flat_map(|by| (1..=arrived[by]).map(move |serial| (by, serial)));
    let of = |(by, serial): (usize, usize)| &made[by][serial - 1];
    let is_covered = |add: (usize, usize)| {
        let mut others = all().map(of).filter(|it| it.member == of(add).member);
        others.any(|it| it.seen.iter().any(|seen| seen.0 == add.0 && seen.1 >= add.1))
    };
    let adds = all().filter(|it| of(*it).is_add && !is_covered(*it));
    adds.map(|add| format!("m{}", of(add).member)).collect()
}

/// Clients that see a growing prefix of each other's operations.
fn draw_history(draw: &mut Draw, clients: usize) -> Vec<Vec<Made>> {
    let mut made: Vec<Vec<Made>> = (0..clients).map(|_| Vec::new()).collect();
    let mut known = vec![vec![0; clients]; clients];
    for _ in 0..60 {
        let (by, other, member) = (draw.below(clients), draw.below(clients), draw.below(4));
        known[by][other] += draw.below(made[other].len() - known[by][other] + 1);
        known[by][by] = made[by].len();
        let last_add = |of: usize| {
            let place =
                made[of][..known[by][of]].iter().rposition(|it| it.is_add && it.member == member);
            Some((of, place? + 1))
        };
        let seen = (0..clients).filter_map(last_add).collect();
        made[by].push(Made { is_add: draw.below(5) < 3, member, seen });
    }
    made
}

#[test]
fn any_order_of_arrival_gives_the_set_of_the_definition() {
    for seed in seeds(0..150) {
        let (mut draw, mut trio) = (Draw(seed), Trio::new());
        let (made, mut arrived) = (draw_history(&mut draw, 3), [0; 3]);
        let ids = [0, 1, 2].map(|number| client(&trio, number));
        while (0..3).any(|by| arrived[by] < made[by].len()) {
            let by = draw.below(3);
            let from = draw.below(arrived[by] + 1).max(arrived[by].saturating_sub(2));
            let end = (arrived[by] + draw.below(4)).min(made[by].len());
            let spell = |it: &Made| {
                let tags = it.seen.iter().map(|(of, serial)| format!("{}:{serial}", ids[*of]));
                let verb = if it.is_add { "ADD" } else { "REMOVE" };
                format!(" {verb} m{} {}", it.member, Vec::from_iter(tags).join(","))
            };
            let operations: String = made[by][from..end].iter().map(spell).collect();
            if !operations.is_empty() {
                let line = format!("SHARED.APPLY s {} {}{operations}", ids[by], from + 1);
                assert_eq!(trio.ask(21, &line), end.to_string(), "seed {seed}: {line}");
                arrived[by] = end;
            }
            if draw.below(20) == 0 {
                trio.restore();
            }
            assert_eq!(members(&mut trio), defined(&made, &arrived), "seed {seed}");
        }
        assert!(trio.ask(11, "SHARED.READ s").ends_with("removals []]"), "seed {seed}");
    }
}

#[test]
fn sadd_wins_over_a_remove_that_has_not_seen_it() {
    let mut trio = Trio::new();
    let id = client(&trio, 1);
    assert_eq!(trio.ask(11, "SADD s a b"), "2");
    assert_eq!([trio.ask(11, "SHARED.READ s"), trio.ask(11, "SHARED.TAG s")], ["nil", "1"]);
    let tag = format!("store:{}", trio.now_us());
    assert!(trio.ask(11, "SHARED.READ s").contains(&format!("members [a {tag} b {tag}]")));
    assert_eq!(trio.ask(11, "SADD s a"), "0");
    assert_eq!(trio.ask(21, &format!("SHARED.APPLY s {id} 1 REMOVE a {tag} REMOVE b {tag}")), "2");
    assert_eq!([trio.ask(11, "SMEMBERS s"), trio.ask(11, "SUNIONSTORE t s")], ["[a]", "1"]);
    assert_eq!(trio.ask(11, "SHARED.READ t"), "nil");
}

#[test]
fn a_reader_gets_events_unless_a_change_has_none() {
    let mut trio = Trio::new();
    let id = client(&trio, 1);
    let mut since = position(&trio.ask(11, "SHARED.READ s"));
    for (line, has_events) in [
        (&*format!("SHARED.APPLY s {id} 1 ADD a - ADD b - ADD c - ADD d -"), true),
        ("SADD s a e", true),
        ("SREM s b", true),
        ("SPOP s", true),
        ("EXPIRE s 1000", true),
        ("DEL s", false),
        ("INCRBY s 5", true),
        (&format!("SHARED.APPLY s {id} 5 INCRBY 2"), true),
        ("SET s 1", true),
        ("FLUSHALL", false),
    ] {
        assert!(!trio.ask(21, line).starts_with('-'), "{line}");
        let (changes, state) =
            (trio.ask(11, &format!("SHARED.READ s {since}")), trio.ask(11, "SHARED.READ s"));
        assert_eq!(changes.starts_with("[events"), has_events, "{line}: {changes}");
        assert_eq!(changes == "[events []]", since == position(&state), "{line}: {changes}");
        since = position(&state);
        assert!(changes == "[events []]" || position(&changes) == since, "{line}: {changes}");
    }
    assert_eq!(trio.ask(21, &format!("SHARED.APPLY s {id} 5 INCRBY 2")), "5");
    assert_eq!(trio.ask(21, "EXISTS s"), "0", "a flush forgets no serial number");
}

#[test]
fn a_refusal_changes_nothing_and_uses_no_serial_number() {
    let mut trio = Trio::new();
    let id = client(&trio, 1);
    trio.set_user("ben on nopass ~* +@all");
    trio.log_in(31, "ben");
    assert_eq!(trio.ask(11, &format!("SHARED.APPLY n {id} 1 INCRBY {}", i64::MAX - 1)), "1");
    trio.ask(11, "MSET text a");
    let (now_ms, state) = (trio.now_us() / 1000, trio.ask(11, "SHARED.READ n"));
    let dated = |ms| format!("n {ms}-{:016x} 1 INCRBY -1", 2);
    for (who, arguments, error) in [
        (11, format!("n {id} 3 INCRBY 1"), "-SERIAL"),
        (11, format!("n {id} 2 INCRBY 1 INCRBY 1"), "-ERR"),
        (11, format!("n {id} 2 INCRBY 1 ADD a -"), "-WRONGTYPE"),
        (11, format!("n {id} 2{}", " INCRBY 0".repeat(OBJECT_OPERATIONS_MAX + 1)), "-ERR"),
        (11, format!("text {id} 1 INCRBY 1"), "-WRONGTYPE"),
        (11, format!("s {id} 1 ADD a - ADD {} -", "m".repeat(OBJECT_MEMBER_LENGTH + 1)), "-ERR"),
        (11, format!("s {id} 1 ADD a - ADD b {id}"), "-ERR"),
        (11, "s store 1 ADD a -".to_owned(), "-ERR"),
        (31, format!("n {id} 2 INCRBY 1"), "-NOPERM"),
        (11, dated(now_ms), "-EXPIRED"),
        (11, dated(now_ms + OBJECT_CLIENT_MS_MAX + 1), "-ERR"),
    ] {
        assert_eq!(trio.ask(who, &format!("SHARED.APPLY {arguments}")), error, "{arguments:.80}");
        assert_eq!([trio.ask(11, "SHARED.READ n"), trio.ask(11, "EXISTS s")], [&state, "0"]);
    }
    assert_eq!(
        trio.ask(11, &format!("SHARED.APPLY {}", dated(now_ms + OBJECT_CLIENT_MS_MAX))),
        "1"
    );
    let most = " INCRBY 0".repeat(OBJECT_OPERATIONS_MAX);
    assert_eq!(trio.ask(11, &format!("SHARED.APPLY n {id} 2{most}")), "1001");
}

#[test]
fn a_set_at_its_limit_can_only_shrink() {
    let mut trio = Trio::new();
    let id = client(&trio, 1);
    let member = |serial: u64| format!("{serial:08}").repeat(OBJECT_MEMBER_LENGTH / 8);
    let mut add =
        |serial| trio.ask(11, &format!("SHARED.APPLY s {id} {serial} ADD {} -", member(serial)));
    let refused = (1..).find(|serial| add(*serial) == "-ERR").unwrap();
    assert_eq!(refused, OBJECT_BYTES_MAX / OBJECT_MEMBER_LENGTH as u64);
    let remove = format!("SHARED.APPLY s {id} {refused} REMOVE {} {id}:1", member(1));
    assert_eq!(trio.ask(11, &remove), refused.to_string());
}

#[test]
fn a_user_who_may_only_read_can_follow_a_set() {
    let mut trio = Trio::new();
    trio.set_user("reader on >a %R~s +@read");
    trio.set_user("other on >a %R~s +@read");
    trio.log_in(31, "reader");
    trio.log_in(32, "other");
    trio.ask(11, "SADD s a");
    assert_eq!(trio.ask(31, "SHARED.TAG s"), "1");
    assert_eq!(trio.ask(31, &format!("SHARED.APPLY s {} 1 ADD b -", client(&trio, 1))), "-NOPERM");
    let [open, reader, other] = [11, 31, 32].map(|who| trio.ask(who, "SHARED.HELLO"));
    assert!(open.ends_with("user default key nil]"), "{open}");
    assert_ne!(reader.rsplit(' ').next(), other.rsplit(' ').next());
}

/// Check O6. The members are the same few throughout, so all that could grow is metadata.
#[test]
fn metadata_does_not_grow_with_operations_and_ends_with_its_clients() {
    let mut trio = Trio::new();
    trio.ask(11, "SET other key");
    let (empty, ids) = (used_bytes(&trio), Vec::from_iter((0..100).map(|it| client(&trio, it))));
    let mut sizes = Vec::new();
    for round in 0..size(6, 100) {
        for id in &ids {
            let pair = |serial: u64| {
                format!(" ADD m{0} - REMOVE m{0} {id}:{1}", serial % 20, serial - serial % 3)
            };
            let from = 100 * round + 1;
            let operations: String = (from..from + 100).step_by(2).map(pair).collect();
            let line = format!("SHARED.APPLY s {id} {from}{operations}");
            let reply = trio.replicas[0].apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
            assert!(reply.starts_with(b":"), "{}", reply.escape_ascii());
        }
        sizes.push(used_bytes(&trio) - empty);
    }
    assert!(sizes.iter().all(|bytes| *bytes <= 2 * sizes[0]), "bytes after each round: {sizes:?}");
    trio.restore();
    trio.ask(11, "DEL s");
    trio.pass(2 * OBJECT_HISTORY_MS + 1);
    assert!(used_bytes(&trio) - empty < 100 * 200, "the history is gone");
    trio.pass(9 * DAY_MS + 1);
    (0..10).for_each(|_| trio.pass(1));
    assert_eq!(used_bytes(&trio), empty);
    assert_eq!(trio.ask(11, &format!("SHARED.APPLY s {} 1 ADD a -", ids[0])), "-EXPIRED");
}
