//! The etcd API of Warlock against etcd, under the same gRPC load.

mod timings;

use rustix::process::Signal;

use super::contests::Contest;
use super::listeners::{in_turns, ratio};
use super::locks::{CLIENTS, name};
use crate::Result;
use crate::etcd_load::{SWAP, locks_per_second};
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Runs, Unit};
use crate::suite::Settings;
use crate::system::System;
use crate::system::etcd::Etcd;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::workload::Workload;

const CASE: &str = "etcd";

/// Keys of the list, and the bytes of each value.
const LISTED: u64 = 100_000;
const LISTED_BYTES: usize = 1024;

/// The throughput of calls on single keys.
pub fn calls(settings: &Settings) -> Result<Vec<(Vec<Bar>, Runs)>> {
    let (mut warlock, etcd) = (start(settings)?, Etcd::start(&settings.data_root)?);
    let puts = Workload { keys: 10_000, ..Workload::default() };
    let swaps = Workload { words: vec![SWAP.to_owned()], keys: 50, ..puts.clone() };
    let loads = [
        ("Put of one client vs etcd", Workload { connections: 1, ..puts.clone() }, 1.3),
        ("Put vs etcd", puts.clone(), 3.0),
        ("compare-and-swap vs etcd", swaps, 3.0),
        ("Range of one key vs etcd", Workload { reads_percent: 100, ..puts }, 3.0),
    ];
    let run = |(name, workload, least)| {
        let contest = Contest { case: CASE, name, workload, floor: Floor::AtLeast(least) };
        contest.run(&mut warlock, &etcd, settings.plan)
    };
    loads.into_iter().map(run).collect()
}

/// The throughput of the lock service.
pub fn locks(settings: &Settings) -> Result<Bar> {
    let (mut warlock, etcd) = (start(settings)?, Etcd::start(&settings.data_root)?);
    let (own, plan) = (warlock.etcd_endpoints()?[0], settings.plan);
    let rate = |node| move || locks_per_second(node, CLIENTS, name, plan.run);
    let [ratios, ours, theirs] = in_turns(plan, rate(own), rate(etcd.leader()?))?;
    let bar = Bar::measured(CASE, "Lock and Unlock vs etcd", Unit::Times, Floor::None, ratios);
    Ok(bar.between([(warlock.description(), ours), (etcd.description(), theirs)]))
}

/// The delay of watches, the speed of a list, and the pause after a crash.
pub fn times(settings: &Settings) -> Result<[Bar; 3]> {
    let crashes = failover(settings)?;
    let (mut warlock, etcd) = (start(settings)?, Etcd::start(&settings.data_root)?);
    let (ours, theirs, plan) = (warlock.etcd_endpoints()?, etcd.endpoints()?, settings.plan);
    let watch = |nodes| move || timings::watch_p99_ms(nodes, plan.run * 4);
    let delays = in_turns(plan, watch(&ours), watch(&theirs))?;
    warlock.preload(LISTED, LISTED_BYTES)?;
    etcd.preload(LISTED, LISTED_BYTES)?;
    let list = |node| move || timings::listed_per_second(node, LISTED);
    // The first list warms up, while snapshots of the new keys may still be written.
    in_turns(Plan { pairs: 1, ..plan }, list(ours[0]), list(theirs[0]))?;
    let rates = in_turns(plan, list(ours[0]), list(theirs[0]))?;
    let figure = "100,000 keys of 1 KiB in pages of 500, vs etcd";
    let lists = ratio(CASE, figure, Floor::AtLeast(2.0), rates, "keys a second");
    let figure = "a write until 1,000 watchers have it, p99, vs etcd";
    let watches = ratio(CASE, figure, Floor::AtMost(0.5), delays, "ms");
    let systems = format!("{} / {}", warlock.description(), etcd.description());
    Ok([lists, watches, crashes].map(|bar| bar.on(&systems)))
}

/// Each round has a new cluster.
fn failover(settings: &Settings) -> Result<Bar> {
    let ours = || {
        let mut warlock = start(settings)?;
        let (master, nodes) = (warlock.master()?, warlock.etcd_endpoints()?);
        timings::pause_ms(&nodes[1..], || warlock.signal(master, Signal::KILL))
    };
    let theirs = || pause_of_etcd(settings, Signal::KILL);
    let figure = "kill -9 of the master until the next write, vs etcd";
    Ok(ratio(CASE, figure, Floor::AtMost(0.1), in_turns(settings.plan, ours, theirs)?, "ms"))
}

/// Milliseconds from `signal` to the leader of a new etcd cluster until the next write.
pub fn pause_of_etcd(settings: &Settings, signal: Signal) -> Result<f64> {
    let etcd = Etcd::start(&settings.data_root)?;
    let nodes = etcd.endpoints()?;
    timings::pause_ms(&nodes[1..], || etcd.signal(nodes[0], signal))
}

fn start(settings: &Settings) -> Result<Warlock> {
    let options = WarlockOptions::new(settings.warlockd.clone());
    let mut warlock = Warlock::start(&settings.data_root, &options)?;
    warlock.use_etcd_api();
    Ok(warlock)
}
