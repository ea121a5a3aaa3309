//! `redis-cli` clients that push numbered jobs, and others that block for them on every node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

use warlock_tests::{Cluster, eventually};

use super::{PACE, redis_cli};

/// The keys of the two queues, and how their workers wait.
const QUEUES: [(&str, &str); 2] =
    [("popped", "BLPOP popped 1"), ("moved", "BLMOVE moved done LEFT RIGHT 1")];
const POPPED: usize = 0;
const MOVED: usize = 1;
/// The running clients.
pub(super) struct Workers {
    shared: Arc<Shared>,
    producer: JoinHandle<()>,
    /// For each queue, the worker of each node. It returns its jobs.
    threads: [Vec<JoinHandle<Vec<u64>>>; 2],
}

#[derive(Default)]
struct Shared {
    /// The address of each node, and the number of jobs that it has delivered from each queue.
    nodes: Vec<(SocketAddr, [AtomicU64; 2])>,
    /// The last job of each queue.
    pushed: [AtomicU64; 2],
    are_pops_paused: AtomicBool,
    is_producer_stopping: AtomicBool,
    is_stopping: AtomicBool,
}

impl Workers {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let nodes = cluster.nodes.iter().map(|node| (node.client, [0, 0].map(AtomicU64::new)));
        let shared = Arc::new(Shared { nodes: nodes.collect(), ..Shared::default() });
        let start = |queue, node| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || shared.work(queue, node))
        };
        let threads = [POPPED, MOVED]
            .map(|queue| (0..cluster.nodes.len()).map(|node| start(queue, node)).collect());
        let producing = Arc::clone(&shared);
        Self { shared, producer: thread::spawn(move || producing.produce()), threads }
    }

    /// Waits for a further job from each queue through each of these nodes.
    #[track_caller]
    pub(super) fn await_jobs(&self, nodes: &[u16]) {
        let counters = nodes.iter().flat_map(|id| &self.shared.nodes[usize::from(*id) - 1].1);
        self.await_growth(&Vec::from_iter(counters));
    }

    /// Runs `stop_node` while the workers in `BLPOP` wait on an empty queue: as in Redis, a popped
    /// job is lost if its connection ends just then. The jobs for `BLMOVE` keep coming.
    pub(super) fn between_pops<T>(&self, stop_node: impl FnOnce() -> T) -> T {
        self.shared.are_pops_paused.store(true, SeqCst);
        // The producer takes the queues in turn, so it has then seen the pause.
        self.await_growth(&[&self.shared.pushed[MOVED]]);
        self.shared.await_pops();
        let result = stop_node();
        self.shared.are_pops_paused.store(false, SeqCst);
        result
    }

    /// Stops the clients, and checks that every job was taken once, and in order.
    pub(super) fn finish(self) {
        let Self { shared, producer, threads } = self;
        shared.is_producer_stopping.store(true, SeqCst);
        producer.join().expect("the producer has not failed");
        shared.await_pops();
        eventually("the queues are empty", || match shared.call(0, "EXISTS popped moved") {
            count if count == "0" => Ok(()),
            count => Err(count),
        });
        shared.is_stopping.store(true, SeqCst);
        let [popped, moved] = threads.map(|workers| {
            let jobs = workers.into_iter().flat_map(|it| it.join().expect("no worker has failed"));
            let mut jobs: Vec<u64> = jobs.collect();
            jobs.sort_unstable();
            jobs
        });
        let pushed = |queue: usize| Vec::from_iter(1..=shared.pushed[queue].load(SeqCst));
        assert_eq!(popped, pushed(POPPED));
        assert!(moved.is_sorted_by(|a, b| a < b), "a job was delivered twice: {moved:?}");
        let done = shared.call(0, "LRANGE done 0 -1");
        assert_eq!(Vec::from_iter(done.lines().map(number)), pushed(MOVED));
    }

    #[track_caller]
    fn await_growth(&self, counters: &[&AtomicU64]) {
        let read = || Vec::from_iter(counters.iter().map(|counter| counter.load(SeqCst)));
        let before = read();
        eventually("jobs keep coming", || {
            let mut threads = self.threads.iter().flatten();
            let has_failed = self.producer.is_finished() || threads.any(JoinHandle::is_finished);
            assert!(!has_failed, "a client has failed");
            match read() {
                now if now.iter().zip(&before).all(|(now, before)| now > before) => Ok(()),
                now => Err(format!("{now:?} after {before:?}")),
            }
        });
    }
}

impl Shared {
    fn produce(&self) {
        let session = self.call(0, "SESSION.OPEN 3600000");
        let turns = [POPPED, MOVED].into_iter().cycle();
        let turns = turns.filter(|queue| *queue == MOVED || !self.are_pops_paused.load(SeqCst));
        let turns = turns.take_while(|_| !self.is_producer_stopping.load(SeqCst));
        for (serial, queue) in (1..).zip(turns) {
            let (key, job) = (QUEUES[queue].0, self.pushed[queue].fetch_add(1, SeqCst) + 1);
            let push = format!("SESSION.ONCE {session} {serial} RPUSH {key} {job}");
            assert!(number(&self.call(serial, &push)) > 0);
            thread::park_timeout(PACE);
        }
    }

    fn work(&self, queue: usize, node: usize) -> Vec<u64> {
        let ((address, delivered), (_, wait)) = (&self.nodes[node], QUEUES[queue]);
        let mut jobs = Vec::new();
        while !self.is_stopping.load(SeqCst) {
            let reply = eventually(wait, || redis_cli::run(*address, &[], wait));
            if let Some(job) = reply.lines().next_back().map(number) {
                assert!(jobs.last() < Some(&job), "{wait}: job {job} after {jobs:?}");
                jobs.push(job);
                delivered[queue].fetch_add(1, SeqCst);
            }
        }
        jobs
    }

    #[track_caller]
    fn await_pops(&self) {
        eventually("every job for BLPOP has reached a worker", || {
            let delivered: u64 = self.nodes.iter().map(|it| it.1[POPPED].load(SeqCst)).sum();
            let pushed = self.pushed[POPPED].load(SeqCst);
            if delivered == pushed { Ok(()) } else { Err(format!("{delivered} of {pushed}")) }
        });
    }

    /// Sends a command to the nodes in turn until its outcome is known.
    fn call(&self, mut turn: usize, line: &str) -> String {
        eventually(line, || {
            turn += 1;
            redis_cli::run(self.nodes[turn % self.nodes.len()].0, &[], line)
        })
    }
}

fn number(reply: &str) -> u64 {
    reply.parse().unwrap_or_else(|_| panic!("not a number: {reply}"))
}
