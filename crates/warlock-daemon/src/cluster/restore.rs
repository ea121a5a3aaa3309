//! `warlockd restore`: starts a new cluster from a backup.

mod authority;

use std::collections::BTreeSet;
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
use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_runtime::runtime::local_identity;
use warlock_settings::{BackendKind, Durability, Settings};
use warlock_store::RestoreError;
use warlock_wal::{
    AnchoredPath, CA_FILE, Claim, FsDisk, FsFile, IDENTITY_FILE, KEYRING_FILE, Lineage, Rivals,
    SnapshotReader, recorded_addresses,
};

pub(crate) use self::authority::KeyFile;
use super::bootstrap_policy::{self, BootstrapPolicy};
use super::directory::{self, DirectoryError};
use super::edits::Record;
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

const PROTECTED: &str = "If the cluster of the backup was open, this one is in protected mode, as \
                         security.protected says.\n";

const SAME_USERS: &str = "Users, passwords and security settings are those of the backup.\n";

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
    #[error("{} lacks the key of the backup's CA. For a new CA, omit --ca-key", .0.display())]
    OtherKey(PathBuf),
    #[error("the cluster of the backup had no built-in CA: restore it with `warlockd restore`")]
    Unsecured,
}

const OF_IMPORT: &str = "An import had not finished when the backup was taken, so keys are missing \
    and TTLs may be wrong. Repeat the import with --replace.\n";

const OVERRULED: &str = "An old node still runs, so the key of the CA is not used.\n";

/// How a backup is restored.
#[derive(Debug)]
pub(crate) struct Order {
    /// The new cluster runs beside the original one.
    pub(crate) is_copy: bool,
    /// Running nodes are no obstacle.
    pub(crate) is_forced: bool,
    /// `warlock-admin init` asks for it: existing data is set aside, and all old nodes are asked.
    pub(crate) is_for_init: bool,
    /// Files that may have the key of the backup's CA.
    pub(crate) keys: Vec<KeyFile>,
    /// The operator has named the only one, so it must fit.
    pub(crate) names_key: bool,
}

/// Writes the backup in `file` into the empty data directory, and returns a report with the next
/// steps.
pub(crate) fn restore(
    settings: &Settings,
    (file, input): (&Path, io::Result<File>),
    order: &Order,
) -> Result<String, OfflineError<Refusal>> {
    if is_first_release(&settings.data_dir) {
        return Err(DirectoryError::FirstRelease).in_directory(settings);
    }
    let has_redis = settings.backend.kind == BackendKind::Redis;
    let invalid = |error| OfflineError::Refused(Refusal::Backup(file.to_owned(), error));
    // The backup is verified before the directory is touched.
    let input = input.map_err(|error| invalid(error.into()))?;
    let (backup, reader) = verify(&input, has_redis).map_err(invalid)?;
    let authorities = match backup.contents.has_access {
        true => authority::authorities(input).map_err(|error| invalid(error.into()))?,
        false => Vec::new(),
    };
    let mut key = order.keys.iter().find(|it| it.has_keys_of(&authorities));
    if order.is_for_init && authorities.is_empty() {
        return Err(OfflineError::Refused(Refusal::Unsecured));
    } else if order.names_key && key.is_none() {
        return Err(OfflineError::Refused(Refusal::OtherKey(order.keys[0].path.clone())));
    }
    let claim = if order.is_copy { Claim::NONE } else { offline::claim_against(Rivals::Anybody) };
    let mut lineage = lineage_after(&reader, claim);
    // Applications that trust both clusters could use both, wherever the new one is.
    if key.is_none() && (order.is_copy || !order.is_for_init) {
        lineage = lineage.seen_from(&settings.peer.advertise);
    }
    let mut overruled = "";
    if !order.is_forced || key.is_some() {
        match offline::block_on(refuse_running(settings, &lineage, order))? {
            Err(OfflineError::Refused(Refusal::Running(_) | Refusal::Calling(_)))
                if order.is_forced =>
            {
                overruled = key.map_or("", |_| OVERRULED);
                (key, lineage) = (None, lineage.seen_from(&settings.peer.advertise));
            }
            Err(_) if order.is_forced => {}
            verdict => verdict?,
        }
    }
    let warning =
        if order.is_copy || lineage.addresses().next().is_some() { "" } else { ELSEWHERE };
    let disk = directory::open(&settings.data_dir, Durability::Fsync).in_directory(settings)?;
    let aside = order.is_for_init.then(|| disk.set_aside()).transpose().in_directory(settings)?;
    let mut report = summary(settings, &backup) + warning + overruled;
    report.extend(backup.contents.has_import_marker.then_some(OF_IMPORT));
    fill(settings, disk, (&backup, reader), lineage, key).in_directory(settings)?;
    report.extend(aside.flatten().map(|it| format!("The earlier data is in {}.\n", it.display())));
    if order.is_for_init {
        return Ok(report + &about_authority(settings, key));
    }
    report += &offline::next_steps(settings, settings.node_id);
    report.extend(settings.security.is_protected.then_some(PROTECTED));
    Ok(match (backup.contents.has_access, authorities.is_empty()) {
        (true, false) => report + SAME_USERS + &way_in(settings, key) + offline::NEW_TOKENS,
        (true, true) => report + SAME_USERS + offline::NEW_TOKENS,
        (false, _) => report,
    })
}

/// Makes the directory that of a new cluster.
fn fill(
    settings: &Settings,
    disk: FsDisk,
    (backup, reader): (&Backup, SnapshotReader<FsFile>),
    lineage: Lineage,
    key: Option<&KeyFile>,
) -> Result<(), DirectoryError> {
    let (options, data_dir) = (directory::recovery_options(settings)?, disk.path().clone());
    // Clients of the etcd API may have come only after the backup (E8).
    let has_policy = settings.security.is_protected
        || backup.contents.has_access
        || backup.contents.etcd_keys.is_some()
        || settings.etcd.listen.is_some();
    // A directory that is in use is refused below, and must keep its own bootstrap policy.
    if !data_dir.join(IDENTITY_FILE).exists() {
        let incarnation = incarnation_of(&options.seed);
        let policy = BootstrapPolicy::Inherit(incarnation.bits(), settings.security.is_protected);
        bootstrap_policy::store(&data_dir, incarnation, has_policy.then_some(&policy))?;
    }
    warlock_node::restore(disk, &options, &settings.peer.advertise, reader, lineage)?;
    Record::New.store(&data_dir)?;
    if let Some(key) = key {
        replace(&data_dir.join(KEYRING_FILE), &key.bytes, PRIVATE)?;
    }
    if settings.backend.kind == BackendKind::Redis {
        redis::make_directory(&data_dir)?;
    }
    offline::give_to_owner(&data_dir);
    Ok(data_dir.check()?)
}

fn summary(settings: &Settings, backup: &Backup) -> String {
    let now = clock::wall().date_micros();
    let is_ahead = backup.meta.log_time.date_micros() > now + CLOCK_SKEW_MICROS;
    let keys =
        backup.contents.keys.map(|it| format!(": {}", offline::keys(it))).unwrap_or_default();
    let etcd = backup.contents.etcd_keys.filter(|keys| *keys > 0);
    let keys =
        etcd.iter().fold(keys, |all, it| format!("{all}, and {} of etcd", offline::keys(*it)));
    format!(
        "The data of cluster {:?} as of {} is in {}{keys}\nKeys that have expired by this \
         machine's clock, which shows {}, are removed when the node starts.\nLocks and sessions \
         are those of the backup: stop all clients that hold later ones.\n{}",
        backup.meta.cluster,
        backup.date(),
        settings.data_dir.display(),
        Date(now),
        if is_ahead { DATED_AHEAD } else { "" },
    )
}

/// Tells the operator how to reach a cluster that was restored with its CA.
fn way_in(settings: &Settings, key: Option<&KeyFile>) -> String {
    format!(
        "{}Connect with WARLOCK_PASSWORD and\n  warlock-admin --addr rediss://USER@{} \
         --tls-ca {}\n",
        about_authority(settings, key),
        settings.client.advertise,
        settings.data_dir.join(CA_FILE).display(),
    )
}

fn about_authority(settings: &Settings, key: Option<&KeyFile>) -> String {
    match key {
        Some(KeyFile { path, .. }) => format!(
            "The CA stays, with its key from {}. Applications connect as before, and trust the old \
             cluster too: never start its nodes again.\n",
            path.display()
        ),
        None => format!(
            "The node makes a NEW certificate authority when it starts. Give {} to \
             all TLS clients, and issue their certificates again.\n",
            settings.data_dir.join(CA_FILE).display()
        ),
    }
}

fn verify(
    file: &File,
    has_redis: bool,
) -> Result<(Backup, SnapshotReader<FsFile>), Box<dyn Error>> {
    let backup = Backup::read(FsFile::from(file.try_clone()?))?;
    if has_redis != backup.contents.keys.is_none() {
        return Err(RestoreError::OtherKind.into());
    }
    Ok((backup, SnapshotReader::open(FsFile::from(file.try_clone()?), "the backup")?))
}

/// Refuses while a node runs that the settings or the backup name, or that dials this address. A
/// copy may run beside the original cluster, but not at the address of one of its members.
async fn refuse_running(
    settings: &Settings,
    lineage: &Lineage,
    order: &Order,
) -> Result<(), OfflineError<Refusal>> {
    let (local, refuse) =
        (local_identity(settings, Incarnation::new(1)), |it| Err(OfflineError::Refused(it)));
    // Members may have joined or moved since the backup.
    let recorded = recorded_addresses(&settings.data_dir);
    let mut addresses = BTreeSet::from_iter(recorded.values().map(String::as_str));
    addresses.retain(|it| order.is_for_init && *it != settings.peer.advertise);
    addresses.extend(rivals::addresses(settings, lineage));
    let mut silence = None;
    for address in addresses.into_iter().filter(|_| !order.is_copy) {
        match peer::request::probe(address, &local).await {
            Ok(BootstrapReply::Taken) => return refuse(Refusal::Running(address.to_owned())),
            Err(error) if error.may_run() => silence = silence.or(Some(Refusal::MayRun(error))),
            Ok(_) | Err(_) => {}
        }
    }
    // It is only read, and may not exist yet.
    let data_dir = AnchoredPath::plain(&settings.data_dir);
    let callers = offline::await_callers(settings, &data_dir, None).await?;
    let caller = callers.foreign.into_values().next().map(Refusal::Calling);
    caller.or(silence).map_or(Ok(()), refuse)
}
