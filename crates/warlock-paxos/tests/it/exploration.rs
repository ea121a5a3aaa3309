//! Random exploration: thousands of short lives of small clusters, each drawn from one seed.
//!
//! `WARLOCK_SEEDS=100000 cargo test -p warlock-paxos --test it exploration` looks further, and
//! `WARLOCK_SEED=17 WARLOCK_SEEDS=1` repeats one run and prints its last `WARLOCK_LINES` lines.

use std::panic::{AssertUnwindSafe, catch_unwind};

use warlock_support::seeds::{number, seeds, size};

use crate::support::cluster::Cluster;

const SEEDS: u64 = 300;
/// How long faults happen in one run, in nanoseconds of its own time.
const STORM: u64 = 6_000_000_000;

/// One run; how many writes were acknowledged and changes decided, or what went wrong.
fn run(seed: u64, lines: usize, begin: fn(u64) -> Cluster) -> Result<(usize, usize), String> {
    let mut cluster = begin(seed);
    cluster.trace(lines);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        cluster.storm(STORM);
        cluster.heal();
    }));
    match outcome {
        Ok(()) => Ok((cluster.checker.acknowledgements, cluster.checker.changes)),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?");
            Err(format!("WARLOCK_SEED={seed}: {text}\n{}", cluster.describe()))
        }
    }
}

/// Many runs; how many writes were acknowledged and changes decided in all.
pub(crate) fn explore(runs: u64, begin: fn(u64) -> Cluster) -> (usize, usize) {
    let lines = if runs == 1 { number("WARLOCK_LINES", 60) } else { 0 };
    let lines = usize::try_from(lines).expect("few");
    let outcomes: Vec<_> = seeds(1..1 + runs).map(|seed| run(seed, lines, begin)).collect();
    let failures: Vec<&String> = outcomes.iter().filter_map(|run| run.as_ref().err()).collect();
    if let Some(first) = failures.first() {
        let heads: Vec<&str> =
            failures.iter().filter_map(|failure| failure.lines().next()).collect();
        let (count, heads) = (failures.len(), heads.join("\n"));
        panic!("{count} of {} runs failed:\n{heads}\nthe first: {first}", outcomes.len());
    }
    let done = outcomes.into_iter().flatten();
    done.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1))
}

#[test]
fn agreement_leases_and_fates_hold_in_any_weather() {
    let runs = number("WARLOCK_SEEDS", size(SEEDS / 3, SEEDS));
    let (acknowledged, _) = explore(runs, Cluster::new);
    assert!(runs == 1 || acknowledged > 0, "the weather was too bad to prove anything");
}

#[test]
fn no_holder_of_a_read_lease_lacks_a_revealed_write() {
    let runs = number("WARLOCK_SEEDS", size(SEEDS / 10, SEEDS / 3));
    explore(runs, |seed| Cluster::new(seed).with_holders());
    explore(runs, |seed| Cluster::changing(seed).with_holders());
    let is_exercised = |seed| {
        let mut cluster = Cluster::new(seed).with_holders();
        cluster.storm(STORM);
        cluster.checker.pending_revealed > 0
    };
    assert!((1..20).any(is_exercised), "no node ever held a read lease");
}
