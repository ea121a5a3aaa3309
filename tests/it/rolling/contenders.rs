//! `redis-cli` clients that contend for one lock, with time limits, through all nodes in turn.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

use warlock_tests::{Cluster, eventually};

use super::{PACE, redis_cli};

/// The `BLOCK` of each client, in milliseconds. The short ones often run out near their turn.
const TIME_LIMITS_MS: [u32; 3] = [10, 200, 2000];
/// The lock never expires during a test, so two holders at once are always an error.
const TTL_MS: u32 = 3_600_000;
/// Grants that each running node must deliver in each phase.
const GRANTS_PER_PHASE: u64 = 2;

/// The running clients.
pub(super) struct Contenders {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// What the clients know of each other without asking the cluster.
#[derive(Default)]
struct Shared {
    /// The address of each node, and the number of grants that it has delivered.
    nodes: Vec<(SocketAddr, AtomicU64)>,
    flags: Vec<String>,
    is_held: AtomicBool,
    last_token: AtomicU64,
    timeouts: AtomicU64,
    is_stopping: AtomicBool,
}

struct Contender {
    shared: Arc<Shared>,
    /// The index of the node that got the last command.
    node: usize,
    time_limit_ms: u32,
}

impl Contenders {
    /// Starts the clients, which pass `flags` to `redis-cli`.
    pub(super) fn start(cluster: &Cluster, flags: &[&str]) -> Self {
        let shared = Arc::new(Shared {
            nodes: cluster.nodes.iter().map(|node| (node.client, AtomicU64::new(0))).collect(),
            flags: flags.iter().map(ToString::to_string).collect(),
            ..Shared::default()
        });
        let start = |time_limit_ms| {
            let contender = Contender { shared: Arc::clone(&shared), node: 0, time_limit_ms };
            thread::spawn(|| contender.run())
        };
        let threads = TIME_LIMITS_MS.map(start).into();
        Self { shared, threads }
    }

    /// Waits for further grants through each of these nodes.
    #[track_caller]
    pub(super) fn await_grants(&self, nodes: &[u16]) {
        let grants = |id: u16| self.shared.nodes[usize::from(id) - 1].1.load(SeqCst);
        let before: Vec<u64> = nodes.iter().copied().map(grants).collect();
        for (&id, before) in nodes.iter().zip(before) {
            eventually("the lock is granted through each node", || {
                assert!(!self.threads.iter().any(JoinHandle::is_finished), "a client has failed");
                match grants(id) - before {
                    GRANTS_PER_PHASE.. => Ok(()),
                    count => Err(format!("{count} grants through n{id}")),
                }
            });
        }
    }

    /// Stops the clients, and checks that they have left neither a holder nor a waiter.
    pub(super) fn finish(mut self) {
        eventually("a time limit has run out", || match self.shared.timeouts.load(SeqCst) {
            0 => Err("none".to_owned()),
            _ => Ok(()),
        });
        self.shared.is_stopping.store(true, SeqCst);
        self.threads.drain(..).for_each(|thread| thread.join().expect("no client has failed"));
        assert_eq!(self.shared.redis_cli(0, "LOCK.LIST contended").as_deref(), Ok(""));
    }
}

impl Drop for Contenders {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, SeqCst);
    }
}

impl Shared {
    fn redis_cli(&self, node: usize, line: &str) -> Result<String, String> {
        redis_cli::run(self.nodes[node].0, &self.flags, line)
    }
}

impl Contender {
    fn run(mut self) {
        let limit = self.time_limit_ms;
        let mut attempt = 0;
        while !self.shared.is_stopping.load(SeqCst) {
            thread::park_timeout(PACE);
            attempt += 1;
            self.node = attempt;
            let owner = format!("{limit}-{attempt}");
            let acquire = format!("LOCK.ACQUIRE contended {owner} PX {TTL_MS} BLOCK {limit}");
            let reply = self.call(&acquire);
            if reply.is_empty() {
                self.shared.timeouts.fetch_add(1, SeqCst);
            } else {
                self.hold(reply.parse().unwrap_or_else(|_| panic!("{acquire}: {reply}")));
            }
        }
    }

    fn hold(&mut self, token: u64) {
        assert!(!self.shared.is_held.swap(true, SeqCst), "token {token} has a second holder");
        let previous = self.shared.last_token.swap(token, SeqCst);
        assert!(token > previous, "token {token} after {previous}");
        self.shared.nodes[self.node].1.fetch_add(1, SeqCst);
        assert_eq!(self.call(&format!("LOCK.GUARD contended {token} SET holder {token}")), "OK");
        assert_eq!(self.call("GET holder"), token.to_string(), "a stale read on another node");
        self.shared.is_held.store(false, SeqCst);
        // A release that is repeated after a lost reply is fenced.
        let reply = self.call(&format!("LOCK.RELEASE contended {token}"));
        assert!(reply == "OK" || reply.starts_with("FENCED"), "{reply}");
    }

    /// Sends a command to the next node, and repeats it on the others until its outcome is known.
    fn call(&mut self, line: &str) -> String {
        eventually(line, || {
            self.node = (self.node + 1) % self.shared.nodes.len();
            self.shared.redis_cli(self.node, line)
        })
    }
}
