//! What one operation costs, in counts that the noise of a machine does not touch.
//!
//! `benches/budgets.txt` has the budget of each count. A count fails at 5 % above it.

pub mod allocations;
pub mod counters;
mod locks;
pub mod sweep;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use warlock_support::wait::wait_for;

use crate::callgrind::{Callgrind, Profile};
use crate::client::Client;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::redis::Redis;
use crate::system::warlock::{Node, Warlock, WarlockOptions};
use crate::workload::{Stop, Workload};
use crate::{Context as _, Error, Result};

const BUDGETS: &str = include_str!("../../budgets.txt");
const TOLERANCE: f64 = 1.05;

/// Idle nodes write less in half a second.
const IDLE_BYTES: u64 = 256 * 1024;

/// The time without load in which the cost of a tick is measured: two heartbeats.
const IDLE_TIME: Duration = Duration::from_secs(4);

/// The cheapest of these measurements counts, because the others may include one-time work.
const IDLE_ROUNDS: usize = 4;

const PATIENCE: Duration = Duration::from_secs(180);

const KEYS: u64 = 20_000;
const PIPELINE: usize = 400;

/// The loads of one connection: name, words, pipeline depth and operations.
const LOADS: [(&str, &str, usize, u64); 5] = [
    ("lone SET", "SET KEY VALUE", 1, 1_000),
    ("pipelined SET", "SET KEY VALUE", PIPELINE, 40_000),
    ("pipelined GET", "GET KEY", PIPELINE, 40_000),
    ("pipelined HSET", "HSET hash KEY VALUE", PIPELINE, 20_000),
    ("pipelined ZADD", "ZADD board SCORE KEY", PIPELINE, 20_000),
];

/// The loads that Valkey has no commands for.
const LOCK_LOAD: &str = "pipelined lock and release";
const RENEWAL_LOAD: &str = "pipelined SESSION.RENEW";

/// Ticks are subtracted from the loads, so they have a budget of their own.
const TICK_LOAD: &str = "idle tick";

/// Counts for each load, on the master, the busier follower and Valkey. The profiles of callgrind
/// stay in `root`.
pub fn measure(root: &Path, program: &Path) -> Result<Vec<Bar>> {
    let callgrind = Callgrind::new(root)?;
    let mut options = WarlockOptions::new(program.to_owned());
    options.wrapper = callgrind.wrapper();
    options.patience = PATIENCE;
    // Heartbeats and polling depend on how long a run takes, and valgrind is slow.
    let settings = [
        ("CONSENSUS_LEASE_MS", "10000"),
        ("CONSENSUS_HEARTBEAT_MS", "2000"),
        ("CLIENT_POLLING_US", "0"),
        ("CLIENT_REQUEST_TIMEOUT_MS", "60000"),
    ];
    options.environment =
        settings.map(|(name, value)| (format!("WARLOCK_{name}"), value.to_owned())).to_vec();
    let mut warlock = Warlock::start(root, &options)?;
    let valkey = Redis::start_valkey_under(root, &callgrind.wrapper())?;
    let master = warlock.master()?;
    let idle = count_idle(&callgrind, &[warlock.pids(), valkey.pids()].concat())?;
    let run = |load, operations| Run { callgrind: &callgrind, idle: &idle, root, load, operations };
    let mut bars = Vec::new();
    let Profile { instructions, ticks, .. } = idle[&warlock.nodes()[master].pid()];
    if ticks > 0 {
        let counts = vec![("instructions", instructions as f64 / ticks as f64)];
        bars.extend(run(TICK_LOAD, ticks).bars("master", &counts));
    }
    for (load, words, pipeline, operations) in LOADS {
        let words = words.split(' ').map(str::to_owned).collect();
        let workload =
            Workload { connections: 1, pipeline, keys: KEYS, words, ..Workload::default() };
        let run = run(load, operations);
        bars.extend(run.count_cluster(&warlock, master, run.prepare(&warlock, &workload)?)?);
        bars.extend(run.bars("Valkey", &run.count(&valkey, run.prepare(&valkey, &workload)?)?[0]));
    }
    let (address, operations) = (warlock.nodes()[master].client, locks::OPERATIONS as u64);
    let load = locks::take_and_release(address)?;
    bars.extend(run(LOCK_LOAD, operations).count_cluster(&warlock, master, load)?);
    let load = locks::renew(address)?;
    bars.extend(run(RENEWAL_LOAD, operations).count_cluster(&warlock, master, load)?);
    if warlock.master()? != master {
        return Err(Error::new("the master changed while it was counted"));
    }
    Ok(bars)
}

/// Counts per operation, by name. Instructions come first.
type Counts = Vec<(&'static str, f64)>;

struct Run<'a> {
    callgrind: &'a Callgrind,
    /// The profiles without load, by process ID.
    idle: &'a BTreeMap<u32, Profile>,
    root: &'a Path,
    load: &'static str,
    operations: u64,
}

impl Run<'_> {
    /// Creates the keys or members, and returns the load that overwrites them.
    fn prepare(
        &self,
        system: &dyn System,
        workload: &Workload,
    ) -> Result<impl FnOnce() -> Result<()> + use<>> {
        let words = if workload.words[0] == "GET" { Vec::new() } else { workload.words.clone() };
        let filling =
            Workload { words, connections: 1, pipeline: PIPELINE, ..Workload::preload(KEYS, 64) };
        system.connect(&filling)?.run(Stop::Operations(KEYS))?;
        let (mut load, stop) = (system.connect(workload)?, Stop::Operations(self.operations));
        Ok(move || load.run(stop).map(drop))
    }

    /// Runs the load, and returns the rows of the master and of the busier follower.
    fn count_cluster(
        &self,
        warlock: &Warlock,
        master: usize,
        load: impl FnOnce() -> Result<()>,
    ) -> Result<Vec<Bar>> {
        // A snapshot is due after some seconds of work. Taking one now keeps it out of the load.
        warlock.nodes().iter().try_for_each(take_snapshot)?;
        let syncs = || Result::<Vec<_>>::from_iter(warlock.nodes().iter().map(|it| it.syncs()));
        let before = syncs()?;
        let mut nodes = self.count(warlock, load)?;
        for ((node, after), before) in nodes.iter_mut().zip(syncs()?).zip(before) {
            node.push(("syncs per 1,000", 1000.0 * (after - before) / self.operations as f64));
        }
        let mut bars = self.bars("master", &nodes.remove(master));
        let follower = nodes.iter().max_by(|a, b| a[0].1.total_cmp(&b[0].1));
        bars.extend(follower.map(|counts| self.bars("follower", counts)).unwrap_or_default());
        Ok(bars)
    }

    /// Runs the load, and returns the counts of each process.
    fn count(&self, system: &dyn System, load: impl FnOnce() -> Result<()>) -> Result<Vec<Counts>> {
        let pids = system.pids();
        await_idle_disk(&pids)?;
        pids.iter().try_for_each(|pid| self.callgrind.begin(*pid))?;
        let before = pids.iter().map(|pid| written_bytes(*pid)).collect::<Result<Vec<_>>>()?;
        load()?;
        let each = |count: u64| count as f64 / self.operations as f64;
        let count = |(index, (pid, before)): (usize, (&u32, u64))| {
            let written = written_bytes(*pid)? - before;
            let owner = system.description().split(' ').next().unwrap_or_default();
            let name = format!("{} {owner} {}.callgrind", self.load, index + 1).replace(' ', "-");
            let profile = self.callgrind.finish(*pid, Some(self.root.join(name)))?;
            let profile = profile.without_ticks(self.idle[pid]);
            Ok(vec![
                ("instructions", each(profile.instructions)),
                ("system calls", each(profile.system_calls)),
                ("allocations", each(profile.allocations)),
                ("bytes written", each(written)),
            ])
        };
        pids.iter().zip(before).enumerate().map(count).collect()
    }

    fn bars(&self, process: &str, counts: &Counts) -> Vec<Bar> {
        let bar = |&(what, count): &(&str, f64)| {
            let figure = format!("{}, {process}: {what}", self.load);
            let floor = budgeted(&figure);
            Bar::measured("counts", figure, Unit::Count, floor, Spread::single(count))
        };
        counts.iter().map(bar).collect()
    }
}

/// The most that the count with this name may reach.
pub(super) fn budgeted(figure: &str) -> Floor {
    budget(figure).map_or(Floor::None, |it| Floor::AtMost(it * TOLERANCE))
}

fn budget(figure: &str) -> Option<f64> {
    let mut lines = BUDGETS.lines().filter_map(|line| line.split_once(" = "));
    lines.find(|(name, _)| *name == figure)?.1.parse().ok()
}

/// Profiles the processes before their first load. Later ticks may do work that a load has left.
fn count_idle(callgrind: &Callgrind, pids: &[u32]) -> Result<BTreeMap<u32, Profile>> {
    await_idle_disk(pids)?;
    pids.iter().try_for_each(|pid| callgrind.begin(*pid))?;
    let per_tick = |profile: &Profile| profile.instructions / profile.ticks.max(1);
    let mut cheapest = BTreeMap::new();
    for _ in 0..IDLE_ROUNDS {
        std::thread::sleep(IDLE_TIME);
        for &pid in pids {
            let profile = callgrind.finish(pid, None)?;
            let kept = cheapest.entry(pid).or_insert(profile);
            *kept = std::cmp::min_by_key(*kept, profile, per_tick);
        }
    }
    Ok(cheapest)
}

/// Requests a snapshot, and waits until it is complete.
fn take_snapshot(node: &Node) -> Result<()> {
    let taken = || node.metric("warlock_snapshots_total");
    let before = taken()?;
    Client::connect(node.client, PATIENCE)?.request(&[b"WARLOCK", b"SNAPSHOT"])?;
    wait_for("a snapshot", PATIENCE, || {
        Ok((taken()? > before && node.metric("warlock_snapshot_running")? < 1.0).then_some(()))
    })
}

/// Waits until the processes have stopped preparing files.
fn await_idle_disk(pids: &[u32]) -> Result<()> {
    let read = || pids.iter().map(|pid| written_bytes(*pid)).sum::<Result<u64>>();
    wait_for("an idle disk", Duration::from_secs(120), || {
        let before = read()?;
        std::thread::sleep(Duration::from_millis(500));
        Ok((read()? - before < IDLE_BYTES).then_some(()))
    })
}

/// The bytes that a process has had written to disks.
fn written_bytes(pid: u32) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).context("the counts of I/O")?;
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    line.unwrap_or_default().parse::<u64>().context("write_bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_budget_is_a_number_for_a_load() {
        for line in BUDGETS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (figure, _) = line.split_once(" = ").unwrap();
            assert!(budget(figure).is_some(), "{line}");
            let others = [LOCK_LOAD, RENEWAL_LOAD, TICK_LOAD, crate::cases::section::calls::LOAD];
            let mut loads = LOADS.iter().map(|it| it.0).chain(others);
            assert!(loads.any(|load| figure.starts_with(load)), "{line}");
        }
    }
}
