use std::cell::Cell;

use warlock_paxos::{Batch, FeatureVersion, Incarnation, LogTime, Origin, Proposal, Slot, Stamp};
use warlock_resp::Protocol;
use warlock_store::conformance::with_request;
use warlock_store::entry::{self, Caller, ConnectionId, Head, Kind};
use warlock_store::{Reader, Transaction};

use super::*;
use crate::api::worker::{Answer, Chunk};
use crate::apply::machine::{Decided, Machine, Work};
use crate::statistics::tally::Count;

thread_local! {
    static READINGS: Cell<u64> = const { Cell::new(0) };
}

/// Each reading takes a microsecond.
fn clock() -> Instant {
    Instant::from_nanos(1000 * READINGS.replace(READINGS.get() + 1))
}

struct Node {
    machine: Option<Box<Machine>>,
    reader: Reader,
    slow_from: Option<Span>,
    /// What scripts get in their first attempt.
    fuel: Option<u64>,
}

/// What the workers are told of a batch.
#[derive(Default)]
struct Told {
    tally: Tally,
    slow: Vec<String>,
    lines: Vec<String>,
}

impl Node {
    fn new(is_monitored: bool) -> Self {
        let (applier, reader) = warlock_store::new(4);
        let mut machine = Box::new(Machine::new(applier, LogTime::ZERO, 1));
        machine.time_by(clock);
        machine.options.is_monitored = is_monitored;
        Self { machine: Some(machine), reader, slow_from: None, fuel: None }
    }

    /// Applies commands of a client of `node`; this one is n1. Commas separate the words of a
    /// command, and semicolons the commands of a transaction.
    fn apply(&mut self, node: u16, lines: &[&str]) -> Told {
        let mut entries = Vec::new();
        lines.iter().for_each(|line| encode(line, &mut entries));
        let slot = self.reader.next_slot();
        let origin =
            Origin { node: NodeId::new(node), incarnation: Incarnation::new(1), sequence: slot };
        let (log_time, feature_version) = (LogTime::from_micros(slot), FeatureVersion::new(2));
        let proposal = Proposal { origin, commands: entries.clone().into() };
        let batch = Batch::new(Stamp { log_time, seed: slot, feature_version }, &[proposal]);
        let caller = Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 };
        let peers = [(caller.connection, "a:1".to_owned())].into();
        let (calls, remarks) =
            (vec![caller; lines.len()], Remarks { slow_from: self.slow_from, peers });
        let chunk = Chunk { entries, calls, remarks, ..Chunk::default() };
        let (tickets, chunks) =
            if node == 1 { (vec![(0, slot)], vec![chunk]) } else { Default::default() };
        let decided = Decided { slot: Slot::new(slot), batch, tickets, chunks };
        let mut work = Work::new(self.machine.take().unwrap(), decided);
        assert_eq!(work.run_with(self.fuel), self.fuel.is_none());
        if self.fuel.is_some() {
            work.run();
        }
        let mut told = Told::default();
        work.machine.answers().for_each(|(_, answer)| told.take(&answer));
        self.machine = Some(work.machine);
        told
    }
}

fn encode(line: &str, out: &mut Vec<u8>) {
    if !line.contains(';') {
        let words: Vec<&[u8]> = line.split(',').map(str::as_bytes).collect();
        return entry::encode(Head::command(0), words.into_iter(), out);
    }
    let mut transaction = Transaction::default();
    for command in line.split(';') {
        let words: Vec<&[u8]> = command.split(',').map(str::as_bytes).collect();
        with_request(&words, |request| transaction.push(2, request));
    }
    entry::encode(Head::of(Kind::Transaction), transaction.words(), out);
}

impl Told {
    fn take(&mut self, answer: &Answer) {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap().replace('"', "");
        if let Answer::Told(bulletins) = answer {
            self.lines.extend(bulletins.iter().map(|bulletin| {
                let Bulletin::Monitored(line) = bulletin else { return format!("{bulletin:?}") };
                text(line)
            }));
        } else if let Answer::Replies(replies) = answer {
            for report in &replies.reports {
                self.tally.include(&report.tally);
                self.slow.extend(report.slow.iter().map(|it| text(&it.words[0])));
            }
        }
    }

    fn count(&self, name: &str) -> Count {
        self.tally.counts().iter().find(|it| it.0 == name).map(|it| it.1).unwrap_or_default()
    }

    fn timed(&self, name: &str) -> u64 {
        self.tally.times().iter().filter(|it| it.name == name).map(|it| it.calls).sum()
    }
}

/// Calls `GET` once, and `TIME` once after much work.
const LONG: &str = "EVAL,redis.call(unpack(ARGV)) local i=0 while i<99999 do i=i+1 end \
                    redis.call('time'),0,GET,k";

#[test]
fn short_commands_are_sampled_and_those_of_other_nodes_cost_no_reading() {
    let mut node = Node::new(false);
    let told = node.apply(2, &["SET,k,v", "GETDEL,k", LONG]);
    assert!(told.tally.is_empty() && told.lines.is_empty());
    assert_eq!(READINGS.take(), 4, "only the start and the end of their user and their script");
    let told = node.apply(1, &["SET,k,v"; 160]);
    assert_eq!((told.timed("set"), told.count("set").nanos), (160, 160_000));
    assert_eq!(
        (READINGS.get(), told.count("set").calls),
        (2 + 20, 0),
        "the worker counts the calls"
    );
}

#[test]
fn a_script_that_is_tried_first_is_counted_and_shown_once() {
    let transaction = format!("SET,k,v;{LONG}");
    for (line, hits) in [(LONG, 0), (transaction.as_str(), 1)] {
        let [whole, tried] = [None, Some(5000)].map(|fuel| {
            let mut node = Node { fuel, slow_from: Some(Span::ZERO), ..Node::new(true) };
            node.apply(1, &["INCR,n", line])
        });
        for told in [&whole, &tried] {
            assert_eq!([told.timed("incr"), told.timed("eval"), told.count("get").calls], [1; 3]);
            assert_eq!(told.tally.lookups, Lookups::of(hits, 1));
        }
        assert_eq!((whole.lines, whole.slow), (tried.lines, tried.slow));
    }
}

#[test]
fn monitors_see_the_log_of_all_nodes_and_the_slow_log_has_only_own_clients() {
    let mut node = Node { slow_from: Some(Span::ZERO), ..Node::new(true) };
    let lines = ["SET,k,v", "INCR,n;EVAL,redis.call(unpack(ARGV)),0,GET,n"];
    let shown = |source: &str| {
        let eval = "EVAL redis.call(unpack(ARGV)) 0 GET n";
        let rest = format!("[2 {source}] INCR n|[2 {source}] {eval}|[2 lua] GET n");
        (format!("[0 {source}] SET k v"), format!("{rest}|[2 {source}] EXEC"))
    };
    let (told, (set, rest)) = (node.apply(1, &lines), shown("a:1"));
    assert_eq!(told.lines.join("|"), format!("{set}|{rest}"));
    assert_eq!(told.slow, ["SET", "INCR", "GET", "EVAL"]);
    let (told, (set, rest)) = (node.apply(3, &lines), shown("n3:0"));
    assert_eq!(told.lines.join("|"), format!("{set}|[2 n3:0] MULTI|{rest}"));
    assert!(told.slow.is_empty() && told.tally.is_empty());
}

#[test]
fn an_error_in_a_script_counts_once() {
    let mut node = Node::new(false);
    node.apply(1, &["SET,k,v"]);
    // The worker counts the replies to the scripts themselves.
    for (script, errors, failed, rejected) in [
        ("EVAL,redis.call(unpack(ARGV)),0,LLEN,k", 0, 1, 0),
        ("EVAL,redis.pcall(unpack(ARGV)),0,LLEN,k", 1, 1, 0),
        ("EVAL,redis.pcall(unpack(ARGV)) redis.call(unpack(ARGV)),0,LLEN", 1, 0, 2),
        ("SET,k,v;LLEN,k;EVAL,redis.call(unpack(ARGV)),0,LLEN,k", 2, 2, 0),
    ] {
        let told = node.apply(1, &[script]);
        let count = told.count("llen");
        let seen = (told.tally.errors.total(), count.failed, count.rejected);
        assert_eq!(seen, (errors, failed, rejected), "{script}");
    }
}

#[test]
fn a_batch_has_a_limit_on_lines_and_on_nested_slow_commands() {
    let mut node = Node { slow_from: Some(Span::ZERO), ..Node::new(true) };
    let script = "local i=0 while i<ARGV[1]+0 do i=i+1 redis.call(unpack(KEYS)) end";
    let (key, calls) = ("\n".repeat(8000), MONITORED_BATCH_MAX / 16_000 + 1);
    let told = node.apply(1, &[&format!("EVAL,{script},2,EXISTS,{key},{calls}")]);
    assert_eq!(told.count("exists").calls, calls as u64);
    assert!(told.lines.len() < calls);
    assert_eq!(told.lines.last().unwrap(), "MonitorsOverrun");
    assert_eq!(told.slow.len(), SLOW_COMMANDS_NESTED + 1);
}
