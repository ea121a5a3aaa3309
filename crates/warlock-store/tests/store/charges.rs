//! Commands are charged for the work that they do, and for their worst case in older versions.

use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{Head, Kind};
use warlock_store::{Feature, Transaction};

const METERED: u32 = Feature::MeteredWork.since().number();
const TOO_MUCH: &str = "would work on too many elements";

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn apply(replica: &mut Replica, line: &str) -> String {
    String::from_utf8_lossy(&replica.apply(&words(line))).into_owned()
}

/// Lines that add so many elements, in which `#` stands for their number.
fn filling(command: &str, element: &str, count: usize) -> Vec<String> {
    let elements = Vec::from_iter((0..count).map(|it| element.replace('#', &it.to_string())));
    elements.chunks(5000).map(|chunk| format!("{command} {}", chunk.join(" "))).collect()
}

/// A replica with the lowest limit on work, which is that of a transaction.
fn filled(version: u32, backend: usize, lines: &[String]) -> Replica {
    let mut replica = Replica::new(crate::small_on(backend));
    replica.applier.request_feature_version(version);
    replica.batch(|applier| applier.limit_memory(&400_000_000_u64.to_le_bytes()));
    for line in lines {
        let reply = apply(&mut replica, line);
        assert!(!reply.starts_with('-'), "{line:.60}: {reply}");
    }
    replica
}

/// Repeats a command in one transaction. `#` stands for the number of the repetition.
fn transact(replica: &mut Replica, times: usize, line: &str) -> String {
    let mut transaction = Transaction::default();
    for number in 0..times {
        let line = line.replace('#', &number.to_string());
        with_request(&words(&line), |request| transaction.push(0, request));
    }
    let words = Vec::from_iter(transaction.words());
    String::from_utf8_lossy(&replica.apply_entry(Head::of(Kind::Transaction), &words)).into_owned()
}

/// Each command is repeated so many times. The `short` ones pass only if work is metered, and the
/// `long` ones never do.
fn check(data: &[String], short: &[(usize, &str)], long: &[(usize, &str)]) {
    let mut old = filled(METERED - 1, 0, data);
    let mut replicas = [0, 1, 2].map(|backend| filled(METERED, backend, data));
    for (turn, &(times, line)) in long.iter().enumerate() {
        let reply = transact(&mut replicas[turn % 3], times, line);
        assert!(reply.contains(TOO_MUCH), "{line:.80} has no limit");
    }
    for &(times, line) in short {
        assert!(transact(&mut old, times, line).contains(TOO_MUCH), "{line:.80} has changed");
        let [reply, others @ ..] = replicas.each_mut().map(|it| transact(it, times, line));
        assert!(others.iter().all(|other| *other == reply), "back ends differ in {line:.80}");
        assert_eq!(reply.lines().find(|it| it.starts_with('-')), None, "{line:.80}");
    }
}

#[test]
fn a_search_in_a_list_pays_up_to_its_last_match() {
    let short = [
        "LPOS list #",
        "LPOS list 99999 RANK -1",
        "LPOS list none COUNT 0 MAXLEN 50",
        "LINSERT list AFTER 500 new",
        "LREM list 1 #",
    ];
    let long = ["LREM list -1 #", "LINSERT list AFTER none x", "LPOS list none"];
    let data = filling("RPUSH list", "#", 100_000);
    check(&data, &short.map(|it| (400, it)), &long.map(|it| (400, it)));
}

#[test]
fn a_script_pays_the_same() {
    let script = b"for job = 0, 1999 do redis.call('LREM', 'list', 1, job) end return 1";
    for (version, left) in [(METERED - 1, ":100000\r\n"), (METERED, ":98000\r\n")] {
        let mut replica = filled(version, 0, &filling("RPUSH list", "#", 100_000));
        replica.apply(&[b"EVAL", script, b"0"]);
        assert_eq!(apply(&mut replica, "LLEN list"), left);
    }
}

#[test]
fn a_hyperloglog_pays_for_what_is_decoded_and_written() {
    let data = [filling("PFADD dense", "#", 5000), filling("PFADD sparse", "#", 10)].concat();
    let short = [
        (11_000, "PFADD growing #"),
        (11_000, "PFADD new:# x"),
        (11_000, "PFADD sparse 1 2 3 4 5"),
        (11_000, "PFCOUNT dense"),
        (4000, "PFMERGE sum sparse none"),
    ];
    check(&data, &short, &[(45_000, "PFCOUNT dense")]);
}

#[test]
fn a_search_for_a_bit_pays_up_to_that_bit() {
    let data = ["SETBIT bits 40000000 1".to_owned()];
    check(&data, &[(500, "BITPOS bits 0")], &[(500, "BITPOS bits 1")]);
}

#[test]
fn set_operations_pay_for_their_lookups() {
    let sets = [("SADD a", "a#"), ("SADD b", "b#"), ("ZADD y", "# y#"), ("ZADD z", "# z#")];
    let data = sets.map(|(command, member)| filling(command, member, 5000)).concat();
    let absent = &filling("SDIFFSTORE rest a", "none:#", 500)[0];
    let disjoint = &filling("ZINTERSTORE common 501 y", "z", 500)[0];
    let equal = &filling("ZDIFF 500", "z", 500)[0];
    let short = [
        (500, "SINTERCARD 1 a LIMIT 3"),
        (500, "SINTERCARD 2 a a LIMIT 3"),
        (500, "ZINTERCARD 2 z z LIMIT 3"),
        (1, absent),
        (1, disjoint),
        (1, equal),
    ];
    check(&data, &short, &[(500, "SINTERCARD 2 a b LIMIT 3"), (500, "ZINTERCARD 2 y z LIMIT 3")]);
}

#[test]
fn a_search_that_is_cut_short_stores_nothing() {
    let data = [filling("ZADD z", "# #", 5000), filling("ZADD other", "0 x", 1)].concat();
    let mut replica = filled(METERED, 0, &data);
    let reply = apply(&mut replica, &filling("ZDIFFSTORE rest 501 z", "other", 500)[0]);
    assert!(reply.contains(TOO_MUCH), "{reply}");
    assert_eq!(apply(&mut replica, "EXISTS rest"), ":0\r\n");
}

#[test]
fn a_search_for_any_place_pays_until_it_has_enough() {
    let short = [(300, "GEOSEARCH places FROMLONLAT 1 1 BYRADIUS 50 km COUNT 1 ANY")];
    let long = [(300, "GEOSEARCH places FROMLONLAT 1 1.5 BYRADIUS 50 km COUNT 1 ANY")];
    check(&filling("GEOADD places", "1 1 #", 5000), &short, &long);
}

#[test]
fn sort_pays_for_the_patterns_within_its_limit() {
    let patterns = &filling("SORT list LIMIT 0 1", "GET key:*->#", 500)[0];
    let short = [(200, "SORT list BY nosort LIMIT # 10 DESC"), (1, patterns)];
    check(&filling("RPUSH list", "#", 5000), &short, &[(200, "SORT list LIMIT 0 1")]);
}

#[test]
fn sort_selects_the_same_elements_whether_it_copies_all_or_not() {
    for (command, element) in
        [("RPUSH k", "#"), ("SADD k", "#"), ("SADD k", "m#"), ("ZADD k", "# #")]
    {
        let data = filling(command, element, 500);
        let mut replicas = [METERED - 1, METERED].map(|version| filled(version, 0, &data));
        for limit in ["0 -1", "-3 2", "7 0", "7 5", "498 5", "500 1", "900 -1"] {
            for rest in ["ASC", "DESC", "DESC STORE to"] {
                let line = format!("SORT k BY nosort LIMIT {limit} {rest}");
                let sort = |it: &mut Replica| apply(it, &line) + &apply(it, "LRANGE to 0 -1");
                let [old, new] = replicas.each_mut().map(sort);
                assert_eq!(old, new, "{command}: {line}");
            }
        }
    }
}

#[test]
fn streams_pay_for_the_entries_and_consumers_that_are_visited() {
    let mut data = Vec::from_iter((1..=2000).map(|id| format!("XADD s {id} f v")));
    data.extend(["XGROUP CREATE s g 0", "XGROUP CREATE s crowd $"].map(str::to_owned));
    data.extend((0..2000).map(|name| format!("XGROUP CREATECONSUMER s crowd {name}")));
    data.push("XREADGROUP GROUP g me STREAMS s >".to_owned());
    let short = [
        "XAUTOCLAIM s g other 1000000 1990",
        "XREADGROUP GROUP g me STREAMS s 1999",
        "XPENDING s g",
        "XINFO CONSUMERS s g",
        "XINFO STREAM s",
        "XADD s ACKED MAXLEN 9000 * f v",
    ];
    let long = [(300, "XTRIM s MAXLEN 1999 ACKED")];
    check(&data, &short.map(|it| (1200, it)), &long);
}

#[test]
fn strings_that_are_too_long_to_compare_cost_no_comparison() {
    for (version, refusals) in [(METERED - 1, 1), (METERED, 0)] {
        let mut replica = filled(version, 0, &["SETRANGE long 100000 x".to_owned()]);
        assert_eq!(transact(&mut replica, 2, "LCS long long").matches(TOO_MUCH).count(), refusals);
    }
}
