//! The pages of `ETCD.CHANGES` for a span, against those for all keys, which are scanned (E4).

use warlock_resp::Value;
use warlock_store::conformance::{Draw, Replica};
use warlock_store::limits::ETCD_GRACE_US;
use warlock_support::seeds::seeds;

use crate::oracle::parsed;

pub(super) fn ask(replica: &mut Replica, line: &str) -> Vec<u8> {
    let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
    if line.starts_with("ETCD.TXN_RO") || line.starts_with("ETCD.CHANGES") {
        return replica.read(&words, replica.log_time_us).unwrap();
    }
    replica.apply(&words)
}

/// Gives keys a value, a hundred in each revision.
pub(super) fn put_all(replica: &mut Replica, keys: impl Iterator<Item = String>, value: &str) {
    for keys in Vec::from_iter(keys).chunks(100) {
        let puts = String::from_iter(keys.iter().map(|key| format!("PUT {key} {value} ")));
        assert_eq!(ask(replica, &format!("ETCD.TXN IF THEN {puts}ELSE END"))[0], b'*');
    }
}

/// The key and revision of an event, and the event with its previous version.
type Event = (Vec<u8>, u64, Vec<Value>);

/// The events of all pages from a revision on. Each page must have only revisions that it covers.
pub(super) fn events(replica: &mut Replica, mut start: u64, options: &str) -> Vec<Event> {
    let mut all = Vec::new();
    loop {
        let reply = parsed(&ask(replica, &format!("ETCD.CHANGES {start}{options}")));
        let [events, covered, newest, ..] = items(&reply) else { panic!("{reply:?}") };
        let covered = number(covered);
        for event in items(events).chunks(2) {
            let [Value::Bulk(key), _, _, revision, ..] = items(&event[0]) else { panic!() };
            assert!((start..=covered).contains(&number(revision)));
            all.push((key.clone(), number(revision), event.to_vec()));
        }
        if covered == number(newest) {
            return all;
        }
        assert!(covered >= start, "a page makes progress");
        start = covered + 1;
    }
}

fn items(value: &Value) -> &[Value] {
    let Value::Array(items) = value else { panic!("{value:?}") };
    items
}

fn number(value: &Value) -> u64 {
    let Value::Integer(number) = value else { panic!("{value:?}") };
    number.cast_unsigned()
}

fn key(draw: &mut Draw) -> String {
    draw.one(&["a", "a\0", "ab", "b", "c"]).to_owned() + draw.one(&["", "\0", "1", "2", "3", "4"])
}

fn change(replica: &mut Replica, draw: &mut Draw) {
    let (key, other, counts) = (key(draw), key(draw), replica.reader.statistics().etcd);
    let noise = |count| String::from_iter((0..count).map(|it| format!("PUT noise{it} v ")));
    let line = match draw.below(40) {
        0 => {
            let floor = counts.compacted + draw.below(15) as u64;
            format!("COMPACT {}", floor.min(counts.revision))
        }
        1..=3 => return replica.log_time_us += ETCD_GRACE_US,
        4..=5 => format!("TXN DEL {key} TO {other}"),
        6..=9 => format!("TXN DEL {key}"),
        10..=15 => format!("TXN IF THEN PUT {key} 1 {}PUT {other} 2 ELSE END", noise(90)),
        16..=19 => format!("TXN IF THEN DEL {key} {}PUT {other} 2 ELSE END", noise(3)),
        20..=27 => format!("TXN PUT b1 {}", counts.revision),
        _ => format!("TXN PUT {key} {:0width$}", 7, width = draw.one(&[1, 1, 600])),
    };
    ask(replica, &format!("ETCD.{line}"));
}

#[test]
fn a_span_has_the_events_that_all_keys_have_in_it() {
    let mut compared = 0;
    for (backend, seed) in seeds(1..4).enumerate() {
        let (mut replica, mut draw) = (Replica::new(crate::small_on(backend)), Draw(seed));
        for _ in 0..8 {
            (0..40).for_each(|_| change(&mut replica, &mut draw));
            let counts = replica.reader.statistics().etcd;
            let (floor, previous) = (counts.compacted.max(1), draw.one(&["", " PREV", " PREV"]));
            let all = events(&mut replica, floor, previous);
            for _ in 0..30 {
                let (key, end) = (key(&mut draw), key(&mut draw));
                let (span, end) = match draw.below(8) {
                    0..=2 => (key.clone(), format!("{key}\0")),
                    3 => (format!("{key} TO \0"), "z".to_owned()),
                    _ => (format!("{key} TO {end}"), end),
                };
                let start = floor + (counts.revision - floor) * draw.below(5) as u64 / 5;
                let count = draw.one(&["", "", " COUNT 1", " COUNT 70", " COUNT 300"]);
                let query = format!(" KEY {span}{previous}{count}");
                let is_wanted = |(own, revision, _): &&Event| {
                    *revision >= start && (key.as_bytes()..end.as_bytes()).contains(&&own[..])
                };
                let found = events(&mut replica, start, &query);
                assert!(found.iter().eq(all.iter().filter(is_wanted)), "{start}{query:?}");
                compared += found.len();
            }
        }
    }
    assert!(compared > 10_000, "{compared}");
}

#[test]
fn one_page_covers_a_long_history_of_other_keys() {
    let mut replica = Replica::new(crate::small());
    put_all(&mut replica, (0..2000).map(|key| format!("noise{key}")), "v");
    ask(&mut replica, "ETCD.TXN PUT quiet v");
    let reply = parsed(&ask(&mut replica, "ETCD.CHANGES 1 KEY quiet COUNT 10"));
    let [events, covered, newest, ..] = items(&reply) else { panic!("{reply:?}") };
    assert_eq!((items(events).len(), covered), (2, newest));
}
