//! A read beside pending batches gives the reply that it would give after each of them, and waits
//! only for those that may change it.

mod drawn;

use std::collections::VecDeque;

use warlock_resp::{Protocol, ReplyWriter, RequestSpans};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{self, Caller, ConnectionId, Entries, Head, Kind, User};
use warlock_store::limits::{DATE_SPREAD_US_MAX, LINKED_WAITERS_MAX};
use warlock_store::{
    Addressee, Applier, Asking, Compound, CompoundReader, Directive, FEATURE_VERSION, Forecast,
    Lookups, Outlook, Pending, Process, ReadOutcome, Reader, Transaction,
};

/// Executes the command in its arguments.
const CALL: &str = "return(redis.call(unpack(ARGV)))";

/// The name of the only part of a long command.
const PART: &[u8] = b"part";

/// A replica that learns of batches before it applies them.
struct Holder {
    replica: Replica,
    forecast: Forecast,
    compounds: CompoundReader,
    /// Each with the node that has proposed it.
    pending: VecDeque<(Pending, u16, Vec<u8>)>,
    /// The stamp of the newest batch.
    last: Pending,
    /// The tokens and the ids of sessions that replies have had.
    numbers: Vec<String>,
}

/// How a read is judged.
#[derive(Clone, Copy, Debug)]
enum Way {
    Alone,
    /// As a listing is, or a read for a backing Redis.
    ByWords,
    InScript,
}

impl Holder {
    fn new(store: (Applier, Reader)) -> Self {
        let replica = Replica::new(store);
        let (log_time_us, feature_version) = (replica.log_time_us, FEATURE_VERSION);
        let mut holder = Self {
            forecast: Forecast::new(replica.reader.clone(), PART.len()),
            compounds: replica.reader.compound_reader(None),
            replica,
            pending: VecDeque::new(),
            last: Pending { slot: 0, log_time_us, date_ahead_us: 0, feature_version },
            numbers: Vec::new(),
        };
        holder.run(&[&format!("SCRIPT LOAD {CALL}")]);
        holder
    }

    /// Makes a batch of a node pending, so many milliseconds after the last.
    fn announce(&mut self, node: u16, entries: Vec<u8>, later_ms: u64) {
        self.last.slot += 1;
        self.last.log_time_us += later_ms * 1000;
        let proposals = [Entries::new(&entries)].into_iter();
        self.forecast.add(self.last, proposals, Some(&self.replica.applier));
        self.pending.push_back((self.last, node, entries));
    }

    /// Makes each line a pending batch of the first node.
    fn send(&mut self, lines: &[&str]) {
        lines.iter().for_each(|line| self.announce(1, command(1, line), 0));
    }

    fn run(&mut self, lines: &[&str]) {
        self.send(lines);
        self.apply_all();
    }

    fn apply_all(&mut self) {
        while self.apply_next() {}
    }

    /// Applies the oldest pending batch, if there is one.
    fn apply_next(&mut self) -> bool {
        let Some((stamp, node, entries)) = self.pending.pop_front() else { return false };
        let (mut entries, mut spans) = (Entries::new(&entries), RequestSpans::default());
        self.replica.log_time_us = stamp.log_time_us;
        self.replica.applier.set_date_ahead(stamp.date_ahead_us);
        self.replica.batch(|applier| {
            applier.begin_proposal(Process { node, start: 1 }, true);
            while let Some(entry) = entries.next(&mut spans) {
                let ((head, request), mut out) = (entry.unwrap(), Vec::new());
                applier.apply(head, &request, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
                let text = String::from_utf8_lossy(&out);
                let number = text.strip_prefix(":17").filter(|it| it.len() == 16);
                self.numbers.extend(number.map(|it| format!("17{}", it.trim_end())));
            }
        });
        drop(self.replica.applier.take_events());
        self.forecast.settle(&self.replica.applier);
        true
    }

    /// The reply to a read, unless it has to wait or needs the log.
    fn read(
        &mut self,
        way: Way,
        words: &[&[u8]],
        (mut now_us, outlook): (u64, Option<&Outlook<'_>>),
    ) -> Option<Vec<u8>> {
        let (reader, mut out) = (&self.replica.reader, Vec::new());
        let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
        let script = [&[b"EVAL_RO", CALL.as_bytes(), b"0"], words].concat();
        let words = if matches!(way, Way::InScript) { &script } else { words };
        let outcome = with_request(words, |request| {
            let (spec, user) = (reader.check(request).ok()?, User::ANONYMOUS);
            let mut at = (now_us, outlook);
            if let Some(outlook) = outlook.filter(|_| matches!(way, Way::ByWords)) {
                reader.judge_words(spec, *request, outlook);
                now_us = outlook.time_us(now_us);
                at = outlook.awaited().is_none().then_some((now_us, None))?;
            }
            let asking = Asking {
                access: &reader.access(),
                user,
                client: Addressee { worker: 0, connection: ConnectionId(1) },
                db: 0,
                now_us,
                accepts_due_keys: false,
                counts_uses: true,
                reply_max: usize::MAX,
            };
            let (script, lookups) = (Compound::Command(spec, *request), &mut Lookups::default());
            Some(match way {
                Way::InScript => self.compounds.read_beside(script, &asking, outlook, reply),
                _ => reader.read_beside(spec, (user, 0), request, at, reply, lookups),
            })
        });
        let is_done = outcome == Some(ReadOutcome::Done);
        assert_eq!(out.is_empty(), !is_done);
        assert!(!is_done || outlook.is_none_or(|it| it.awaited().is_none()));
        is_done.then_some(out)
    }

    /// For how many of the pending batches a read waits. `None` if it needs the log.
    fn waits(&mut self, line: &str) -> Option<u64> {
        let reader = self.replica.reader.clone();
        let outlook = reader.outlook(u64::MAX);
        let reply = self.read(Way::Alone, &words(line), (0, outlook.as_ref()));
        let awaited = outlook.and_then(|outlook| outlook.awaited());
        awaited.map(|slot| slot - reader.next_slot()).or(reply.map(|_| 0))
    }

    /// Applies the pending batches, which change the reply to a read. It is never answered early.
    fn expect_change(&mut self, line: &str) {
        let (words, mut early) = (words(line), Vec::new());
        let before = self.read(Way::Alone, &words, (0, None));
        while !self.pending.is_empty() {
            if self.waits(line) == Some(0) {
                early.push(self.read(Way::Alone, &words, (0, None)));
            }
            self.apply_next();
        }
        let after = self.read(Way::Alone, &words, (0, None));
        assert_ne!(before, after, "{line}");
        assert!(early.iter().all(|reply| *reply == after), "{line}");
    }

    /// Has clients of the second node block, one in each of these commands.
    fn block(&mut self, lines: &[&str]) {
        self.announce(2, (2..).zip(lines).flat_map(|(id, line)| command(id, line)).collect(), 0);
        self.apply_all();
    }

    /// Makes a sign of life of the second node pending.
    fn answer_offers(&mut self) {
        self.announce(2, directive(Directive::Alive(&(self.last.slot + 1).to_le_bytes())), 0);
    }

    fn number(&self) -> String {
        self.numbers.last().unwrap().clone()
    }
}

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn entry_of(kind: Kind, connection: u64, words: &[&[u8]]) -> Vec<u8> {
    let caller = Some(Caller { connection: ConnectionId(connection), protocol: Protocol::Resp2 });
    let mut out = Vec::new();
    entry::encode(Head { caller, ..Head::of(kind) }, words.iter().copied(), &mut out);
    out
}

fn command(connection: u64, line: &str) -> Vec<u8> {
    entry_of(Kind::Command(0), connection, &words(line))
}

fn directive(directive: Directive<'_>) -> Vec<u8> {
    entry_of(Kind::Directive, 1, &directive.words())
}

fn transaction(commands: &[Vec<&[u8]>]) -> Vec<u8> {
    let mut transaction = Transaction::default();
    commands.iter().for_each(|words| with_request(words, |it| transaction.push(0, it)));
    entry_of(Kind::Transaction, 1, &transaction.words().collect::<Vec<_>>())
}

/// Makes the state a cache that is as large as it may be.
fn fill(holder: &mut Holder, policy: &str) {
    let settings = format!("maxmemory-policy\n{policy}\n");
    let limit = holder.replica.reader.used_bytes().to_le_bytes();
    let entries = [Directive::Configure(settings.as_bytes()), Directive::Limit(&limit)];
    holder.announce(1, entries.map(directive).concat(), 0);
    assert_eq!(holder.waits("GET quiet"), Some(1), "settings concern every read");
    holder.apply_all();
}

#[test]
fn ordinary_traffic_on_other_keys_makes_no_read_wait() {
    let mut holder = Holder::new(crate::small());
    holder.run(&["SET quiet v", "SET timed v EX 1000", "SET brief v PX 5", "SESSION.OPEN 100000"]);
    let session = holder.number();
    holder.run(&[&format!("SET owned v SESSION {session}"), "LOCK.ACQUIRE calm me PX 100000"]);
    let calm = format!("LOCK.CHECK calm {}", holder.number());
    holder.run(&["LOCK.ACQUIRE busy me PX 100000", "FEED.CREATE feed PREFIX s"]);
    let busy = holder.number();
    holder.announce(2, [command(2, "BLPOP l 0"), command(3, "BLMOVE l m LEFT LEFT 0")].concat(), 0);
    holder.apply_all();
    holder.replica.batch(|it| it.keep_part(PART, &command(1, "SET long value")));
    holder.last.slot += 1;
    let sha = String::from_utf8(holder.replica.apply(&[
        b"SCRIPT",
        b"LOAD",
        b"#!lua flags=no-writes\nreturn 1",
    ]));
    holder.last.slot += 1;
    holder.send(&[
        "SET s v",
        "SET t v PX 1",
        "MSET a quiet b timed",
        "INCR n",
        "HSET h quiet v",
        "RPUSH l quiet",
        "SADD set quiet",
        "ZADD z 1 quiet",
        "XADD x * quiet v",
        "COPY quiet copy",
        "DEL a",
        "PUBLISH quiet message",
        "SUBSCRIBE quiet",
        "GET quiet",
        "EVAL_RO return(1) 1 quiet",
        &format!("EVALSHA {} 0", sha.unwrap().lines().nth(1).unwrap()),
        "LOCK.ACQUIRE quiet me PX 100",
        &format!("LOCK.GUARD busy {busy} SET g v"),
        &format!("LOCK.RELEASE busy {busy}"),
        &format!("SESSION.RENEW {session}"),
        &format!("SESSION.ONCE {session} 1 INCR n"),
    ]);
    holder.announce(1, transaction(&[words("INCR n"), words("GET quiet")]), 0);
    let victim = [&[0; 9][..], &holder.replica.reader.hash(b"s").to_le_bytes(), &[0; 8]].concat();
    for it in [Directive::Alive(&[9; 8]), Directive::Present, Directive::Evict(&victim)] {
        holder.announce(2, directive(it), 0);
    }
    for it in [Directive::Keep(b"more"), Directive::Run(PART), Directive::Drop(b"")] {
        holder.announce(2, directive(it), 0);
    }
    holder.announce(1, Vec::new(), 10);
    let named = ["GET s", "GET long", "LLEN m", "XLEN feed", "DBSIZE", "LOCK.INFO busy"];
    assert!(named.iter().all(|line| holder.waits(line) > Some(0)));
    assert_eq!(holder.waits("GET brief"), None, "only the log may say that it has expired");
    loop {
        for line in ["GET quiet", "GET timed", "GET owned", "GET absent", "EXISTS quiet", &calm] {
            assert_eq!(holder.waits(line), Some(0), "{line}, {} pending", holder.pending.len());
        }
        if !holder.apply_next() {
            break;
        }
    }
}

#[test]
fn a_read_waits_for_the_last_batch_that_names_its_key() {
    let mut holder = Holder::new(crate::small());
    holder.send(&["SET k 1", "SET other 1", "SET k 2", "SET other 2"]);
    for left in [3, 2, 1, 0] {
        assert_eq!(holder.waits("GET k"), Some(left));
        holder.apply_next();
    }
}

#[test]
fn a_read_waits_for_an_element_that_blocked_clients_hand_on() {
    let movers = ["BLMOVE c d LEFT LEFT 0", "BRPOPLPUSH b c 0", "BLMOVE a b LEFT LEFT 0"];
    let mut holder = Holder::new(crate::small());
    holder.block(&movers);
    holder.announce(2, command(9, "RPUSH a v"), 0);
    holder.expect_change("LLEN d");
    for line in ["LLEN a", "LRANGE d 0 -1"] {
        holder.block(&movers);
        holder.run(&["RPUSH a offered"]);
        holder.answer_offers();
        holder.expect_change(line);
    }
}

#[test]
fn a_read_waits_for_a_consumer_that_is_served_by_time_or_at_another_stream() {
    let mut holder = Holder::new(crate::small());
    holder.run(&["XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATE t g 0 MKSTREAM", "XADD s 1 f v"]);
    holder.run(&["XREADGROUP GROUP g alice STREAMS s >"]);
    holder.block(&["XREADGROUP GROUP g bob BLOCK 0 CLAIM 20 STREAMS s >"]);
    holder.announce(1, Vec::new(), 30);
    holder.expect_change("XPENDING s g");
    holder.block(&["XREADGROUP GROUP g bob BLOCK 0 STREAMS s t > >"]);
    holder.announce(2, command(9, "XADD s 2 f v"), 30);
    holder.expect_change("XINFO STREAM t FULL");
}

#[test]
fn a_read_waits_for_the_end_of_a_session_and_for_a_lock_that_is_handed_over() {
    let mut holder = Holder::new(crate::small());
    for is_closed in [true, false] {
        holder.run(&["SESSION.OPEN 50"]);
        let session = holder.number();
        holder.run(&[&format!("SET owned v SESSION {session}")]);
        match is_closed {
            true => holder.send(&[&format!("SESSION.CLOSE {session}")]),
            false => holder.announce(1, Vec::new(), 60),
        }
        holder.expect_change("GET owned");
    }
    holder.run(&["LOCK.ACQUIRE a first PX 100000"]);
    let token = holder.number();
    holder.run(&["LOCK.ACQUIRE a second PX 100000 QUEUE 0 ALSO b"]);
    holder.send(&[&format!("LOCK.RELEASE a {token}")]);
    holder.expect_change("LOCK.INFO b");
}

#[test]
fn a_cache_by_use_keeps_answering_at_its_limit_and_a_random_one_waits() {
    for (policy, waits) in [("allkeys-lru", 0), ("volatile-random", 0), ("allkeys-random", 2)] {
        let mut holder = Holder::new(crate::small());
        holder.run(&["SET quiet v"]);
        holder.run(&["SET spare v EX 100"]);
        fill(&mut holder, policy);
        holder.run(&["SET quiet v NX PX 100000", "PERSIST quiet"]);
        holder.send(&["SET a v", "HSET b f v"]);
        assert_eq!(holder.waits("GET quiet"), Some(waits), "{policy}");
        assert_eq!(holder.waits("GET absent"), Some(0), "{policy}");
        holder.send(&["SETRANGE huge 100000000 v"]);
        let waits = if policy.starts_with("allkeys") { 3 } else { 0 };
        assert_eq!(holder.waits("GET quiet"), Some(waits), "{policy}");
    }
}

#[test]
fn both_batches_of_one_slot_count() {
    let mut holder = Holder::new(crate::small());
    holder.send(&["SET first v"]);
    holder.last.slot -= 1;
    holder.send(&["SET second v"]);
    assert_eq!(["GET first", "GET second"].map(|line| holder.waits(line)), [Some(1); 2]);
}

#[test]
fn a_batch_that_comes_while_the_applier_works_delays_all_reads_until_that_is_done() {
    let mut holder = Holder::new(crate::small());
    holder.send(&["SET a v"]);
    let (stamp, entries) = (Pending { slot: holder.last.slot + 1, ..holder.last }, Vec::new());
    holder.forecast.add(stamp, [Entries::new(&entries)].into_iter(), None);
    assert_eq!(holder.waits("GET k"), Some(2));
    holder.apply_next();
    assert_eq!(holder.waits("GET k"), Some(0));
}

#[test]
fn a_correction_of_the_date_counts_as_time_or_delays_all_reads() {
    let mut holder = Holder::new(crate::small());
    holder.run(&[&format!("SET dated v PXAT {}", holder.last.log_time_us / 1000 + 5)]);
    holder.last.date_ahead_us = DATE_SPREAD_US_MAX.cast_signed();
    holder.announce(1, Vec::new(), 0);
    assert_eq!(["GET dated", "GET k"].map(|line| holder.waits(line)), [None, Some(0)]);
    holder.last.date_ahead_us += 1;
    holder.announce(1, Vec::new(), 0);
    assert_eq!(holder.waits("GET k"), Some(2));
}

#[test]
fn too_many_clients_that_move_elements_delay_all_reads() {
    let mut holder = Holder::new(crate::small());
    let mover = |it: usize| command(it as u64 + 2, "BLMOVE from to LEFT LEFT 0");
    for (movers, waits) in
        [(0..LINKED_WAITERS_MAX, 0), (LINKED_WAITERS_MAX..LINKED_WAITERS_MAX + 1, 1)]
    {
        holder.announce(1, movers.flat_map(mover).collect(), 0);
        holder.apply_all();
        holder.send(&["SET other v"]);
        assert_eq!(holder.waits("GET k"), Some(waits));
    }
}
