//! `warlock-archive`: what it loses and costs, and how fast it restores.

use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_support::bucket::{ARCHIVE_URL, Bucket};
use warlock_support::process::{OwnedProcess, memory_kib};

use crate::client::Client;
use crate::pairs::compare;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::suite::Settings;
use crate::system::System as _;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::workload::{Stop, Workload};
use crate::{Error, Result};

const CASE: &str = "archive";
const PATIENCE: Duration = Duration::from_secs(1800);

/// The time that each request to a distant store takes.
const DISTANT: Option<(&str, Duration)> = Some(("", Duration::from_millis(30)));

/// Writes a second before the machines die, and the bursts in which they are sent.
const RATE: u32 = 20_000;
const BURSTS: u32 = 100;

/// Writes of one replay. Their log is too short to cause a new base.
const REPLAYED: u64 = 250_000;

/// An encrypted archive of a cluster.
struct Archive {
    program: PathBuf,
    directory: PathBuf,
    url: String,
    variables: Vec<(&'static str, String)>,
}

/// Measures all figures except the memory.
pub fn measure(settings: &Settings) -> Result<Vec<Bar>> {
    let losses: Result<Vec<_>> = (0..settings.plan.pairs).map(|it| loss(settings, it)).collect();
    let figure = format!("writes lost when all machines die under {RATE} a second");
    let floor = Floor::AtMost(2000.0);
    Ok(vec![
        Bar::measured(CASE, &figure, Unit::Milliseconds, floor, Spread::of(losses?)?)
            .remark("30 ms for each request to the store"),
        master_cpu(settings)?,
        replay(settings, 1)?,
        replay(settings, 16)?,
        small_objects(settings)?,
    ])
}

/// The peak memory of an archiver that stores one base.
pub fn memory(settings: &Settings) -> Result<Vec<Bar>> {
    const VALUE_BYTES: usize = 64 * 1024;
    let mut options = WarlockOptions { nodes: 1, ..WarlockOptions::new(settings.warlockd.clone()) };
    options.environment.push(("WARLOCK_BACKEND_KIND".to_owned(), "disk".to_owned()));
    let sizes = [1, 10].map(|times| times * settings.catch_up_keys);
    let measure = |kib: u64| {
        let warlock = Warlock::start(&settings.data_root, &options)?;
        let load = Workload::preload(1024 * kib / VALUE_BYTES as u64, VALUE_BYTES);
        let load = Workload { connections: 4, pipeline: 4, ..load };
        warlock.connect(&load)?.run(Stop::Operations(load.keys))?;
        let (archive, began) = (Archive::new(settings, &warlock, None), Instant::now());
        let peak = memory_kib(archive.start(&warlock, "1s")?.pid(), "VmHWM:")? as f64 / 1024.0;
        let figure = format!("MiB of memory of the archiver with {} MiB of data", kib / 1024);
        let floor = Floor::AtMost(256.0);
        Ok(Bar::measured("archive-memory", &figure, Unit::Count, floor, Spread::single(peak))
            .remark(format!("the first base takes {:.0?}", began.elapsed())))
    };
    sizes.into_iter().map(measure).collect()
}

/// The milliseconds of acknowledged writes that a restore lacks.
fn loss(settings: &Settings, round: usize) -> Result<f64> {
    let (warlock, bucket) = (cluster(settings)?, Bucket::start()?);
    bucket.state().slow = DISTANT;
    let archive = Archive::new(settings, &warlock, Some(&bucket));
    let mut archiver = archive.start(&warlock, "1s")?;
    let mut load = warlock.connect(&Workload { pipeline: 4, ..Workload::preload(1 << 30, 100) })?;
    // Each round ends at another point of the interval.
    let bursts = u64::from(BURSTS) * (5 * settings.plan.pairs + round) as u64;
    let bursts = bursts / settings.plan.pairs as u64;
    let (began, mut written) = (Instant::now(), 0);
    for burst in 0..bursts {
        sleep((Duration::from_secs(burst) / BURSTS).saturating_sub(began.elapsed()));
        written += load.run(Stop::Operations((RATE / BURSTS).into()))?.operations;
    }
    let elapsed = began.elapsed();
    archiver.kill();
    (0..warlock.nodes().len()).try_for_each(|index| warlock.signal(index, Signal::KILL))?;
    let kept = archive.get()?.0["keys"].as_u64().unwrap_or_default();
    Ok(elapsed.as_secs_f64() * 1e3 * (written - kept) as f64 / written as f64)
}

fn master_cpu(settings: &Settings) -> Result<Bar> {
    let (with, without) = (cluster(settings)?, cluster(settings)?);
    let _archiver = Archive::new(settings, &with, None).start(&with, "1s")?;
    let pairs = compare(&with, &without, &Workload::default(), settings.plan)?;
    let figure = "CPU of the master for a write, with the archive against without";
    Ok(Bar::measured(
        CASE,
        figure,
        Unit::Times,
        Floor::AtMost(1.05),
        pairs.ratio(|it| it.master_us)?,
    ))
}

fn replay(settings: &Settings, pipeline: usize) -> Result<Bar> {
    let warlock = cluster(settings)?;
    let archive = Archive::new(settings, &warlock, None);
    let mut archiver = archive.start(&warlock, "1s")?;
    let workload = Workload { pipeline, ..Workload::preload(REPLAYED, 100) };
    let wrote = warlock.connect(&workload)?.run(Stop::Operations(REPLAYED))?;
    archiver.stop(Signal::TERM, PATIENCE)?;
    let (state, took) = archive.get()?;
    if state["keys"] != REPLAYED {
        return Err(Error::new(format!("the archive lacks keys: {state}")));
    }
    let figure = format!("rate of a restore against that of the writes, {pipeline} in flight");
    let ratio = Spread::single(wrote.elapsed.div_duration_f64(took));
    Ok(Bar::measured(CASE, &figure, Unit::Times, Floor::AtLeast(5.0), ratio)
        .remark(format!("{REPLAYED} writes in {:.1?}, restored in {took:.1?}", wrote.elapsed)))
}

fn small_objects(settings: &Settings) -> Result<Bar> {
    let (warlock, bucket) = (cluster(settings)?, Bucket::start()?);
    let archive = Archive::new(settings, &warlock, Some(&bucket));
    let mut archiver = archive.start(&warlock, "1ms")?;
    let mut client = Client::connect(warlock.nodes()[0].client, PATIENCE)?;
    while bucket.state().objects.len() < settings.archive_objects && archiver.status()?.is_none() {
        client.request(&[b"INCR", b"counter"])?;
        sleep(Duration::from_millis(1));
    }
    archiver.stop(Signal::TERM, PATIENCE)?;
    bucket.state().slow = DISTANT;
    let took = Spread::single(archive.get()?.1.as_secs_f64() * 1e3);
    let figure = format!("restore from {} small objects", bucket.state().objects.len());
    Ok(Bar::measured(CASE, &figure, Unit::Milliseconds, Floor::AtMost(120_000.0), took)
        .remark("30 ms for each request to the store; a day has 86,400 objects"))
}

fn cluster(settings: &Settings) -> Result<Warlock> {
    Warlock::start(&settings.data_root, &WarlockOptions::new(settings.warlockd.clone()))
}

impl Archive {
    /// An archive in the bucket, or else in a folder beside the nodes.
    fn new(settings: &Settings, warlock: &Warlock, bucket: Option<&Bucket>) -> Self {
        let directory = warlock.directory().to_owned();
        let folder = format!("file://{}/archive", directory.display());
        Self {
            program: settings.warlockd.with_file_name("warlock-archive"),
            url: bucket.map_or(folder, |_| ARCHIVE_URL.to_owned()),
            variables: bucket.map(Bucket::variables).unwrap_or_default(),
            directory,
        }
    }

    /// Starts an archiver, and waits until it has stored a base.
    fn start(&self, warlock: &Warlock, interval: &str) -> Result<OwnedProcess> {
        let key = self.json(&["keygen", "archive.key"])?;
        let mut command = self.command(&["run", &self.url, "--interval", interval]);
        command.args(["--encrypt-to", key["recipient"].as_str().unwrap_or_default()]);
        command.args(["--addr", &warlock.nodes()[0].client.to_string()]);
        let log = self.directory.join("archive.log");
        let mut archiver = OwnedProcess::spawn(&mut command, "warlock-archive", &log)?;
        archiver.wait_until(PATIENCE, || {
            sleep(Duration::from_millis(200));
            let listing = self.json(&["list", &self.url]).unwrap_or_default();
            Ok(listing["clusters"][0]["periods"][0].as_object().map(drop))
        })?;
        Ok(archiver)
    }

    /// The newest state, and the time that it takes to write it as a backup.
    fn get(&self) -> Result<(Json, Duration)> {
        let began = Instant::now();
        let state = self.json(&["get", &self.url, "--key", "archive.key", "newest.backup"])?;
        Ok((state, began.elapsed()))
    }

    fn json(&self, arguments: &[&str]) -> Result<Json> {
        let output = self.command(arguments).output()?;
        let failed = |_| Error::new(String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).map_err(failed)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.directory).envs(self.variables.clone());
        command.arg("--json").args(arguments);
        command
    }
}
