//! The simplest engine there is, and what is checked of backends that have one.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_data::storage::disk::DiskOptions;
use warlock_data::storage::engine::{Change, Edition, Engine};
use warlock_data::storage::saved::RestoreError;
use warlock_keyspace::snapshot::write::SnapshotStep;

use super::{Replica, SHARDS, grow, with_request, work};
use crate::apply::backend::{Backend, new, with_backend};

/// An engine in memory that copies its whole map if an edition is in use: for tests.
#[derive(Debug, Default)]
pub struct MapEngine(Mutex<Arc<Contents>>);

/// An edition that is a map.
#[derive(Clone, Debug, Default)]
pub struct Contents(pub BTreeMap<u128, Arc<[u8]>>);

impl MapEngine {
    /// An empty backend on such an engine, which writes back after so many bytes.
    #[must_use]
    pub fn backend(changed_bytes: u64) -> Backend {
        Backend::Disk(DiskOptions { engine: Arc::new(Self::default()), changed_bytes })
    }
}

impl Engine for MapEngine {
    fn edition(&self) -> Arc<dyn Edition> {
        Arc::<Contents>::clone(&self.0.lock())
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()> {
        Arc::make_mut(&mut self.0.lock()).change(changes);
        Ok(())
    }
}

impl Contents {
    /// A copy with these changes.
    ///
    /// # Panics
    /// If their keys do not ascend.
    #[must_use]
    pub fn changed(&self, changes: &mut dyn Iterator<Item = Change>) -> Self {
        let mut copy = self.clone();
        copy.change(changes);
        copy
    }

    fn change(&mut self, changes: &mut dyn Iterator<Item = Change>) {
        let (Self(map), mut last) = (self, None);
        for (key, value) in changes {
            assert!(last.replace(key) < Some(key), "the keys of a write ascend");
            match value {
                Some(value) => map.insert(key, value.into()),
                None => map.remove(&key),
            };
        }
    }
}

impl Edition for Contents {
    fn get(&self, key: u128) -> Option<Vec<u8>> {
        self.0.get(&key).map(|value| value.to_vec())
    }

    fn keys(&self, range: Range<u128>, most: usize) -> Vec<u128> {
        self.0.range(range).take(most).map(|(key, _)| *key).collect()
    }
}

/// Runs the checks that need an engine, each on an empty one.
pub(super) fn check(make: &impl Fn() -> Arc<dyn Engine>) {
    an_edition_stays_as_it_is(&*make());
    a_crash_between_any_two_writes_loses_nothing(make());
    a_large_value_is_read_and_written_in_parts(make());
    a_value_is_overwritten_without_being_read(make());
    what_is_removed_leaves_nothing(make());
    what_was_fetched_is_not_read_again(make());
    a_restore_that_cannot_be_written_fails(make());
    a_restore_that_has_lost_leaves_fails(make());
}

fn an_edition_stays_as_it_is(engine: &dyn Engine) {
    let write =
        |changes: Vec<Change>| engine.write(&mut changes.into_iter()).expect("it is written");
    let (last, long) = (u128::MAX - 1, vec![7; 100_000]);
    write(vec![(0, Some(Vec::new())), (1 << 64, Some(long.clone())), (last, Some(vec![1]))]);
    let before = engine.edition();
    write(vec![(0, None), (5, None), (6, Some(vec![2])), (1 << 64, Some(vec![3]))]);
    write(Vec::new());
    let after = engine.edition();
    assert_eq!(before.keys(0..u128::MAX, 9), [0, 1 << 64, last]);
    assert_eq!((before.get(0), before.get(1 << 64)), (Some(Vec::new()), Some(long)));
    assert_eq!((after.keys(0..last, 9), after.keys(6..last, 1)), (vec![6, 1 << 64], vec![6]));
    assert_eq!((after.get(0), after.get(1 << 64)), (None, Some(vec![3])));
}

/// Counts what another engine is asked for, and lets one write fail.
#[derive(Debug)]
struct Watched {
    inner: Arc<dyn Engine>,
    /// Bytes that were read or written.
    bytes: Arc<AtomicU64>,
    /// How many writes succeed before one fails, and whether that one has happened all the same.
    failure: Mutex<Option<(u64, bool)>>,
}

#[derive(Debug)]
struct WatchedEdition(Arc<dyn Edition>, Arc<AtomicU64>);

impl Watched {
    fn new(inner: Arc<dyn Engine>) -> Arc<Self> {
        Arc::new(Self { inner, bytes: Arc::default(), failure: Mutex::new(None) })
    }

    /// A process that starts on this engine.
    fn start(self: &Arc<Self>, changed_bytes: u64) -> Replica {
        let backend =
            Backend::Disk(DiskOptions { engine: Arc::<Self>::clone(self), changed_bytes });
        let mut replica = Replica::new(with_backend(SHARDS, backend));
        if replica.applier.engine().label().expect("it can be read").is_some() {
            let state = replica.applier.engine().state().expect("it is whole");
            replica.log_time_us = state.checkpoint().log_time_us;
            drop(replica.applier.install(state));
        }
        replica
    }
}

impl Engine for Watched {
    fn edition(&self) -> Arc<dyn Edition> {
        Arc::new(WatchedEdition(self.inner.edition(), Arc::clone(&self.bytes)))
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()> {
        let count = |(_, value): &Change| {
            self.bytes.fetch_add(value.as_ref().map_or(0, Vec::len) as u64, Ordering::Relaxed);
        };
        let mut failure = self.failure.lock();
        let failing = failure.take_if(|(left, _)| *left == 0);
        failure.iter_mut().for_each(|(left, _)| *left -= 1);
        if failing.is_none_or(|(_, happens)| happens) {
            self.inner.write(&mut changes.inspect(count))?;
        }
        failing.map_or(Ok(()), |_| Err(io::Error::other("the power fails")))
    }
}

impl Edition for WatchedEdition {
    fn get(&self, key: u128) -> Option<Vec<u8>> {
        self.0.get(key).inspect(|it| _ = self.1.fetch_add(it.len() as u64, Ordering::Relaxed))
    }

    fn keys(&self, range: Range<u128>, most: usize) -> Vec<u128> {
        self.0.keys(range, most)
    }
}

fn a_crash_between_any_two_writes_loses_nothing(engine: Arc<dyn Engine>) {
    const SLOTS: u64 = 1500;
    let apply = |replica: &mut Replica, slot| match slot % 100 {
        50 => grow(replica, slot),
        _ => work(replica, slot),
    };
    let mut model = Replica::new(new(SHARDS));
    let mut states = vec![model.reader.checkpoint()];
    for slot in 1..=SLOTS {
        apply(&mut model, slot);
        states.push(model.reader.checkpoint());
    }
    let engine = Watched::new(engine);
    let (mut reached, mut writes) = (0, 0);
    for crash in 0_u64.. {
        *engine.failure.lock() = None;
        let mut replica = engine.start(20_000);
        assert_is_whole(&mut replica);
        // The first write fails, then the second, and so on, until a write-back was complete.
        let first = replica.reader.next_slot();
        writes = if first > std::mem::replace(&mut reached, first) { 0 } else { writes + 1 };
        *engine.failure.lock() = Some((writes, crash.is_multiple_of(2)));
        for (slot, before) in (1..).zip(&states).skip_while(|(slot, _)| *slot < first) {
            assert_eq!(replica.reader.checkpoint(), *before, "after {crash} crashes");
            if slot > SLOTS {
                *engine.failure.lock() = None;
                return leaves_nothing(replica, &*engine, "FLUSHALL");
            }
            apply(&mut replica, slot);
            if engine.failure.lock().is_none() {
                break;
            }
        }
    }
}

/// Reads all items, and compares them with the accounts.
fn assert_is_whole(replica: &mut Replica) {
    let mut stream = replica.applier.snapshot();
    let end = std::iter::repeat_with(|| stream.step());
    let end =
        end.into_iter().find(|step| matches!(step, SnapshotStep::End | SnapshotStep::Inexact));
    assert_eq!(end, Some(SnapshotStep::End), "the items are those of the accounts");
}

fn a_large_value_is_read_and_written_in_parts(engine: Arc<dyn Engine>) {
    let engine = Watched::new(engine);
    let mut replica = engine.start(1 << 20);
    for round in 0..100 {
        let pairs: String = (0..500).map(|it| format!(" {round}{it} {round:040}{it}")).collect();
        for command in ["HSET hash", "RPUSH list", "ZADD sorted"] {
            replica.text(&format!("{command}{pairs}"));
        }
    }
    replica.write_back().expect("it is written");
    let (mut replica, whole) = (engine.start(1 << 20), replica.reader.used_bytes());
    engine.bytes.store(0, Ordering::Relaxed);
    replica.expect("HSET hash 5050 other", ":0\r\n");
    replica.expect("LSET list 50000 other", "+OK\r\n");
    replica.expect("ZADD sorted 5050 other", ":1\r\n");
    replica.expect("HGET hash 77", "$41\r\n00000000000000000000000000000000000000077\r\n");
    replica.write_back().expect("it is written");
    let moved = engine.bytes.load(Ordering::Relaxed);
    assert!(moved < whole / 30, "{moved} bytes for four elements in values of {whole}");
    assert_is_whole(&mut replica);
}

fn a_value_is_overwritten_without_being_read(engine: Arc<dyn Engine>) {
    let engine = Watched::new(engine);
    let (mut disk, mut memory) = (engine.start(1 << 20), Replica::new(new(SHARDS)));
    let long = |length: usize| "v".repeat(length);
    let undone = format!("redis.call('set',KEYS[1],'{}') while true do end", long(500));
    let steps: [(&[&str], bool); 12] = [
        (&["SET", "k", &long(9000), "NX", "EX", "1000"], false),
        (&["SET", "k", &long(1000), "EX", "2000"], true),
        (&["SET", "k", ""], true),
        (&["SET", "k", &long(1000)], false),
        (&["EVAL", &undone, "1", "k"], false),
        (&["APPEND", "k", "more"], false),
        (&["MSET", "k", &long(20_000)], true),
        (&["SET", "k", &long(1000), "PX", "5000"], false),
        (&["PERSIST", "k"], false),
        (&["SETEX", "k", "1000", &long(300)], true),
        (&["DEL", "k"], false),
        (&["SET", "k", "short"], true),
    ];
    for (words, is_blind) in steps {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        engine.bytes.store(0, Ordering::Relaxed);
        assert_eq!(disk.apply(&words), memory.apply(&words));
        let read = engine.bytes.load(Ordering::Relaxed);
        assert!(!is_blind || read < 100, "{read} bytes were read to overwrite them");
        disk.write_back().expect("it is written");
        let totals = |Replica { reader, .. }: &Replica| (reader.digest(), reader.used_bytes());
        assert_eq!(totals(&disk), totals(&memory));
        assert_is_whole(&mut disk);
    }
}

fn a_restore_that_cannot_be_written_fails(engine: Arc<dyn Engine>) {
    let mut source = Replica::new(new(SHARDS));
    for key in 0..3000 {
        source.text(&format!("SET {key} {key:01000}"));
    }
    let engine = Watched::new(engine);
    let restore = engine.start(10_000).applier.restore();
    *engine.failure.lock() = Some((0, false));
    let failures = source.applier.snapshot().filter(|chunk| restore.chunk(chunk).is_err());
    assert!(failures.count() > 1 && restore.finish().is_err());
}

/// The failed write also held leaves of chunks that were taken without an error.
fn a_restore_that_has_lost_leaves_fails(engine: Arc<dyn Engine>) {
    let mut source = Replica::new(new(SHARDS));
    source.expect("HSETEX hash PX 100 FIELDS 1 field value", ":1\r\n");
    source.db = 1;
    for list in 0..50 {
        source.text(&format!("RPUSH {list}{}", format!(" {list:0100}").repeat(200)));
    }
    let engine = Watched::new(engine);
    let restore = engine.start(1 << 20).applier.restore();
    *engine.failure.lock() = Some((0, false));
    let failures = source.applier.snapshot().filter(|chunk| restore.chunk(chunk).is_err());
    assert!(failures.count() > 0);
    assert!(matches!(restore.finish(), Err(RestoreError::Engine(_))));
}

fn what_was_fetched_is_not_read_again(engine: Arc<dyn Engine>) {
    let backend = Backend::Disk(DiskOptions { engine, changed_bytes: 1 << 20 });
    let mut replica = Replica::new(with_backend(SHARDS, backend));
    let fetch = |Replica { reader, .. }: &Replica| {
        let mut fetch = reader.fetch().expect("there is an engine");
        with_request(&[b"MGET", b"k", b"none"], |request| fetch.add(reader, 0, request));
        fetch.run();
        fetch.count()
    };
    for value in ["old", "new"] {
        replica.text(&format!("SET k {value}"));
        replica.write_back().expect("it is written");
        assert_eq!(fetch(&replica), 2);
        replica.expect("GET k", &format!("$3\r\n{value}\r\n"));
        // Unless the engine has tidied up meanwhile.
        assert!((0..100).any(|_| fetch(&replica) == 0));
    }
}

fn what_is_removed_leaves_nothing(engine: Arc<dyn Engine>) {
    let engine = Watched::new(engine);
    let mut replica = engine.start(30_000);
    for step in 0..600 {
        if step % 10 == 0 { grow(&mut replica, step) } else { work(&mut replica, step) }
    }
    let script = "for db=0,2 do redis.call('select',db) for _,k in ipairs(redis.call('keys','*')) \
                  do redis.call('del',k) end end";
    replica.apply(&[b"EVAL", script.as_bytes(), b"0"]);
    leaves_nothing(replica, &*engine, "SCRIPT FLUSH");
}

fn leaves_nothing(mut replica: Replica, engine: &dyn Engine, last: &str) {
    replica.expect(last, "+OK\r\n");
    drop(replica.applier.take_replaced());
    replica.write_back().expect("it is written");
    let keys = engine.edition().keys(0..u128::MAX, 9);
    // The audit trail has its count, and the record of a flush.
    let count = 3 + if last == "FLUSHALL" { 2 } else { 0 };
    assert!(keys[0] == 0 && keys.len() == count, "only the root and settings stay: {keys:?}");
}
