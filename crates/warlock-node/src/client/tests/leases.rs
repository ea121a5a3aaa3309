//! Reads on the holder of a read lease ask nobody, and wait only for what may change them.

use std::collections::VecDeque;

use warlock_paxos::Slot;
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::with_request;
use warlock_store::entry::{self, Kind};
use warlock_store::{Directive, Forecast, Pending};

use super::*;

const LEASE_END: u64 = 1_000_000_000;
const OLD: &str = "$3\r\nold\r\n";
const NEW: &str = "$3\r\nnew\r\n";
const SCRIPT: &str =
    "EVAL_RO return(redis.call(ARGV[1],redis.call(ARGV[1],ARGV[2]))) 0 GET pointer";

/// A worker of a holder whose keys `k` and `other` are `old`, and the host's part.
struct Holder {
    desk: Desk,
    forecast: Forecast,
    pending: VecDeque<(Pending, Head, Vec<Vec<u8>>)>,
    log_time_us: u64,
}

impl Holder {
    fn new() -> Self {
        let desk = Desk::new();
        desk.turn.shared.read_lease.publish(Some(Instant::from_nanos(LEASE_END)));
        desk.turn.shared.log_clock.publish(LogTime::ZERO, Instant::from_nanos(0));
        let forecast = Forecast::new(desk.turn.shared.store.clone(), 1);
        let mut holder = Self { desk, forecast, pending: VecDeque::new(), log_time_us: 0 };
        for line in ["MSET k old other old pointer k", SCRIPT] {
            holder.announce(line);
            holder.apply();
        }
        holder
    }

    /// Makes a command pending, and returns the slot after it.
    fn announce(&mut self, line: &str) -> Slot {
        self.announce_entry(Kind::Command(0), line.split(' ').map(Vec::from).collect())
    }

    fn announce_entry(&mut self, kind: Kind, words: Vec<Vec<u8>>) -> Slot {
        let slot = self.desk.turn.shared.store.next_slot() + self.pending.len() as u64;
        let (log_time_us, feature_version) = (self.log_time_us, warlock_store::FEATURE_VERSION);
        let stamp = Pending { slot, log_time_us, date_ahead_us: 0, feature_version };
        let (head, mut entries) = (Head::of(kind), Vec::new());
        entry::encode(head, words.iter().map(Vec::as_slice), &mut entries);
        self.forecast.add(stamp, [Entries::new(&entries)].into_iter(), Some(&self.desk.applier));
        self.pending.push_back((stamp, head, words));
        Slot::new(slot + 1)
    }

    fn apply(&mut self) {
        let (stamp, head, words) = self.pending.pop_front().unwrap();
        let (applier, mut out) = (&mut self.desk.applier, Vec::new());
        applier.begin_batch(stamp.slot, stamp.log_time_us, stamp.slot);
        with_request(&words.iter().map(Vec::as_slice).collect::<Vec<_>>(), |request| {
            applier.apply(head, request, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
        });
        applier.end_batch();
        self.forecast.settle(applier);
    }

    fn at_once(&mut self, lines: &str) -> String {
        let replies = self.desk.ask(lines);
        assert!(self.desk.finish().is_empty(), "{lines}: {:?}", self.desk.asks);
        replies
    }

    /// Ends the turn, which asks for a ticket with these needs. Answers it as the replica would,
    /// and returns the replies.
    fn grant(&mut self, expected: Option<Slot>) -> String {
        let [WorkerRequest::Index { ticket, needs, .. }] = *self.desk.finish() else {
            panic!("{:?}", self.desk.asks)
        };
        assert_eq!(needs, expected);
        let is_needed = |slot: u64| needs.is_none_or(|needs| slot < needs.position());
        while self.pending.front().is_some_and(|(stamp, ..)| is_needed(stamp.slot)) {
            self.apply();
        }
        self.desk.answer(Answer::Indexed { ticket, allowed: true });
        self.desk.replies()
    }

    fn counts(&mut self) -> [u64; 2] {
        self.desk.finish();
        let counters = &self.desk.turn.shared.counters;
        [&counters.reads_leased, &counters.reads_waited].map(|it| it.load(Ordering::Relaxed))
    }
}

#[test]
fn a_holder_answers_at_once_until_its_lease_ends() {
    let mut holder = Holder::new();
    holder.announce("SET other new");
    holder.desk.clock.set(LEASE_END - 1);
    for line in ["GET k", SCRIPT] {
        assert_eq!(holder.at_once(line), OLD);
    }
    assert_eq!(holder.at_once("MULTI\r\nGET k\r\nEXEC"), format!("+OK\r\n+QUEUED\r\n*1\r\n{OLD}"));
    assert_eq!(holder.at_once("HSCAN h 0"), "*2\r\n$1\r\n0\r\n*0\r\n");
    assert_eq!(holder.counts(), [4, 0]);
    holder.desk.clock.set(LEASE_END);
    assert_eq!(holder.desk.ask("GET k"), "");
    assert_eq!(holder.grant(None), OLD);
    assert_eq!(holder.counts(), [4, 0]);
}

#[test]
fn a_read_waits_for_the_writes_to_its_keys_and_for_no_later_one() {
    let transaction = ("MULTI\r\nGET k\r\nEXEC", format!("*1\r\n{NEW}"));
    let listing = ("KEY.PREFIX k", "*1\r\n$1\r\nk\r\n".to_owned());
    for (lines, reply) in [("GET k", NEW.into()), (SCRIPT, NEW.into()), transaction, listing] {
        let mut holder = Holder::new();
        let needs = holder.announce("SET k new");
        holder.announce("PUBLISH channel message");
        assert!(!holder.desk.ask(lines).contains('$'), "{lines}");
        assert_eq!(holder.grant(Some(needs)), reply);
        assert_eq!((holder.pending.len(), holder.counts()), (1, [0, 1]), "{lines}");
    }
}

#[test]
fn a_read_that_has_waited_is_judged_again() {
    let mut holder = Holder::new();
    let first = holder.announce("SET pointer other");
    let second = holder.announce("SET other new");
    holder.announce("SET k new");
    assert_eq!(holder.desk.ask(SCRIPT), "");
    assert_eq!(holder.grant(Some(first)), "");
    assert_eq!(holder.grant(Some(second)), NEW);
    assert_eq!(holder.counts(), [0, 1]);
}

#[test]
fn writes_that_come_after_a_read_do_not_starve_it() {
    let mut holder = Holder::new();
    let first = holder.announce("SET k new");
    let horizon = holder.announce("SET other new");
    assert_eq!(holder.desk.ask("GET k"), "");
    holder.announce("SET k later");
    assert_eq!(holder.grant(Some(first)), "");
    holder.announce("SET k later");
    assert_eq!(holder.grant(Some(horizon)), NEW);
}

#[test]
fn a_master_ends_the_wait_for_writes_that_are_stuck() {
    let mut holder = Holder::new();
    holder.announce("SET k new");
    holder.announce("SET other new");
    assert_eq!(holder.desk.ask("GET k"), "");
    let [WorkerRequest::Index { ticket, .. }] = *holder.desk.finish() else { panic!() };
    holder.desk.answer(Answer::Indexed { ticket, allowed: true });
    assert_eq!(holder.desk.replies(), OLD);
}

#[test]
fn the_reads_of_a_pipeline_wait_together() {
    let mut holder = Holder::new();
    holder.announce("SET k new");
    holder.announce("SET other new");
    assert_eq!(holder.desk.ask("GET pointer\r\nGET k\r\nGET other"), "$1\r\nk\r\n");
    assert_eq!(holder.grant(None), format!("{NEW}{NEW}"));
}

#[test]
fn a_ticket_for_some_writes_covers_no_other_read() {
    let mut holder = Holder::new();
    holder.desk.clock.set(1);
    let first = holder.announce("SET k new");
    assert_eq!(holder.desk.ask("GET k"), "");
    let [WorkerRequest::Index { ticket, needs, .. }] = *holder.desk.finish() else { panic!() };
    assert_eq!(needs, Some(first));
    holder.announce("SET other new");
    assert_eq!(holder.desk.ask("READONLY\r\nGET other"), "");
    holder.apply();
    holder.desk.answer(Answer::Indexed { ticket, allowed: true });
    assert_eq!(holder.desk.replies(), format!("{NEW}+OK\r\n"), "it makes no state fresh");
    assert_eq!(holder.grant(None), NEW);
    holder.announce("SET other later");
    assert_eq!(holder.at_once("GET other"), NEW, "a ticket for all writes does");
}

#[test]
fn a_key_that_a_pending_batch_has_expired_is_read_in_the_log() {
    for (write, read) in [("SET e v", "GET e"), ("HSET e f v", "HSCAN e 0 COUNT 100000")] {
        let mut holder = Holder::new();
        for line in [write, "PEXPIRE e 5"] {
            holder.announce(line);
            holder.apply();
        }
        assert!(holder.at_once(read).ends_with("$1\r\nv\r\n"), "{read}");
        holder.log_time_us = 5000;
        holder.announce("SET other new");
        assert_eq!(holder.desk.ask(read), "");
        assert!(matches!(holder.desk.finish(), [WorkerRequest::Write(_)]), "{read}");
    }
}

#[test]
fn a_pending_change_of_users_decides_the_verdict() {
    let mut holder = Holder::new();
    let rules = vec![b"-get".to_vec()];
    let change = Change::Users(UsersChange::Set { name: "default".to_owned(), rules });
    let act = Act::of_node("", vec![change]).encode();
    let words = Directive::Admin(&act).words().map(Vec::from).into();
    let needs = holder.announce_entry(Kind::Directive, words);
    assert_eq!(holder.desk.ask("GET k"), "");
    assert!(holder.grant(Some(needs)).starts_with("-NOPERM"));
}

#[test]
fn a_command_that_shows_the_state_waits_for_all_pending_batches() {
    let mut holder = Holder::new();
    assert_eq!(holder.at_once("ACL USERS"), "*1\r\n$7\r\ndefault\r\n");
    holder.announce("SET other new");
    assert_eq!(holder.desk.ask("ACL USERS"), "");
    assert_eq!(holder.grant(None), "*1\r\n$7\r\ndefault\r\n");
}
