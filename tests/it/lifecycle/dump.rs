//! The state of a node as a client can read it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use warlock_resp::Value;
use warlock_store::Settings;
use warlock_store::conformance::Words;
use warlock_tests::text;

use super::connection::{Connection, abridged, words, words_with};

/// Locks and sessions with this prefix end during a step, and are not part of a dump.
pub(super) const SHORT_LIVED: &str = "short-lived:";

/// Replies by the database and the command that gave them.
pub(super) struct Dump(BTreeMap<(usize, Words), Reply>);

/// A reply with the numbers that depend on a clock taken out.
#[derive(Debug)]
struct Reply {
    exact: Value,
    times_ms: Vec<i64>,
}

impl Dump {
    /// Reads all keys of these databases.
    pub(super) fn of_keys(node: &mut Connection, dbs: Range<usize>, has_side: bool) -> Self {
        let mut reader = Reader { node, db: 0, has_side, dump: Self(BTreeMap::new()) };
        dbs.for_each(|db| reader.read_database(db));
        reader.dump
    }

    /// Adds settings, users, functions, locks, sessions, and the scripts with these names.
    pub(super) fn with_shared_state(self, node: &mut Connection, scripts: &[String]) -> Self {
        let mut reader = Reader { node, db: 0, has_side: false, dump: self };
        let settings = Settings::NAMES.map(|name| match name {
            Settings::REMEMBERED => "CONFIG GET hz set-max-intset-entries hll-*".to_owned(),
            _ => format!("CONFIG GET {name}"),
        });
        let scripts = scripts.iter().map(|sha| format!("EVALSHA_RO {sha} 0"));
        let functions = ["FUNCTION LIST WITHCODE", "FCALL_RO constant 0"].map(str::to_owned);
        let lines =
            settings.into_iter().chain(scripts).chain(functions).chain(["ACL LIST".to_owned()]);
        reader.record(lines.map(|line| words(&line)).collect());
        let (mut locks, mut cursor) = (elements(&reader.node.call("LOCK.LIST")), "0".to_owned());
        while let Value::Array(page) = reader.node.call(&format!("LOCK.SCAN {cursor} MARKED")) {
            locks.extend(elements(&page[1]));
            cursor = text(&page[0]);
            if cursor == "0" {
                break;
            }
        }
        let locks = locks.into_iter().filter(|name| !name.starts_with(SHORT_LIVED.as_bytes()));
        reader.record(locks.map(|name| words_with("LOCK.INFO", &[&name])).collect());
        let sessions = elements(&reader.node.call("SESSION.LIST"));
        reader.record(sessions.iter().map(|id| words_with("SESSION.INFO", &[id])).collect());
        reader.dump.0.retain(|(_, command), reply| {
            let shown = || text(&reply.exact);
            command[0] != b"SESSION.INFO"
                || !(shown().contains(SHORT_LIVED) || shown().starts_with("-NOSESSION"))
        });
        reader.dump
    }

    /// Describes the first differences. Times may differ by `tolerance`.
    pub(super) fn compare(&self, actual: &Self, tolerance: Duration) -> Result<(), String> {
        let is_close = |(a, b): (&i64, &i64)| u128::from(a.abs_diff(*b)) <= tolerance.as_millis();
        let commands: BTreeSet<_> = self.0.keys().chain(actual.0.keys()).collect();
        let differences = commands.into_iter().filter_map(|key| {
            let (expected, actual) = (self.0.get(key), actual.0.get(key));
            let is_same = expected.zip(actual).is_some_and(|(one, two)| {
                let is_lease =
                    key.1[0] == b"SESSION.INFO" && text(&one.exact).contains("etcd lease");
                // The second time of a lease is its TTL, which an outage raises (E6).
                let mut times = one.times_ms.iter().zip(&two.times_ms).enumerate();
                one.exact == two.exact
                    && times
                        .all(|(place, it)| is_close(it) || (is_lease && place == 1 && it.0 < it.1))
            });
            let (db, command) = key;
            (!is_same)
                .then(|| format!("db {db}: {}\n{}", abridged(command), diff(expected, actual)))
        });
        let differences: Vec<String> = differences.take(10).collect();
        if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
    }
}

/// Both replies, from shortly before their first difference.
fn diff(expected: Option<&Reply>, actual: Option<&Reply>) -> String {
    let show = |reply: &Reply| format!("{} {:?}", text(&reply.exact), reply.times_ms);
    let both = [expected, actual].map(|reply| reply.map_or("absent".to_owned(), show));
    let same = both[0].chars().zip(both[1].chars()).take_while(|(a, b)| a == b).count();
    let [expected, actual]: [String; 2] =
        both.map(|reply| reply.chars().skip(same.saturating_sub(100)).take(300).collect());
    format!("  expected {expected:?}\n  actual   {actual:?}")
}

struct Reader<'a> {
    node: &'a mut Connection,
    db: usize,
    /// A side server chooses its own encodings and orders, and has its own clock.
    has_side: bool,
    dump: Dump,
}

impl Reader<'_> {
    fn read_database(&mut self, db: usize) {
        self.db = db;
        self.node.select(db);
        let keys = elements(&self.record(vec![words("KEYS *"), words("DBSIZE")])[0]);
        let types = self.record(keys.iter().map(|key| words_with("TYPE", &[key])).collect());
        let (mut commands, mut hashes) = (Vec::new(), Vec::new());
        for (key, kind) in keys.iter().zip(types) {
            let (name, arguments) = match &*text(&kind) {
                "string" => ("GET", ""),
                "list" => ("LRANGE", "0 -1"),
                "set" => ("SMEMBERS", ""),
                "zset" => ("ZRANGE", "0 -1 WITHSCORES"),
                "hash" => ("HGETALL", ""),
                "stream" => ("XINFO STREAM", "FULL COUNT 0"),
                "none" => continue,
                other => panic!("the dump cannot read the type {other}: add it here"),
            };
            let arguments = arguments.split_whitespace().map(str::as_bytes);
            let arguments: Vec<&[u8]> = [&key[..]].into_iter().chain(arguments).collect();
            commands.extend([words_with(name, &arguments), words_with("PEXPIRETIME", &[key])]);
            if !self.has_side {
                commands
                    .extend(["OBJECT ENCODING", "MEMORY USAGE"].map(|it| words_with(it, &[key])));
                hashes.extend((name == "HGETALL").then_some(key));
                let is_shared = key.starts_with(b"shared:");
                commands.extend(is_shared.then(|| words_with("SHARED.READ", &[key])));
            }
        }
        commands.extend(
            ["KEY.RANGE - +", "FEED.LIST"].map(words).into_iter().filter(|_| !self.has_side),
        );
        self.record(commands);
        let fields = self.record(hashes.iter().map(|key| words_with("HKEYS", &[key])).collect());
        let deadlines = hashes.iter().zip(&fields).map(|(key, fields)| {
            let fields = elements(fields);
            let count = fields.len().to_string();
            [words_with("HPEXPIRETIME", &[key, b"FIELDS", count.as_bytes()]), fields].concat()
        });
        self.record(deadlines.collect());
    }

    fn record(&mut self, commands: Vec<Words>) -> Vec<Value> {
        let replies: Vec<Value> =
            commands.chunks(100).flat_map(|some| self.node.pipeline(some)).collect();
        for (command, reply) in commands.into_iter().zip(&replies) {
            let (name, mut exact, mut times_ms) = (&command[0][..], reply.clone(), Vec::new());
            let has_dates = name.ends_with(b"EXPIRETIME") || (self.has_side && name == b"XINFO");
            take_times(&mut exact, has_dates, &mut times_ms);
            if name == b"KEYS" || (self.has_side && matches!(name, b"SMEMBERS" | b"HGETALL")) {
                sort(&mut exact);
            }
            self.dump.0.insert((self.db, command), Reply { exact, times_ms });
        }
        replies
    }
}

/// Moves the ages and TTLs of locks and sessions out of a reply, and its dates if it `has_dates`.
fn take_times(reply: &mut Value, has_dates: bool, times_ms: &mut Vec<i64>) {
    const YEAR_2001_MS: i64 = 1_000_000_000_000;
    if let Value::Map(pairs) = reply {
        for (name, value) in pairs {
            if let Value::Integer(ms) = value
                && ["age", "ttl"].contains(&&*text(name))
            {
                times_ms.push(std::mem::take(ms));
            }
            take_times(value, has_dates, times_ms);
        }
    } else if let Value::Array(values) = reply {
        values.iter_mut().for_each(|value| take_times(value, has_dates, times_ms));
    } else if let Value::Integer(ms @ YEAR_2001_MS..) = reply
        && has_dates
    {
        times_ms.push(std::mem::replace(ms, YEAR_2001_MS));
    }
}

fn sort(reply: &mut Value) {
    if let Value::Array(values) | Value::Set(values) = reply {
        values.sort_by_cached_key(bytes);
    } else if let Value::Map(pairs) = reply {
        pairs.sort_by_cached_key(|(field, _)| bytes(field));
    }
}

fn elements(reply: &Value) -> Vec<Vec<u8>> {
    let Value::Array(values) = reply else { panic!("not an array: {reply:?}") };
    values.iter().map(bytes).collect()
}

/// The bytes of a string, or the text of any other reply.
pub(super) fn bytes(reply: &Value) -> Vec<u8> {
    if let Value::Bulk(bytes) = reply { bytes.clone() } else { text(reply).into_bytes() }
}
