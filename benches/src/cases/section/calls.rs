//! The system calls of each library for a section, against their budgets.

use std::cmp::min_by;
use std::path::Path;
use std::time::Duration;

use super::LIBRARIES;
use crate::Result;
use crate::cases::counts::budgeted;
use crate::driver::{Driver, Tasks};
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::trace::Trace;

/// The name of the load in `benches/budgets.txt`.
pub(crate) const LOAD: &str = "lone section";

const RUN: Duration = Duration::from_millis(500);

/// The fewest sections of a round, so that the calls for a line of input hardly count.
const SECTIONS_MIN: u64 = 100;

/// The cheapest round counts, because the others may include one-time work and timers.
const ROUNDS: usize = 3;

/// A busy machine only adds calls, such as those of Go's scheduler. Rounds therefore continue up to
/// this number while the budget is not met.
const ROUNDS_MAX: usize = 12;

/// The compilers, garbage collectors and timers of the JVM and of V8. Their calls depend on the
/// time that a run takes, and not on its sections, so a busy machine would raise the count.
const RUNTIME_THREADS: [&str; 10] = [
    "C1 Compiler",
    "C2 Compiler",
    "G1 ",
    "GC Thread",
    "VM ",
    "Service Thread",
    "Monitor Deflati",
    "Sweeper thread",
    "V8Worker",
    "DelayedTaskSche",
];

/// Go's monitor thread makes these calls, for the same reason. It has no name of its own.
const POLLING: [&str; 3] = ["gettid", "nanosleep", "sched_yield"];

/// Counts the calls of a library's threads while one task runs sections.
pub fn measure(root: &Path, options: &WarlockOptions, _: Plan) -> Result<Vec<Bar>> {
    let mut warlock = Warlock::start(root, options)?;
    let master = warlock.master()?;
    let mut bars = Vec::new();
    for library in &LIBRARIES {
        let mut driver = library.start("warlock", warlock.nodes()[master].client, Tasks::ONE)?;
        let figure = format!("{LOAD}, {}: system calls", library.name);
        let (floor, mut cheapest) = (budgeted(&figure), count(&mut driver, root)?);
        for round in 1..ROUNDS_MAX {
            if round >= ROUNDS && !matches!(floor, Floor::AtMost(most) if cheapest.0 > most) {
                break;
            }
            cheapest = min_by(cheapest, count(&mut driver, root)?, |a, b| a.0.total_cmp(&b.0));
        }
        let (calls, commonest) = (Spread::single(cheapest.0), cheapest.1);
        let bar = Bar::measured("section-calls", figure, Unit::Count, floor, calls);
        bars.push(bar.on(warlock.description()).remark(commonest));
    }
    Ok(bars)
}

/// The calls for a section, and the names of the commonest.
fn count(driver: &mut Driver, root: &Path) -> Result<(f64, String)> {
    let (trace, mut sections) = (Trace::attach_except(driver.pid(), &RUNTIME_THREADS, root)?, 0);
    while sections < SECTIONS_MIN {
        sections += driver.run_for(RUN)?;
    }
    let mut calls = trace.finish()?;
    calls.counts.retain(|name, _| !POLLING.contains(&name.as_str()));
    Ok((calls.total() as f64 / sections as f64, calls.top(sections)))
}
