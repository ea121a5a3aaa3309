//! Connections without sockets, with a clock that a test sets.

mod acl;
mod arrivals;
mod clients;
mod cluster;
mod commands;
mod compounds;
mod config;
mod dates;
#[path = "../../tests/it/desk.rs"]
#[expect(dead_code, reason = "these tests answer the worker themselves")]
mod desk;
mod distance;
mod holding;
mod jobs;
mod leases;
mod listening;
mod listing;
mod logins;
mod order;
mod placement;
mod scheduling;
mod server;
mod slots;
mod tentative;
mod transactions;

use std::mem;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_paxos::{Instant, LogTime, Span};
use warlock_resp::{Progress, Protocol, ReplyWriter, RequestLimits, RequestParser, RequestSpans};
use warlock_store::entry::{Caller, Entries, Head};

use self::desk::{Desk, status};
use super::limits::{
    CHUNK_HELD_LENGTH, CHUNK_HELD_MAX, CHUNK_LENGTH, HOLD_RETRY, LATE_ANSWER, Limits, SPARE_MAX,
    TURN_MAX,
};
use super::*;
use crate as node_crate;
use crate::api::shared::Shared;
use crate::api::worker::{Answer, ConnectionId, WorkerRequest};
use crate::status::Status;

const KIB: usize = 1024;

impl Desk {
    fn new() -> Self {
        Self::with_limits(Limits::DEFAULT)
    }

    fn with_limits(limits: Limits) -> Self {
        Self::at_version(limits, warlock_store::FEATURE_VERSION)
    }

    fn at_version(limits: Limits, version: u32) -> Self {
        Self::of_node(1, Pose::Own, limits, version)
    }

    fn of_node(node: u16, pose: Pose, limits: Limits, version: u32) -> Self {
        let mut desk = Self::without_batch(node, pose, limits);
        desk.apply_first_batch(version);
        desk
    }

    fn apply_first_batch(&mut self, version: u32) {
        self.applier.request_feature_version(version);
        self.applier.begin_batch(1, 0, 1);
        self.applier.end_batch();
        self.turn.begin();
    }

    fn without_batch(node: u16, pose: Pose, limits: Limits) -> Self {
        Self::set_up(node, pose, limits, warlock_store::limits::SHARDS, LogTime::ZERO)
    }

    fn with_lease_until(nanos: u64) -> Self {
        let desk = Self::new();
        desk.turn.shared.lease.publish(Some(Instant::from_nanos(nanos)));
        desk
    }

    fn receive(&mut self, bytes: impl AsRef<[u8]>) {
        self.connection.receive(bytes.as_ref(), &mut self.spans, &mut self.turn);
    }

    /// Sends these lines in a turn of their own, and gives the replies.
    fn ask(&mut self, lines: &str) -> String {
        self.turn.begin();
        self.receive(format!("{lines}\r\n"));
        self.replies()
    }

    /// Retries a request that waits for the node in a turn after `span`, and gives the replies.
    fn retry_after(&mut self, span: Span) -> String {
        self.clock.set(self.turn.now.after(span).nanos());
        self.turn.begin();
        assert!(self.turn.retry_at().is_some_and(|at| at <= self.turn.now), "no retry is due");
        self.turn.retry_held(&mut self.connection);
        self.connection.advance(&mut self.turn);
        self.connection.resume(&mut self.spans, &mut self.turn);
        self.connection.assert_reason(&self.turn);
        self.replies()
    }

    /// Sends a line, and gives its reply. One that waits for the node gets the request timeout.
    fn ask_until_timeout(&mut self, line: &str) -> String {
        let reply = self.ask(line);
        if reply.is_empty() { self.retry_after(Limits::DEFAULT.answer) } else { reply }
    }

    /// Ends the turn, which sent commands to the log, and gives the connection their replies.
    fn execute(&mut self) {
        assert!(!self.finish().is_empty(), "nothing was asked");
        self.execute_asked();
    }

    fn execute_asked(&mut self) {
        for ask in mem::take(&mut self.asks) {
            let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
            let slot = self.turn.shared.store.next_slot();
            self.applier.begin_batch(slot, 0, slot);
            let (mut entries, mut spans) = (Entries::new(&chunk.entries), RequestSpans::default());
            let mut replies = Vec::new();
            while let Some(entry) = entries.next(&mut spans) {
                let ((head, request), mut out) = (entry.unwrap(), Vec::new());
                let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
                self.applier.apply(head, &request, reply);
                // The address of a client has no reply.
                replies.extend((request.name() != b"ADDRESS").then_some(out));
            }
            self.applier.end_batch();
            self.turn.batcher.answered(replies.len(), self.turn.now);
            for reply in replies {
                self.connection.pipeline.on_reply(&reply, &mut self.turn);
            }
        }
        self.connection.advance(&mut self.turn);
    }

    /// What the client gets.
    fn replies(&mut self) -> String {
        let mut bytes = Vec::new();
        while self.connection.unsent() > 0 {
            self.connection.flush(&mut bytes, &mut self.turn).unwrap();
        }
        String::from_utf8(bytes).unwrap()
    }
}

#[test]
fn a_lease_that_ends_within_a_turn_ends_local_reads_at_once() {
    let mut desk = Desk::with_lease_until(100);
    desk.clock.set(99);
    desk.receive("GET k\r\n");
    assert_eq!(desk.replies(), "$-1\r\n");
    desk.clock.set(100);
    desk.receive("GET k\r\n");
    assert_eq!(desk.replies(), "", "the turn began before the lease ended, the read did not");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { worker: 0, ticket: 1, needs: None }]));
    desk.answer(Answer::Indexed { ticket: 1, allowed: true });
    assert_eq!(desk.replies(), "$-1\r\n");
}

#[test]
fn a_ticket_that_is_refused_means_that_nothing_ran() {
    let mut desk = Desk::new();
    desk.receive("GET k\r\nPING\r\n");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    desk.connection.pipeline.on_indexed(1, false, &mut desk.turn);
    assert_eq!(desk.replies(), "-CLUSTERDOWN no master with a quorum can be reached\r\n+PONG\r\n");
}

#[test]
fn reads_that_may_be_old_ask_once_in_a_while() {
    let mut desk = Desk::new();
    let bound = 200_000_000;
    desk.turn.shared.lease.length.publish(Span::from_nanos(bound));
    desk.clock.set(1_000);
    desk.turn.begin();
    desk.receive("READONLY\r\nGET k\r\n");
    assert_eq!(desk.replies(), "+OK\r\n", "nobody has confirmed anything yet");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    desk.answer(Answer::Indexed { ticket: 1, allowed: true });
    assert_eq!(desk.replies(), "$-1\r\n");
    desk.clock.set(1_000 + bound);
    desk.receive("GET k\r\n");
    assert_eq!(desk.replies(), "$-1\r\n", "the answer to the earlier question is young enough");
    desk.clock.set(1_001 + bound);
    desk.receive("GET k\r\n");
    assert_eq!(desk.replies(), "");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 2, .. }]));
    desk.answer(Answer::Indexed { ticket: 2, allowed: false });
    assert_eq!(desk.replies(), "-CLUSTERDOWN no master with a quorum can be reached\r\n");
    desk.receive("READONLY ANY\r\nGET k\r\nREADONLY x\r\n");
    let syntax = "-ERR syntax error. READONLY takes nothing, or ANY\r\n";
    assert_eq!(desk.replies(), format!("+OK\r\n$-1\r\n{syntax}"));
    for word in ["READWRITE\r\n", "RESET\r\n"] {
        desk.receive("READONLY ANY\r\n");
        desk.receive(word);
        desk.replies();
        desk.receive("GET k\r\n");
        assert_eq!(desk.replies(), "", "linearizable again after {word:?}");
        let [WorkerRequest::Index { ticket, .. }] = *desk.finish() else {
            panic!("nothing was asked")
        };
        desk.answer(Answer::Indexed { ticket, allowed: false });
        desk.replies();
    }
}

#[test]
fn requests_mean_the_same_wherever_their_bytes_are_cut() {
    let input = b"PING\r\n*2\r\n$4\r\nECHO\r\n$3\r\na\rb\r\nGET k\r\nSET k v\r\nPING x\r\n";
    for cut in 0..=input.len() {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.receive(&input[..cut]);
        desk.receive(&input[cut..]);
        assert_eq!(desk.replies(), "+PONG\r\n$3\r\na\rb\r\n$-1\r\n", "cut at {cut}");
        let [WorkerRequest::Write(chunk)] = desk.finish() else { panic!("{:?}", desk.asks) };
        assert_eq!(chunk.calls.len(), 1, "cut at {cut}");
        desk.connection.pipeline.on_reply(b"+OK\r\n", &mut desk.turn);
        desk.connection.advance(&mut desk.turn);
        assert_eq!(desk.replies(), "+OK\r\n$1\r\nx\r\n", "cut at {cut}");
    }
}

#[test]
fn a_wait_is_taken_back_when_its_connection_closes() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.receive("WAIT 2 0\r\n");
    let [WorkerRequest::Wait { connection: ConnectionId(1), replicas: 2, deadline: None, .. }] =
        desk.finish()
    else {
        panic!("{:?}", desk.asks)
    };
    desk.connection.end(&mut desk.turn);
    assert!(desk.connection.is_done(&desk.turn), "nobody will ever read the answer");
    desk.connection.abandon(&mut desk.turn);
    assert!(matches!(desk.finish(), [WorkerRequest::Forget { connection: ConnectionId(1), .. }]));
}

#[test]
fn an_order_to_all_connections_answers_no_wait() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.receive("WAIT 2 0\r\nPING\r\n");
    desk.finish();
    // As after a fault, while another client kills or unpauses somebody.
    desk.turn.shared.recovered.store(false, Ordering::Relaxed);
    desk.turn.begin();
    desk.connection.advance(&mut desk.turn);
    assert_eq!(desk.replies(), "");
    desk.turn.shared.recovered.store(true, Ordering::Relaxed);
    desk.turn.begin();
    desk.connection.pipeline.on_held(1, &mut desk.turn);
    assert_eq!(desk.replies(), ":1\r\n+PONG\r\n");
}

#[test]
fn what_waits_behind_a_heavy_command_is_executed_though_the_client_ends() {
    for heavy in ["KEYS *", "SRANDMEMBER set -1000000"] {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.clock.set(TURN_MAX.nanos() + 1);
        desk.receive(format!("{heavy}\r\nPING\r\n"));
        assert_eq!(desk.replies(), "*0\r\n", "others have their turn");
        desk.connection.end(&mut desk.turn);
        assert!(!desk.connection.wants_input(&desk.turn) && desk.connection.may_resume(&desk.turn));
        desk.turn.begin();
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
        assert_eq!(desk.replies(), "+PONG\r\n");
    }
}

#[test]
fn what_a_pause_holds_is_not_executed_once_its_client_has_left() {
    for held in ["SET lock gone\r\n", "GET k\r\nSET lock gone\r\nGET k\r\n"] {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.receive("CLIENT PAUSE 1000 WRITE\r\n");
        desk.turn.begin();
        desk.receive(held);
        desk.connection.end(&mut desk.turn);
        assert!(desk.finish().is_empty(), "{:?}", desk.asks);
        desk.replies();
        assert!(desk.connection.is_done(&desk.turn));
        desk.clock.set(Span::from_millis(1001).nanos());
        desk.turn.begin();
        desk.connection.advance(&mut desk.turn);
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
        assert!(desk.finish().is_empty(), "{:?}", desk.asks);
    }
}

#[test]
fn the_core_hears_of_any_hang_up_behind_the_commands_of_that_client() {
    for hang_up in [Connection::end, Connection::abandon] {
        let mut desk = Desk::new();
        desk.receive("SET lock gone\r\n");
        hang_up(&mut desk.connection, &mut desk.turn);
        assert!(
            matches!(desk.finish(), [WorkerRequest::Write(_), WorkerRequest::HungUp { .. }]),
            "{:?}",
            desk.asks
        );
    }
}

#[test]
fn a_waiter_is_cancelled_as_soon_as_it_hangs_up() {
    for hang_up in [Connection::note_hang_up, Connection::end] {
        for (lines, is_parked, is_cancelled) in [
            ("BLPOP q 0", true, true),
            ("BLPOP q 0", false, true),
            ("LOCK.ACQUIRE l me PX 100 BLOCK 0\r\nBLPOP q 0", false, true),
            ("SET k v\r\nBLPOP q 0", false, false),
        ] {
            let mut desk = Desk::with_lease_until(u64::MAX);
            desk.ask(lines);
            if is_parked {
                desk.execute();
            }
            hang_up(&mut desk.connection, &mut desk.turn);
            let last = desk.finish().last();
            assert_eq!(matches!(last, Some(WorkerRequest::Cancel(_))), is_cancelled, "{lines}");
        }
    }
}

#[test]
fn a_pause_of_writes_holds_no_transaction_that_only_reads() {
    for (command, passes) in [("GET k", true), ("SET k x", false)] {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.receive("CLIENT PAUSE 1000 WRITE\r\n");
        desk.turn.begin();
        desk.receive(format!("MULTI\r\n{command}\r\nEXEC\r\n"));
        assert_eq!(desk.replies().contains("*1\r\n"), passes, "{command}");
        assert!(desk.finish().is_empty(), "{command}");
    }
}

#[test]
fn writes_that_return_long_values_share_a_slot() {
    let mut desk = Desk::new();
    desk.receive(format!("SET k {}\r\nGETEX k\r\nSET k x GET\r\n", "x".repeat(20 * KIB)));
    assert!(matches!(desk.finish(), [WorkerRequest::Write(chunk)] if chunk.calls.len() == 3));
}

#[test]
fn whoever_is_beyond_the_limit_makes_room_for_the_next() {
    let mut desk = Desk::new();
    desk.connection.restrict();
    assert_eq!(desk.connection.excess(&desk.turn), None);
    desk.clock.set(SPARE_MAX.nanos() + 1);
    desk.receive("WARLOCK STATUS\r\n");
    desk.replies();
    desk.turn.begin();
    assert!(desk.connection.excess(&desk.turn).is_some());
}

#[test]
fn info_shows_what_the_host_knows_of_the_process() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.receive("INFO server cpu\r\n");
    let info = desk.replies();
    for line in ["process_id:7", "tcp_port:6379", "used_cpu_user:2.500000"] {
        assert!(info.lines().any(|seen| seen == line), "{line} is not in:\n{info}");
    }
}

#[test]
fn a_long_turn_sends_chunks_of_limited_length() {
    let mut turn = Desk::new().turn;
    let mut input = Vec::new();
    let value = "x".repeat(100 * KIB);
    warlock_resp::encode_request(
        ["SET", "k", &value].iter().map(|word| word.as_bytes()),
        &mut input,
    );
    let mut spans = RequestSpans::default();
    let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
    assert!(matches!(parser.parse(&input, &mut spans), Ok(Progress::Complete { .. })));
    for number in 0..25 {
        let caller = Caller { connection: ConnectionId(number), protocol: Protocol::Resp2 };
        turn.batcher.submit(
            caller,
            Head::command(0),
            spans.request(&input).args(),
            false,
            turn.now,
        );
    }
    turn.finish(|_, _| false);
    let mut calls = 0;
    for ask in turn.take_asks() {
        let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
        assert!(chunk.entries.len() < CHUNK_LENGTH + input.len() + 16);
        for call in chunk.calls {
            assert_eq!(call.connection, ConnectionId(calls), "the order is kept");
            calls += 1;
        }
    }
    assert_eq!(calls, 25);
}

#[test]
fn commands_wait_for_the_answers_to_those_before() {
    let mut desk = Desk::new();
    desk.receive("SET k 1\r\n");
    assert!(matches!(desk.finish(), [WorkerRequest::Write(_)]), "nothing to wait for");
    desk.receive("SET k 2\r\n");
    assert!(desk.finish().is_empty(), "they would pay for a slot of their own");
    desk.receive("SET k 3\r\n");
    desk.turn.batcher.answered(1, desk.turn.now);
    let [WorkerRequest::Write(chunk)] = desk.finish() else { panic!("{:?}", desk.asks) };
    assert_eq!(chunk.calls.len(), 2, "those that waited leave with those that came");
}

#[test]
fn commands_wait_for_a_bounded_time_only() {
    let mut desk = Desk::new();
    desk.receive("SET k 1\r\n");
    desk.finish();
    desk.receive("SET k 2\r\n");
    let until = desk.turn.held_until().expect("the first one has no answer");
    assert_eq!(until, Instant::from_nanos(0).after(CHUNK_HELD_MAX));
    desk.clock.set(until.nanos() - 1);
    desk.turn.begin();
    assert!(desk.finish().is_empty());
    desk.clock.set(until.nanos());
    desk.turn.begin();
    assert!(matches!(desk.finish(), [WorkerRequest::Write(_)]), "a slow disk is not waited for");
    assert_eq!(desk.turn.held_until(), None, "nothing is left to wait");
}

#[test]
fn commands_that_fill_a_slot_wait_for_nobody() {
    for (length, waits) in [(CHUNK_HELD_LENGTH / 2, true), (CHUNK_HELD_LENGTH, false)] {
        let mut desk = Desk::new();
        desk.receive("SET k 1\r\n");
        desk.finish();
        desk.receive(format!("SET k {}\r\n", "x".repeat(length)));
        assert_eq!(desk.finish().is_empty(), waits, "{length} bytes");
    }
}

#[test]
fn who_reads_no_replies_is_read_no_further() {
    let soft = 16 * KIB;
    let mut desk = Desk::with_limits(Limits { output_soft: soft, ..Limits::DEFAULT });
    let line = format!("ECHO {}\r\n", "x".repeat(KIB));
    let reply = format!("$1024\r\n{}\r\n", "x".repeat(KIB));
    desk.receive(line.repeat(100));
    assert!(!desk.connection.wants_input(&desk.turn));
    let mut replies = String::new();
    while desk.connection.unsent() > 0 {
        assert!(desk.connection.unsent() < soft + reply.len());
        replies += &desk.replies();
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
    }
    assert!(replies == reply.repeat(100), "nothing is lost");
    assert!(desk.connection.wants_input(&desk.turn));
}

#[test]
fn a_pipeline_of_long_replies_waits_for_a_client_that_reads() {
    let limits = Limits { output_soft: 100 * KIB, output_hard: 200 * KIB, ..Limits::DEFAULT };
    let mut desk = Desk::with_limits(limits);
    let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$60000\r\n{}\r\n", "x".repeat(60_000));
    let mut parser = RequestParser::new(RequestLimits::CEILING);
    assert!(parser.parse(set.as_bytes(), &mut desk.spans).is_ok());
    desk.applier.begin_batch(2, 0, 1);
    let mut out = Vec::new();
    let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
    desk.applier.apply(Head::command(0), &desk.spans.request(set.as_bytes()), &mut reply);
    desk.applier.end_batch();
    // No lease: all of them wait for one answer.
    desk.receive("GET k\r\n".repeat(30));
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    desk.answer(Answer::Indexed { ticket: 1, allowed: true });
    let mut replies = 0;
    while replies < 30 {
        assert!(desk.connection.excess(&desk.turn).is_none(), "after {replies}");
        assert!(!desk.connection.may_resume(&desk.turn), "after {replies}");
        let got = desk.replies().matches("$60000").count();
        assert!(got > 0, "after {replies}");
        replies += got;
        if desk.connection.may_resume(&desk.turn) {
            desk.connection.resume(&mut desk.spans, &mut desk.turn);
        }
    }
}

#[test]
fn crowded_output_lowers_the_soft_limit() {
    let limits = Limits::DEFAULT;
    assert_eq!(limits.output_soft(true, false), limits.output_soft);
    assert_eq!(limits.output_soft(true, true), limits.output_crowded);
    let unauthenticated = limits.output_soft(false, false);
    let request = limits.request(false).request_length;
    assert!(unauthenticated + request <= warlock_resp::limits::UNAUTHENTICATED_MEMORY);
}

#[test]
fn a_follower_passes_for_a_master_where_that_is_wanted() {
    let mut desk = Desk::new();
    desk.receive("ROLE\r\n");
    assert!(desk.replies().starts_with("*5\r\n$5\r\nslave\r\n"));
    Arc::get_mut(&mut desk.turn.front).unwrap().identity.pose = Pose::Master;
    desk.receive("ROLE\r\n");
    assert_eq!(desk.replies(), "*3\r\n$6\r\nmaster\r\n:1\r\n*0\r\n");
    desk.receive("INFO replication\r\n");
    assert!(desk.replies().contains("role:master\r\nconnected_slaves:0\r\n"));
    desk.receive("HELLO\r\n");
    assert!(desk.replies().contains("role\r\n$6\r\nmaster\r\n"));
}

#[test]
fn an_exec_that_is_refused_ends_its_transaction() {
    let mut desk = Desk::new();
    desk.receive("MULTI\r\nINCR k\r\nEXEC now\r\nPING\r\n");
    let reason = "wrong number of arguments for 'exec' command";
    let refusal = format!("-EXECABORT Transaction discarded because of: {reason}");
    assert_eq!(desk.replies(), format!("+OK\r\n+QUEUED\r\n{refusal}\r\n+PONG\r\n"));
    assert!(desk.finish().is_empty());
}

#[test]
fn a_transaction_is_one_entry_of_the_log() {
    let mut desk = Desk::new();
    desk.receive("MULTI\r\nINCR k\r\nSELECT 3\r\nSET k x\r\nGET k\r\n");
    assert_eq!(desk.replies(), "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    assert!(desk.finish().is_empty(), "nothing is executed before EXEC");
    // What comes behind it runs in the database that the transaction selects.
    desk.receive("EXEC\r\nAPPEND k y\r\n");
    desk.execute();
    assert_eq!(desk.replies(), "*4\r\n:1\r\n+OK\r\n+OK\r\n$1\r\nx\r\n");
    desk.execute();
    assert_eq!(desk.replies(), ":2\r\n");
    desk.receive("MULTI\r\nEXEC\r\nEXEC\r\nMULTI\r\nINCR k\r\nDISCARD\r\nDISCARD\r\n");
    let (empty, discarded) = ("+OK\r\n*0\r\n", "+OK\r\n+QUEUED\r\n+OK\r\n");
    let without = |name: &str| format!("-ERR {name} without MULTI\r\n");
    let replies = [empty, &without("EXEC"), discarded, &without("DISCARD")].concat();
    assert_eq!(desk.replies(), replies);
    assert!(desk.finish().is_empty());
}

#[test]
fn a_transaction_may_be_longer_than_a_pipeline() {
    let mut desk = Desk::new();
    desk.receive("MULTI\r\n");
    let value = "x".repeat(10_000);
    for number in 0..200 {
        desk.receive(format!("SET k{number} {value}\r\n"));
        assert!(desk.replies().ends_with("+QUEUED\r\n"), "{number}");
    }
    desk.receive("EXEC\r\n");
    desk.execute();
    assert!(desk.replies().starts_with("*200\r\n+OK\r\n"));
}

#[test]
fn a_transaction_with_a_refused_command_is_not_executed() {
    let limits = Limits {
        request: RequestLimits { request_length: 100, ..Limits::DEFAULT.request },
        ..Limits::DEFAULT
    };
    let long = format!("SET k {}", "x".repeat(60));
    let refused = ["INCR", "NOSUCH k", "SAVE", "CLIENT REPLY OFF", &long];
    for line in refused {
        let mut desk = Desk::with_limits(limits);
        desk.receive(format!("MULTI\r\n{long}\r\n{line}\r\nINCR k\r\nEXEC\r\nINCR other\r\n"));
        let replies = desk.replies();
        let lines: Vec<&str> = replies.lines().collect();
        assert!(matches!(lines[..3], ["+OK", "+QUEUED", error] if error.starts_with("-ERR ")));
        assert!(lines[4].starts_with("-EXECABORT ") && lines.len() == 5, "{line}: {replies}");
        desk.execute();
        assert_eq!(desk.replies(), ":1\r\n", "{line}");
    }
}

#[test]
fn what_is_watched_is_forgotten_when_redis_forgets_it() {
    for (between, is_executed) in [
        ("SET other x\r\n", true),
        ("SET k x\r\n", false),
        ("SET k x\r\nUNWATCH\r\n", true),
        ("SET k x\r\nMULTI\r\nDISCARD\r\n", true),
        ("SET k x\r\nMULTI\r\nEXEC\r\n", true),
        ("SET k x\r\nRESET\r\n", true),
    ] {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.receive(format!("WATCH k\r\n{between}MULTI\r\nINCR n\r\nEXEC\r\n"));
        while !desk.finish().is_empty() {
            desk.execute_asked();
        }
        let last = if is_executed { "*1\r\n:1\r\n" } else { "*-1\r\n" };
        let replies = desk.replies();
        assert!(replies.ends_with(last), "{between:?}: {replies}");
    }
}

#[test]
fn who_waits_too_long_for_the_log_hears_that_the_fate_is_open() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.receive("SET k 1\r\nSET k 2\r\n");
    desk.finish();
    let most = desk.turn.front.limits.answer.plus(LATE_ANSWER);
    for tenth in 1..=10 {
        desk.clock.set(most.per_mille(100 * tenth).nanos());
        desk.turn.begin();
        assert!(!desk.connection.give_up(&mut desk.turn));
    }
    desk.receive("GET k\r\n");
    assert_eq!(desk.replies(), "", "it waits for its turn");
    desk.clock.set(most.nanos() + 1);
    desk.turn.begin();
    assert!(desk.connection.give_up(&mut desk.turn));
    let replies = desk.replies();
    let lines: Vec<&str> = replies.lines().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(lines, ["-UNKNOWN", "-UNKNOWN", "$-1"], "{replies}");
    // The log answers after all, and then what came behind.
    desk.receive("INCR k\r\n");
    desk.execute_asked();
    assert_eq!(desk.replies(), "");
    desk.execute();
    assert_eq!(desk.replies(), ":3\r\n");
}

#[test]
fn a_watch_is_answered_by_the_log_and_is_exact() {
    let mut desk = Desk::new();
    desk.receive("WATCH k\r\nSWAPDB 1 2\r\nMULTI\r\nINCR n\r\nEXEC\r\n");
    assert_eq!(desk.replies(), "");
    desk.execute();
    desk.execute();
    assert_eq!(desk.replies(), "+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
}

#[test]
fn a_watch_that_the_log_has_not_confirmed_misses_no_change() {
    let mut desk = Desk::new();
    desk.receive("WATCH k\r\n");
    desk.finish();
    let most = desk.turn.front.limits.answer.plus(LATE_ANSWER);
    for tenth in 1..=11 {
        desk.clock.set(most.per_mille(100 * tenth).nanos());
        desk.turn.begin();
        assert_eq!(desk.connection.give_up(&mut desk.turn), tenth == 11);
    }
    assert!(desk.replies().starts_with("-UNKNOWN "));
    // Another client writes the key before the registration arrives.
    let slot = desk.turn.shared.store.next_slot();
    desk.applier.begin_batch(slot, 0, slot);
    warlock_store::conformance::with_request(&[b"SET", b"k", b"theirs"], |request| {
        let mut out = Vec::new();
        let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
        desk.applier.apply(Head::command(0), request, reply);
    });
    desk.applier.end_batch();
    desk.execute_asked();
    desk.receive("MULTI\r\nEXEC\r\n");
    desk.execute();
    assert_eq!(desk.replies(), "+OK\r\n*-1\r\n");
}

#[test]
fn below_the_floor_nothing_is_read_or_reaches_the_log() {
    for version in 1..warlock_store::FEATURE_FLOOR {
        let mut desk = Desk::at_version(Limits::DEFAULT, version);
        desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
        for line in ["GET k", "SET k v", "WATCH k", "ACL SETUSER a", "CONFIG SET maxmemory 1mb"] {
            let reply = desk.ask_until_timeout(line);
            assert!(reply.starts_with("-LOADING"), "{line} at version {version}: {reply}");
            assert!(desk.finish().is_empty(), "{line} at version {version}");
        }
        desk.receive("INFO persistence\r\n");
        assert!(desk.replies().contains("loading:1"));
    }
}

#[test]
fn reports_have_a_date_before_the_log_clock_is_heard() {
    let (mut applier, reader) = warlock_store::new(1);
    applier.begin_batch(1, 7_000_000, 1);
    applier.end_batch();
    assert_eq!(Shared::new(reader, status()).date_us(Instant::from_nanos(0)), 7_000_000);
}

#[test]
fn a_lock_request_before_the_first_batch_waits_and_carries_its_arrival() {
    let mut desk = Desk::without_batch(1, Pose::Own, Limits::DEFAULT);
    desk.receive("LOCK.ACQUIRE report a PX 600\r\n");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    desk.apply_first_batch(warlock_store::FEATURE_VERSION);
    desk.answer(Answer::Indexed { ticket: 1, allowed: true });
    let [WorkerRequest::Write(chunk)] = desk.finish() else { panic!("nothing is proposed") };
    let mut spans = RequestSpans::default();
    let (head, request) = Entries::new(&chunk.entries).next(&mut spans).unwrap().unwrap();
    assert_eq!(request.name(), b"LOCK.ACQUIRE");
    assert!(head.arrival.is_some());
}
