//! A pipeline has the replies that its commands would have one by one.

use std::collections::VecDeque;

use warlock_support::seeds::{seeds, size};

use super::transactions::{apply, master};
use super::*;
use crate::api::worker::Chunk;

/// `K` stands for one of a few keys, and `N` for a small number.
const LINES: &str = "SET K N; GET K; INCR K; DEL K; EXISTS K K; GETDEL K; INCRBYFLOAT K 0.5; \
    RENAME K K; LPUSH K N N; LTRIM K 0 N; LREM K 0 N; LPOP K N; LRANGE K 0 -1; BLPOP full 0; \
    ZADD K N N; ZREMRANGEBYSCORE K 0 N; ZUNIONSTORE K 2 K K; ZCARD K; SETBIT K 1000001 1; \
    SET K LONG; STRLEN K; DBSIZE; FLUSHDB; SELECT 1; SELECT 0; SELECT 99; PING; ECHO N; MULTI; \
    MULTI; MULTI; EXEC; EXEC; EXEC; EXEC; DISCARD; WATCH K; UNWATCH; CLIENT REPLY SKIP; \
    CLIENT REPLY OFF; CLIENT REPLY ON; CLIENT REPLY ON; CLIENT SETNAME nN; CLIENT GETNAME; \
    HELLO 9; PUBLISH news N; EVAL \"return redis.call('incr',KEYS[1])\" 1 K; \
    EVAL_RO \"return redis.call('type',KEYS[1])\" 1 K; NOSUCH K; GET; RESET";

const LIMITS: Limits = Limits { long_command: 400, pipeline_depth: 40, ..Limits::DEFAULT };

struct Dice(u64);

/// A connection, and the rest of a node that answers it at random times.
struct Scene {
    desk: Desk,
    /// Chunks without and with parts. Each of the two ways keeps only its own order.
    chunks: [VecDeque<Chunk>; 2],
    tickets: VecDeque<u64>,
    replies: String,
}

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }

    fn line(&mut self) -> String {
        let lines = Vec::from_iter(LINES.split("; "));
        let line = lines[self.below(lines.len())];
        let words = line.split(' ').map(|word| match word {
            "K" => format!("k{}", self.below(3)),
            "N" | "nN" => word.replace('N', &self.below(5).to_string()),
            "LONG" => "x".repeat(500),
            word => word.to_owned(),
        });
        let words = Vec::from_iter(words).join(" ");
        // It must find an element, or it would wait for ever.
        let before = if words.starts_with("BLPOP") { "RPUSH full 1\r\n" } else { "" };
        format!("{before}{words}\r\n")
    }
}

impl Scene {
    fn new() -> Self {
        let mut desk = master();
        Arc::get_mut(&mut desk.turn.front).unwrap().limits = LIMITS;
        let (chunks, tickets, replies) = Default::default();
        Self { desk, chunks, tickets, replies }
    }

    /// Ends a turn and begins the next. Returns whether the connection waits for anything.
    fn turn(&mut self) -> bool {
        let desk = &mut self.desk;
        desk.connection.advance(&mut desk.turn);
        desk.turn.batcher.flush(desk.turn.now);
        desk.finish();
        for ask in mem::take(&mut desk.asks) {
            if let WorkerRequest::Write(chunk) = ask {
                self.chunks[usize::from(chunk.has_parts)].push_back(chunk);
            } else if let WorkerRequest::Index { ticket, .. } = ask {
                self.tickets.push_back(ticket);
            }
        }
        self.replies += &desk.replies();
        desk.turn.begin();
        let is_stalled = desk.connection.may_resume(&desk.turn);
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
        is_stalled || !desk.connection.pipeline.is_quiet()
    }

    fn answer_one(&mut self, dice: &mut Dice) {
        match dice.below(3) {
            way @ (0 | 1) => {
                if let Some(Chunk { entries, calls, .. }) = self.chunks[way].pop_front() {
                    apply(&mut self.desk, &entries, &calls);
                }
            }
            _ => {
                if let Some(ticket) = self.tickets.pop_front() {
                    self.desk.answer(Answer::Indexed { ticket, allowed: true });
                }
            }
        }
    }

    fn settle(&mut self, dice: &mut Dice) {
        for _ in 0..10_000 {
            if !self.turn() {
                return;
            }
            self.answer_one(dice);
        }
        panic!("the connection hangs after {}", self.replies);
    }
}

#[test]
fn a_random_pipeline_has_the_replies_of_its_commands_one_by_one() {
    for seed in seeds(0..size(40, 400)) {
        let dice = &mut Dice(seed);
        let lines = Vec::from_iter((0..80).map(|_| dice.line()));
        let mut alone = Scene::new();
        for line in &lines {
            alone.desk.receive(line);
            alone.settle(dice);
        }

        let (mut pipelined, input) = (Scene::new(), lines.concat());
        let mut rest = input.as_bytes();
        while !rest.is_empty() {
            match dice.below(8) {
                // The node stops being the master, or is it again.
                0 => {
                    let end = (dice.below(2) == 0).then_some(Instant::from_nanos(u64::MAX));
                    pipelined.desk.turn.shared.lease.publish(end);
                }
                1 | 2 => pipelined.answer_one(dice),
                _ if pipelined.desk.connection.wants_input(&pipelined.desk.turn) => {
                    let length = 1 + dice.below(rest.len().min(200));
                    pipelined.desk.receive(rest.split_off(..length).unwrap());
                }
                _ => {}
            }
            pipelined.turn();
        }
        pipelined.settle(dice);
        let [seen, expected] = [pipelined, alone].map(|it| it.replies.replace('\0', ""));
        assert_eq!(seen, expected, "seed {seed}: {input:?}");
    }
}

#[test]
fn queued_replies_keep_their_places_between_writes_of_unknown_outcome() {
    let mut desk = master();
    desk.receive("SET k 1\r\nPING\r\nMULTI\r\nINCR k\r\nEXEC\r\nECHO last\r\n");
    desk.finish();
    assert_eq!(desk.replies(), "");
    let most = desk.turn.front.limits.answer.plus(LATE_ANSWER);
    for tenth in 1..=11 {
        desk.clock.set(most.per_mille(100 * tenth).nanos());
        desk.turn.begin();
        desk.connection.give_up(&mut desk.turn);
    }
    let replies = desk.replies();
    let lines = Vec::from_iter(replies.lines().filter_map(|line| line.split(' ').next()));
    assert_eq!(lines, ["-UNKNOWN", "+PONG", "+OK", "+QUEUED", "-UNKNOWN", "$4", "last"]);
    desk.execute_asked();
    assert_eq!(desk.replies(), "");
}

#[test]
fn queued_replies_have_a_limit_and_count_as_memory() {
    let mut desk = master();
    desk.receive("SET k 1\r\n");
    let (echo, mut sent) = (format!("ECHO {}\r\n", "x".repeat(10 * KIB)), 0);
    while desk.connection.wants_input(&desk.turn) {
        desk.receive(&echo);
        sent += 1;
    }
    assert!((sent * 10 * KIB..1024 * KIB).contains(&desk.connection.memory()), "{sent}");
    desk.execute();
    assert_eq!(desk.replies().matches("$10240").count(), sent);
}
