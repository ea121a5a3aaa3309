//! What a full cache under full load does to its disk, and what its restart needs.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use warlock_support::process::memory_kib;

use crate::client::Client;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::slow_syncs::SlowSyncs;
use crate::system::System as _;
use crate::system::warlock::{Node, Warlock, WarlockOptions};
use crate::workload::{KEY_LENGTH, Stop, Workload};
use crate::{Context as _, Result};

const LIMIT: u64 = 128 << 20;
/// The defaults, scaled down with the data.
const SNAPSHOT_AFTER: u64 = 16 << 20;
const SEGMENT: u64 = 16 << 20;

const VALUE_LENGTH: usize = 3000;
/// The cache is overwritten so many times.
const TURNOVERS: u64 = 8;
const PATIENCE: Duration = Duration::from_secs(120);

/// Measures one node on the disk as it is, and one whose syncs take 5 ms longer.
pub fn measure(root: &Path, options: &WarlockOptions) -> Result<Vec<Bar>> {
    let mut options = WarlockOptions { nodes: 1, ..options.clone() };
    let sizes = [
        ("WARLOCK_BACKEND_MEMORY_MAX", LIMIT),
        ("WARLOCK_WAL_SNAPSHOT_AFTER_BYTES", SNAPSHOT_AFTER),
        ("WARLOCK_WAL_SEGMENT_BYTES", SEGMENT),
    ];
    options.environment.extend(sizes.map(|(name, bytes)| (name.to_owned(), bytes.to_string())));
    let mut bars = measure_node(Warlock::start(root, &options)?, "")?;
    let library = SlowSyncs::build(Duration::from_millis(5))?;
    options.environment.push(library.variable());
    bars.extend(measure_node(Warlock::start(root, &options)?, ", syncs of 5 ms")?);
    Ok(bars)
}

fn measure_node(mut warlock: Warlock, disk: &str) -> Result<Vec<Bar>> {
    let peak =
        |warlock: &Warlock| memory_kib(warlock.nodes()[0].pid(), "VmHWM:").map(|it| it << 10);
    let empty = peak(&warlock)?;
    let (log, written) = overwrite(&warlock)?;
    warlock.signal(0, Signal::KILL)?;
    warlock.restart(0, PATIENCE)?;
    let restart = peak(&warlock)?.saturating_sub(empty) as f64 / LIMIT as f64;
    let [cpu, wall] = renew_beside_snapshots(&warlock.nodes()[0])?;
    let log = (log - (3 * SNAPSHOT_AFTER + 2 * SEGMENT) as f64) / LIMIT as f64;
    let figures = [
        ("memory of a restart, per byte of the limit", Unit::Times, Floor::AtMost(1.3), restart),
        ("largest log less a constant, per byte of data", Unit::Times, Floor::AtMost(3.0), log),
        ("bytes written per byte stored", Unit::Times, Floor::AtMost(2.5), written),
        ("most CPU time during a renewal", Unit::Milliseconds, Floor::AtMost(5.0), cpu),
        ("longest renewal", Unit::Milliseconds, Floor::None, wall),
    ];
    let bar = |(figure, unit, floor, value)| {
        Bar::measured("growth", format!("{figure}{disk}"), unit, floor, Spread::single(value))
            .on(warlock.description())
    };
    Ok(figures.map(bar).into())
}

/// Returns the largest size of the log, and the bytes written for each that was stored.
fn overwrite(warlock: &Warlock) -> Result<(f64, f64)> {
    let (node, keys) = (&warlock.nodes()[0], LIMIT / VALUE_LENGTH as u64);
    let policy: [&[u8]; 4] = [b"CONFIG", b"SET", b"maxmemory-policy", b"allkeys-lru"];
    Client::connect(node.client, PATIENCE)?.request(&policy)?;
    let mut load = warlock.connect(&Workload::preload(2 * keys, VALUE_LENGTH))?;
    load.run(Stop::Operations(keys))?;
    let (before, mut log, mut stored) = (written_bytes(node)?, 0.0_f64, 0);
    while stored < TURNOVERS * LIMIT {
        stored += load.run(Stop::Operations(4000))?.operations * (KEY_LENGTH + VALUE_LENGTH) as u64;
        log = log.max(node.metric("warlock_wal_bytes")?);
    }
    Ok((log, (written_bytes(node)? - before) as f64 / stored as f64))
}

/// Renews a session during three snapshots, which also remove the older ones and the log. Returns
/// the most CPU time of the node during one renewal and the longest renewal, in milliseconds.
fn renew_beside_snapshots(node: &Node) -> Result<[f64; 2]> {
    let mut client = Client::connect(node.client, PATIENCE)?;
    let session = client.request(&[b"SESSION.OPEN", b"60000"])?.unwrap_or_default();
    let (mut cpu, mut wall) = (Duration::ZERO, Duration::ZERO);
    for _ in 0..3 {
        let taken = node.metric("warlock_snapshots_total")?;
        client.request(&[b"WARLOCK", b"SNAPSHOT"])?;
        while node.metric("warlock_snapshots_total")? == taken {
            for _ in 0..50 {
                let (used, began) = (cpu_time(node)?, Instant::now());
                client.request(&[b"SESSION.RENEW", session.as_bytes()])?;
                wall = wall.max(began.elapsed());
                cpu = cpu.max(cpu_time(node)?.saturating_sub(used));
            }
        }
    }
    Ok([cpu, wall].map(|it| it.as_secs_f64() * 1000.0))
}

/// From the scheduler, because `/proc/PID/stat` counts hundredths of a second.
fn cpu_time(node: &Node) -> Result<Duration> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{}/task", node.pid()))? {
        // A thread may end meanwhile.
        let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        nanos += text.split(' ').next().unwrap_or_default().parse::<u64>().context("schedstat")?;
    }
    Ok(Duration::from_nanos(nanos))
}

/// What the node has passed to write calls. Sockets get other calls.
fn written_bytes(node: &Node) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{}/io", node.pid()))?;
    let bytes = text.lines().find_map(|line| line.strip_prefix("wchar: "));
    bytes.unwrap_or_default().parse().context("wchar in /proc")
}
