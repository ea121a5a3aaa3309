//! A command has the same result in any batch, pipeline and node.
//!
//! The differential test draws [plans](plan), and [plays](play) each twice: one command at a time
//! on an oracle, and as a pipeline on a cluster, beside the other plans of its round.

mod large;
mod plan;
mod play;

use std::net::SocketAddr;
use std::time::Duration;
use std::{env, thread};

use warlock_support::needs;
use warlock_tests::{Builder, Cluster, Redis};

use self::plan::{Oracle, Plan, Round};
use self::play::{Pace, Transcript};

/// Rounds for each back end, unless `WARLOCK_BATCHING_ROUNDS` says how many.
const ROUNDS: u64 = 20;

/// Commands that discard nothing wait 500 ms for an offer. A shorter pipeline than this has not
/// seen that time run out.
const STALL: Duration = Duration::from_millis(450);

/// How often a plan is played at most, if it may have stalled each time.
const ATTEMPTS: usize = 8;

const FAILURES_SHOWN: usize = 10;

#[test]
fn pipelines_equal_single_commands_on_memory() {
    needs!("redis-server");
    compare("memory");
}

#[test]
fn pipelines_equal_single_commands_on_ordered() {
    needs!("redis-server");
    compare("ordered");
}

#[test]
fn pipelines_equal_single_commands_on_disk() {
    needs!("redis-server");
    compare("disk");
}

#[test]
fn pipelines_equal_single_commands_on_redis() {
    needs!("redis-server");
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
    let number = |name, default| env::var(name).map_or(default, |it| it.parse().expect("a number"));
    let first: u64 = number("WARLOCK_SEED", 1);
    let seeds = first..first + number("WARLOCK_BATCHING_ROUNDS", ROUNDS);
    let rounds = Vec::from_iter(seeds.map(Round::draw));
    let expected = ask_oracles(&rounds);
    let mut cluster = patient(backend).start();
    let failures = rounds.iter().zip(&expected).flat_map(|it| failures(&cluster, it.0, it.1));
    let failures = Vec::from_iter(failures.take(FAILURES_SHOWN));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    cluster.await_agreement();
}

fn ask_oracles(rounds: &[Round]) -> Vec<Vec<Transcript>> {
    let single = Cluster::builder().founders(0).set("client.request_timeout_ms", "30000").start();
    let redis = Redis::start(&single, &[]);
    let ask = |plan: &Plan| {
        let address = match plan.oracle {
            Oracle::Redis => redis.address,
            Oracle::SingleNode => single.node(1).client,
        };
        play::play(plan, &[address; 3], Pace::OneByOne)
    };
    rounds.iter().map(|round| round.plans.iter().map(ask).collect()).collect()
}

/// Plays a round, and describes each plan that differs from its oracle.
fn failures(cluster: &Cluster, round: &Round, expected: &[Transcript]) -> Vec<String> {
    cluster.node(1).connect().ok(&["CONFIG", "SET", "batch-budget", &round.budget.to_string()]);
    let mut open = Vec::from_iter(round.plans.iter().zip(expected));
    let mut failures = Vec::new();
    for attempt in 1..=ATTEMPTS {
        let mut seen = play_together(open.iter().map(|it| it.0), &cluster.addresses()).into_iter();
        open.retain(|(plan, expected)| {
            let seen = seen.next().expect("each plan has a transcript");
            let Some(difference) = seen.difference(expected) else { return false };
            let may_have_stalled = !plan.waiters.is_empty() && seen.duration >= STALL;
            if may_have_stalled && seen.jobs == expected.jobs && attempt < ATTEMPTS {
                return true;
            }
            failures.push(format!(
                "batch-budget {}, attempt {attempt}, {:?}, {} of {} jobs, {plan}\n{difference}",
                round.budget, seen.duration, seen.jobs, expected.jobs,
            ));
            false
        });
    }
    failures
}

fn play_together<'p>(
    plans: impl Iterator<Item = &'p Plan>,
    nodes: &[SocketAddr],
) -> Vec<Transcript> {
    thread::scope(|scope| {
        let start = |plan| scope.spawn(move || play::play(plan, nodes, Pace::Pipelined));
        let threads = Vec::from_iter(plans.map(start));
        threads.into_iter().map(|it| it.join().expect("every command is answered")).collect()
    })
}
