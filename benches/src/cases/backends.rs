//! The back ends beside `memory`.

use std::thread;
use std::time::{Duration, Instant};

use super::contests::Contest;
use super::snapshots::Memory;
use crate::client::Client;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::warlock::Warlock;
use crate::workload::{Outcome, Stop, Workload};
use crate::{Error, Result};

/// `ordered` against `memory`, and a thousand keys by their prefix among `keys`.
pub fn ordered(ordered: &mut Warlock, memory: &Warlock, keys: u64, plan: Plan) -> Result<Vec<Bar>> {
    let (deep, most) = (Workload { pipeline: 16, ..Workload::default() }, Floor::AtLeast(0.8));
    let mut bars = Vec::new();
    for (name, workload, floor) in [
        ("GET, ordered vs memory", Workload { reads_percent: 100, ..deep.clone() }, most),
        ("SET, ordered vs memory", deep.clone(), most),
    ] {
        let contest = Contest { case: "ordered", name, workload, floor };
        bars.extend(contest.run(ordered, memory, plan)?.0);
    }
    let value_length = deep.value_length;
    let [own, other] = [&*ordered, memory].map(|it| it.preload(keys, value_length));
    let ratio = Spread::single(own?.throughput() / other?.throughput());
    let figure = format!("SET of {keys} new keys, ordered vs memory");
    bars.push(Bar::measured("ordered", figure, Unit::Times, Floor::None, ratio));
    let master = ordered.master()?;
    let mut client = Client::connect(ordered.nodes()[master].client, PATIENCE)?;
    let mut list = |thousand: u64| {
        let (prefix, began) = (format!("key:{thousand:09}"), Instant::now());
        client.request(&[b"KEY.PREFIX", prefix.as_bytes()])?;
        Ok(began.elapsed().as_secs_f64() * 1000.0)
    };
    let times = Spread::of((0..keys / 1000).map(&mut list).collect::<Result<Vec<_>>>()?)?;
    let figure = format!("1000 keys by their prefix among {keys}");
    let bar = Bar::measured("ordered", figure, Unit::Milliseconds, Floor::AtMost(0.5), times);
    bars.push(bar.on(ordered.description()));
    Ok(bars)
}

/// Random reads and writes of `keys` values of 1 KiB, by nodes with `memory` bytes each.
pub fn disk(warlock: &Warlock, keys: u64, memory: u64, plan: Plan) -> Result<Vec<Bar>> {
    let watch = Memory::watch(&warlock.pids())?;
    let filled = warlock.preload(keys, KIB)?;
    let writes = Workload { pipeline: 16, keys, value_length: KIB, ..Workload::default() };
    let reads = Workload { reads_percent: 100, ..writes.clone() };
    let lone = Workload { connections: 1, pipeline: 1, ..writes.clone() };
    let bar = |figure: String, unit, floor, spread| {
        Bar::measured("disk", figure, unit, floor, spread).on(warlock.description())
    };
    let figure = format!("filling with {keys} values of 1 KiB, a second");
    let mut bars = vec![bar(figure, Unit::Count, Floor::None, Spread::single(filled.throughput()))];
    for (name, workload, floor) in [("GET", reads, 30_000.0), ("SET", writes, 15_000.0)] {
        let runs = (0..plan.pairs as u64).map(|seed| {
            beside(warlock, [&workload, &lone].map(|it| Workload { seed, ..it.clone() }), plan)
        });
        let runs = runs.collect::<Result<Vec<_>>>()?;
        let rate = Spread::of(runs.iter().map(|[all, _]| all.throughput()))?;
        let p99 = Spread::of(runs.iter().map(|[_, lone]| lone.latency_us(99.0) / 1000.0))?;
        let figures = [format!("{name} a second"), format!("p99 of a lone writer beside {name}")];
        let [many, alone] = figures;
        bars.push(bar(many, Unit::Count, Floor::AtLeast(floor), rate));
        bars.push(bar(alone, Unit::Milliseconds, Floor::AtMost(20.0), p99));
    }
    let most = watch.most()?.into_iter().max().unwrap_or_default();
    let share = Spread::single(most as f64 / memory as f64);
    let figure = format!("most resident memory of a node, of {} MiB", memory >> 20);
    bars.push(bar(figure, Unit::Times, Floor::AtMost(1.2), share));
    Ok(bars)
}

/// Three nodes with a side server each, against one such server that syncs every write.
pub fn redis(warlock: &mut Warlock, alone: &dyn System, plan: Plan) -> Result<Vec<Bar>> {
    let deep = Workload { pipeline: 16, ..Workload::default() };
    let mut bars = Vec::new();
    for (name, workload, floor) in [
        ("SET, 16 in flight, back end redis", deep.clone(), Floor::AtLeast(0.2)),
        ("GET, 16 in flight, back end redis", Workload { reads_percent: 100, ..deep }, Floor::None),
    ] {
        let contest = Contest { case: "redis", name, workload, floor };
        bars.extend(contest.run(warlock, alone, plan)?.0);
    }
    Ok(bars)
}

/// Runs two workloads at once.
fn beside(warlock: &Warlock, [one, other]: [Workload; 2], plan: Plan) -> Result<[Outcome; 2]> {
    let run = |workload| warlock.connect(workload)?.run(Stop::After(plan.run));
    thread::scope(|scope| {
        let second = scope.spawn(|| run(&other));
        Ok([run(&one)?, second.join().map_err(|_| Error::new("a load panicked"))??])
    })
}

const KIB: usize = 1024;

const PATIENCE: Duration = Duration::from_secs(60);
