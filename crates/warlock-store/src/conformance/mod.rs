//! Checks that a backend fulfils the contract in `docs/internals/engines.md`.
//!
//! The checks drive the same applier and reader as a node, and panic with what they saw. They are
//! part of the crate rather than of its tests, so that external engines can run them.

mod dialects;
mod draw;
mod engine;
pub mod internals;
mod once;
mod permissions;
mod redis;
mod redis_rules;
mod reservations;
mod state_kinds;
mod watches;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use warlock_resp::{
    Protocol, ReplyWriter, Request, RequestLimits, RequestParser, RequestSpans, encode_request,
};

pub use self::dialects::Dialect;
pub use self::draw::{Draw, Words};
pub use self::engine::{Contents, MapEngine};
pub use self::state_kinds::{state_kinds, state_kinds_in};
use warlock_data::log::entry::{self, Head, Kind};
use warlock_data::log::transaction::Transaction;
use warlock_data::storage::disk::Pressure;
use warlock_data::storage::saved::RestoreError;
use warlock_keyspace::snapshot::restore::Audit;
use warlock_keyspace::snapshot::write_back::WriteBack;

use crate::apply::applier::Applier;
use crate::apply::backend::{Backend, new, with_backend};
use crate::apply::reader::{ReadOutcome, Reader};
use crate::commands::spec::Class;
use crate::commands::table::COMMANDS;

/// Few, so that keys meet in them.
const SHARDS: usize = 4;

/// Runs every check on backends made by `backend`, each of them empty and independent.
pub fn check_all(backend: impl Fn() -> Backend) {
    let make = || with_backend(SHARDS, backend());
    watches::check(&make);
    permissions::check(&make);
    once::check(&make);
    reservations::check(&make);
    if make().1.backend().is_remote() {
        return redis::check(&make);
    }
    replies_are_those_of_redis(&make);
    reads_see_what_was_applied(&make);
    databases_are_separate(&make);
    expiry_goes_by_log_time(&make);
    a_reader_past_a_deadline_asks_the_log(&make);
    agree(make, || new(SHARDS));
    every_command_does_what_it_does_in_memory(&make);
    a_step_that_is_taken_back_leaves_nothing(&make);
    readers_see_steps_whole(&make);
    keys_are_found_by_their_prefix(&make);
    a_snapshot_is_the_state_when_it_was_taken(&make);
    a_damaged_snapshot_changes_nothing(&make);
    restored_fields_expire(&make);
    the_date_of_a_field_never_moves(&make);
    let engine = || match backend() {
        Backend::Disk(options) => Some(options.engine),
        Backend::Memory | Backend::Ordered | Backend::Redis(_) => None,
    };
    if engine().is_some() {
        engine::check(&|| engine().expect("all are of one kind"));
    }
}

/// A backend with its reader, driven one command to a batch.
#[derive(Debug)]
pub struct Replica {
    /// The writing half.
    pub applier: Applier,
    /// The reading half.
    pub reader: Reader,
    /// Log time of the next batch, in microseconds since the Unix epoch.
    pub log_time_us: u64,
    /// Database of the commands.
    pub db: u8,
    /// How replies are written.
    pub protocol: Protocol,
}

impl Replica {
    /// Wraps a backend, at a log time of some day in 2023.
    #[must_use]
    pub fn new((applier, reader): (Applier, Reader)) -> Self {
        Self { applier, reader, log_time_us: START_US, db: 0, protocol: Protocol::Resp2 }
    }

    /// Applies `words` as a batch of one command, and returns the reply as sent.
    pub fn apply(&mut self, words: &[&[u8]]) -> Vec<u8> {
        self.apply_entry(Head::command(self.db), words)
    }

    /// The same for an entry of any kind.
    pub fn apply_entry(&mut self, head: Head, words: &[&[u8]]) -> Vec<u8> {
        let (protocol, mut out) = (self.protocol, Vec::new());
        self.batch(|applier| {
            with_request(words, |request| {
                applier.apply(head, request, &mut ReplyWriter::new(&mut out, protocol));
            });
        });
        out
    }

    /// Applies a batch whose commands `run` applies.
    pub fn batch(&mut self, run: impl FnOnce(&mut Applier)) {
        let slot = self.reader.checkpoint().next_slot;
        self.applier.begin_batch(slot, self.log_time_us, slot);
        run(&mut self.applier);
        self.applier.end_batch();
        // As a node does: further batches are applied while a write-back is under way, and one that
        // fails is tried again.
        match (self.applier.engine().writing_back(), self.applier.engine().pressure()) {
            (Some(job), pressure) if pressure == Pressure::Full || slot.is_multiple_of(5) => {
                drop(job.write().and_then(|()| job.sweep()));
            }
            (None, Pressure::High | Pressure::Full) => drop(self.applier.write_back(Vec::new())),
            (Some(_), _) | (None, Pressure::Low) => {}
        }
    }

    /// Has the engine hold the present state and nothing else, if there is an engine.
    ///
    /// # Errors
    /// What the engine reports.
    pub fn write_back(&mut self) -> io::Result<()> {
        if self.reader.backend().has_engine() {
            self.applier.engine().writing_back().map_or(Ok(()), WriteBack::write)?;
            let job = self.applier.write_back(Vec::new());
            job.write()?;
            while job.sweep()? {}
        }
        Ok(())
    }

    /// Reads at `now_us`: the reply as sent, or `None` in limbo.
    #[must_use]
    pub fn read(&self, words: &[&[u8]], now_us: u64) -> Option<Vec<u8>> {
        read(&self.reader, self.db, words, now_us)
    }

    /// Takes in all `chunks` of a snapshot.
    ///
    /// # Errors
    /// Whatever the backend refuses.
    pub fn restore(&mut self, chunks: &[Vec<u8>]) -> Result<(), RestoreError> {
        let restore = self.applier.restore();
        chunks.iter().try_for_each(|chunk| restore.chunk(chunk))?;
        restore.finish().map(|restored| drop(self.applier.install(restored)))
    }

    fn text(&mut self, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        String::from_utf8(self.apply(&words)).expect("text")
    }

    fn expect(&mut self, line: &str, reply: &str) {
        assert_eq!(self.text(line), reply, "{line}");
    }

    fn advance_ms(&mut self, milliseconds: u64) {
        self.log_time_us += milliseconds * 1000;
    }
}

/// Reads at `now_us`: the reply as sent, or `None` in limbo.
///
/// # Panics
/// If there is a reply in limbo.
#[must_use]
pub fn read(reader: &Reader, db: u8, words: &[&[u8]], now_us: u64) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    let spec = with_request(words, |request| reader.check(request)).ok();
    if let (Some(spec), Some(remote)) = (spec, reader.remote())
        && spec.class == Class::Read
        && remote.may_answer(spec, db, now_us)
    {
        let mut entries = Vec::new();
        entry::encode(Head::command(db), words.iter().copied(), &mut entries);
        remote.answer(&entries, now_us, |reply| out.extend_from_slice(reply));
        return Some(out);
    }
    let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
    let outcome = with_request(words, |request| reader.read(db, request, now_us, &mut reply));
    match outcome {
        ReadOutcome::Done => Some(out),
        ReadOutcome::NeedsLog => {
            assert!(out.is_empty(), "limbo with a reply");
            None
        }
    }
}

/// Calls `run` with the request that has these words.
pub fn with_request<T>(words: &[&[u8]], run: impl FnOnce(&Request<'_>) -> T) -> T {
    let mut bytes = Vec::new();
    encode_request(words.iter().copied(), &mut bytes);
    let mut spans = RequestSpans::default();
    let parsed = RequestParser::new(RequestLimits::CEILING).parse(&bytes, &mut spans);
    assert!(parsed.is_ok(), "a request that was just encoded");
    run(&spans.request(&bytes))
}

fn replies_are_those_of_redis(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    replica.expect("SET k v", "+OK\r\n");
    replica.expect("GET k", "$1\r\nv\r\n");
    replica.expect("SET k w NX", "$-1\r\n");
    replica.expect("INCR n", ":1\r\n");
    replica.expect("INCR k", "-ERR value is not an integer or out of range\r\n");
    replica.expect("MGET k x n", "*3\r\n$1\r\nv\r\n$-1\r\n$1\r\n1\r\n");
    replica.expect("DEL k x n", ":2\r\n");
    replica.expect("GET", "-ERR wrong number of arguments for 'get' command\r\n");
    replica.expect("NOSUCH a", "-ERR unknown command 'NOSUCH', with args beginning with: 'a' \r\n");
    assert!(replica.text("PING").starts_with("-ERR "), "not a command for the log");
}

fn reads_see_what_was_applied(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    let now_us = replica.log_time_us;
    // Before the first batch a reader may know nothing.
    replica.expect("DEL k", ":0\r\n");
    assert_eq!(replica.read(&[b"GET", b"k"], now_us).as_deref(), Some(&b"$-1\r\n"[..]));
    replica.expect("SET k v", "+OK\r\n");
    assert_eq!(replica.read(&[b"GET", b"k"], now_us).as_deref(), Some(&b"$1\r\nv\r\n"[..]));
    assert_eq!(replica.read(&[b"DBSIZE"], now_us).as_deref(), Some(&b":1\r\n"[..]));
    let refused = replica.read(&[b"SET", b"k", b"w"], now_us).expect("an error");
    assert!(refused.starts_with(b"-ERR "), "a write is no read");
    replica.expect("GET k", "$1\r\nv\r\n");
}

fn databases_are_separate(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    replica.expect("SET k zero", "+OK\r\n");
    replica.db = 15;
    replica.expect("GET k", "$-1\r\n");
    replica.expect("SET k fifteen", "+OK\r\n");
    replica.expect("SET l fifteen", "+OK\r\n");
    assert_eq!((replica.reader.keys(0), replica.reader.keys(15)), (1, 2));
    replica.expect("FLUSHDB", "+OK\r\n");
    assert_eq!((replica.reader.keys(0), replica.reader.keys(15)), (1, 0));
    replica.expect("FLUSHALL", "+OK\r\n");
    assert_eq!(replica.reader.keys(0), 0);
    replica.db = 16;
    replica.expect("GET k", "-ERR DB index is out of range\r\n");
}

fn expiry_goes_by_log_time(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    replica.expect("SET k v PX 100", "+OK\r\n");
    assert_eq!(replica.applier.next_deadline_us(), Some(START_US + 100_000));
    replica.log_time_us = START_US + 99_999;
    replica.expect("GET k", "$1\r\nv\r\n");
    replica.expect("SET k w NX", "$-1\r\n");
    replica.log_time_us = START_US + 100_000;
    replica.expect("GET k", "$-1\r\n");
    replica.expect("DBSIZE", ":0\r\n");
    assert_eq!(replica.applier.next_deadline_us(), None);
    replica.expect("SET k w NX", "+OK\r\n");
    replica.expect("PTTL k", ":-1\r\n");
}

fn a_reader_past_a_deadline_asks_the_log(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    replica.expect("SET k v PX 100", "+OK\r\n");
    replica.expect("SET stays v", "+OK\r\n");
    let deadline_us = START_US + 100_000;
    let get: [&[u8]; 2] = [b"GET", b"k"];
    assert_eq!(replica.read(&get, deadline_us - 1).as_deref(), Some(&b"$1\r\nv\r\n"[..]));
    let lines = ["GET k", "MGET stays k", "EXISTS stays k", "TTL k", "KEYS *", "SCAN 0", "DBSIZE"];
    for line in lines {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        assert_eq!(replica.read(&words, deadline_us), None, "{line}");
    }
    assert!(replica.read(&[b"GET", b"stays"], deadline_us).is_some());
    replica.log_time_us = deadline_us;
    replica.batch(|_| {});
    // Even by a clock that is behind: what expired stays so.
    assert_eq!(replica.read(&get, START_US).as_deref(), Some(&b"$-1\r\n"[..]));
}

/// Equal logs make equal states, also on backends of two kinds.
///
/// # Panics
/// If they do not.
pub fn agree(make: impl Fn() -> (Applier, Reader), other: impl Fn() -> (Applier, Reader)) {
    let (mut one, mut two) = (Replica::new(make()), Replica::new(other()));
    for step in 0..2_000 {
        work(&mut one, step);
        work(&mut two, step);
        assert_eq!(one.reader.checkpoint(), two.reader.checkpoint(), "step {step}");
    }
    two.text("SET k other");
    one.text("SET k value");
    assert_ne!(one.reader.checkpoint().digest, two.reader.checkpoint().digest);
}

/// With arguments of all kinds, alone and in transactions, on small values and on large ones.
fn every_command_does_what_it_does_in_memory(make: &impl Fn() -> (Applier, Reader)) {
    let specs = COMMANDS.iter().filter(|spec| !matches!(spec.class, Class::Connection(_)));
    let specs: Vec<_> = specs.collect();
    let (mut both, mut draw) = ([make(), new(SHARDS)].map(Replica::new), Draw(17));
    for step in 0..12_000 {
        if step % 100 == 0 {
            both.iter_mut().for_each(|replica| grow(replica, step / 100));
        }
        let (commands, mut transaction) =
            (draw.commands_in(&specs, Dialect::Warlock), Transaction::default());
        for words in &commands {
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            with_request(&words, |request| transaction.push(0, request));
        }
        let first: Vec<&[u8]> = commands[0].iter().map(Vec::as_slice).collect();
        let [own, expected] = both.each_mut().map(|replica| {
            (replica.db, replica.log_time_us) = (0, replica.log_time_us + 1000);
            // Beside the log a backend may list keys in an order of its own.
            let has_order = matches!(first[0], b"keys" | b"scan");
            let read = replica.read(&first, replica.log_time_us).filter(|_| !has_order);
            let reply = match commands.len() {
                1 => replica.apply(&first),
                _ => replica.apply_entry(
                    Head::of(Kind::Transaction),
                    &transaction.words().collect::<Vec<_>>(),
                ),
            };
            (read, reply, replica.reader.checkpoint(), replica.reader.used_bytes())
        });
        assert!(own == expected, "step {step}: {}", first.join(&b' ').escape_ascii());
    }
}

fn a_step_that_is_taken_back_leaves_nothing(make: &impl Fn() -> (Applier, Reader)) {
    let mut both = [make(), new(SHARDS)].map(Replica::new);
    let changes =
        ["'del','list0'", "'set','new',1", "'rpush','list1',1", "'flushall'", "'swapdb',0,1"];
    for (round, change) in (0..).zip(changes.iter().cycle().take(20)) {
        let script = format!("redis.call({change}) redis.call('set','last',1) ('x'):rep(2^31)")
            .replace(") (", "); (");
        let [own, expected] = both.each_mut().map(|replica| {
            grow(replica, round);
            let before = replica.text("KEY.RANGE - +");
            assert!(
                replica.apply(&[b"EVAL", script.as_bytes(), b"0"]).starts_with(b"-ERR the script")
            );
            assert_eq!(replica.text("KEY.RANGE - +"), before, "{change}");
            (replica.text("LRANGE list1 0 -1"), replica.reader.checkpoint())
        });
        assert!(own == expected, "{change}");
    }
}

fn readers_see_steps_whole(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    replica.expect("MSET a 0 b 0 c 0 d 0 moving0 v", "+OK\r\n");
    let (reader, is_over) = (replica.reader.clone(), AtomicBool::new(false));
    let look = || {
        while !is_over.load(Ordering::Relaxed) {
            if let Some(reply) = read(&reader, 0, &[b"MGET", b"a", b"b", b"c", b"d"], START_US) {
                let values: Vec<_> = reply.split(|byte| *byte == b'$').skip(1).collect();
                assert_eq!(values, [values[0]; 4], "half an MSET");
            }
            let words: [&[u8]; 2] = if reader.backend().is_remote() {
                [b"KEYS", b"moving*"]
            } else {
                [b"KEY.PREFIX", b"moving"]
            };
            let listed = read(&reader, 0, &words, START_US);
            assert!(listed.is_none_or(|reply| reply.starts_with(b"*1\r")), "half a RENAME");
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(look);
        for round in 1..1500 {
            replica.text(&format!("MSET a {round} b {round} c {round} d {round}"));
            replica.text(&format!("RENAME moving{} moving{round}", round - 1));
            replica.text("EVAL redis.call('incr','a')redis.call('decr','a') 0");
        }
        is_over.store(true, Ordering::Relaxed);
    });
}

fn keys_are_found_by_their_prefix(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    for round in 0..120 {
        let family = if round % 20 == 0 { "few" } else { "many" };
        let pairs: String = (0..500).map(|it| format!(" {family}:{round:03}{it:03} v")).collect();
        replica.text(&format!("MSET{pairs}"));
    }
    let chunks: Vec<_> = replica.applier.snapshot().collect();
    replica.restore(&chunks).expect("a whole snapshot");
    replica.expect("DEL few:000000 few:100499", ":2\r\n");
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    while cursor != "0" || found.is_empty() {
        let words = ["SCAN", &cursor, "MATCH", "few:*", "COUNT", "500"].map(str::as_bytes);
        let reply = String::from_utf8(replica.read(&words, START_US).expect("nothing expires"));
        let mut lines =
            reply.iter().flat_map(|it| it.lines()).filter(|it| !it.starts_with(['*', '$']));
        cursor = lines.next().expect("a cursor").to_owned();
        found.extend(lines.map(str::to_owned));
    }
    found.sort_unstable();
    let expected: String = found.iter().map(|key| format!("$10\r\n{key}\r\n")).collect();
    replica.expect("KEY.PREFIX few:", &format!("*2998\r\n{expected}"));
    replica.expect("KEY.RANGE - (many REV LIMIT 1", "*1\r\n$10\r\nfew:100498\r\n");
}

fn a_snapshot_is_the_state_when_it_was_taken(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    for step in 0..3_000 {
        if step % 100 == 0 { grow(&mut replica, step / 100) } else { work(&mut replica, step) }
    }
    let then = replica.reader.checkpoint();
    let mut snapshot = replica.applier.snapshot();
    let mut chunks = Vec::new();
    for step in 3_000..6_000 {
        work(&mut replica, step);
        if step % 500 == 0 {
            chunks.extend(snapshot.next());
        }
        if step == 5_000 {
            replica.text("FLUSHALL");
        }
    }
    chunks.extend(&mut snapshot);
    assert_eq!(snapshot.next(), None);
    let mut copy = Replica::new(make());
    copy.text("SET gone with the restore");
    let restore = copy.applier.restore();
    for chunk in &chunks {
        restore.chunk(chunk).expect("a chunk of a snapshot");
        // The state that is served goes on meanwhile.
        copy.write_back().expect("it is written");
    }
    drop(copy.applier.install(restore.finish().expect("a whole snapshot")));
    assert_eq!(copy.reader.checkpoint(), then);
    assert!(copy.applier.snapshot().eq(chunks), "it gives what it has taken");
    copy.log_time_us = then.log_time_us;
    for step in 3_000..6_000 {
        work(&mut copy, step);
        if step == 5_000 {
            copy.text("FLUSHALL");
        }
    }
    assert_eq!(copy.reader.checkpoint(), replica.reader.checkpoint());
}

fn a_damaged_snapshot_changes_nothing(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    for step in 0..200 {
        work(&mut replica, step);
    }
    let chunks: Vec<_> = replica.applier.snapshot().collect();
    let mut other = Replica::new(make());
    other.expect("SET k v", "+OK\r\n");
    let before = other.reader.checkpoint();
    // Each try may cost a write to the disk.
    let stride = if other.reader.backend().has_engine() { 499 } else { 1 };
    let mut refuse = |chunks: &[Vec<u8>], what: &str| {
        assert!(other.restore(chunks).is_err(), "{what}");
        assert_eq!(other.reader.checkpoint(), before, "{what}");
        assert!(other.read(&[b"GET", b"k"], START_US).is_some_and(|reply| reply == b"$1\r\nv\r\n"));
    };
    refuse(&[], "nothing");
    for index in 0..chunks.len() {
        let mut fewer = chunks.clone();
        fewer.remove(index);
        refuse(&fewer, "a chunk is missing");
        let mut twice = chunks.clone();
        twice.insert(index, chunks[index].clone());
        refuse(&twice, "a chunk comes twice");
        for at in (0..chunks[index].len()).step_by(stride) {
            let mut flipped = chunks.clone();
            flipped[index][at] ^= 1 << (at % 8);
            refuse(&flipped, "a bit is flipped");
            let mut cut = chunks.clone();
            cut[index].truncate(at);
            refuse(&cut, "a chunk is cut");
        }
    }
    other.restore(&chunks).expect("the snapshot itself is whole");
    assert_eq!(other.reader.checkpoint(), replica.reader.checkpoint());
}

/// A restore reads the first deadline of each hash, and so a part of a large value.
fn restored_fields_expire(make: &impl Fn() -> (Applier, Reader)) {
    for fields in [1, 20_000] {
        let mut source = Replica::new(new(SHARDS));
        source.expect("HSET hash stays 1", ":1\r\n");
        for first in (0..fields).step_by(500) {
            let names = first..fields.min(first + 500);
            let pairs: String = names.clone().map(|name| format!(" {name} v")).collect();
            source.text(&format!("HSETEX hash PX 100 FIELDS {}{pairs}", names.len()));
        }
        let chunks: Vec<_> = source.applier.snapshot().collect();
        let audit = Audit::new(SHARDS);
        chunks.iter().for_each(|chunk| audit.chunk(chunk).expect("a chunk of a snapshot"));
        assert_eq!(audit.finish().map(|contents| contents.keys), Ok(Some(1)));
        let mut copy = Replica::new(make());
        copy.restore(&chunks).expect("a whole snapshot");
        assert_eq!(copy.applier.next_deadline_us(), Some(START_US + 100_000));
        for replica in [&mut source, &mut copy] {
            replica.expect("HLEN hash", &format!(":{}\r\n", fields + 1));
            replica.advance_ms(100);
            replica.expect("HKEYS hash", "*1\r\n$5\r\nstays\r\n");
        }
        assert_eq!(copy.reader.checkpoint(), source.reader.checkpoint());
    }
}

/// Wall-clock time gains on log time in every outage. The hash also has a field with a TTL.
fn the_date_of_a_field_never_moves(make: &impl Fn() -> (Applier, Reader)) {
    let (mut source, date) = (Replica::new(make()), START_US / 1000 + 5000);
    source.expect("HSET hash a v b v c v d v stays v", ":5\r\n");
    for line in [
        format!("HPEXPIREAT hash {date} FIELDS 1 a"),
        format!("HEXPIREAT hash {} FIELDS 1 b", date / 1000),
        format!("HGETEX hash PXAT {date} FIELDS 1 c"),
        format!("HSETEX hash EXAT {} FIELDS 1 d v", date / 1000),
        "HSETEX hash PX 4000 FIELDS 1 ttl v".to_owned(),
    ] {
        source.text(&line);
    }
    source.write_back().expect("it is written");
    let mut copy = Replica::new(make());
    copy.restore(&source.applier.snapshot().collect::<Vec<_>>()).expect("a whole snapshot");
    for replica in [&mut source, &mut copy] {
        replica.applier.set_date_ahead(3_000_000);
        let dates = format!("*5\r\n{}:{}\r\n", format!(":{date}\r\n").repeat(4), date + 2000);
        replica.expect("HPEXPIRETIME hash FIELDS 5 a b c d ttl", &dates);
        replica.expect("HPEXPIRE hash 3000 LT FIELDS 1 a", "*1\r\n:0\r\n");
        assert_eq!(replica.applier.next_deadline_us(), Some(START_US + 2_000_000));
        assert_eq!(replica.read(&[b"HGET", b"hash", b"a"], START_US + 2_000_000), None);
        replica.advance_ms(2000);
        replica.expect("HLEN hash", ":2\r\n");
        assert_eq!(replica.applier.next_deadline_us(), Some(START_US + 4_000_000));
    }
    assert_eq!(copy.reader.checkpoint(), source.reader.checkpoint());
}

/// One step of a workload that depends on its number alone: all kinds of writes on few keys, with
/// and without deadlines, in several databases.
fn work(replica: &mut Replica, step: u64) {
    let line;
    (replica.db, line) = work_line(step);
    replica.advance_ms(step.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 61);
    replica.text(&line);
}

/// Its database and its command.
fn work_line(step: u64) -> (u8, String) {
    let mixed = (step + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let (choice, key) = ((mixed >> 58) % 32, (mixed >> 32) % 97);
    let other = (key * 7 + 1) % 97;
    let line = match choice {
        0..=4 => format!("SET k{key} value-{step}"),
        5 | 6 => format!("SET k{key} v PX {}", 1 + step % 300),
        7 => format!("DEL k{key} k{other}"),
        8 => format!("RENAME k{key} k{other}"),
        9 => format!("APPEND k{key} {step}"),
        10 => format!("INCRBY n{key} {step}"),
        11 => format!("MSET k{key} {step} k{other} {step}"),
        12 => format!("PEXPIRE k{key} {}", step % 200),
        13 => format!("PERSIST k{key}"),
        14 => format!("GETEX k{key} PX 50"),
        16 | 17 => format!("HSET h{key} f{} value-{step}", step % 500),
        18 => format!("HPEXPIRE h{key} {} FIELDS 1 f{}", 1 + step % 200, step % 500),
        19 | 20 => format!("RPUSH l{key} {step} {other} {step}"),
        21 => format!("LPOP l{key} 2"),
        22 | 23 => format!("SADD s{key} {step} m{other}"),
        24 => format!("SPOP s{key}"),
        25 | 26 => format!("ZADD z{key} {other} m{step} {step} m{other}"),
        27 => format!("ZREMRANGEBYRANK z{key} 0 1"),
        28 => format!("XADD x{key} * f {step}"),
        29 => format!("SETRANGE k{key} 5000 {step}"),
        30 => format!("COPY k{key} k{other} REPLACE"),
        _ if step.is_multiple_of(40) => "FLUSHDB".to_owned(),
        _ => format!("INCRBYFLOAT f{key} 0.1"),
    };
    (u8::try_from((mixed >> 16) % 3).expect("below 3"), line)
}

/// Makes a value in database 0 large, or larger, or changes it in many places, or copies it. It has
/// a name that random commands use.
fn grow(replica: &mut Replica, step: u64) {
    let mut draw = Draw(step);
    draw.below(1);
    let (key, other, first) = (draw.below(2), draw.below(4), draw.below(3000));
    let pairs: String = (first..first + 300).map(|it| format!(" {it} {it:020}")).collect();
    let family = draw.one(&["list", "hash", "set", "sorted-set", "string", "stream"]);
    let line = match (draw.below(8), family) {
        (0, _) => format!("COPY {family}{key} {family}{other} REPLACE"),
        (1, _) => format!("RENAME {family}{other} {family}{key}"),
        (2, "list") => format!("LTRIM list{key} 100 -100"),
        (2, "sorted-set") => format!("ZREMRANGEBYRANK sorted-set{key} 20 200"),
        (2, "hash") => format!("HPEXPIRE hash{key} 500 FIELDS 600{pairs}"),
        (_, "list") => format!("RPUSH list{key}{pairs}{pairs}"),
        (_, "hash") => format!("HSET hash{key}{pairs}"),
        (_, "set") => format!("SADD set{key}{pairs}"),
        (_, "sorted-set") => format!("ZADD sorted-set{key}{pairs}"),
        (_, "stream") => format!("XADD stream{key} *{pairs}"),
        _ => format!("SETRANGE string{key} {} {step}", 100 * first),
    };
    replica.db = 0;
    replica.text(&line);
}

/// 2023-11-14 22:13:20 UTC.
const START_US: u64 = 1_700_000_000_000_000;
