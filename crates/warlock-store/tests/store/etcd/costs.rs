//! What reads, writes and resumed watches cost the engine of the `disk` backend.

use std::sync::Arc;

use warlock_store::conformance::{Draw, Replica};
use warlock_support::seeds::seed;

use super::pages::{ask, events, put_all};
use crate::counting::Counting;

/// A replica whose keys are all in its engine.
struct Cold {
    engine: Arc<Counting>,
    replica: Replica,
}

impl Cold {
    fn new(fill: impl FnOnce(&mut Replica)) -> Self {
        let engine = Counting::new();
        let store = warlock_store::with_backend(crate::SHARDS, engine.backend(1 << 24));
        let mut cold = Self { engine, replica: Replica::new(store) };
        fill(&mut cold.replica);
        cold.write_back();
        cold
    }

    fn write_back(&mut self) {
        self.replica.write_back().unwrap();
        self.replica.batch(|_| ());
    }

    fn reads(&mut self, run: impl FnOnce(&mut Replica)) -> u64 {
        let before = self.engine.queries();
        run(&mut self.replica);
        self.engine.queries() - before
    }

    /// The reads of a command whose reply has this text.
    fn reads_of(&mut self, line: &str, text: &str) -> u64 {
        self.reads(|replica| {
            let reply = ask(replica, line);
            assert!(String::from_utf8_lossy(&reply).contains(text), "{line}");
        })
    }
}

fn pod(number: usize) -> String {
    format!("/registry/pods/production/web-{number:06}")
}

#[test]
fn a_search_reads_only_the_leaf_that_it_needs() {
    for (prefix, value_bytes, most) in [(0, 600, 1), (0, 10, 2), (700, 10, 1)] {
        let key = |number| "/".repeat(prefix) + &pod(number);
        let value = "v".repeat(value_bytes);
        let mut cold = Cold::new(|replica| put_all(replica, (0..1500).map(key), &value));
        let get = |cold: &mut Cold, number| {
            cold.reads_of(&format!("ETCD.TXN_RO GET {}", key(number)), &key(number))
        };
        let first: u64 = (0..1500).map(|number| get(&mut cold, number * 7 % 1500)).sum();
        assert!(first < 3 * 1500, "{first} reads with an empty cache");
        for number in (0..1500).step_by(13) {
            let reads = get(&mut cold, number);
            assert!(reads <= most, "{reads} reads for key {number} with {value_bytes} bytes");
        }
        let count = format!("ETCD.TXN_RO GET {} TO {} COUNTONLY", key(100), key(1300));
        let reads = cold.reads_of(&count, ":1200");
        assert!(reads <= 2 * (most - 1), "{reads} reads for a count");
    }
}

#[test]
fn a_write_back_leaves_what_is_known_of_other_nodes() {
    let mut cold = Cold::new(|replica| put_all(replica, (0..1500).map(pod), &"v".repeat(600)));
    for number in 0..1500 {
        cold.reads_of(&format!("ETCD.TXN_RO GET {}", pod(number)), "vvv");
    }
    let (mut writes, mut reads) = (0, 0);
    for number in (0..1400).step_by(35) {
        writes += cold.reads_of(&format!("ETCD.TXN PUT {} {number:0600} PREV", pod(number)), "vvv");
        cold.write_back();
        let get = |number| format!("ETCD.TXN_RO GET {}", pod(number));
        reads += cold.reads_of(&get(number), &format!("{number:0600}"));
        reads += cold.reads_of(&get(number + 70), "vvv");
    }
    assert!(writes <= 40 * 12 && reads <= 80 * 6, "{writes} and {reads}");
}

/// Keys that begin with each other, or share more bytes than a separator has.
#[test]
fn keys_of_any_length_are_found_through_the_cache() {
    let (mut draw, mut memory) = (Draw(seed(5)), Replica::new(crate::small()));
    put_all(&mut memory, (0..9).map(pod), "v");
    let mut cold = Cold::new(|replica| put_all(replica, (0..9).map(pod), "v"));
    for step in 0..1500 {
        let mut key = || {
            let stem = "k".repeat(draw.one(&[23, 24, 30, 47, 60, 2040, 2100]));
            stem + draw.one(&["", "\0", "a", "aa", "ab"]) + draw.one(&["", "\0", "a", "z"])
        };
        let (key, end) = (key(), key());
        let line = match draw.below(8) {
            0 => format!("ETCD.TXN DEL {key} PREV"),
            1..=3 => format!("ETCD.TXN PUT {key} {step:0width$}", width = draw.one(&[1, 600])),
            4 => format!("ETCD.TXN_RO GET {key} TO {end} LIMIT 2"),
            _ => format!("ETCD.TXN_RO GET {key}"),
        };
        assert!(ask(&mut cold.replica, &line) == ask(&mut memory, &line), "step {step}");
        if step % 20 == 0 {
            cold.write_back();
        }
    }
}

#[test]
fn a_quiet_span_is_resumed_without_the_changes_of_other_keys() {
    let mut start = 0;
    let mut cold = Cold::new(|replica| {
        put_all(replica, (0..1000).map(|key| format!("many/{key}")), "v");
        (0..300).for_each(|_| put_all(replica, (0..5).map(|key| format!("old/{key}")), "v"));
        start = replica.reader.statistics().etcd.revision + 1;
        (0..15).for_each(|_| put_all(replica, (0..1000).map(pod), "v"));
        for line in ["PUT many/7 w", "PUT old/3 w", "DEL old/4", "DEL / TO 0"] {
            ask(replica, &format!("ETCD.TXN {line}"));
        }
    });
    let scan = cold.reads(|replica| _ = events(replica, start, " KEY ! TO many/"));
    assert!(scan > 1500, "{scan}");
    let newest = cold.replica.reader.statistics().etcd.revision;
    for (start, span, count, most) in [
        (start, "old/3", 1, 30),
        (start, "old/4", 1, 30),
        (start, "none", 0, 30),
        (start, "old/ TO old0", 2, 100),
        (start, "many/ TO many0", 1, 250),
        (newest, &pod(999), 1, 30),
    ] {
        let query = format!(" KEY {span} PREV");
        let reads = cold.reads(|replica| assert_eq!(events(replica, start, &query).len(), count));
        assert!(reads <= most, "{reads} reads for {span}");
    }
}

#[test]
fn the_pages_of_a_busy_span_cost_little_more_than_those_of_all_keys() {
    let mut cold = Cold::new(|replica| {
        (0..20).for_each(|_| put_all(replica, (0..200).map(pod), &"v".repeat(600)));
    });
    let mut reads = |span: &str| {
        let query = format!("{span} COUNT 300");
        cold.reads(|replica| assert_eq!(events(replica, 1, &query).len(), 4000))
    };
    let (_warming, all, span) = (reads(""), reads(""), reads(" KEY / TO 0"));
    assert!(span <= all + all / 4, "{span} reads, and {all} without a span");
}
