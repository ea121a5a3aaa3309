//! `run`: takes turns with the other archivers of a cluster (V3), and writes the archive meanwhile.

mod bases;
mod keyring;
mod nodes;
mod progress;
mod shipper;
mod upkeep;

use std::cell::Cell;
use std::fs::File;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use warlock_admin::shared::{Failure, Output, STOPPING, Signals};
use warlock_errors::ErrorCode;
use warlock_node::status::{ArchiveStatus, Archiver as Claimant};

pub(crate) use self::nodes::Cluster;
use self::nodes::Nodes;
use self::progress::Progress;
pub(crate) use self::progress::{ARCHIVING, FAILING, STANDING_BY};
use self::shipper::Shipper;
use crate::cli::ClusterFlags;
use crate::format::description::Description;
use crate::format::keys::Sealing;
use crate::limits::REPORTED_CHARS_MAX;
use crate::store::Store;
use crate::store::folder::Folder;
use crate::time::Time;

/// The time between two reports to the cluster, and between two attempts after a failure.
const PAUSE: Duration = Duration::from_secs(1);

/// The silence after which another archiver takes over.
const LEASE_MS: u64 = 3_000;

/// An archiver without a keyring, such as that of a removed member, queues as if it had started
/// this many microseconds later. It then works only if no other can store the key of the CA.
const KEYLESS_DELAY_US: u64 = 1 << 52;

/// How long a stopping archiver may take to store the last writes.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);

/// The arguments of `run`.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) sealing: Sealing,
    pub(crate) interval: Duration,
    pub(crate) keep: Duration,
    /// The keyring of this machine's node.
    pub(crate) keyring: PathBuf,
    pub(crate) cluster: ClusterFlags,
}

/// The state of one `run` process.
struct Archiver {
    store: Store,
    options: Options,
    progress: Progress,
    is_its_turn: Cell<bool>,
    stop: Notify,
}

/// The connection on which an archiver claims its turn, and reports its progress (V8).
struct Reporter<'a> {
    cluster: Cluster,
    options: &'a Options,
    progress: &'a Progress,
    /// The id of the archive, and the URL of the cluster's folder.
    archive: (String, String),
    claimant: Claimant,
}

/// Archives until a signal comes, or until a failure that no retry can fix.
pub(crate) async fn run(store: Store, options: Options, output: Output) -> Result<(), Failure> {
    let mut signals = Signals::catch(&STOPPING).expect("the system lets a process catch signals");
    let (progress, is_its_turn, stop) = (Progress::new(output), Cell::new(false), Notify::new());
    let archiver = Archiver { store, options, progress, is_its_turn, stop };
    let mut serving = pin!(archiver.serve());
    tokio::select! {
        outcome = &mut serving => {
            return outcome.inspect_err(|failure| archiver.progress.show(&failure.message));
        }
        _ = signals.next() => archiver.stop.notify_one(),
    }
    if archiver.is_its_turn.get() {
        let _unfinished = timeout(STOP_TIME_MAX, serving).await;
    }
    Ok(())
}

impl Archiver {
    async fn serve(&self) -> Result<(), Failure> {
        let Self { store, options, progress, .. } = self;
        let found = self.persist(async || store.inspect(&options.sealing).await).await?;
        let mut cluster = self.persist(async || Cluster::connect(&options.cluster).await).await?;
        // Without a description, nothing shows that older objects have the same recipient.
        let needs_base = Cell::new(found.is_none());
        let mut description = match found {
            Some(description) => description,
            None => self.persist(async || store.describe(&options.sealing).await).await?,
        };
        loop {
            let folder = Folder::new(store.bound_to(&description), cluster.id.clone());
            let reporter = Reporter {
                cluster,
                options,
                progress,
                archive: (description.id.clone(), shortened(&folder.to_string())),
                claimant: Claimant { since_us: Time::now().0, name: process_name() },
            };
            match self.follow(reporter, &folder, &needs_base).await? {
                Some(successor) => cluster = successor,
                None => return Ok(()),
            }
            if let Some(other) = self.other_archive(&description.id).await {
                description = other;
            }
        }
    }

    /// The archive that has replaced the one with this id, as happens when a volume is mounted.
    async fn other_archive(&self, id: &str) -> Option<Description> {
        self.store.location.directory()?;
        self.store.inspect(&self.options.sealing).await.ok()?.filter(|found| found.id != id)
    }

    /// Archives one cluster, until another cluster (V4) or archive has replaced the current one.
    /// Returns the cluster to continue with, or `None` when the process is to stop.
    async fn follow(
        &self,
        mut reporter: Reporter<'_>,
        folder: &Folder,
        needs_base: &Cell<bool>,
    ) -> Result<Option<Cluster>, Failure> {
        let mut nodes = Nodes::new(&reporter.cluster);
        while reporter.cluster.id == folder.cluster_id {
            if reporter.claim().await? != Some(true) || reporter.cluster.id != folder.cluster_id {
                sleep(PAUSE).await;
                continue;
            }
            self.is_its_turn.set(true);
            let shipper = Shipper::new(folder, &self.options, &self.progress);
            let outcome = tokio::select! {
                outcome = shipper.run(&mut nodes, needs_base, &self.stop) => Some(outcome),
                lost = reporter.keep_turn() => lost.map(|()| None)?,
            };
            match outcome {
                Some(Ok(())) => return reporter.resign().await.map(|()| None),
                Some(Err(failure)) => {
                    reporter.step_back(&failure).await?;
                    // The login or the CA may have changed since the nodes were connected.
                    if !is_of_store(&failure) && reporter.reconnect().await? {
                        nodes = Nodes::new(&reporter.cluster);
                    }
                }
                None => {}
            }
            self.is_its_turn.set(false);
            self.progress.reset();
            if self.other_archive(&reporter.archive.0).await.is_some() {
                break;
            }
            sleep(PAUSE).await;
        }
        Ok(Some(reporter.cluster))
    }

    /// Repeats a step of the start for as long as the store or the cluster is out of reach.
    async fn persist<T>(&self, step: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
        loop {
            match step().await {
                Err(failure) if !is_lasting(&failure) => self.progress.note_failure(&failure),
                outcome => return outcome,
            }
            sleep(PAUSE).await;
        }
    }
}

impl Reporter<'_> {
    /// Sends a report, and returns whether it is this archiver's turn. `None` if no node answers.
    async fn claim(&mut self) -> Result<Option<bool>, Failure> {
        match self.report(LEASE_MS).await {
            Ok(known) if known.archiver.name == self.claimant.name => Ok(Some(true)),
            Ok(known) => {
                self.progress.note_standing_by(&known.archiver.name);
                Ok(Some(false))
            }
            Err(failure) => {
                self.progress.note_cut_off(&failure);
                self.reconnect().await.map(|_| None)
            }
        }
    }

    /// Returns when it is another archiver's turn. While no node answers, this archiver continues:
    /// two active archivers do no harm, but having none does.
    async fn keep_turn(&mut self) -> Result<(), Failure> {
        let cluster_id = self.cluster.id.clone();
        loop {
            let _unchanged = timeout(PAUSE, self.progress.changed()).await;
            if self.claim().await? == Some(false) || self.cluster.id != cluster_id {
                return Ok(());
            }
        }
    }

    /// Reports a failure, and goes to the end of the queue: another machine may succeed.
    async fn step_back(&mut self, failure: &Failure) -> Result<(), Failure> {
        self.progress.note_failure(failure);
        self.claimant.since_us = Time::now().0;
        self.claim().await.map(drop)
    }

    /// Lets the next archiver take over at once.
    async fn resign(&self) -> Result<(), Failure> {
        self.report(0).await.map(drop)
    }

    /// Logs in anew, and returns whether that has worked.
    async fn reconnect(&mut self) -> Result<bool, Failure> {
        match Cluster::connect(&self.options.cluster).await {
            Ok(cluster) => {
                self.cluster = cluster;
                Ok(true)
            }
            // systemd hands a changed login only to a new process.
            Err(failure) if failure.is_denied() => Err(failure),
            Err(_) => Ok(false),
        }
    }

    async fn report(&self, lease_ms: u64) -> Result<ArchiveStatus, Failure> {
        let stored = self.progress.stored();
        let mut archiver = self.claimant.clone();
        if self.options.sealing.recipient().is_some() && File::open(&self.options.keyring).is_err()
        {
            archiver.since_us += KEYLESS_DELAY_US;
        }
        let report = ArchiveStatus {
            id: self.archive.0.clone(),
            store: self.archive.1.clone(),
            archiver,
            lease_ms,
            problem: stored.problem.as_deref().map(shortened),
            ..stored
        };
        self.cluster.report(&report).await
    }
}

/// Whether only an operator can fix a failure.
fn is_lasting(failure: &Failure) -> bool {
    use ErrorCode::{CannotConnect, ClusterDown, NoMajority, StoreUnavailable, Unknown};
    let passing = [CannotConnect, ClusterDown, NoMajority, StoreUnavailable, Unknown];
    !passing.contains(&failure.code) && failure.code != ErrorCode::Loading
}

fn is_of_store(failure: &Failure) -> bool {
    matches!(failure.code, ErrorCode::StoreUnavailable | ErrorCode::StoreRefused)
}

fn shortened(text: &str) -> String {
    text.chars().take(REPORTED_CHARS_MAX).collect()
}

fn process_name() -> String {
    let system = rustix::system::uname();
    format!("process {} on {}", std::process::id(), system.nodename().to_string_lossy())
}
