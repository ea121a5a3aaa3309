//! Replays recorded work of several users on three nodes: blocked clients, offers, time-outs,
//! locks, exactly-once calls, feeds, shared objects and the memory limit.
//!
//! A recorded line has a checksum of everything that clients were told, a checksum of the state,
//! the client and its step. Of an error only the prefix counts.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use warlock_store::Directive;
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::{Draw, Words, with_request};
use xxhash_rust::xxh3::xxh3_64;

use super::{ADVICE, escaped, recordings, slices, unescaped};
use crate::trio::{Trio, Who};

/// The first feature version with users and offers.
const FIRST_VERSION: u32 = 2;

const NODES: RangeInclusive<u16> = 1..=3;

/// Commands that may block. [`Recorder::fill`] replaces the words that start with `$`.
const WAITS: &[&str] = &[
    "BLPOP $list 0",
    "BRPOP $list $list 1",
    "BLMPOP 0 1 $list LEFT COUNT 2",
    "BLMOVE $list $list LEFT RIGHT 1",
    "BZPOPMIN a:z 0",
    "XREADGROUP GROUP g $owner COUNT 1 BLOCK 0 STREAMS a:s >",
    "LOCK.ACQUIRE $lock $owner PX 900 BLOCK 500",
    "LOCK.ACQUIRE $lock $owner SESSION $session BLOCK 0",
    "LOCK.ACQUIRE $lock $owner PX 900 SHARED BLOCK 0",
    "LOCK.ACQUIRE a:l0 $owner PX 900 BLOCK 500 ALSO a:l1",
    "LOCK.ACQUIRE a:permits $owner PX 3000 PERMITS 2 BLOCK 500",
];

const COMMANDS: &[&str] = &[
    "RPUSH $list $owner",
    "RPUSH $list a b c",
    "LPOP $list 9",
    "ZADD a:z 1 $owner",
    "XADD a:s MAXLEN 3 * f v",
    "XGROUP CREATE a:s g 0 MKSTREAM",
    "LOCK.ACQUIRE $lock $owner PX 900 QUEUE 700 NOTIFY news",
    "LOCK.RELEASE $grant",
    "LOCK.EXTEND $grant 1000",
    "LOCK.GUARD $grant INCR a:n",
    "LOCK.FORCE $lock test",
    "LOCK.INFO $lock",
    "SESSION.RENEW $session",
    "SESSION.ONCE $session $serial INCR a:n",
    "SESSION.ONCE $session $serial LPOP $list",
    "SET $key v SESSION $session",
    "SET $key $value",
    "SET $key $value PX 9000",
    "SET b:other v",
    "DEL $key",
    "FEED.LIST",
    "XREVRANGE feed + - COUNT 1",
    "SHARED.APPLY $object 1 ADD ana - ADD bob -",
    "SHARED.APPLY $object 2 ADD bob - REMOVE ana 1700900000000-000000000000000a:1",
    "SHARED.APPLY $object 1 INCRBY 2 INCRBY 3",
    "SHARED.READ $key",
];

#[test]
fn clients_of_released_feature_versions_are_served_unchanged() {
    for (version, recording) in recordings("clients", FIRST_VERSION, record) {
        let mut trio = trio(version);
        for (number, line) in (1..).zip(recording.lines()) {
            let (expected, step) = line.split_once(' ').unwrap();
            let (outcome, told) = execute(&mut trio, step);
            assert_eq!(
                outcome, expected,
                "version {version}, line {number}: `{step}` gives {told:?}: {ADVICE}"
            );
        }
    }
}

fn trio(version: u32) -> Trio {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
    // Signs of life are steps of the recording.
    trio.silent = NODES.collect();
    trio
}

/// Takes a step. Returns its checksums, and the reply followed by what other clients were told.
fn execute(trio: &mut Trio, step: &str) -> (String, Vec<String>) {
    let (who, action) = step.split_once(' ').unwrap();
    let who: Who = who.parse().unwrap();
    let (verb, rest) = action.split_once(' ').unwrap_or((action, ""));
    let mut told = Vec::new();
    match verb {
        "ask" => told.push(trio.ask(who, rest)),
        "late" => told.push(trio.ask_since(trio.now_us() - 300_000, who, rest)),
        "transact" => told.push(trio.transact(who, &rest.split("; ").collect::<Vec<_>>())),
        "direct" => {
            let words: Words = rest.split(' ').map(unescaped).collect();
            told.push(with_request(&slices(&words), |it| trio.direct(who, Directive::parse(it))));
        }
        "login" => trio.log_in(who, rest),
        "pass" => trio.pass(rest.parse().unwrap()),
        "elect" => trio.change_master(),
        "restart" => trio.starts[usize::from(who / 10) - 1] += 1,
        "restore" => trio.restore(),
        _ => panic!("unknown step `{step}`"),
    }
    told.extend(trio.told());
    let of_told = xxh3_64(told.join("\n").as_bytes()) & 0xffff;
    let of_state = trio.replicas[0].reader.digest() & 0xffff;
    (format!("{of_told:04x}{of_state:04x}"), told)
}

fn record(version: u32) -> String {
    let mut recorder = Recorder {
        trio: trio(version),
        draw: Draw(1),
        recording: String::new(),
        session: String::new(),
        grant: String::new(),
        steps: 0,
    };
    for policy in ["noeviction", "volatile-ttl", "allkeys-lru", "allkeys-random", "noeviction"] {
        recorder.begin_phase(policy);
        for round in 0..800 {
            if round % 50 == 0 {
                recorder.open_session();
            }
            if round == 600 {
                recorder.fill_memory();
            }
            recorder.draw_step();
        }
        recorder.change_users(UsersChange::Delete(vec!["alice".to_owned()]));
        recorder.add(11, "ask FEED.DROP feed");
    }
    recorder.recording
}

/// Draws steps, takes them and writes them down.
struct Recorder {
    trio: Trio,
    draw: Draw,
    recording: String,
    session: String,
    /// The name and the token of a lock that was granted recently.
    grant: String,
    steps: usize,
}

impl Recorder {
    fn add(&mut self, who: Who, action: &str) -> String {
        let step = format!("{who} {action}");
        let (outcome, told) = execute(&mut self.trio, &step);
        writeln!(self.recording, "{outcome} {step}").unwrap();
        self.steps += 1;
        told.into_iter().next().unwrap_or_default()
    }

    fn direct(&mut self, who: Who, directive: Directive<'_>) {
        self.add(who, &format!("direct {}", directive.words().map(escaped).join(" ")));
    }

    fn change_users(&mut self, change: UsersChange) {
        self.direct(10, Directive::Admin(&Act::of_node("", vec![Change::Users(change)]).encode()));
    }

    fn begin_phase(&mut self, policy: &str) {
        self.direct(10, Directive::Limit(&100_000_000_u64.to_le_bytes()));
        self.direct(10, Directive::Configure(format!("maxmemory-policy\n{policy}\n").as_bytes()));
        let rules = super::words("on nopass ~a:* &* +@all -@admin");
        self.change_users(UsersChange::Set { name: "alice".to_owned(), rules });
        for node in NODES {
            self.add(node * 10 + 2, "login alice");
        }
        self.add(11, "ask FEED.CREATE feed PREFIX a: VALUES");
        self.add(11, "ask FEED.CREATE short PREFIX a:k MAXLEN 5 MAXAGE 2000");
        self.add(19, "ask SUBSCRIBE news");
    }

    fn open_session(&mut self) {
        if self.draw.below(2) == 0 && !self.session.is_empty() {
            self.add(11, &format!("ask SESSION.CLOSE {}", self.session));
        }
        self.session = self.add(11, "ask SESSION.OPEN 4000");
        self.add(11, &format!("ask SESSION.ONCE {} 1 INCR a:n", self.session));
        let name = format!("a:held{}", self.steps);
        let token = self.add(11, &format!("ask LOCK.ACQUIRE {name} holder PX 3000"));
        self.grant = format!("{name} {token}");
    }

    /// Writes more than fits under a new limit, and then declares the memory full as a master does.
    fn fill_memory(&mut self) {
        let limit = (self.trio.replicas[0].reader.used_bytes() + 50_000).to_le_bytes();
        self.direct(10, Directive::Limit(&limit));
        for _ in 0..40 {
            let key = format!("cache{}", self.steps);
            self.add(11, &format!("transact SETRANGE {key} 3000 x; PEXPIRE {key} 20000"));
            if let Some(victims) = self.trio.replicas[0].applier.choose_victims() {
                self.direct(10, Directive::Evict(&victims));
            }
        }
        self.direct(10, Directive::Limit(&[&limit[..], &[1]].concat()));
    }

    fn draw_step(&mut self) {
        let node: u16 = self.draw.one(&[1, 2, 3]);
        let who = node * 10 + self.draw.one(&[2, 3, 4, 5, 6]);
        let id = u64::from(who).to_le_bytes();
        let blocked =
            self.trio.replicas[usize::from(node) - 1].applier.status().clients.own_blocked();
        let is_blocked = blocked.iter().any(|it| it.0 == u64::from(who));
        let action = match self.draw.below(100) {
            0..12 => return self.direct(node * 10, Directive::Alive(&self.trio.sign())),
            12..20 => format!("pass {}", self.draw.one(&[1, 20, 100, 400, 1100])),
            20..22 => return self.disturb(node),
            22..25 if is_blocked => return self.direct(node * 10, Directive::Cancel(&id)),
            25..28 if is_blocked => return self.direct(node * 10, Directive::Unblock(&id)),
            _ if is_blocked => return self.direct(node * 10, Directive::TimeOut(&id)),
            22..52 => format!("ask {}", self.command(WAITS)),
            52..56 => format!("transact {}; {}", self.command(COMMANDS), self.command(WAITS)),
            56..60 => format!("late {}", self.command(COMMANDS)),
            _ => format!("ask {}", self.command(COMMANDS)),
        };
        self.add(who, &action);
    }

    fn disturb(&mut self, node: u16) {
        match self.draw.one(&["absent", "awaited", "elect", "restart", "restore"]) {
            "absent" => self.direct(10, Directive::Absent(&node.to_le_bytes())),
            "awaited" => self.direct(10, Directive::Awaited(&node.to_le_bytes())),
            action => drop(self.add(node * 10, action)),
        }
        for node in NODES {
            self.direct(node * 10, Directive::Present);
        }
    }

    fn command(&mut self, templates: &[&str]) -> String {
        let words = self.draw.one(templates).split(' ');
        words.map(|word| self.fill(word)).collect::<Vec<_>>().join(" ")
    }

    fn fill(&mut self, word: &str) -> String {
        match word {
            "$list" => format!("a:q{}", self.draw.below(2)),
            "$lock" => format!("a:l{}", self.draw.below(2)),
            "$key" => format!("a:k{}", self.draw.below(12)),
            "$object" => format!("{} 1700900000000-000000000000000a", self.fill("$key")),
            "$owner" => format!("o{}", self.steps),
            "$serial" => (self.draw.below(3) + 1).to_string(),
            "$value" => "v".repeat(200),
            "$session" => self.session.clone(),
            "$grant" => self.grant.clone(),
            _ => word.to_owned(),
        }
    }
}
