//! A cluster with 80 ms of round trip between its nodes: bulk writes against plain TCP over the
//! same link, latencies with and without a read lease, and the loss of a region.

mod regions;
mod streams;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use warlock_support::wait::wait_for;

use self::regions::{PATIENCE, Region, Regions};
use self::streams::joined;
use crate::client::Client;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::{Context as _, Error, Result};

/// The time from one region to another.
const ONE_WAY: Duration = Duration::from_millis(40);

const SYSTEMS: &str = "Warlock, 3 nodes, fsync, 80 ms apart";

/// The ways to write in bulk: a name, the connections, and the bytes of a value.
const WAYS: [(&str, u64, u64); 4] = [
    ("1 KiB values on one connection", 1, 1 << 10),
    ("1 KiB values on 50 connections", 50, 1 << 10),
    ("100 KiB values on one connection", 1, 100 << 10),
    ("4 MiB values on one connection", 1, 4 << 20),
];

/// Requests of each kind that are timed one after the other.
const TIMED: usize = 11;

/// All figures. A bulk load is what the link carries in `seconds`.
pub fn measure(warlockd: &Path, root: &Path, seconds: u64) -> Result<Vec<Bar>> {
    let rates: &[u64] = if seconds < 10 { &[10, 100] } else { &[10, 100, 300] };
    let regions = Regions::start(warlockd, root, rates[0])?;
    let (mut bars, before) = (Vec::new(), regions.elections()?);
    for &megabits in rates {
        bars.extend(bulk_writes(&regions, megabits, seconds)?);
    }
    let elections = Spread::single(regions.elections()? - before);
    bars.push(bar("elections during bulk writes", Unit::Count, Floor::AtMost(0.0), elections));
    drop(regions);
    let regions = Regions::start(warlockd, root, 100)?;
    let span = Duration::from_secs(seconds);
    bars.extend(latencies(&regions, "no read lease", span)?);
    bars.push(loss_of_master(&regions, "a silent master", Signal::STOP)?);
    bars.extend(with_read_lease(&regions, span)?);
    bars.push(loss_of_master(&regions, "kill -9 of the master", Signal::KILL)?);
    Ok(bars)
}

fn bulk_writes(regions: &Regions, megabits: u64, seconds: u64) -> Result<Vec<Bar>> {
    regions.set_rate(megabits);
    let (volume, mut bars) = (megabits * 125_000 * seconds, Vec::new());
    let plain = volume as f64 / streams::plain_tcp(megabits, volume)?.as_secs_f64();
    for (role, region) in ["the master", "a follower"].into_iter().zip(regions.roles()?) {
        for (way, connections, length) in WAYS {
            let (to, values) = (regions.address(region), volume / connections / length);
            let client = &mut regions.connect(region)?;
            let load = || streams::bulk(to, connections, values, length);
            let figure = format!("{way} through {role}, {megabits} Mbit/s, vs plain TCP");
            let (took, small) = beside(load, client, "SET small 1").context(&figure)?;
            let rate = (connections * values * length) as f64 / took.as_secs_f64();
            let (median, p99) = (percentile(&small, 50)?, percentile(&small, 99)?);
            let remark = format!(
                "{:.1} MB/s; a small write beside it: median {median:.0} ms, p99 {p99:.0} ms",
                rate / 1e6
            );
            let ratio = Spread::single(rate / plain);
            bars.push(bar(figure, Unit::Times, Floor::AtLeast(0.7), ratio).remark(remark));
        }
    }
    Ok(bars)
}

/// What one client waits for on the master and on a follower, and 1,000 writes a second.
fn latencies(regions: &Regions, setting: &str, span: Duration) -> Result<Vec<Bar>> {
    let mut bars = Vec::new();
    for (role, region) in ["the master", "a follower"].into_iter().zip(regions.roles()?) {
        let client = &mut regions.connect(region)?;
        for (name, rest) in [("SET", " 1"), ("GET", ""), ("LOCK.ACQUIRE", " me PX 100")] {
            let key = |number| format!("{}:{region}:{number}", name.len());
            let times = (0..TIMED).map(|it| timed(client, &format!("{name} {}{rest}", key(it))));
            let times = times.collect::<Result<Vec<_>>>()?;
            let figure = format!("{name} on {role}, {setting}");
            bars.push(milliseconds(figure, Floor::None, percentile(&times, 50)?));
        }
        let times = streams::steady(regions.address(region), span)?;
        let figure = format!("SET on {role} at 1,000 a second, {setting}");
        let remark = format!("p99 {:.1} ms", percentile(&times, 99)?);
        bars.push(milliseconds(figure, Floor::None, percentile(&times, 50)?).remark(remark));
    }
    Ok(bars)
}

fn with_read_lease(regions: &Regions, span: Duration) -> Result<Vec<Bar>> {
    let [master, holder] = regions.roles()?;
    let (reader, writer) = (&mut regions.connect(holder)?, &mut regions.connect(master)?);
    timed(writer, "SET read 1")?;
    timed(writer, &format!("WARLOCK LOCAL-READS ADD {holder}"))?;
    let is_local = || Ok((timed(reader, "GET read")? < ONE_WAY).then_some(()));
    wait_for("a read lease", PATIENCE, is_local)?;
    let mut bars = latencies(regions, "the follower has a read lease", span)?;
    let to = regions.address(master);
    let (_, reads) = beside(|| streams::steady(to, span), reader, "GET read")?;
    let figure = "p99 of GET on a follower with a read lease, beside 1,000 writes a second";
    let remark = format!("median {:.2} ms of {} reads", percentile(&reads, 50)?, reads.len());
    bars.push(milliseconds(figure, Floor::AtMost(2.0), percentile(&reads, 99)?).remark(remark));
    regions.signal(holder, Signal::STOP)?;
    let write = timed(writer, "SET small 1");
    regions.signal(holder, Signal::CONT)?;
    let figure = "the first write after a holder of a read lease falls silent";
    bars.push(milliseconds(figure, Floor::None, write?.as_secs_f64() * 1e3));
    timed(writer, &format!("WARLOCK LOCAL-READS REMOVE {holder}"))?;
    regions.await_writes()?;
    Ok(bars)
}

/// The time from the signal to the first write through a follower.
fn loss_of_master(regions: &Regions, loss: &str, signal: Signal) -> Result<Bar> {
    let [master, follower]: [Region; 2] = regions.roles()?;
    let began = Instant::now();
    regions.signal(master, signal)?;
    let took = regions.await_write(follower).map(|()| began.elapsed());
    if signal == Signal::STOP {
        regions.signal(master, Signal::CONT)?;
        regions.await_writes()?;
    }
    let figure = format!("from {loss} to the first new write");
    Ok(milliseconds(figure, Floor::None, took?.as_secs_f64() * 1e3))
}

/// Repeats a request, with a rest of a millisecond, while `load` runs. Returns the latencies too.
fn beside<T: Send>(
    load: impl FnOnce() -> Result<T> + Send,
    client: &mut Client,
    request: &str,
) -> Result<(T, Vec<Duration>)> {
    thread::scope(|scope| {
        let (load, mut times) = (scope.spawn(load), Vec::new());
        while !load.is_finished() {
            times.push(timed(client, request)?);
            thread::sleep(Duration::from_millis(1));
        }
        Ok((joined(load)?, times))
    })
}

fn timed(client: &mut Client, request: &str) -> Result<Duration> {
    let words: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
    let began = Instant::now();
    client.request(&words).map(|_| began.elapsed()).context(request)
}

/// The time in milliseconds that so many percent of `times` do not exceed.
fn percentile(times: &[Duration], percent: usize) -> Result<f64> {
    let mut times = times.to_vec();
    times.sort_unstable();
    let found = times.get((times.len() * percent).div_ceil(100).saturating_sub(1));
    found.map(|time| time.as_secs_f64() * 1e3).ok_or_else(|| Error::new("nothing was measured"))
}

fn milliseconds(figure: impl Into<String>, floor: Floor, value: f64) -> Bar {
    bar(figure, Unit::Milliseconds, floor, Spread::single(value))
}

fn bar(figure: impl Into<String>, unit: Unit, floor: Floor, spread: Spread) -> Bar {
    Bar::measured("distance", figure, unit, floor, spread).on(SYSTEMS)
}
