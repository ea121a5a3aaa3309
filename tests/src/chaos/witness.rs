//! The load and the checkers of chaos, on a cluster that another program runs and disturbs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use super::conductor::Interrupt;
use super::endpoints::{Certificates, Endpoints};
use super::judge::Judge;
use super::keys::Keys;
use super::meter::Meter;
use super::report::{Figures, Reporter};
use super::{Load, Options, Verdict, folder};

/// Time between two looks at whether the run is over.
const TICK: Duration = Duration::from_millis(100);

/// Loads the nodes and judges their replies until `finished` is raised. All nodes must serve by
/// then, because keys from the whole run are read once more through each. Some node must run at
/// all times: the check of times to live knows of no outage.
///
/// # Panics
/// If the judge does.
#[must_use]
pub fn witness(
    addresses: Vec<SocketAddr>,
    certificates: Certificates,
    options: &Options,
    finished: &AtomicBool,
) -> Verdict {
    let nodes = Endpoints::new(addresses, Some(certificates));
    let (meter, keys) = (Arc::new(Meter::new()), Arc::new(Keys::new(options.seed)));
    // The times of the faults are not known here.
    meter.disturb();
    let load = Load::start(options, &nodes, &keys, &meter);
    let reporter = Reporter::start(Arc::clone(&meter), Arc::clone(&keys));
    let judge = Judge::new(nodes, Arc::clone(&meter), keys);
    let judging = thread::spawn(|| judge.run());
    while !finished.is_raised() && !meter.is_over() {
        thread::park_timeout(TICK);
    }
    meter.end();
    load.join(&meter);
    let mut judge = judging.join().expect("judging does not panic");
    if meter.anomaly().is_none() {
        judge.finish();
    }
    drop(reporter);
    let figures = Figures::of(&meter);
    match meter.anomaly() {
        Some(what) => {
            folder::keep_histories(&options.folder, &judge.evidence());
            Verdict::Broken(what, figures)
        }
        None if figures.checked == 0 => Verdict::NotRun(format!("nothing was tried:\n{figures}")),
        None => Verdict::Held(figures),
    }
}
