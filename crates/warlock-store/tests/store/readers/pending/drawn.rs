//! The same for random states, batches and reads, over the whole table of commands.

use std::collections::BTreeSet;

use warlock_store::conformance::{Dialect, Draw, Words};
use warlock_store::entry::Kind;
use warlock_store::{COMMANDS, Class, CommandSpec, Directive};
use warlock_support::seeds::{number, seeds};

use super::{CALL, Holder, Way, command, directive, entry_of, fill, transaction, words};

/// Commands that tie keys to each other, to sessions and to time. Their arguments must fit
/// together, which those that are drawn from a syntax seldom do. `#` is a digit, and `@` is a token
/// or a session.
const WRITES: &[&str] = &[
    "BLMOVE list# list# LEFT RIGHT 0",
    "BRPOPLPUSH list# list# 0",
    "BLPOP list# list# 0.03",
    "BZPOPMIN sorted-set# 0",
    "RPUSH list# #",
    "DEL list# list# sorted-set#",
    "DEL list0 list1 list2 list3",
    "ZADD sorted-set# # a#",
    "XGROUP CREATE stream# g1 0 MKSTREAM",
    "XADD stream# * f #",
    "XREADGROUP GROUP g1 alice BLOCK 0 STREAMS stream# stream# > >",
    "XREADGROUP GROUP g1 bob BLOCK 0 CLAIM 20 STREAMS stream# >",
    "SET string# # PX 2#",
    "SET string# # SESSION @",
    "RENAME string# string#",
    "HSETEX hash# PX 2# FIELDS 1 a# #",
    "SORT list# ALPHA STORE list#",
    "COPY string# string# DB 0 REPLACE",
    "ETCD.TXN PUT e# #",
    "ETCD.TXN PUT e# # LEASE 1",
    "ETCD.TXN DEL e# TO f",
    "ETCD.LEASE GRANT 1 2",
    "ETCD.LEASE RENEW 1",
    "ETCD.LEASE REVOKE 1",
    "SESSION.OPEN 5#",
    "SESSION.OPEN 50#",
    "SESSION.RENEW @",
    "SESSION.CLOSE @",
    "SESSION.ONCE @ 1 APPEND string# #",
    "LOCK.ACQUIRE lock# owner# PX 9#",
    "LOCK.ACQUIRE lock# owner# SESSION @",
    "LOCK.ACQUIRE lock# owner# PX 9# SHARED",
    "LOCK.ACQUIRE lock# owner# PX 9# BLOCK 5#",
    "LOCK.ACQUIRE lock# owner# PX 9# QUEUE 0 ALSO lock#",
    "LOCK.EXTEND lock# @ 20#",
    "LOCK.RELEASE lock# @",
    "LOCK.CANCEL lock# owner#",
    "LOCK.FORCE lock# why",
    "LOCK.GUARD lock# @ APPEND string# #",
    "SHARED.APPLY set# 1700000100000-000000000000000# 1 ADD a# -",
];

/// Those that make every read wait, and are therefore drawn less often.
const SWEEPING: &[&str] = &[
    "EVAL redis.call('append','string#','#') 0",
    "FEED.CREATE stream# PREFIX string MAXAGE 5#",
    "FEED.DROP stream#",
];

const READS: &[&str] = &[
    "LRANGE list# 0 -1",
    "GET string#",
    "DUMP stream#",
    "ZCARD sorted-set#",
    "HGETALL hash#",
    "LOCK.INFO lock#",
    "LOCK.QUEUE lock#",
    "LOCK.CHECK lock# @",
    "SESSION.INFO @",
    "SORT_RO list# BY string* GET string*",
    "SHARED.READ set#",
    "ETCD.TXN_RO GET e TO f",
    "DBSIZE",
];

/// Reads whose replies differ from one call to the next.
const UNSTEADY: &[&str] = &["hrandfield", "randomkey", "srandmember", "zrandmember", "object"];

/// Reads that only the log answers, and those that wait for every batch.
const NEVER_BESIDE: &[&str] = &[
    "feed.list",
    "lock.list",
    "lock.scan",
    "pubsub",
    "session.info",
    "session.list",
    "session.scan",
    "shared.hello",
    "time",
];

struct Trial {
    holder: Holder,
    draw: Draw,
    writes: Vec<&'static CommandSpec>,
    reads: Vec<&'static CommandSpec>,
    /// The commands that were answered beside a pending batch.
    answered: BTreeSet<String>,
}

/// A read that was answered beside pending batches, at this time.
struct Claim {
    way: Way,
    words: Words,
    now_us: u64,
    reply: Vec<u8>,
}

impl Trial {
    fn new(seed: usize) -> Self {
        let of = |class| COMMANDS.iter().filter(|it| it.class == class).collect();
        let (holder, draw) = (Holder::new(crate::small_on(seed)), Draw(seed as u64));
        let (writes, reads) = (of(Class::Write), of(Class::Read));
        Self { holder, draw, writes, reads, answered: BTreeSet::new() }
    }

    fn line(&mut self, patterns: &[&str]) -> String {
        let (pattern, numbers) = (self.draw.one(patterns), &self.holder.numbers);
        let pieces = pattern.chars().map(|letter| match letter {
            '#' => self.draw.below(4).to_string(),
            '@' => numbers.iter().rev().nth(self.draw.below(4)).cloned().unwrap_or_default(),
            _ => letter.to_string(),
        });
        pieces.collect()
    }

    fn entry(&mut self) -> Vec<u8> {
        let connection = 1 + self.draw.below(5) as u64;
        match self.draw.below(100) {
            0 => command(connection, &self.line(SWEEPING)),
            1 | 2 => command(connection, &format!("SCRIPT LOAD {CALL}")),
            3..=5 => directive(Directive::Present),
            6 => directive(Directive::Cancel(&connection.to_le_bytes())),
            7..=18 => directive(Directive::Alive(&self.holder.last.slot.to_le_bytes())),
            19..=55 => {
                let commands = self.draw.commands_in(&self.writes, Dialect::Warlock);
                let commands: Vec<Vec<&[u8]>> = commands.iter().map(|it| slices(it)).collect();
                match &commands[..] {
                    [words] => entry_of(Kind::Command(self.draw.one(&[0, 0, 0, 1])), 1, words),
                    _ => transaction(&commands),
                }
            }
            _ => command(connection, &self.line(WRITES)),
        }
    }

    fn round(&mut self) {
        if self.draw.below(60) == 0 {
            self.holder.replica.applier.note_new_master();
        }
        let mut victims = self.holder.replica.applier.choose_victims();
        for _ in 0..=self.draw.below(4) {
            let mut entries: Vec<u8> = (0..self.draw.below(3)).flat_map(|_| self.entry()).collect();
            entries.extend(victims.take().iter().flat_map(|it| directive(Directive::Evict(it))));
            let (node, later_ms) = (self.draw.one(&[1, 2]), self.draw.one(&[0, 0, 0, 1, 4, 15]));
            self.holder.announce(node, entries, later_ms);
        }
        let mut claims = Vec::new();
        while !self.holder.pending.is_empty() {
            claims.extend((0..16).filter_map(|_| self.claim()));
            let before_us = self.holder.replica.log_time_us;
            let batch = self.holder.pending[0].2.escape_ascii().to_string();
            self.holder.apply_next();
            if self.holder.replica.log_time_us > before_us {
                // These tell for how long a consumer has been idle, by the time of the log.
                claims.retain(|it| !matches!(&it.words[0][..], b"xinfo" | b"xpending"));
            }
            for Claim { way, words, now_us, reply } in &claims {
                let later = self.holder.read(*way, &slices(words), (*now_us, None));
                assert!(
                    later.as_ref() == Some(reply),
                    "{} ({way:?}) gave {}, and {:?} after {batch}",
                    words.join(&b' ').escape_ascii(),
                    reply.escape_ascii(),
                    later.map(|it| it.escape_ascii().to_string()),
                );
            }
        }
    }

    /// Tries a read, by a clock that is far behind.
    fn claim(&mut self) -> Option<Claim> {
        let words: Words = match self.draw.below(2) {
            0 => self.draw.command_in(&self.reads, Dialect::Warlock),
            _ => words(&self.line(READS)).into_iter().map(<[u8]>::to_vec).collect(),
        };
        let name = String::from_utf8_lossy(&words[0]).to_lowercase();
        let way = match self.draw.one(&[Way::Alone, Way::Alone, Way::ByWords, Way::InScript]) {
            Way::ByWords if matches!(&name[..], "lock.check" | "lock.info" | "lock.queue") => {
                Way::Alone
            }
            way => way,
        };
        let reader = self.holder.replica.reader.clone();
        let outlook = reader.outlook(u64::MAX)?;
        let is_read = self.reads.iter().any(|it| it.name == name);
        let reply =
            self.holder.read(way, &slices(&words), (0, Some(&outlook))).filter(|_| is_read)?;
        let is_steady = !UNSTEADY.contains(&&name[..]);
        self.answered.insert(name);
        is_steady.then(|| Claim { way, words, now_us: outlook.time_us(0), reply })
    }
}

fn slices(words: &Words) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

#[test]
fn a_read_that_does_not_wait_gives_the_reply_of_every_later_state() {
    let policies = ["allkeys-random", "volatile-ttl", "allkeys-lru", "volatile-lfu"];
    let mut answered = BTreeSet::new();
    for seed in seeds(0..number("WARLOCK_PENDING_SEEDS", 12)) {
        let seed = usize::try_from(seed).unwrap();
        let mut trial = Trial::new(seed);
        (0..400).for_each(|_| trial.round());
        fill(&mut trial.holder, policies[seed % policies.len()]);
        (0..100).for_each(|_| trial.round());
        answered.append(&mut trial.answered);
    }
    for spec in COMMANDS.iter().filter(|it| it.class == Class::Read) {
        let is_beside = answered.contains(spec.name) || NEVER_BESIDE.contains(&spec.name);
        assert!(is_beside, "{} has always waited", spec.name);
    }
}
