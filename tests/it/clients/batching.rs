//! A command has the same result in any batch, pipeline and node.
//!
//! The differential test draws [plans](plan), and [plays](play) each twice: one command at a time
//! on an oracle, and as a pipeline on a cluster, beside the other plans of its round.

mod large;
mod plan;
mod play;

use std::thread;
use std::time::Duration;

use warlock_support::needs;
use warlock_support::redis::oracle;
use warlock_support::seeds::{number, seeds, size};
use warlock_tests::{Builder, Cluster, Redis};

use self::plan::{Oracle, Plan, Round};
use self::play::{Pace, Transcript};

/// A shorter pipeline than this has not seen a node that is 500 ms late.
const STALL: Duration = Duration::from_millis(450);

const FAILURES_SHOWN: usize = 10;

#[test]
fn pipelines_equal_single_commands_on_memory() {
    needs!(oracle());
    compare("memory");
}

#[test]
fn pipelines_equal_single_commands_on_ordered() {
    needs!(oracle());
    compare("ordered");
}

#[test]
fn pipelines_equal_single_commands_on_disk() {
    needs!(oracle());
    compare("disk");
}

#[test]
fn pipelines_equal_single_commands_on_redis() {
    needs!(oracle(), "redis-server");
    compare("redis");
}

/// A busy machine must not cause an election or a timeout, which do change replies.
fn patient(backend: &str) -> Builder {
    Cluster::builder()
        .set("backend.kind", &format!("{backend:?}"))
        .set("consensus.lease_ms", "3000")
        .set("client.request_timeout_ms", "30000")
}

fn compare(backend: &str) {
    let seeds = seeds(1..1 + number("WARLOCK_BATCHING_ROUNDS", size(10, 100)));
    let rounds = Vec::from_iter(seeds.map(Round::draw));
    let expected = ask_oracles(&rounds);
    let mut cluster = patient(backend).start();
    let found = rounds.iter().zip(&expected).flat_map(|it| differences(&cluster, it.0, it.1));
    let (late, wrong): (Vec<_>, Vec<_>) = found.partition(|it| it.may_be_late);
    // A node is seldom late, so that cannot explain many differences.
    let failures = if wrong.is_empty() && late.len() > rounds.len() { late } else { wrong };
    let failures = Vec::from_iter(failures.into_iter().take(FAILURES_SHOWN).map(|it| it.text));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    cluster.await_agreement();
}

fn ask_oracles(rounds: &[Round]) -> Vec<Vec<Transcript>> {
    let single = Cluster::builder().founders(0).set("client.request_timeout_ms", "30000").start();
    let redis = Redis::oracle(&single, &[]);
    let ask = |plan: &Plan| {
        let address = match plan.oracle {
            Oracle::Redis => redis.address,
            Oracle::SingleNode => single.node(1).client,
        };
        play::play(plan, &[address; 3], Pace::OneByOne)
    };
    rounds.iter().map(|round| round.plans.iter().map(ask).collect()).collect()
}

/// A plan whose replies are not those of its oracle.
struct Difference {
    text: String,
    /// Commands wait only half a second for the node of a blocked client, and then only the number
    /// of jobs is promised.
    may_be_late: bool,
}

/// Plays all plans of a round at the same time.
fn differences(cluster: &Cluster, round: &Round, expected: &[Transcript]) -> Vec<Difference> {
    cluster.node(1).connect().ok(&["CONFIG", "SET", "batch-budget", &round.budget.to_string()]);
    let nodes = &cluster.addresses();
    let compare = &|plan: &Plan, expected: &Transcript| {
        let seen = play::play(plan, nodes, Pace::Pipelined);
        let difference = seen.difference(expected)?;
        let text = format!(
            "batch-budget {}, {:?}, {} of {} jobs, {plan}\n{difference}",
            round.budget, seen.duration, seen.jobs, expected.jobs,
        );
        let is_slow = !plan.waiters.is_empty() && seen.duration >= STALL;
        Some(Difference { text, may_be_late: is_slow && seen.jobs == expected.jobs })
    };
    thread::scope(|scope| {
        let start = |(plan, expected)| scope.spawn(move || compare(plan, expected));
        let threads = Vec::from_iter(round.plans.iter().zip(expected).map(start));
        threads.into_iter().filter_map(|it| it.join().expect("every command is answered")).collect()
    })
}
