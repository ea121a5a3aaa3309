//! Clients that wait, listen and cache while one master after the other is killed.

use std::env;
use std::time::Instant;

use warlock_checkers::actors::Phase;
use warlock_tests::{Audience, Cluster, eventually};

/// Masters that are killed, unless `WARLOCK_KILLED_MASTERS` says how many.
const ROUNDS: u64 = 3;

/// How often each thing happens between two faults.
const SOME: u64 = 20;

#[test]
fn killing_masters_loses_and_doubles_no_element_and_leaves_nobody_waiting() {
    let rounds = env::var("WARLOCK_KILLED_MASTERS").map_or(ROUNDS, |it| it.parse().unwrap());
    let mut cluster = Cluster::start();
    let audience =
        Audience::start(&cluster.addresses(), false, rounds, 1, Phase::Steady, Instant::now());
    for _ in 0..rounds {
        await_work(&audience);
        let master = cluster.master();
        cluster.node_mut(master).kill();
        audience.note_master_dead(master);
        await_work(&audience);
        cluster.node_mut(master).start();
        cluster.await_ready();
    }
    let tally = audience.close(Vec::new()).unwrap_or_else(|violation| panic!("{violation}"));
    println!("{rounds} masters killed: {tally}");
    cluster.await_agreement();
}

fn await_work(audience: &Audience) {
    let counts = || {
        let tally = audience.tally();
        [tally.popped, tally.placed, tally.delivered, tally.messages, tally.invalidations]
    };
    let before = counts();
    eventually("elements, entries, messages and invalidations arrive", || {
        let have_grown = counts().into_iter().zip(before).all(|(now, then)| now >= then + SOME);
        if have_grown { Ok(()) } else { Err(format!("{:?} after {before:?}", counts())) }
    });
}
