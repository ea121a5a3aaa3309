//! The locks of the Python package against redis-py's own, by `benches/applications/locks.py`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::redis::Redis;
use crate::system::warlock::Warlock;
use crate::{Context as _, Error, Result};

/// The name of each workload for the program, its title, and the greatest ratio that meets the bar.
const WORKLOADS: [(&str, &str, f64); 2] = [
    ("alone", "acquire and release, one client", 1.7),
    ("crowd", "p99 of the wait, 16 processes", 0.2),
];

/// Compares the times on the master and on Valkey.
pub fn compare(mut warlock: Warlock, data_root: &Path, plan: Plan) -> Result<Vec<Bar>> {
    let (master, valkey) = (warlock.master()?, Redis::start_valkey(data_root)?);
    let sides = [("warlock", warlock.nodes()[master].client), ("valkey", valkey.address())];
    let bar = |(workload, title, ratio_max)| {
        let mut pairs = vec![[0.0; 2]; plan.pairs];
        for (turn, pair) in pairs.iter_mut().enumerate() {
            for side in [turn % 2, 1 - turn % 2] {
                pair[side] = milliseconds(workload, sides[side], plan)?;
            }
        }
        let ratios = Spread::of(pairs.iter().map(|[ours, theirs]| ours / theirs))?;
        let median = |side: usize| Spread::of(pairs.iter().map(|it| it[side])).map(|it| it.median);
        let name = format!("Python lock vs redis-py on Valkey: {title}");
        Ok(Bar::measured("python", name, Unit::Times, Floor::AtMost(ratio_max), ratios)
            .on(format!("{} / {}", warlock.description(), valkey.description()))
            .remark(format!("{:.2} and {:.2} ms", median(0)?, median(1)?)))
    };
    WORKLOADS.into_iter().map(bar).collect()
}

fn milliseconds(workload: &str, (system, address): (&str, SocketAddr), plan: Plan) -> Result<f64> {
    let python = std::env::var_os("WARLOCK_PYTHON");
    let output = Command::new(python.ok_or_else(|| Error::new("run this case by scripts/bench"))?)
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("applications/locks.py"))
        .args([workload, system, &address.to_string(), &plan.run.as_secs_f64().to_string()])
        .output()
        .context("Python: run scripts/python.sh --install")?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(Error::new(format!("locks.py {workload} failed on {system}: {said}")));
    }
    String::from_utf8_lossy(&output.stdout).trim().parse::<f64>().context(workload)
}
