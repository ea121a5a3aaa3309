//! `warlockd restore`: starts a new cluster from a backup.

use std::error::Error;
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use warlock_node::{Backup, BootstrapReply, Date, incarnation_of, lineage_after};
use warlock_paxos::Incarnation;
use warlock_runtime::backend::redis;
use warlock_runtime::peer::{self, HandshakeError};
use warlock_runtime::process::clock;
use warlock_runtime::runtime::local_identity;
use warlock_settings::{BackendKind, Durability, Settings};
use warlock_store::RestoreError;
use warlock_wal::{AnchoredPath, Claim, FsFile, IDENTITY_FILE, Lineage, Rivals, SnapshotReader};

use super::bootstrap_policy::{self, BootstrapPolicy};
use super::directory::{self, DirectoryError};
use super::offline::{self, InDirectory, OfflineError};
use super::rivals;
use crate::first_release::is_first_release;

/// A smaller difference between clocks needs no warning: the restore itself takes longer.
const CLOCK_SKEW_MICROS: u64 = 1_000_000;

const DATED_AHEAD: &str = "The backup is dated in the future, so FENCING TOKENS MAY GO BACK behind \
                           those that were given after it. If this clock is wrong, set it before \
                           the node starts. Otherwise clear the tokens kept outside Warlock.\n";

const ELSEWHERE: &str = "No member had the address of this node, so the old nodes will not be told \
                         that their cluster has ended. If this cluster replaces it, stop them \
                         permanently.\n";

const STAYS_OPEN: &str = "The cluster of the backup was OPEN, and so is this one: \
                          security.protected counts only when a cluster is founded. To keep other \
                          machines out, run `CONFIG SET protected-mode yes` on this machine.\n";

const STOP_OR_COPY: &str = "Both clusters would grant the same locks: stop all of its nodes first. \
                            To run a copy beside that cluster, give it its own addresses and add \
                            --copy";

/// Why a backup is not restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the backup {}: {}", .0.display(), .1)]
    Backup(PathBuf, Box<dyn Error>),
    #[error("a node at {0} runs and belongs to a cluster. {STOP_OR_COPY}")]
    Running(String),
    #[error(
        "a node at {0} runs, dials the address of this node, and belongs to a cluster. \
         {STOP_OR_COPY}"
    )]
    Calling(IpAddr),
    #[error(
        "{0}: the node may be running, cut off from here, and grant each lock a second time. Once \
         it is permanently stopped, add --force"
    )]
    MayRun(HandshakeError),
}

/// Writes the backup in `file` into the empty data directory, and returns a report with the next
/// steps. A copy runs beside the original cluster. If `forced`, running nodes are not looked for.
pub(crate) fn restore(
    settings: &Settings,
    (file, input): (&Path, io::Result<File>),
    is_copy: bool,
    forced: bool,
) -> Result<String, OfflineError<Refusal>> {
    if is_first_release(&settings.data_dir) {
        return Err(DirectoryError::FirstRelease).in_directory(settings);
    }
    let has_redis = settings.backend.kind == BackendKind::Redis;
    // The backup is verified before the directory is touched.
    let (backup, reader) = verify(input, has_redis)
        .map_err(|error| OfflineError::Refused(Refusal::Backup(file.to_owned(), error)))?;
    let options = directory::recovery_options(settings).in_directory(settings)?;
    let address = &settings.peer.advertise;
    let lineage = lineage_after(&reader, address, Claim::NONE);
    if !forced {
        offline::block_on(refuse_running(settings, &lineage, is_copy))??;
    }
    let warning = if is_copy || lineage.addresses().next().is_some() { "" } else { ELSEWHERE };
    let now = clock::wall().date_micros();
    let is_ahead = backup.meta.log_time.date_micros() > now + CLOCK_SKEW_MICROS;
    let tokens = if is_ahead { DATED_AHEAD } else { "" };
    let claim = if is_copy { Claim::NONE } else { offline::claim_against(Rivals::Anybody) };
    let disk = directory::open(&settings.data_dir, Durability::Fsync).in_directory(settings)?;
    let data_dir = disk.path().clone();
    // A directory that is in use is refused below, and must keep its own bootstrap policy.
    let is_secured = backup.contents.has_access;
    // Clients of the etcd API may have come only after the backup (E8).
    let has_policy =
        is_secured || backup.contents.etcd_keys.is_some() || settings.etcd.listen.is_some();
    if has_policy && !data_dir.join(IDENTITY_FILE).exists() {
        let incarnation = incarnation_of(&options.seed);
        let policy = BootstrapPolicy::Inherit(incarnation.bits());
        bootstrap_policy::store(&data_dir, incarnation, Some(&policy)).in_directory(settings)?;
    }
    warlock_node::restore(disk, &options, address, reader, claim).in_directory(settings)?;
    if has_redis {
        redis::make_directory(&data_dir).in_directory(settings)?;
    }
    offline::give_to_owner(&data_dir);
    data_dir.check().in_directory(settings)?;
    let keys =
        backup.contents.keys.map(|it| format!(": {}", offline::keys(it))).unwrap_or_default();
    let etcd = backup.contents.etcd_keys.filter(|keys| *keys > 0);
    let keys =
        etcd.iter().fold(keys, |all, it| format!("{all}, and {} of etcd", offline::keys(*it)));
    Ok(format!(
        "The data of cluster {:?} as of {} is in {}{keys}\nKeys that have expired by this \
         machine's clock, which shows {}, are removed when the node starts.\nLocks and sessions \
         are those of the backup: stop all clients that hold later ones.\n{tokens}{warning}{}{}",
        backup.meta.cluster,
        backup.date(),
        settings.data_dir.display(),
        Date(now),
        offline::next_steps(settings, options.node),
        match (is_secured, settings.security.is_protected) {
            (true, _) => way_in(settings),
            (false, true) => STAYS_OPEN.to_owned(),
            (false, false) => String::new(),
        }
    ))
}

/// Tells the operator how to reach a cluster that was restored with its users.
fn way_in(settings: &Settings) -> String {
    format!(
        "Users, passwords and security settings are those of the backup, whatever \
         security.protected says: `CONFIG SET protected-mode yes` changes that.\nIf the cluster \
         had a built-in CA, the node makes a NEW one when it starts: connect with\n  \
         warlock-admin --addr rediss://USER@{} --tls-ca {}\nand WARLOCK_PASSWORD. Give that file \
         to all TLS clients, and issue their certificates again.\n{}",
        settings.client.advertise,
        settings.data_dir.join("ca.pem").display(),
        offline::NEW_TOKENS
    )
}

fn verify(
    input: io::Result<File>,
    has_redis: bool,
) -> Result<(Backup, SnapshotReader<FsFile>), Box<dyn Error>> {
    let file = input?;
    let backup = Backup::read(FsFile::from(file.try_clone()?))?;
    if has_redis != backup.contents.keys.is_none() {
        return Err(RestoreError::OtherKind.into());
    }
    Ok((backup, SnapshotReader::open(FsFile::from(file), "the backup")?))
}

/// Refuses while a node runs that the settings or the backup name, or that dials this address. A
/// copy may run beside the original cluster, but not at the address of one of its members.
async fn refuse_running(
    settings: &Settings,
    lineage: &Lineage,
    is_copy: bool,
) -> Result<(), OfflineError<Refusal>> {
    let (local, refuse) =
        (local_identity(settings, Incarnation::new(1)), |it| Err(OfflineError::Refused(it)));
    for address in rivals::addresses(settings, lineage).into_iter().filter(|_| !is_copy) {
        match peer::request::probe(address, &local).await {
            Ok(BootstrapReply::Taken) => return refuse(Refusal::Running(address.to_owned())),
            Err(error) if error.may_run() => return refuse(Refusal::MayRun(error)),
            Ok(_) | Err(_) => {}
        }
    }
    // It is only read, and may not exist yet.
    let data_dir = AnchoredPath::plain(&settings.data_dir);
    let callers = offline::await_callers(settings, &data_dir, None).await?;
    callers.foreign.into_values().next().map_or(Ok(()), |from| refuse(Refusal::Calling(from)))
}
