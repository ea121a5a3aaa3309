//! Random exploration of clusters whose nodes come and go.
//!
//! `WARLOCK_SEEDS=100000 cargo test -p warlock-paxos --test it membership` looks further, and
//! `WARLOCK_SEED=17 WARLOCK_SEEDS=1` repeats one run and prints its last `WARLOCK_LINES` lines.

use warlock_support::seeds::{number, size};

use crate::exploration::explore;
use crate::support::cluster::Cluster;

const SEEDS: u64 = 100;

#[test]
fn agreement_leases_and_fates_hold_while_nodes_come_and_go() {
    let runs = number("WARLOCK_SEEDS", size(SEEDS / 2, SEEDS));
    let (acknowledged, changes) = explore(runs, Cluster::changing);
    let has_progress = acknowledged > 0 && changes > 0;
    assert!(runs == 1 || has_progress, "the weather was too bad to prove anything");
}
