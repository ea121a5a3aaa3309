//! LRU and LFU: replicas sample reads, and the master names the victims.

use std::collections::VecDeque;
use std::ops::Range;

use warlock_resp::Value;
use warlock_store::conformance::{Draw, Replica, read};
use warlock_store::entry::{Head, Kind};
use warlock_store::limits::USE_SAMPLES_MAX;
use warlock_store::{Directive, Reader, Sampler};

use super::{MEMORY_MAX, cache, used};
use crate::oracle::parsed;
use crate::trio::Trio;

const POLICIES: [&str; 4] = ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"];

/// Three replicas, and what their hosts do for them.
struct Cache {
    trio: Trio,
    samplers: [Sampler; 3],
    master: usize,
    /// The victims that were chosen after the last batches. They are applied two batches late.
    late: VecDeque<Option<Vec<u8>>>,
}

impl Cache {
    fn new(policy: &str) -> Self {
        let mut cache = Self {
            trio: cache(policy),
            samplers: Default::default(),
            master: 0,
            late: VecDeque::from([None, None]),
        };
        cache.pass(0);
        cache
    }

    fn configure(&mut self, name: &str, value: &str) {
        let changes = format!("{name}\n{value}\n");
        assert_eq!(self.trio.direct(11, Directive::Configure(changes.as_bytes())), "OK");
    }

    fn write(&mut self, line: &str) -> String {
        let reply = self.trio.ask(11, line);
        let chosen = self.choose();
        self.late.push_back(chosen);
        if let Some(victims) = self.late.pop_front().flatten() {
            self.trio.direct(10, Directive::Evict(&victims));
        }
        reply
    }

    fn choose(&mut self) -> Option<Vec<u8>> {
        self.trio.replicas[self.master].applier.choose_victims()
    }

    /// Writes a value of so many bytes to each of these keys.
    fn fill(&mut self, prefix: &str, numbers: Range<u64>, bytes: usize) {
        for number in numbers {
            let line = format!("SET {prefix}{number} {} EX 9999", "v".repeat(bytes));
            assert_eq!(self.write(&line), "OK");
        }
    }

    /// Reads beside the log of a replica.
    fn read(&self, replica: usize, line: &str) -> String {
        self.read_with(&self.trio.replicas[replica].reader, line)
    }

    fn read_with(&self, reader: &Reader, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        match parsed(&read(reader, 0, &words, self.trio.now_us()).unwrap()) {
            Value::Integer(number) => number.to_string(),
            Value::Error(text) => text,
            Value::Null => "nil".to_owned(),
            _ => "found".to_owned(),
        }
    }

    /// Lets time pass, and has every replica tell the others of its reads.
    fn pass(&mut self, milliseconds: u64) {
        self.trio.hold_up(milliseconds);
        let now_us = self.trio.now_us();
        for (from, sampler) in self.samplers.iter_mut().enumerate() {
            let samples = self.trio.replicas[from].reader.uses().sample(sampler, now_us);
            for to in (0..3).filter(|to| *to != from) {
                assert!(self.trio.replicas[to].reader.uses().merge(&samples, now_us).is_empty());
            }
        }
    }

    /// Writes five times as much as fits, and has `use_keys` called all along.
    fn flood(&mut self, mut use_keys: impl FnMut(&mut Self)) {
        for round in 0..50 {
            use_keys(self);
            self.pass(50);
            self.fill("cold", round * 10..(round + 1) * 10, 1000);
        }
    }

    fn count(&self, prefix: &str, numbers: Range<u64>) -> u64 {
        self.read(0, &format!("EXISTS {}", names(prefix, numbers))).parse().unwrap()
    }
}

fn names(prefix: &str, numbers: Range<u64>) -> String {
    Vec::from_iter(numbers.map(|number| format!("{prefix}{number}"))).join(" ")
}

#[test]
fn keys_stay_however_and_wherever_they_are_used() {
    for (master, policy) in POLICIES.into_iter().enumerate() {
        let mut cache = Cache::new(policy);
        cache.master = master % 3;
        let kinds = ["first", "second", "third", "script", "multi", "touch", "written", "asked"];
        kinds.iter().for_each(|kind| cache.fill(kind, 0..3, 500));
        cache.flood(|cache| {
            for (replica, kind) in kinds[..3].iter().enumerate() {
                cache.read(replica, &format!("MGET {}", names(kind, 0..3)));
            }
            let script = "return(redis.call('MGET',unpack(KEYS)))";
            cache.trio.ask(21, &format!("EVAL {script} 3 {}", names("script", 0..3)));
            cache.trio.transact(31, &[&format!("MGET {}", names("multi", 0..3))]);
            cache.read(1, &format!("TOUCH {}", names("touch", 0..3)));
            (0..3).for_each(|key| drop(cache.write(&format!("SETRANGE written{key} 0 x"))));
            cache.count("asked", 0..3);
        });
        assert_eq!(kinds.map(|it| cache.count(it, 0..3)), [3, 3, 3, 3, 3, 3, 3, 0], "{policy}");
        assert!((MEMORY_MAX * 95 / 100..MEMORY_MAX * 102 / 100).contains(&used(&cache.trio)));
    }
}

#[test]
fn under_lrm_only_changes_keep_a_key() {
    for policy in ["allkeys-lrm", "volatile-lrm"] {
        let mut cache = Cache::new(policy);
        let kinds = ["read", "written"];
        kinds.iter().for_each(|kind| cache.fill(kind, 0..3, 500));
        cache.flood(|cache| {
            cache.read(0, &format!("MGET {}", names("read", 0..3)));
            (0..3).for_each(|key| drop(cache.write(&format!("SETRANGE written{key} 0 x"))));
        });
        assert_eq!(kinds.map(|it| cache.count(it, 0..3)), [0, 3], "{policy}");
    }
}

#[test]
fn a_new_master_knows_what_was_read_on_the_old_one() {
    let mut cache = Cache::new("allkeys-lfu");
    cache.fill("hot", 0..20, 500);
    (0..20).for_each(|_| drop(cache.read(0, &format!("MGET {}", names("hot", 0..20)))));
    cache.pass(100);
    cache.trio.restore();
    cache.trio.change_master();
    cache.master = 2;
    cache.flood(|_| ());
    assert_eq!(cache.count("hot", 0..20), 20);
}

#[test]
fn a_master_that_has_restarted_keeps_the_keys_whose_use_a_peer_recalls() {
    for policy in POLICIES {
        let mut cache = Cache::new(policy);
        cache.fill("hot", 0..20, 500);
        cache.fill("old", 0..60, 1000);
        cache.pass(1000);
        (0..20).for_each(|_| drop(cache.read(0, &format!("MGET {}", names("hot", 0..20)))));
        cache.pass(100);
        cache.trio.replicas[1].reader.uses().forget();
        let (samples, next) = cache.trio.replicas[2].reader.uses().recall(0);
        let rest = cache.trio.replicas[1].reader.uses().merge(&samples, cache.trio.now_us());
        assert!(rest.is_empty() && next.is_none());
        cache.master = 1;
        cache.pass(100);
        for number in 0..200 {
            if cache.count("old", 0..60) > 30 {
                cache.fill("new", number..number + 1, 1000);
            }
        }
        assert!(cache.count("old", 0..60) <= 30, "{policy}");
        assert_eq!(cache.count("hot", 0..20), 20, "{policy}");
    }
}

#[test]
fn locks_are_never_named() {
    for policy in POLICIES {
        let mut cache = Cache::new(policy);
        cache.write("SET lock token NX EX 9999");
        cache.write("SET plain value");
        cache.flood(|_| ());
        let plain = if policy.starts_with("volatile") { "1" } else { "0" };
        let found = ["EXISTS lock", "EXISTS plain"].map(|line| cache.read(0, line));
        assert_eq!(found, ["1", plain], "{policy}");
    }
}

#[test]
fn a_victim_that_has_changed_since_it_was_named_stays() {
    let mut cache = Cache::new("volatile-lru");
    (0..5).for_each(|key| drop(cache.trio.ask(11, &format!("SET old{key} v EX 9999"))));
    cache.pass(100);
    cache.trio.ask(11, &format!("SETRANGE filler {MEMORY_MAX} x"));
    let victims = cache.choose().unwrap();
    assert_eq!(cache.choose(), None, "they are named once");
    for line in ["SET old0 w KEEPTTL", "PERSIST old1", "DEL old2 old3", "SET old3 v NX EX 9999"] {
        cache.trio.ask(11, line);
    }
    for _ in 0..2 {
        cache.trio.direct(10, Directive::Evict(&victims));
        assert_eq!([0, 1, 2, 3, 4].map(|key| cache.count("old", key..key + 1)), [1, 1, 0, 1, 0]);
    }
    assert_eq!(cache.trio.replicas[1].reader.statistics().removals.evicted, 1);
}

#[test]
fn names_evict_nothing_without_need_or_under_another_policy() {
    for change in ["DEL filler", "CONFIGURE"] {
        let mut cache = Cache::new("volatile-lru");
        cache.trio.ask(11, "SET old0 v EX 9999");
        cache.trio.ask(11, &format!("SETRANGE filler {MEMORY_MAX} x"));
        let victims = cache.choose().unwrap();
        match change {
            "CONFIGURE" => cache.configure("maxmemory-policy", "noeviction"),
            line => drop(cache.trio.ask(11, line)),
        }
        for content in [&victims[..], &victims[..9], b"", &[0xff; 100]] {
            cache.trio.direct(10, Directive::Evict(content));
        }
        assert_eq!(cache.count("old", 0..1), 1, "{change}");
    }
}

#[test]
fn victims_that_are_lost_are_named_again() {
    let mut cache = Cache::new("allkeys-lru");
    cache.trio.ask(11, &format!("SETRANGE filler {MEMORY_MAX} x"));
    assert!(cache.choose().is_some() && cache.choose().is_none());
    assert!(cache.trio.replicas.iter().all(|it| it.applier.next_deadline_us().is_some()));
    cache.trio.pass(1000);
    let victims = cache.choose().unwrap();
    cache.trio.direct(10, Directive::Evict(&victims));
    assert!(used(&cache.trio) < MEMORY_MAX && !cache.trio.replicas[0].applier.status().is_evicting);
}

#[test]
fn a_cache_with_nothing_to_evict_waits_for_no_victims() {
    for (policy, option) in [("volatile-lfu", ""), ("allkeys-lru", " NX")] {
        let mut cache = Cache::new(policy);
        (0..800).for_each(|key| drop(cache.write(&format!("SET k{key} {:0100}{option}", 0))));
        assert!(used(&cache.trio) > MEMORY_MAX, "{policy}");
        assert!(cache.choose().is_none() && !cache.trio.replicas[0].applier.status().is_evicting);
    }
}

#[test]
fn few_keys_with_a_deadline_are_found_among_many_others() {
    let mut cache = Cache::new("volatile-lru");
    let pairs: Vec<String> = (0..1200).map(|number| format!("k{number} v")).collect();
    cache.write(&format!("MSET {}", pairs.join(" ")));
    cache.fill("hot", 0..3, 500);
    cache.flood(|cache| drop(cache.read(1, "MGET hot0 hot1 hot2")));
    assert_eq!((cache.count("k", 0..1200), cache.count("hot", 0..3)), (1200, 3));
    assert!(used(&cache.trio) < MEMORY_MAX * 105 / 100);
}

#[test]
fn a_burst_without_victims_is_not_refused_and_takes_no_older_key() {
    let mut replica = Replica::new(crate::small());
    for directive in [
        Directive::Limit(&MEMORY_MAX.to_le_bytes()),
        Directive::Configure(b"maxmemory-policy\nallkeys-lru\n"),
    ] {
        replica.apply_entry(Head::of(Kind::Directive), &directive.words());
    }
    let large = vec![b'v'; 1 << 20];
    for (prefix, value) in [("hot", &b"v"[..]), ("large", &large)] {
        for key in names(prefix, 0..80).split(' ') {
            assert_eq!(replica.apply(&[b"SET", key.as_bytes(), value]), b"+OK\r\n");
        }
    }
    assert!(replica.reader.used_bytes() < 33 << 20);
    while let Some(victims) = replica.applier.choose_victims() {
        let mut line = names("hot", 0..80);
        line.insert_str(0, "EXISTS ");
        assert_eq!(replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes))), b":80\r\n");
        replica.apply_entry(Head::of(Kind::Directive), &Directive::Evict(&victims).words());
    }
    assert!(replica.reader.used_bytes() < MEMORY_MAX);
}

#[test]
fn idle_time_counts_from_the_last_use_on_any_replica() {
    for policy in ["noeviction", "allkeys-random", "volatile-lru"] {
        let mut cache = Cache::new(policy);
        let idle = |cache: &Cache| [0, 1, 2].map(|it| cache.read(it, "OBJECT IDLETIME k"));
        cache.write("SET k v");
        cache.pass(7000);
        let asking = ["EXISTS k", "TYPE k", "TTL k", "PEXPIRETIME k", "OBJECT ENCODING k"];
        for line in asking.into_iter().chain(["MEMORY USAGE k", "SCAN 0 TYPE string", "KEYS k*"]) {
            cache.read(1, line);
        }
        let quiet = cache.trio.replicas[2].reader.without_uses();
        assert_eq!(cache.read_with(&quiet, "GET k"), "found");
        cache.pass(0);
        assert_eq!(idle(&cache), ["7"; 3], "{policy}");
        cache.read_with(&quiet, "TOUCH k");
        cache.pass(2000);
        assert_eq!(idle(&cache), ["2"; 3], "{policy}");
        assert_eq!(cache.trio.transact(21, &["OBJECT IDLETIME k"]), "[2]");
        assert!(cache.read(0, "OBJECT FREQ k").contains("policy is not selected"));
        assert_eq!(cache.read(0, "OBJECT FREQ none"), "nil");
    }
}

#[test]
fn a_replica_that_has_just_started_takes_no_key_for_idle() {
    let mut cache = Cache::new("noeviction");
    cache.write("SET k v");
    cache.pass(60_000);
    cache.trio.replicas[1].reader.uses().forget();
    assert_eq!(cache.read(1, "OBJECT IDLETIME k"), "0");
    cache.pass(0);
    cache.pass(3000);
    assert_eq!([0, 1].map(|it| cache.read(it, "OBJECT IDLETIME k")), ["63", "3"]);
}

#[test]
fn the_count_follows_its_settings_and_its_key() {
    let mut cache = Cache::new("allkeys-lfu");
    cache.configure("lfu-log-factor", "0");
    cache.write("SET k 1");
    assert_eq!(cache.read(0, "OBJECT FREQ k"), "5");
    assert!(cache.read(0, "OBJECT IDLETIME k").contains("policy is selected"));
    (0..10).for_each(|_| drop(cache.read(1, "GET k")));
    cache.pass(0);
    for line in ["INCR k", "SET k 2 GET", "RENAME k renamed"] {
        cache.write(line);
    }
    assert_eq!([0, 1, 2].map(|it| cache.read(it, "OBJECT FREQ renamed")), ["18"; 3]);
    cache.pass(180_000);
    assert_eq!(cache.read(0, "OBJECT FREQ renamed"), "15");
    cache.configure("lfu-decay-time", "0");
    assert_eq!(cache.read(0, "OBJECT FREQ renamed"), "18");
    cache.write("DEL renamed");
    cache.write("SET renamed 1");
    assert_eq!(cache.read(0, "OBJECT FREQ renamed"), "5");
}

#[test]
fn a_script_is_told_the_same_on_every_replica() {
    for (policy, word, new) in [("allkeys-lru", "IDLETIME", "0"), ("allkeys-lfu", "FREQ", "5")] {
        let mut cache = Cache::new(policy);
        cache.write("SET k v");
        cache.pass(5000);
        cache.read(1, "GET k");
        let script =
            format!("return(redis.call('INCRBY','seen',redis.call('OBJECT','{word}','k')))");
        assert_eq!(cache.write(&format!("EVAL {script} 0")), new);
        assert_eq!(cache.trio.transact(21, &[&format!("EVAL {script}*0 0")]), "[0]");
    }
}

#[test]
fn restore_sets_what_the_policy_goes_by() {
    for (policy, word, expected) in [("noeviction", "IDLETIME", 1000), ("allkeys-lfu", "FREQ", 99)]
    {
        let mut replica = Replica::new(crate::small());
        let changes = format!("maxmemory-policy\n{policy}\n");
        let words = Directive::Configure(changes.as_bytes()).words();
        replica.apply_entry(Head::of(Kind::Directive), &words);
        replica.apply(&[b"SET", b"k", b"v"]);
        let Value::Bulk(payload) = parsed(&replica.apply(&[b"DUMP", b"k"])) else { panic!() };
        let number = expected.to_string();
        replica.apply(&[b"RESTORE", b"new", b"0", &payload, word.as_bytes(), number.as_bytes()]);
        let reply = replica.apply(&[b"OBJECT", word.as_bytes(), b"new"]);
        assert_eq!(parsed(&reply), Value::Integer(expected));
    }
}

#[test]
fn samples_are_bounded_and_the_rest_follows() {
    let mut replica = Replica::new(crate::small());
    let keys = names("k", 0..3 * USE_SAMPLES_MAX as u64);
    for key in keys.split(' ') {
        replica.apply(&[b"SET", key.as_bytes(), b"v"]);
    }
    let (mut sampler, now_us) = (Sampler::default(), replica.log_time_us + 1_000_000);
    assert!(
        replica.reader.uses().sample(&mut sampler, now_us).is_empty(),
        "all replicas see writes"
    );
    keys.split(' ').for_each(|key| drop(replica.read(&[b"GET", key.as_bytes()], now_us)));
    let counts = [0; 5].map(|_| replica.reader.uses().sample(&mut sampler, now_us).len() / 10);
    assert!(counts.iter().all(|count| *count <= USE_SAMPLES_MAX) && counts[4] == 0, "{counts:?}");
    assert!(counts.iter().sum::<usize>() > 3 * USE_SAMPLES_MAX * 9 / 10, "{counts:?}");

    let (mut draw, digest) = (Draw(1), replica.reader.digest());
    let noise: Vec<u8> = (0..100_001).map(|_| draw.one(&[0, 0, 1, 3, 0x80, 0xff])).collect();
    assert!(replica.reader.uses().merge(&noise, now_us).is_empty());
    assert_eq!(replica.reader.uses().recall(u64::MAX), (Vec::new(), None));
    assert_eq!(replica.reader.digest(), digest);
}

#[test]
fn feature_version_1_refuses_the_policies_and_their_settings() {
    let mut replica = Replica::new(crate::small());
    replica.applier.request_feature_version(1);
    let policies = POLICIES.map(|policy| format!("maxmemory-policy\n{policy}\n"));
    let others = ["maxmemory-samples\n9\n", "lfu-log-factor\n9\n", "lfu-decay-time\n9\n"];
    for changes in policies.iter().map(String::as_str).chain(others) {
        let words = Directive::Configure(changes.as_bytes()).words();
        let reply = replica.apply_entry(Head::of(Kind::Directive), &words);
        assert!(reply.starts_with(b"-ERR the settings need a newer"), "{changes}");
    }
    replica.apply(&[b"SET", b"k", b"v"]);
    replica.log_time_us += 5_000_000;
    assert_eq!(replica.apply(&[b"OBJECT", b"IDLETIME", b"k"]), b":0\r\n");
}

/// Requests of a Zipf load that are not counted, and those that are.
const WARM_UP: usize = 10_000;
const COUNTED: usize = 20_000;

/// Key numbers from 1 to 6,000, each about as often as the inverse of its number.
fn zipf() -> Vec<usize> {
    let mut total = 0;
    let sums = Vec::from_iter((1..=6000).map(|rank| {
        total += 1_000_000 / rank;
        total
    }));
    let mut draw = Draw(42);
    let places = std::iter::repeat_with(|| draw.below(total)).take(WARM_UP + COUNTED);
    places.map(|place| sums.partition_point(|sum| *sum <= place)).collect()
}

/// The misses of a cache that is read on one replica, and the keys that it holds on average.
fn misses(policy: &str, replica: usize, requests: &[usize]) -> (usize, usize) {
    let (mut cache, mut misses, mut resident) = (Cache::new(policy), 0, 0);
    for (index, key) in requests.iter().enumerate() {
        if cache.read(replica, &format!("GET k{key:04}")) == "nil" {
            cache.write(&format!("SET k{key:04} {:0100}", 0));
            misses += usize::from(index >= WARM_UP);
        }
        resident += cache.trio.replicas[0].reader.keys(0) * u64::from(index >= WARM_UP);
        if index % 20 == 0 {
            cache.pass(20);
        }
    }
    (misses, usize::try_from(resident).unwrap() / COUNTED)
}

fn misses_of_exact_lru(capacity: usize, requests: &[usize]) -> usize {
    let (mut recent, mut misses) = (VecDeque::new(), 0);
    for (index, key) in requests.iter().enumerate() {
        let found = recent.iter().position(|it| it == key).and_then(|place| recent.remove(place));
        misses += usize::from(found.is_none() && index >= WARM_UP);
        recent.push_front(*key);
        recent.truncate(capacity);
    }
    misses
}

#[test]
fn under_a_zipf_load_lru_misses_like_an_exact_one_and_lfu_less() {
    let requests = zipf();
    for (policy, replica, points) in [
        ("allkeys-lru", 0, -1.0..=1.0),
        ("allkeys-lru", 1, -1.0..=1.0),
        ("allkeys-lfu", 1, -9.0..=-3.0),
    ] {
        let (misses, resident) = misses(policy, replica, &requests);
        let exact = misses_of_exact_lru(resident, &requests);
        let more = (misses as f64 - exact as f64) * 100.0 / COUNTED as f64;
        assert!(points.contains(&more), "{policy} on {replica}: {misses}, and {exact} if exact");
    }
}
