//! Takes every kind of state through every step in the life of a node, on each back end.
//!
//! Before each step the generator changes the state, and a client dumps it. After the step every
//! node must give the same dump, all digests must agree, and a backup must contain every kind of
//! state that the store lists.
//!
//! `WARLOCK_SEED` sets the first seed, and `WARLOCK_LIFECYCLE_RUNS` how many seeds are run.

mod archive;
mod bystanders;
mod connection;
mod dump;
mod etcd;
mod generator;
mod reset;
mod samples;
mod steps;
mod token;
mod tools;
mod transient;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use warlock_store::conformance::{Draw, state_kinds, state_kinds_in};
use warlock_store::limits::{ENDING_KEPT_MS, SHARDS};
use warlock_support::needs;
use warlock_support::seeds::{number, seeds};
use warlock_tests::eventually;
use warlock_wal::{FsFile, SnapshotReader};

use self::bystanders::{BUSY_DB, Listeners, await_expiry, while_writing, write_expiring};
use self::connection::Connection;
use self::dump::Dump;
use self::etcd::EtcdDump;
use self::generator::Generator;
use self::steps::{Deployment, HOME, Step};
use self::token::Token;

#[test]
fn all_state_survives_every_step_on_memory() {
    run_seeds("memory");
}

#[test]
fn all_state_survives_every_step_on_ordered() {
    run_seeds("ordered");
}

#[test]
fn all_state_survives_every_step_on_disk() {
    run_seeds("disk");
}

#[test]
fn all_state_survives_every_step_on_redis() {
    needs!("redis-server");
    run_seeds("redis");
}

fn run_seeds(backend: &'static str) {
    for seed in seeds(1..1 + number("WARLOCK_LIFECYCLE_RUNS", 1)) {
        println!("back end {backend}, WARLOCK_SEED={seed}");
        Lifecycle::start(backend, seed).run();
    }
}

/// One cluster on its way through all steps.
struct Lifecycle {
    deployment: Deployment,
    generator: Generator,
    draw: Draw,
    has_side: bool,
    started: Instant,
    /// Kinds of state that no backup has had after a step.
    unseen: BTreeSet<String>,
    /// Whether all blocked and subscribed clients have come through one step.
    has_woken_all: bool,
}

impl Lifecycle {
    fn start(backend: &'static str, seed: u64) -> Self {
        let (deployment, has_side) = (Deployment::start(backend, seed), backend == "redis");
        let generator = Generator::new(seed, deployment.cluster.node(HOME).client);
        let mut unseen = state_kinds(has_side);
        unseen.retain(|kind| !transient::KINDS.contains(&&**kind));
        let (draw, started) = (Draw(!seed), Instant::now());
        Self { deployment, generator, draw, has_side, started, unseen, has_woken_all: false }
    }

    fn run(mut self) {
        eventually("a part of a command stays in the state", || {
            self.deployment.interrupt_long_command();
            let kinds = self.kinds();
            kinds.contains("command part").then_some(()).ok_or_else(|| format!("{kinds:?}"))
        });
        let lasting = self.lasting();
        let mut steps = Step::ALL.to_vec();
        while !steps.is_empty() {
            let step = steps.swap_remove(self.draw.below(steps.len()));
            let began = Instant::now();
            let kinds = self.take(step);
            let mut missing: Vec<_> = lasting.difference(&kinds).map(String::as_str).collect();
            missing.retain(|it| !(step.founds_cluster() && EtcdDump::HISTORY_KINDS.contains(it)));
            // These records expire during a slow step. Some step must still bring them through.
            if began.elapsed() >= Duration::from_millis(ENDING_KEPT_MS) {
                missing.retain(|it| *it != "ended lock requests");
            }
            assert!(missing.is_empty(), "absent after {step:?}: {missing:?}; see samples.rs");
            self.unseen.retain(|kind| !kinds.contains(kind));
        }
        assert!(self.unseen.is_empty(), "never seen: {:?}; see bystanders.rs", self.unseen);
        assert!(self.has_woken_all, "no step has kept all blocked and subscribed clients");
        self.generator.assert_all_commands_used();
    }

    /// The unseen kinds that every step keeps. Clients end with their node, and tokens with their
    /// cluster.
    fn lasting(&self) -> BTreeSet<String> {
        let lasts = |kind: &&String| !kind.starts_with("client: ") && *kind != Token::KIND;
        self.unseen.iter().filter(lasts).cloned().collect()
    }

    /// Writes, does the step, and checks the result. Returns the kinds of state that came through.
    fn take(&mut self, step: Step) -> BTreeSet<String> {
        println!("{:6.1?} {step:?}", self.started.elapsed());
        let home = self.deployment.cluster.node(HOME).client;
        let mut expected = self.write_round();
        let token = Token::issue(&self.deployment.cluster, self.generator.round - 1);
        let listeners = Listeners::start(home);
        write_expiring(&mut Connection::new(home), self.draw.one(&[300, 800, 1500]));
        let seed = self.draw.below(1 << 30) as u64;
        while_writing(home, seed, || self.deployment.run(step));
        let is_new_cluster = step.founds_cluster();
        if is_new_cluster {
            self.generator.placement = None;
            expected.1.follow_restore(&mut Connection::new(home));
        }
        self.verify(&expected, &format!("{step:?}"));
        for (id, _) in self.deployment.running() {
            let is_valid = token.is_valid_on(self.deployment.cluster.node(id));
            assert_eq!(is_valid, !is_new_cluster, "the token on n{id} after {step:?}");
        }
        let (kinds, other) = (self.kinds(), self.any_node());
        match step.keeps_clients() {
            true => self.has_woken_all |= listeners.wake(other) == Listeners::COUNT,
            false => listeners.expect_forgotten(other),
        }
        if matches!(step, Step::Join | Step::ChangeBackend) {
            // The node also has to apply writes as the others do.
            let expected = self.write_round();
            self.verify(&expected, &format!("writes behind {step:?}"));
            if self.deployment.undo() {
                self.verify(&expected, "the return to the first back end");
            }
        }
        kinds
    }

    /// Changes the state, and returns its dump.
    fn write_round(&mut self) -> (Dump, EtcdDump) {
        let address = self.any_node();
        self.generator.write_round(address);
        (self.dump(address), EtcdDump::read(&mut Connection::new(address)))
    }

    /// Checks that every node has the expected state, and the same of all the rest.
    fn verify(&mut self, (expected, etcd): &(Dump, EtcdDump), after: &str) {
        let nodes = self.deployment.running();
        for &(id, address) in &nodes {
            if let Err(differences) = expected.compare(&self.dump(address), self.tolerance()) {
                panic!("the state of n{id} differs after {after}:\n{differences}");
            }
            assert_eq!(EtcdDump::read(&mut Connection::new(address)), *etcd, "n{id} after {after}");
            self.generator.check_users(address);
            self.generator.check_placement(address);
            self.generator.check_quotas(address);
        }
        nodes.iter().for_each(|(_, address)| await_expiry(&mut Connection::new(*address)));
        // A write whose connection broke may still be applied.
        eventually("all nodes have the same of what was written during the step", || {
            let dump = |(_, address): &(u16, SocketAddr)| {
                Dump::of_keys(&mut Connection::new(*address), BUSY_DB..BUSY_DB + 1, self.has_side)
            };
            let first = dump(&nodes[0]);
            nodes[1..].iter().try_for_each(|node| first.compare(&dump(node), self.tolerance()))
        });
        self.deployment.cluster.await_agreement();
    }

    fn dump(&self, address: SocketAddr) -> Dump {
        let node = &mut Connection::new(address);
        Dump::of_keys(node, 0..BUSY_DB, self.has_side)
            .with_shared_state(node, &self.generator.scripts)
    }

    /// Log time stands still while the cluster is down, and a side server counts idle times from
    /// its own start. The TTLs of the generator differ by days.
    fn tolerance(&self) -> Duration {
        self.started.elapsed() + Duration::from_secs(30)
    }

    /// The kinds of state in a backup that is taken now.
    fn kinds(&self) -> BTreeSet<String> {
        kinds_in(&self.deployment.backup())
    }

    fn any_node(&mut self) -> SocketAddr {
        self.draw.one(&self.deployment.running()).1
    }
}

/// The kinds of state in a backup.
fn kinds_in(backup: &Path) -> BTreeSet<String> {
    let file = FsFile::open(backup).expect("the backup exists");
    let mut reader = SnapshotReader::open(file, "backup").expect("it has a header");
    let chunks = std::iter::from_fn(|| reader.next_chunk().expect("it is intact"));
    state_kinds_in(SHARDS, chunks).expect("it is complete")
}
