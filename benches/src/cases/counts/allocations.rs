//! Heap allocations per operation on the master, counted by callgrind.

use std::path::Path;
use std::time::Duration;

use crate::callgrind::Callgrind;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::workload::{Stop, Workload};
use crate::{Error, Result};

/// Keys that exist before anything is counted, so that reads hit and writes overwrite.
const KEYS: u64 = 1_000;

/// Counts allocations per `GET` and per `SET` with a cluster of `program` below `root`.
pub fn measure(root: &Path, program: &Path, operations: u64) -> Result<Vec<Bar>> {
    let callgrind = Callgrind::new(root)?;
    let mut options = WarlockOptions::new(program.to_owned());
    options.wrapper = callgrind.wrapper();
    // Valgrind is some thirty times slower, and heartbeats are not what is counted.
    options.environment = [("LEASE", "10000"), ("HEARTBEAT", "2000")]
        .map(|(name, ms)| (format!("WARLOCK_CONSENSUS_{name}_MS"), ms.to_owned()))
        .to_vec();
    options.patience = Duration::from_secs(180);
    let mut warlock = Warlock::start(root, &options)?;
    let master = warlock.master()?;
    let pid = warlock.nodes()[master].pid();
    warlock.preload(KEYS, Workload::default().value_length)?;
    let mut bars = Vec::new();
    for (command, reads_percent, count, most) in
        [("GET", 100, operations * 4, 1.0), ("SET", 0, operations * 2, 6.0)]
    {
        let workload = Workload { keys: KEYS, reads_percent, ..Workload::default() };
        let mut clients = warlock.connect(&workload)?;
        callgrind.begin(pid)?;
        clients.run(Stop::Operations(count))?;
        let each = Spread::single(callgrind.finish(pid, None)?.allocations as f64 / count as f64);
        let figure = format!("allocations per {command}, master");
        let bar = Bar::measured("allocations", figure, Unit::Count, Floor::AtMost(most), each);
        bars.push(bar.on(warlock.description()).remark("under valgrind, 50 connections"));
    }
    if warlock.master()? != master {
        return Err(Error::new("the master changed while allocations were counted"));
    }
    Ok(bars)
}
