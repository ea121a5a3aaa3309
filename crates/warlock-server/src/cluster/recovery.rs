//! Opens the data directory of the settings, and has the node recover from it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_node::{Recovery, RecoveryOptions, Shared};
use warlock_paxos::FeatureVersion;
use warlock_store::Backend;
use warlock_store::limits::SHARDS;
use warlock_wal::{FsDisk, Secret};

use super::migrate;
use crate::backend::lsm;
use crate::backend::redis;
use crate::first_release::is_first_release;
use crate::process::systemd::{Manager, Progress, StartWatch};
use crate::runtime::{RunError, Start, timing};
use crate::settings::{BackendKind, Durability, Settings};

/// A log file takes no more than one part in so many of its disk.
const LOG_FILE_SHARE: u64 = 32;
/// But no less than this, in bytes: a disk without room for it is full.
const LOG_FILE_MIN: u64 = 1024 * 1024;

/// Threads that restore a snapshot at most; beyond this they wait for each other and the disk.
const CREW_MAX: usize = 8;

/// Reads the data directory of `settings`, and makes a new one if it is empty.
pub(crate) fn run(
    settings: &Settings,
    start: Start,
    manager: &Manager,
) -> Result<Recovery<FsDisk>, RunError> {
    let refuse = |reason| RunError::Data { path: settings.data_dir.clone(), reason };
    let disk = open_directory(&settings.data_dir, settings.durability).map_err(refuse)?;
    let _watch = watch_reading(manager, &disk).map_err(RunError::System)?;
    read(settings, start, disk).map_err(refuse)
}

/// Tells the service manager how much is read, for as long as the answer is kept.
fn watch_reading(manager: &Manager, disk: &FsDisk) -> io::Result<StartWatch> {
    let disk = disk.clone();
    StartWatch::start(manager, move || {
        let count = disk.bytes_read();
        let text = format!("recovering: {} MiB read from disk", count >> 20);
        Some(Progress { count, text })
    })
}

/// Tells the service manager how much is applied, until that is everything on disk.
pub(crate) fn watch_applying(manager: &Manager, shared: &Arc<Shared>) -> io::Result<StartWatch> {
    let shared = Arc::clone(shared);
    StartWatch::start(manager, move || {
        let count = shared.counters.commands_applied.load(Ordering::Relaxed);
        let text = format!("recovering: {count} commands applied");
        let recovers = !shared.recovered.load(Ordering::Acquire);
        recovers.then_some(Progress { count, text })
    })
}

fn read(settings: &Settings, start: Start, disk: FsDisk) -> Result<Recovery<FsDisk>, String> {
    migrate::remove_placeholder(disk.path()).map_err(|error| error.to_string())?;
    let segment_bytes = segment_bytes(settings, &disk);
    let options = RecoveryOptions { segment_bytes, ..with_backend(settings, &disk)? };
    if let Start::Forgotten(below) = start {
        tracing::warn!("forgetting the state of this node: its peers have to tell it");
        if !Recovery::forget(disk.clone(), &options, below)? {
            tracing::warn!(%below, "a snapshot covers more than that: nothing is forgotten");
        }
    }
    let recovery = Recovery::run(disk.clone(), &options)?;
    if recovery.identity.is_seated() {
        migrate::remove_join_file(disk.path());
    }
    let has_former = options.former.is_some();
    drop(options);
    let is_behind = recovery.roles.leader.applied < recovery.log_start;
    if is_behind && start == Start::Kept && (has_former || recovery.reader.has_engine()) {
        tracing::error!(
            "the directory engine does not have the data that the log begins with: it is missing, \
             older, or that of another node. Peers will send the data. If there are none, stop \
             this node and put the right directory in the place of the one that is there now"
        );
    }
    // Else it may be the last copy of something, and stays.
    if has_former && !is_behind {
        lsm::remove(&disk)?;
    }
    Ok(recovery)
}

/// What the data directory on `disk` is opened with, whatever back end has been there.
pub(crate) fn with_backend<'a>(
    settings: &'a Settings,
    disk: &FsDisk,
) -> Result<RecoveryOptions<'a>, String> {
    let open = || lsm::open(disk, settings.backend.cache_max);
    let backend = match (redis::open(settings)?, settings.backend.kind) {
        (Some(side), _) => Backend::Redis(side),
        (None, BackendKind::Ordered) => Backend::Ordered,
        (None, BackendKind::Disk) => Backend::Disk(open()?),
        (None, BackendKind::Memory | BackendKind::Redis) => Backend::Memory,
    };
    let is_left = settings.backend.kind != BackendKind::Disk && lsm::exists(disk)?;
    let former = is_left.then(open).transpose()?;
    Ok(RecoveryOptions { backend, former, ..recovery_options(settings)? })
}

/// By how much the log grows before something takes its place. At a start that much is in memory.
pub(crate) fn snapshot_after_bytes(settings: &Settings) -> u64 {
    let has_engine = settings.backend.kind == BackendKind::Disk;
    let fitting = if has_engine { settings.backend.cache_max / 8 } else { u64::MAX };
    settings.wal.snapshot_after_bytes.min(fitting)
}

/// Length of a log file. On a small disk they are shorter than the settings say, as the node sets
/// space for two of them aside.
pub(crate) fn segment_bytes(settings: &Settings, disk: &FsDisk) -> u64 {
    let size = disk.size().unwrap_or(u64::MAX);
    settings.wal.segment_bytes.min((size / LOG_FILE_SHARE).max(LOG_FILE_MIN))
}

/// What the data directory of `settings` is opened with; other random numbers each time.
pub(crate) fn recovery_options(settings: &Settings) -> Result<RecoveryOptions<'_>, String> {
    Ok(RecoveryOptions {
        cluster: &settings.cluster.name,
        node: settings.node_id,
        segment_bytes: settings.wal.segment_bytes,
        shards: SHARDS,
        backend: Backend::Memory,
        former: None,
        seed: Secret::new(random_bytes()?),
        entropy: u64::from_le_bytes(random_bytes()?),
        grant: timing(settings).grant(),
        feature_version: FeatureVersion::new(warlock_store::FEATURE_VERSION),
        boot: boot(),
        syncs: settings.durability == Durability::Fsync,
        crew,
    })
}

/// Calls `work` on as many threads as there are processors.
fn crew(work: &(dyn Fn() + Sync)) {
    let others = std::thread::available_parallelism().map_or(1, usize::from).min(CREW_MAX) - 1;
    std::thread::scope(|scope| {
        for _ in 0..others {
            scope.spawn(work);
        }
        work();
    });
}

/// Opens and locks a data directory, and makes it if there is none.
pub(crate) fn open_directory(path: &Path, durability: Durability) -> Result<FsDisk, String> {
    if path.is_file() {
        return Err("it is a file: name a directory, which is made if there is none".to_owned());
    }
    refuse_first_release(path)?;
    let disk = FsDisk::open(path).map_err(|error| error.to_string())?.freeing_slowly();
    Ok(match durability {
        Durability::Fsync => disk,
        Durability::Os | Durability::Memory => disk.without_sync(),
    })
}

/// Refuses a directory that needs `warlockd migrate`, before anything in it is touched.
pub(crate) fn refuse_first_release(path: &Path) -> Result<(), String> {
    if is_first_release(path) { Err(migrate::NEEDS_MIGRATION.to_owned()) } else { Ok(()) }
}

/// What the system calls the present start of the machine.
fn boot() -> u128 {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).unwrap_or(0)
}

fn random_bytes<const LENGTH: usize>() -> Result<[u8; LENGTH], String> {
    let mut bytes = [0; LENGTH];
    getrandom::fill(&mut bytes).map_err(|error| format!("no random numbers: {error}"))?;
    Ok(bytes)
}
