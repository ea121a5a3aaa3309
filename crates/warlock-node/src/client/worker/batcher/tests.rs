//! Counts the slots that the batchers of a node cause, in a model in which each thread has a
//! processor. Times are microseconds of the model.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use warlock_paxos::limits::WINDOW_MIN;
use warlock_resp::Protocol;

use super::*;
use crate::api::worker::ConnectionId;

/// What a worker takes for a request and for a reply.
const READ: u64 = 7;
const WRITE: u64 = 10;

/// What the core takes for a slot and for each of its commands.
const SLOT: u64 = 150;
const APPLY: u64 = 2;

/// The messages and syncs of a slot.
const SYNC: u64 = 350;

/// A worker whose clients each wait for one reply before they write again.
struct Worker {
    batcher: Batcher,
    /// When the next commands arrive.
    arrivals: BinaryHeap<Reverse<u64>>,
    /// Commands that the log has answered, and replies that are not written yet.
    answers: usize,
    replies: usize,
    busy_until: u64,
}

impl Worker {
    /// Like a turn, it reads the sockets that are ready before it writes replies.
    fn step(&mut self, time: u64) {
        let now = Instant::from_nanos(1000 * time);
        self.batcher.answered(self.answers, now);
        self.replies += mem::take(&mut self.answers);
        if self.arrivals.peek().is_some_and(|Reverse(at)| *at <= time) {
            self.arrivals.pop();
            let caller = Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 };
            let words: [&[u8]; 3] = [b"SET", b"key:000000000000", b"value"];
            self.batcher.submit(caller, Head::command(0), words.into_iter(), false, now);
            self.busy_until = time + READ;
        } else if self.replies > 0 {
            self.busy_until = time;
            for _ in 0..mem::take(&mut self.replies) {
                self.busy_until += WRITE;
                let delay = 60 + self.busy_until * 7919 % 83;
                self.arrivals.push(Reverse(self.busy_until + delay));
            }
        } else if self.batcher.held_until(now).is_none() {
            self.batcher.flush(now);
        }
    }
}

/// A master that puts all the chunks that wait into one slot, as soon as its window has room.
#[derive(Default)]
struct Log {
    queue: Vec<Chunk>,
    /// When each slot in flight is applied, and its chunks.
    window: VecDeque<(u64, Vec<Chunk>)>,
    slots: u64,
    writes: u64,
}

impl Log {
    fn step(&mut self, time: u64, workers: &mut [Worker]) {
        if let Some((_, chunks)) = self.window.pop_front_if(|(applied, _)| *applied <= time) {
            chunks.iter().for_each(|chunk| workers[chunk.worker].answers += chunk.calls.len());
        }
        if !self.queue.is_empty() && (self.window.len() as u64) < WINDOW_MIN {
            let writes: u64 = self.queue.iter().map(|chunk| chunk.calls.len() as u64).sum();
            let before = self.window.back().map_or(0, |(applied, _)| *applied);
            let applied = before.max(time + SYNC) + SLOT + APPLY * writes;
            self.window.push_back((applied, mem::take(&mut self.queue)));
            (self.slots, self.writes) = (self.slots + 1, self.writes + writes);
        }
    }

    const fn slots_per_1000_writes(&self) -> u64 {
        1000 * self.slots / self.writes
    }
}

/// The log after 100 ms of writes.
fn run(clients: u64, workers: usize) -> Log {
    let worker = |index| Worker {
        batcher: Batcher::new(index, 1, &Limits::DEFAULT),
        arrivals: (0..clients).skip(index).step_by(workers).map(|it| Reverse(4 * it)).collect(),
        answers: 0,
        replies: 0,
        busy_until: 0,
    };
    let (mut workers, mut log) = ((0..workers).map(worker).collect::<Vec<_>>(), Log::default());
    for time in 0..100_000 {
        for worker in workers.iter_mut().filter(|worker| worker.busy_until <= time) {
            worker.step(time);
            for ask in worker.batcher.take_asks() {
                let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
                log.queue.push(chunk);
            }
        }
        log.step(time, &mut workers);
    }
    log
}

#[test]
fn slots_stay_full_with_many_workers() {
    let slots = [1, 4, 12, 16].map(|workers| run(500, workers).slots_per_1000_writes());
    assert!(slots.iter().all(|slots| *slots <= 12), "{slots:?}");
}

#[test]
fn a_single_client_never_waits() {
    let log = run(1, 1);
    assert_eq!(log.slots, log.writes);
    let slowest_round = READ + SYNC + SLOT + APPLY + WRITE + 60 + 83;
    assert!(log.writes >= 100_000 / slowest_round, "{} writes", log.writes);
}

#[test]
fn a_request_that_only_queues_waits_a_moment_for_the_release() {
    let (mut batcher, now) = (Batcher::new(0, 1, &Limits::DEFAULT), Instant::from_nanos(1 << 40));
    let caller = Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 };
    let submit = |batcher: &mut Batcher, name: &[u8]| {
        batcher.submit(caller, Head::command(0), [name].into_iter(), false, now);
        batcher.held_until(now)
    };
    batcher.note_queueing(now);
    assert_eq!(submit(&mut batcher, b"LOCK.ACQUIRE"), Some(now.after(QUEUEING_HELD_MAX)));
    assert_eq!(batcher.held_until(now.after(QUEUEING_HELD_MAX)), None);
    assert_eq!(submit(&mut batcher, b"LOCK.RELEASE"), None);
}

#[test]
fn a_request_that_only_queues_leaves_at_once_if_its_client_waits_behind_it() {
    let (mut batcher, now) = (Batcher::new(0, 1, &Limits::DEFAULT), Instant::from_nanos(1 << 40));
    let caller = Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 };
    batcher.note_queueing(now);
    batcher.submit(caller, Head::command(0), [&b"LOCK.ACQUIRE"[..]].into_iter(), false, now);
    batcher.hurry(ConnectionId(2));
    assert!(batcher.held_until(now).is_some());
    batcher.hurry(caller.connection);
    assert_eq!(batcher.held_until(now), None);
}

#[test]
fn a_worker_polls_for_the_index_of_a_lone_reader_and_then_for_its_next_command() {
    let (mut batcher, now) = (Batcher::new(0, 1, &Limits::DEFAULT), Instant::from_nanos(0));
    batcher.note_index_asked(true, now);
    assert!(matches!(batcher.awaited(), Some((Awaited::Index, _))));
    batcher.note_indexed(now);
    assert!(matches!(batcher.awaited(), Some((Awaited::Command, _))));
    batcher.note_index_asked(false, now);
    batcher.note_indexed(now);
    assert!(batcher.awaited().is_none());
}
