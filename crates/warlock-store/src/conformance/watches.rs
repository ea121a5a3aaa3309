//! Checks that only a change of a watched key aborts a transaction, on any backend.

use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{ConnectionId, Head, Kind};
use warlock_data::log::transaction::Transaction;

use super::redis::{UNCOMPARED, dialect_of, is_open};
use super::{Draw, Replica, SHARDS, Words, with_request};
use crate::apply::applier::Applier;
use crate::apply::backend::new;
use crate::apply::reader::Reader;
use crate::commands::spec::Class;
use crate::commands::table::COMMANDS;

impl Replica {
    /// Applies a `WATCH` of `key` in database `db`, as a connection with this id does.
    pub fn watch(&mut self, connection: u64, transaction: &mut Transaction, db: u8, key: &[u8]) {
        let slot = self.reader.next_slot();
        let keys =
            transaction.register((ConnectionId(connection), slot), db, [key].into_iter(), slot);
        self.apply_entry(Head::of(Kind::Directive), &Directive::Watch(&keys).words());
    }

    /// Applies a transaction, and says whether its watches have aborted it.
    pub fn aborts(&mut self, transaction: &Transaction) -> bool {
        let words: Vec<&[u8]> = transaction.words().collect();
        self.apply_entry(Head::of(Kind::Transaction), &words) == b"*-1\r\n"
    }

    /// Whether a command in database 0 aborts a transaction that watches `key` in database `db`.
    pub fn spoils(&mut self, words: &Words, db: u8, key: &[u8]) -> bool {
        let (mut watching, mut writing) = (Transaction::default(), Transaction::default());
        self.watch(1, &mut watching, db, key);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        with_request(&words, |request| writing.push(0, request));
        self.aborts(&writing);
        self.aborts(&watching)
    }
}

impl Draw {
    /// A database and a key to watch beside a command. Mostly the command names that key.
    pub fn watched(&mut self, words: &Words) -> (u8, Vec<u8>) {
        const NAMES: [&str; 8] =
            ["string", "hash", "list", "set", "sorted-set", "stream", "geo", "hyperloglog"];
        let is_key = |word: &&[u8]| NAMES.iter().any(|name| word.starts_with(name.as_bytes()));
        let named: Vec<&[u8]> = words[1..].iter().map(Vec::as_slice).filter(is_key).collect();
        let key = match named.is_empty() || self.below(20) == 0 {
            true => format!("{}{}", self.one(&NAMES), self.below(4)).into_bytes(),
            false => self.one(&named).to_vec(),
        };
        (u8::from(self.below(10) == 0), key)
    }
}

/// What comes before `WATCH k`, what comes after it, and whether Redis aborts the transaction.
const CASES: &[(&str, &str, bool)] = &[
    ("SET k a", "SET k a", true),
    ("DEL k", "SET k a;DEL k", true),
    ("SET o a", "RENAME o k", true),
    ("SET k a", "RENAME k k;SETNX k b;GETEX k PERSIST;SADD k a;COPY k o;COPY k k DB 1", false),
    ("SET o a", "DEL o k;SUNIONSTORE k o;LTRIM k 0 1;FLUSHDB;FLUSHALL;SWAPDB 0 1", false),
    ("SET k a", "FLUSHALL", true),
    ("SET k a", "SWAPDB 0 1;SWAPDB 0 1", true),
    ("SET k a;MOVE k 1", "SWAPDB 0 1;SWAPDB 0 1", true),
    ("SET k a", "SWAPDB 0 0;SWAPDB 1 2", false),
    ("SET k a", "BITFIELD k OVERFLOW FAIL SET u2 0 9;SETBIT k 0 0", false),
    ("SADD k a;SADD o a", "SADD k a;SREM k b;SMOVE o k a", false),
    ("ZADD k 1 a", "ZADD k 1 a;ZINCRBY k 0 a;ZADD k XX 1 b", false),
    ("ZADD k 1 a", "ZADD k 2 a", true),
    ("RPUSH k a;RPUSH o a", "LMPOP 2 o k LEFT;LPOP k 0;LREM k 0 b", false),
    ("GEOADD k 1 1 a", "GEORADIUS k 1 1 1 km STORE k STOREDIST o", false),
    ("GEOADD o 1 1 a", "GEORADIUS o 1 1 1 km STOREDIST x STORE k", true),
    ("RPUSH k a", "LTRIM k 0 -1", true),
    ("XADD k 1 f v", "XGROUP CREATE k g 0;XREADGROUP GROUP g c STREAMS k >;XACK k g 1", false),
    ("DEL k", "XGROUP CREATE k g 0 MKSTREAM", true),
    ("SET k a PX 5", "GET k", true),
    ("DEL k", "SET k a PX 5", true),
];

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    only_changes_count_also_across_a_snapshot(make);
    every_command_spoils_what_it_spoils_in_memory(make);
}

fn only_changes_count_also_across_a_snapshot(make: &impl Fn() -> (Applier, Reader)) {
    let (mut replica, mut copy) = (Replica::new(make()), Replica::new(make()));
    let run =
        |replica: &mut Replica, lines: &str| lines.split(';').for_each(|it| _ = replica.text(it));
    for (number, (before, after, is_aborted)) in CASES.iter().enumerate() {
        run(&mut replica, &format!("FLUSHALL;{before}"));
        let mut transaction = Transaction::default();
        replica.watch(1, &mut transaction, 0, b"k");
        // To load a snapshot takes a backing Redis long.
        let is_copied = number % 4 == 1 || !replica.reader.backend().is_remote();
        if is_copied {
            copy.restore(&replica.applier.snapshot().collect::<Vec<_>>())
                .expect("a whole snapshot");
            copy.log_time_us = replica.log_time_us;
        }
        let mut checkpoints = Vec::new();
        for replica in [&mut replica].into_iter().chain(is_copied.then_some(&mut copy)) {
            // This touches every group of keys.
            run(replica, &format!("SWAPDB 14 15;{after}"));
            replica.advance_ms(10);
            assert_eq!(replica.aborts(&transaction), *is_aborted, "{before}, WATCH k, {after}");
            checkpoints.push(replica.reader.checkpoint());
        }
        assert_eq!(checkpoints.first(), checkpoints.last(), "{before}, WATCH k, {after}");
    }
}

fn every_command_spoils_what_it_spoils_in_memory(make: &impl Fn() -> (Applier, Reader)) {
    let (mut both, mut draw) = ([make(), new(SHARDS)].map(Replica::new), Draw(23));
    let commands = both[0].reader.commands.clone();
    let specs = COMMANDS.iter().filter(|it| it.class == Class::Write && it.is_on_values());
    let specs = specs.filter(|it| commands.refusal(it).is_none());
    let specs: Vec<_> = specs.filter(|it| !UNCOMPARED.split(' ').any(|no| no == it.name)).collect();
    let dialect = dialect_of(&both[0]);
    for _ in 0..4000 {
        let words = draw.command_in(&specs, dialect);
        if words.iter().any(|word| is_open(word)) {
            continue;
        }
        let (db, key) = draw.watched(&words);
        let [own, expected] = both.each_mut().map(|replica| replica.spoils(&words, db, &key));
        let text = words.join(&b' ').escape_ascii().to_string();
        assert_eq!(own, expected, "{text}, watching {} in {db}", key.escape_ascii());
    }
}
