//! `warlockd migrate`: turns a data directory of the first release into a current one.
//!
//! One node becomes a new cluster with its data, as with `recover`. The others set their data aside
//! and join it. In both cases the old files are linked into a subdirectory first, and the directory
//! stays one of the first release until a single step replaces or removes its identity. So a
//! migration that is interrupted can be run again.

mod convert;
mod files;

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::io;
use std::path::Path;

use warlock_node::{BootstrapReply, Date};
use warlock_paxos::{Incarnation, NodeId};
use warlock_runtime::peer::{self, HandshakeError};
use warlock_runtime::process::clock;
use warlock_runtime::runtime::local_identity;
use warlock_settings::Settings;
use warlock_settings::files::join_address;
use warlock_wal::{FsDisk, IDENTITY_FILE, Lineage, Rivals};

use super::directory;
use super::offline::{self, InDirectory, OfflineError, block_on, claim_against, give_to_owner};
use super::rivals::Contest;
use crate::first_release::{self, Contents, Identity, ReadError};

/// Why a directory is not migrated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("data_dir = {0}: {1}")]
    Directory(String, Unfit),
    #[error("--join {0} is this node: name the node that was migrated")]
    JoinsItself(String),
    #[error("nothing was changed: {0}")]
    Running(Contest),
    #[error(
        "nothing was changed: {0} was removed from its cluster and lacks all later writes. Migrate \
         a member. If none is left, add --force"
    )]
    Removed(NodeId),
    #[error(
        "nothing was changed: the node at {0} already belongs to a cluster. If it was migrated, \
         add --join {0}. If that cluster is unrelated, add --force"
    )]
    Taken(String),
    #[error(
        "nothing was changed: the node at {0} may still run ({1}), and both clusters would grant \
         the same locks. Once it is permanently stopped, add --force"
    )]
    MayRun(String, HandshakeError),
}

/// What is wrong with the content of the directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unfit {
    #[error("nothing to migrate, {0}")]
    NotFirstRelease(&'static str),
    #[error(
        "it has been migrated already, and joins {0}: start the node. If that address is wrong, \
         start it with --join HOST:PORT"
    )]
    Joining(String),
    #[error("a migration with --join was interrupted: run it again with --join {0}")]
    Interrupted(String),
    #[error(
        "it belongs to {0}, and the settings are those of {1}: use the settings file of this node"
    )]
    OtherNode(String, String),
    #[error(
        "{0}.\nNothing was changed. Migrate another node and use --join here, or run the old \
         cluster until this node has caught up"
    )]
    Unreadable(ReadError),
    #[error("cannot {0}: {1}")]
    Io(String, io::Error),
    #[error("{0}")]
    Conversion(Box<dyn std::error::Error>),
}

type Error = OfflineError<Refusal>;

fn unfit(settings: &Settings, reason: Unfit) -> Error {
    Error::Refused(Refusal::Directory(settings.data_dir.display().to_string(), reason))
}

/// A locked data directory of the first release.
#[derive(Debug)]
pub(crate) struct Migration<'a> {
    settings: &'a Settings,
    disk: FsDisk,
}

/// A directory that was read whole. Its `Display` says what it holds.
#[derive(Debug)]
pub(crate) struct Inspected<'a> {
    migration: Migration<'a>,
    contents: Contents,
}

impl<'a> Migration<'a> {
    /// Locks the data directory, which the first release must have written for this node.
    pub(crate) fn open(settings: &'a Settings) -> Result<Self, Error> {
        let path = &settings.data_dir;
        // Once before the lock, which would create the directory, and once under it.
        let identity =
            |path: &Path| Identity::read(path).ok_or_else(|| unfit(settings, why_not(settings)));
        identity(path)?;
        let disk = directory::lock(path).in_directory(settings)?;
        let Identity { cluster, node } = identity(disk.path())?;
        if (&cluster, node) != (&settings.cluster.name, settings.node_id) {
            let name = |node, cluster: &str| format!("{node} of cluster {cluster:?}");
            let own = name(settings.node_id, &settings.cluster.name);
            return Err(unfit(settings, Unfit::OtherNode(name(node, &cluster), own)));
        }
        Ok(Self { settings, disk })
    }

    /// Reads the snapshot and replays the log. Changes nothing.
    pub(crate) fn inspect(self, progress: &dyn Fn(&str)) -> Result<Inspected<'a>, Error> {
        if let Some(address) = join_address(self.disk.path()) {
            return Err(unfit(self.settings, Unfit::Interrupted(address)));
        }
        let contents = Contents::read(self.disk.path(), progress)
            .map_err(|error| unfit(self.settings, Unfit::Unreadable(error)))?;
        Ok(Inspected { migration: self, contents })
    }

    /// The log position of the directory, if it can be read, for a node that is about to give its
    /// data up.
    pub(crate) fn position(&self, progress: &dyn Fn(&str)) -> Option<String> {
        let Contents { ballot, state, .. } = Contents::read(self.disk.path(), progress).ok()?;
        Some(format!("ballot {ballot}, slot {}", state.next_slot - 1))
    }

    /// Sets the old files aside, so that the next start joins the cluster of the node that listens
    /// for peers at `address`. Returns what to do next.
    pub(crate) fn join(self, address: &str) -> Result<String, Error> {
        let Self { settings, disk } = self;
        if address == settings.peer.advertise {
            return Err(Error::Refused(Refusal::JoinsItself(address.to_owned())));
        }
        refuse_running([address], settings)?;
        let kept = files::leave_for(&disk, address).map_err(|it| unfit(settings, it))?;
        give_to_owner(disk.path());
        disk.path().check().in_directory(settings)?;
        Ok(format!(
            "The old files are kept in {}.\nStart {} as usual: it joins the cluster of {address} \
             and gets the data from there.\n",
            kept.display(),
            settings.node_id
        ))
    }
}

impl Inspected<'_> {
    /// Makes the node a new cluster with its data, and returns what to do next. If `forced`, nodes
    /// that do not answer are taken to be stopped. After an error, the directory is still one of
    /// the first release, or completely migrated.
    pub(crate) fn convert(self, forced: bool, progress: &dyn Fn(&str)) -> Result<String, Error> {
        let others = self.others();
        progress("checking that the other nodes are stopped");
        refuse_running(others.iter().map(String::as_str), self.migration.settings)?;
        if !forced && let Some(objection) = self.objection(&others)? {
            return Err(Error::Refused(objection));
        }
        let Self { migration: Migration { settings, disk }, contents } = self;
        let (node, address, keys) =
            (settings.node_id, &settings.peer.advertise, contents.state.keys());
        let members = others.iter().chain([address]).map(String::as_str);
        let former = first_release::cluster_key(&settings.cluster.name);
        let lineage = Lineage::NONE.continued(claim_against(Rivals::Anybody), former, members);
        let data_dir = disk.path().clone();
        let kept = convert::convert(settings, disk, contents.state, lineage, progress);
        give_to_owner(&data_dir);
        data_dir.check().in_directory(settings)?;
        Ok(format!(
            "{node} is now a cluster of one node with {}. The old files are kept in {}.\n\
             Start it as usual. On each other node, run this and then start it as usual:\n  \
             warlockd migrate --config FILE --join {address} --yes\n",
            offline::keys(keys),
            kept.map_err(|error| unfit(settings, Unfit::Conversion(error)))?.display()
        ))
    }

    /// The peer addresses of the other nodes, from the settings and from the directory.
    fn others(&self) -> BTreeSet<String> {
        let settings = self.migration.settings;
        let members = self.contents.membership.iter().flat_map(|it| &it.members);
        let members = members.filter(|(node, _)| *node != settings.node_id);
        let addresses = members.map(|(_, it)| it.as_str()).chain(settings.other_addresses());
        let is_other = |it: &&str| !it.is_empty() && *it != settings.peer.advertise;
        addresses.filter(is_other).map(str::to_owned).collect()
    }

    /// The first objection that `--force` overrides.
    fn objection(&self, others: &BTreeSet<String>) -> Result<Option<Refusal>, Error> {
        let settings = self.migration.settings;
        let membership = self.contents.membership.as_ref();
        if membership.is_some_and(|it| it.members.iter().all(|(node, _)| *node != settings.node_id))
        {
            return Ok(Some(Refusal::Removed(settings.node_id)));
        }
        let local = local_identity(settings, Incarnation::new(1));
        for address in others.iter().cloned() {
            match block_on(peer::request::probe(&address, &local))? {
                Ok(BootstrapReply::Taken) => return Ok(Some(Refusal::Taken(address))),
                Err(error) if error.may_run() => return Ok(Some(Refusal::MayRun(address, error))),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(None)
    }
}

impl fmt::Display for Inspected<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { node_id, cluster, .. } = self.migration.settings;
        let Contents { state, ballot, undecided, is_torn, .. } = &self.contents;
        writeln!(f, "{node_id} of cluster {:?}, written by the first release", cluster.name)?;
        writeln!(f, "  log position: ballot {ballot}, slot {}", state.next_slot - 1)?;
        if state.next_slot > 1 {
            writeln!(f, "  last entry:   {}", Date(state.time_us))?;
        }
        let mut databases = String::new();
        for (index, keys) in state.databases.iter().enumerate().filter(|(_, it)| !it.is_empty()) {
            write!(databases, " db{index}={}", keys.len())?;
        }
        writeln!(f, "  keys:         {}{databases}", state.keys())?;
        let now = clock::wall().date_micros();
        let items = state.databases.iter().flat_map(|keys| keys.values());
        let expired = items.filter(|item| item.is_expired(now)).count();
        if expired > 0 {
            writeln!(f, "  {expired} of them have expired by this machine's clock, {}", Date(now))?;
        }
        if *undecided > 0 {
            writeln!(
                f,
                "  the last {undecided} slots are not recorded as decided; they are included, \
                 because their writes may have been acknowledged"
            )?;
        }
        if *is_torn {
            writeln!(f, "  an incomplete write at the end of the log is ignored")?;
        }
        Ok(())
    }
}

/// Refuses while a node of the first release serves this cluster at one of these addresses.
fn refuse_running<'a>(
    addresses: impl IntoIterator<Item = &'a str>,
    settings: &Settings,
) -> Result<(), Error> {
    let running = block_on(first_release::find_running(addresses, &settings.cluster.name))?;
    let refusal =
        running.map(|address| Refusal::Running(Contest::FirstRelease(address.to_owned())));
    refusal.map_or(Ok(()), |refusal| Err(Error::Refused(refusal)))
}

/// Why a directory is not one of the first release.
fn why_not(settings: &Settings) -> Unfit {
    let directory = &settings.data_dir;
    if let Err(error) = std::fs::read_dir(directory) {
        return Unfit::Io("read it".to_owned(), error);
    }
    if let Some(address) = join_address(directory) {
        return Unfit::Joining(address);
    }
    let reason = match std::fs::File::open(directory.join(IDENTITY_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Unfit::Io(format!("read {IDENTITY_FILE}"), error);
        }
        _ if files::was_migrated(directory) => "it has been migrated already: start the node",
        Ok(_) => "a later release wrote it, or its file identity is damaged: start the node to see",
        Err(_) => "it has no file identity: check data_dir in the settings",
    };
    Unfit::NotFirstRelease(reason)
}
