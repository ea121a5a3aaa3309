//! Opens the data directory, and recovers the node's state from it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_errors::ErrorCode;
use warlock_node::{Recovery, RecoveryError, RecoveryOptions, Shared};
use warlock_paxos::{FeatureVersion, Slot};
use warlock_runtime::backend::lsm::{self, EngineError, damage};
use warlock_runtime::backend::redis;
use warlock_runtime::process::systemd::{LOOK_PAUSE, Manager, Progress, StartWatch};
use warlock_runtime::runtime::timing;
use warlock_settings::{BackendKind, Durability, Settings};
use warlock_store::Backend;
use warlock_store::limits::SHARDS;
use warlock_wal::{Displaced, FsDisk, IdentityError, Secret};

use super::join_file;
use crate::first_release::is_first_release;

/// A log file takes at most this fraction (1/n) of its disk.
const LOG_FILE_SHARE: u64 = 32;
/// The smallest log file, in bytes. A disk without space for it counts as full.
const LOG_FILE_MIN: u64 = 1024 * 1024;

/// The most threads that restore a snapshot. More would only wait for each other and the disk.
const CREW_MAX: usize = 8;

/// Why a data directory cannot be used. The messages follow its path.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryError {
    #[error("it is a file: name a directory, which is created if it does not exist")]
    IsFile,
    #[error("{0}: stop the node first, or give this one another data_dir (--dir)")]
    InUse(io::Error),
    #[error(
        "it was written by the first release (0.1.0, commit 2296fbd) and has not been changed. \
         Stop all nodes, then run `warlockd migrate --config FILE` on each to see what it holds, \
         and add --yes on the one that holds the most"
    )]
    FirstRelease,
    #[error("{0}. Mount or move the right directory into place, and try again")]
    Displaced(#[from] Displaced),
    #[error("its identity names no cluster")]
    NoCluster,
    #[error(
        "it does not record the cluster's members yet: set cluster.initial_members, including this \
         node"
    )]
    NoMembers,
    #[error(
        "it holds a cluster of this node alone, and the node at {0}, which this one should join, \
         belongs to another: both clusters would grant the same locks. To join, start with an \
         empty directory. To keep this data, start without --join (or cluster.start = \"join\")"
    )]
    OwnCluster(String),
    #[error("cannot get random numbers: {0}")]
    Random(getrandom::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Redis(#[from] redis::OpenError),
    #[error(transparent)]
    Contested(#[from] super::rivals::Contest),
    #[error("a new cluster cannot begin in it with {0}")]
    SecurityFile(#[from] super::bootstrap_policy::SecurityFileError),
}

/// Reports how much has been read to the service manager, until the result is dropped.
fn watch_reading(manager: &Manager, disk: &FsDisk) -> io::Result<StartWatch> {
    let disk = disk.clone();
    StartWatch::start(manager, LOOK_PAUSE, move || {
        let count = disk.bytes_read() + damage::verified_bytes();
        let text = format!("recovering: {} MiB read from disk", count >> 20);
        Some(Progress { count, text })
    })
}

/// Reports how much has been applied to the service manager, until the log is replayed.
pub(crate) fn watch_applying(manager: &Manager, shared: &Arc<Shared>) -> io::Result<StartWatch> {
    let shared = Arc::clone(shared);
    StartWatch::start(manager, LOOK_PAUSE, move || {
        let count = shared.counters.commands_applied.load(Ordering::Relaxed);
        let text = format!("recovering: {count} commands applied");
        let recovers = !shared.recovered.load(Ordering::Acquire);
        recovers.then_some(Progress { count, text })
    })
}

/// Recovers the node from its data directory, which is initialized if it is empty. With `forget`,
/// the state below that slot is discarded first. The acceptor state stays.
pub(crate) fn recover(
    settings: &Settings,
    disk: FsDisk,
    forget: Option<Slot>,
    manager: &Manager,
) -> Result<Recovery<FsDisk>, DirectoryError> {
    let _watch = watch_reading(manager, &disk)?;
    join_file::remove_placeholder(disk.path())?;
    let segment_bytes = segment_bytes(settings, &disk);
    let had_engine = lsm::path(disk.path()).exists();
    let options = RecoveryOptions { segment_bytes, ..with_sound_backend(settings, &disk)? };
    if let Some(below) = forget {
        tracing::warn!("discarding the state of this node: it will fetch the state from its peers");
        if !Recovery::forget(disk.clone(), &options, below)? {
            tracing::warn!(%below, "a snapshot covers later slots: nothing is discarded");
        }
    }
    let recovery = Recovery::run(disk.clone(), &options)?;
    if recovery.identity.is_seated() {
        join_file::remove_join_file(disk.path());
    }
    let has_former = options.former.is_some();
    drop(options);
    let is_behind = recovery.roles.leader.applied < recovery.log_start;
    if is_behind && forget.is_none() && (has_former || recovery.reader.backend().has_engine()) {
        if recovery.is_alone() {
            drop(recovery);
            // The right one is to be put in its place.
            if !had_engine {
                lsm::remove(&disk)?;
            }
            return Err(EngineError::Lost(lsm::path(disk.path())).into());
        }
        tracing::error!(
            "the engine directory does not have the data that the log begins with: it is missing, \
             damaged, older, or from another node. This node fetches the data from its peers"
        );
    }
    // Otherwise the engine may hold the last copy of some data.
    if has_former && !is_behind {
        lsm::remove(&disk)?;
    }
    Ok(recovery)
}

/// Like [`with_backend`], but sets a damaged engine aside, unless it is the last copy of its data.
fn with_sound_backend<'a>(
    settings: &'a Settings,
    disk: &FsDisk,
) -> Result<RecoveryOptions<'a>, DirectoryError> {
    let error = match damage::confirmed(disk)? {
        Some(error) => error,
        None => match with_backend(settings, disk) {
            Err(DirectoryError::Engine(EngineError::Read(_, it))) if damage::is_damage(&it) => it,
            other => return other,
        },
    };
    let (path, code) = (lsm::path(disk.path()), ErrorCode::EngineUnreadable);
    let failed = format!("cannot read {}: {error}", path.display());
    if Recovery::needs_engine(disk, &recovery_options(settings)?)? {
        tracing::error!(
            "{failed}. This node has no peer to fetch the data from, so it leaves the files in \
             place, and stops if it cannot do without the damaged part. {} [{code}]",
            lsm::LAST_COPY_REMEDY
        );
        damage::keep(disk)?;
    } else {
        let aside = damage::set_aside(disk, &error)?;
        tracing::error!(
            "{failed}. The damaged engine is set aside in {}, which can be deleted once this node \
             is ready [{code}]",
            aside.display()
        );
    }
    with_backend(settings, disk)
}

/// The options for `disk` with the configured backend, and with an engine that a former one left.
pub(crate) fn with_backend<'a>(
    settings: &'a Settings,
    disk: &FsDisk,
) -> Result<RecoveryOptions<'a>, DirectoryError> {
    let open = || lsm::open(disk, settings.backend.cache_max);
    let backend = match (redis::open(settings, disk.path())?, settings.backend.kind) {
        (Some(redis), _) => Backend::Redis(redis),
        (None, BackendKind::Ordered) => Backend::Ordered,
        (None, BackendKind::Disk) => Backend::Disk(open()?),
        (None, BackendKind::Memory | BackendKind::Redis) => Backend::Memory,
    };
    let is_left = settings.backend.kind != BackendKind::Disk && lsm::exists(disk)?;
    let former = is_left.then(open).transpose()?;
    Ok(RecoveryOptions { backend, former, ..recovery_options(settings)? })
}

/// How much the log grows before a snapshot replaces it. A start holds that much in memory.
pub(crate) fn snapshot_after_bytes(settings: &Settings) -> u64 {
    let has_engine = settings.backend.kind == BackendKind::Disk;
    let fitting = if has_engine { settings.backend.cache_max / 8 } else { u64::MAX };
    settings.wal.snapshot_after_bytes.min(fitting)
}

/// The length of a log file. It is reduced on a small disk, because the node reserves two.
pub(crate) fn segment_bytes(settings: &Settings, disk: &FsDisk) -> u64 {
    let size = disk.size().unwrap_or(u64::MAX);
    settings.wal.segment_bytes.min((size / LOG_FILE_SHARE).max(LOG_FILE_MIN))
}

/// The options for the `memory` backend, with new random numbers.
pub(crate) fn recovery_options(settings: &Settings) -> Result<RecoveryOptions<'_>, DirectoryError> {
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

/// Opens and locks a data directory, creating it if necessary.
pub(crate) fn open(path: &Path, durability: Durability) -> Result<FsDisk, DirectoryError> {
    if path.is_file() {
        return Err(DirectoryError::IsFile);
    }
    if is_first_release(path) {
        return Err(DirectoryError::FirstRelease);
    }
    let disk = lock(path)?.freeing_slowly();
    Ok(match durability {
        Durability::Fsync => disk,
        Durability::Os | Durability::Memory => disk.without_sync(),
    })
}

pub(super) fn lock(path: &Path) -> Result<FsDisk, DirectoryError> {
    FsDisk::open(path).map_err(|error| match error.kind() == io::ErrorKind::WouldBlock {
        true => DirectoryError::InUse(error),
        false => error.into(),
    })
}

/// The kernel's id of the machine's current boot.
fn boot() -> u128 {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).unwrap_or(0)
}

fn random_bytes<const LENGTH: usize>() -> Result<[u8; LENGTH], DirectoryError> {
    let mut bytes = [0; LENGTH];
    getrandom::fill(&mut bytes).map_err(DirectoryError::Random)?;
    Ok(bytes)
}
