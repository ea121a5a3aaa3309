//! Chaos: real processes under faults drawn from a seed, and a verdict on everything that their
//! clients were told.
//!
//! ```text
//! plan (seed) --> conductor --> arena: processes, links, disks, clocks
//!                                 ^
//! 16 workers ---- RESP -----------'      every operation, and what came of it
//!     '--> keys: generations of short histories --> judge: checkers of warlock-sim
//! audience: waits, listens, caches --> journal --> the same
//! clients of etcd ---- gRPC: calls and watches --> the same
//! ```
//!
//! The plan depends on the seed alone. What the faults meet does not: processes are scheduled by
//! the operating system, so a seed is a way to talk about a run and not a way to repeat it. That
//! is why a run that finds something keeps everything.

mod accidents;
mod arena;
mod checks;
mod conductor;
mod endpoints;
mod etcd;
mod fault;
mod folder;
mod holders;
mod judge;
mod keys;
mod links;
mod meter;
mod plan;
mod random;
mod record;
mod report;
mod setup;
mod shortage;
mod slow;
mod versions;
mod witness;
mod worker;

use std::any::Any;
use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use warlock_checkers::actors::Phase;

use crate::{Audience, Programs};
use arena::Arena;
use conductor::{Conductor, Interrupt};
use endpoints::Endpoints;
use etcd::EtcdClients;
use holders::Placer;
use judge::Judge;
use keys::Keys;
use meter::Meter;
use plan::Plan;
use report::Reporter;
use worker::{Caller, Worker};

pub use accidents::Accident;
pub use endpoints::Certificates;
pub use etcd::EtcdTally;
pub use fault::Kind;
pub use meter::Counts;
pub use random::Random;
pub use report::Figures;
pub use shortage::Shortage;
pub use witness::witness;

/// Most unknown replies of a hundred outside disturbed times.
const UNKNOWN_PERCENT_MAX: u64 = 1;

/// Below this rate of the load, the audience slows down with it.
const AUDIENCE_RATE: u64 = 4000;

/// What is to be run.
#[derive(Clone, Debug)]
pub struct Options {
    /// From which the faults and the load are drawn.
    pub seed: u64,
    /// How many nodes, 3 to 7.
    pub nodes: u16,
    /// How long faults are let happen. With `None`, until each of the kinds has happened, however
    /// long that takes.
    pub duration: Option<Duration>,
    /// How many clients.
    pub clients: u32,
    /// Most operations of all clients in a second.
    pub rate: u64,
    /// Kinds of fault that may happen.
    pub kinds: Vec<Kind>,
    /// Nodes hold read leases, each has a client that only reads, and faults are aimed at holders.
    pub local_reads: bool,
    /// The first power failure loses all writes of the load, which the run must find.
    pub disks_ignore_syncs: bool,
    /// Settings of every node beside those that chaos needs, each a key and a value in TOML.
    pub settings: Vec<(String, String)>,
    /// The programs of an earlier release, for a cluster of mixed versions.
    pub old_programs: Option<Programs>,
    /// Where everything is kept if something is found. It is replaced.
    pub folder: PathBuf,
}

impl Options {
    /// A minute of everything against a cluster of three.
    #[must_use]
    pub fn new(seed: u64, folder: PathBuf) -> Self {
        Self {
            seed,
            nodes: 3,
            duration: Some(Duration::from_mins(1)),
            clients: 16,
            rate: 8000,
            kinds: Kind::ALL.to_vec(),
            local_reads: false,
            disks_ignore_syncs: false,
            settings: Vec::new(),
            old_programs: None,
            folder,
        }
    }
}

/// How a run ended.
#[derive(Debug)]
pub enum Verdict {
    /// Nothing was found.
    Held(Figures),
    /// Something was found, and this is what and what the run was like. Everything is in the
    /// folder.
    Broken(String, Figures),
    /// The run says nothing about the cluster, for this reason.
    NotRun(String),
}

impl Interrupt for AtomicBool {
    fn is_raised(&self) -> bool {
        self.load(Ordering::SeqCst)
    }
}

/// Lets chaos happen and judges what came of it. Raising `interrupted` ends it early and cleans
/// up.
#[must_use]
pub fn run(options: &Options, interrupted: &AtomicBool) -> Verdict {
    let arena = panic::catch_unwind(|| Arena::new(options));
    let mut arena = match arena {
        Ok(arena) => arena,
        Err(panic) => return Verdict::NotRun(message(panic.as_ref())),
    };
    let meter = Arc::new(Meter::new());
    let nodes: Vec<SocketAddr> = arena.nodes().iter().map(|node| node.client).collect();
    let is_redis =
        |(key, value): &(String, String)| key == "backend.kind" && value.contains("redis");
    let have_sides = options.settings.iter().any(is_redis);
    let slowness = (AUDIENCE_RATE / options.rate.max(1)).clamp(1, 10);
    let audience =
        Audience::start(&nodes, have_sides, options.seed, slowness, Phase::Restless, meter.began());
    let mut judge = None;
    let performed = panic::catch_unwind(AssertUnwindSafe(|| {
        judge = Some(perform(options, interrupted, &mut arena, &meter, &audience));
    }));
    meter.end();
    if let Err(panic) = performed {
        meter.fail(message(panic.as_ref()));
    }
    if interrupted.is_raised() {
        return Verdict::NotRun("interrupted".to_owned());
    }
    let figures = Figures::of(&meter);
    if figures.has_too_many_unknown() {
        let counts = figures.undisturbed;
        meter.fail(format!(
            "{} of {} replies outside disturbed times are unknown, more than {} %",
            counts.unknown,
            counts.total(),
            UNKNOWN_PERCENT_MAX
        ));
    }
    if let Some(what) = meter.anomaly() {
        let evidence = judge.map(|judge| judge.evidence()).unwrap_or_default();
        folder::keep(options, &what, &meter, &evidence, &audience, &mut arena);
        return Verdict::Broken(what, figures);
    }
    figures.verdict(options.local_reads)
}

/// Everything between the start of the cluster and the verdict.
fn perform(
    options: &Options,
    interrupted: &AtomicBool,
    arena: &mut Arena,
    meter: &Arc<Meter>,
    audience: &Audience,
) -> Judge {
    meter.tell(&format!("nodes have {}", arena.setup));
    let etcd = arena.setup.has_etcd.then(|| EtcdClients::start(arena, meter, options.seed));
    let nodes = arena.endpoints(|node| node.client);
    let keys = Arc::new(Keys::new(options.seed));
    let load = Load::start(options, &nodes, &keys, meter);
    let reporter = Reporter::start(Arc::clone(meter), Arc::clone(&keys));
    let judge = Judge::new(nodes, Arc::clone(meter), Arc::clone(&keys));
    let judging = thread::spawn(|| judge.run());
    let end = options.duration.map(|duration| Instant::now() + duration);
    let plan =
        Plan::new(options.seed, options.nodes, &options.kinds).with_holders(options.local_reads);
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
        let mut conductor = Conductor::new(arena, meter, audience, interrupted);
        match end {
            Some(_) => conductor.run(plan, end),
            None => conductor.run(plan.each_kind(), end),
        }
    }));
    // Before the judge is awaited: until a failure is known, it keeps asking nodes that are gone.
    if let Err(what) = outcome.unwrap_or_else(|panic| Err(message(panic.as_ref()))) {
        meter.fail(what);
    }
    meter.end();
    load.join(meter);
    match etcd.map(|clients| clients?.close()) {
        Some(Ok(tally)) => _ = meter.etcd.get_or_init(|| tally),
        Some(Err(what)) => meter.fail(what),
        None => {}
    }
    let mut judge = judging.join().expect("judging does not panic");
    if !interrupted.is_raised()
        && meter.anomaly().is_none()
        && let Err(what) = conclude(arena, meter, audience, &mut judge)
    {
        meter.fail(what);
    }
    drop(reporter);
    judge
}

/// The last checks, on a cluster that nothing disturbs any more.
fn conclude(
    arena: &mut Arena,
    meter: &Meter,
    audience: &Audience,
    judge: &mut Judge,
) -> Result<(), String> {
    let closed = audience.close(meter.outages());
    arena.await_agreement()?;
    judge.finish();
    let tally = closed.map_err(|violation| violation.to_string())?;
    meter.audience.get_or_init(|| tally);
    let (applied, digest) = arena.await_agreement()?;
    meter.tell(&format!("all nodes applied {applied} slots and have digest {digest}"));
    Ok(())
}

/// The threads of all clients.
struct Load(Vec<JoinHandle<()>>);

impl Load {
    fn start(options: &Options, nodes: &Endpoints, keys: &Arc<Keys>, meter: &Arc<Meter>) -> Self {
        let rate = options.rate / u64::from(options.clients.max(1));
        let start = |number| {
            let caller = Caller::new(number, nodes.clone(), Arc::clone(meter));
            let worker = Worker::new(caller, Arc::clone(keys), options.seed, rate.max(1));
            thread::spawn(|| worker.run())
        };
        let mut threads: Vec<JoinHandle<()>> = (0..options.clients).map(start).collect();
        if options.local_reads {
            let placer = Placer::new(nodes.addresses(), options.seed, Arc::clone(meter));
            threads.push(thread::spawn(|| placer.run()));
            // Numbers in a row begin with different nodes.
            for number in (options.clients..).take(nodes.addresses().len()) {
                let caller = Caller::new(number, nodes.clone(), Arc::clone(meter)).staying();
                let reader = Worker::new(caller, Arc::clone(keys), options.seed, rate.max(1));
                threads.push(thread::spawn(|| reader.run()));
            }
        }
        Self(threads)
    }

    fn join(self, meter: &Meter) {
        for worker in self.0 {
            if let Err(panic) = worker.join() {
                meter.fail(format!("a client panicked: {}", message(panic.as_ref())));
            }
        }
    }
}

/// What a panic said.
fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("it panicked").to_owned()
}
