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

use warlock_node::{BootstrapReply, Date};
use warlock_paxos::Incarnation;
use warlock_wal::{FsDisk, IDENTITY_FILE, Lineage, Rivals};

pub(crate) use self::files::{follow_join_file, is_migrating};
pub(crate) use self::files::{remove_join_file, remove_placeholder};
use super::rescue::{about_directory, block_on, claim_against, give_to_owner};
use crate::first_release::{self, Contents, Identity};
use crate::peer;
use crate::process::clock;
use crate::settings::Settings;

/// Why a data directory of the first release is not opened.
pub(crate) const NEEDS_MIGRATION: &str = "it was written by the first release (0.1.0, commit \
     2296fbd) and has not been changed. Stop all nodes, then run `warlockd migrate --config FILE` \
     on each to see what it holds, and add --yes on the one that holds the most";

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
    /// Locks the data directory of `settings`.
    ///
    /// # Errors
    /// The first release did not write it, it belongs to another node, or its node runs.
    pub(crate) fn open(settings: &'a Settings) -> Result<Self, String> {
        let refuse = |reason: String| about_directory(settings, reason);
        let directory = &settings.data_dir;
        // Once before the lock, which would create the directory, and once under it.
        let identity = || Identity::read(directory).ok_or_else(|| refuse(why_not(settings)));
        identity()?;
        let disk = FsDisk::open(directory).map_err(|error| refuse(error.to_string()))?;
        let Identity { cluster, node } = identity()?;
        if (&cluster, node) != (&settings.cluster.name, settings.node_id) {
            return Err(refuse(format!(
                "it belongs to {node} of cluster {cluster:?}, and the settings are those of {} of \
                 cluster {:?}: use the settings file of this node",
                settings.node_id, settings.cluster.name
            )));
        }
        Ok(Self { settings, disk })
    }

    /// Reads the snapshot and replays the log. Changes nothing.
    ///
    /// # Errors
    /// Some of the data is damaged or missing.
    pub(crate) fn inspect(self, progress: &dyn Fn(&str)) -> Result<Inspected<'a>, String> {
        let refuse = |reason: String| about_directory(self.settings, reason);
        if let Some(address) = files::join_address(self.disk.path()) {
            return Err(refuse(format!(
                "a migration with --join was interrupted: run it again with --join {address}"
            )));
        }
        let contents = Contents::read(self.disk.path(), progress).map_err(|reason| {
            refuse(format!(
                "{reason}.\nNothing was changed. Migrate another node and use --join here, or run \
                 the old cluster until this node has caught up"
            ))
        })?;
        Ok(Inspected { migration: self, contents })
    }

    /// The log position of the directory, if it can be read, for a node that is about to give its
    /// data up.
    #[must_use]
    pub(crate) fn position(&self, progress: &dyn Fn(&str)) -> Option<String> {
        let Contents { ballot, state, .. } = Contents::read(self.disk.path(), progress).ok()?;
        Some(format!("ballot {ballot}, slot {}", state.next_slot - 1))
    }

    /// Sets the old files aside, so that the next start joins the cluster of the node that listens
    /// for peers at `address`. Returns what to do next.
    ///
    /// # Errors
    /// `address` is not that of a migrated node, or the disk failed.
    pub(crate) fn join(self, address: &str) -> Result<String, String> {
        let Self { settings, disk } = self;
        if address == settings.peer.advertise {
            return Err(format!("--join {address} is this node: name the node that was migrated"));
        }
        refuse_running([address], settings)?;
        let kept = files::leave_for(&disk, address).map_err(|it| about_directory(settings, it))?;
        give_to_owner(disk.path());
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
    /// that do not answer are taken to be stopped.
    ///
    /// # Errors
    /// Another node runs or may run, or the disk failed. The directory is then still one of the
    /// first release, or completely migrated.
    pub(crate) fn found(self, forced: bool, progress: &dyn Fn(&str)) -> Result<String, String> {
        let others = self.others();
        progress("checking that the other nodes are stopped");
        refuse_running(others.iter().map(String::as_str), self.migration.settings)?;
        if !forced && let Some(objection) = self.objection(&others)? {
            return Err(format!("nothing was changed: {objection}, add --force"));
        }
        let Self { migration: Migration { settings, disk }, contents } = self;
        let (node, address, keys) =
            (settings.node_id, &settings.peer.advertise, contents.state.keys());
        let members = others.iter().chain([address]).map(String::as_str);
        let former = first_release::cluster_key(&settings.cluster.name);
        let lineage = Lineage::NONE.continued(claim_against(Rivals::Anybody), former, members);
        let kept = convert::found(settings, disk, contents.state, lineage, progress);
        give_to_owner(&settings.data_dir);
        Ok(format!(
            "{node} is now a cluster of one node with {keys} keys. The old files are kept in {}.\n\
             Start it as usual. On each other node, run this and then start it as usual:\n  \
             warlockd migrate --config FILE --join {address} --yes\n",
            kept.map_err(|reason| about_directory(settings, reason))?.display()
        ))
    }

    /// The peer addresses of the other nodes, from the settings and from the directory.
    fn others(&self) -> BTreeSet<String> {
        let settings = self.migration.settings;
        let members = self.contents.membership.iter().flat_map(|it| &it.members);
        let members = members.filter(|(node, _)| *node != settings.node_id);
        let addresses = members.map(|(_, it)| it.as_str()).chain(settings.places_of_others());
        let is_other = |it: &&str| !it.is_empty() && *it != settings.peer.advertise;
        addresses.filter(is_other).map(str::to_owned).collect()
    }

    /// Why this node should not found the new cluster, up to the condition for `--force`.
    fn objection(&self, others: &BTreeSet<String>) -> Result<Option<String>, String> {
        let settings = self.migration.settings;
        let node = settings.node_id;
        let membership = self.contents.membership.as_ref();
        if membership.is_some_and(|it| it.members.iter().all(|(member, _)| *member != node)) {
            return Ok(Some(format!(
                "{node} was removed from its cluster and lacks all later writes. Migrate a member. \
                 If none is left"
            )));
        }
        let local = crate::runtime::local_identity(settings, Incarnation::new(1));
        for address in others {
            match block_on(peer::call(address, &local))? {
                Ok(BootstrapReply::Taken) => {
                    return Ok(Some(format!(
                        "the node at {address} already belongs to a cluster. If it was migrated, \
                         add --join {address}. If that cluster is unrelated"
                    )));
                }
                Err(why) if peer::may_run(&why) => {
                    return Ok(Some(format!(
                        "the node at {address} may still run ({why}), and both clusters would \
                         grant the same locks. If it is stopped for good"
                    )));
                }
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

/// The error for a node of the first release that serves `cluster` at one of these addresses.
pub(crate) async fn running_predecessor<'a>(
    addresses: impl IntoIterator<Item = &'a str>,
    cluster: &str,
) -> Option<String> {
    let address = first_release::find_running(addresses, cluster).await?;
    Some(format!(
        "a node of the first release still runs at {address}, and the old and the new cluster \
         would grant the same locks: stop it, and keep it from being restarted"
    ))
}

fn refuse_running<'a>(
    addresses: impl IntoIterator<Item = &'a str>,
    settings: &Settings,
) -> Result<(), String> {
    let running = block_on(running_predecessor(addresses, &settings.cluster.name))?;
    running.map_or(Ok(()), |reason| Err(format!("nothing was changed: {reason}")))
}

/// Why a directory is not one of the first release.
fn why_not(settings: &Settings) -> String {
    let directory = &settings.data_dir;
    if let Err(error) = std::fs::read_dir(directory) {
        return error.to_string();
    }
    if let Some(address) = files::join_address(directory) {
        return format!(
            "it has been migrated already, and joins {address}: start the node. If that address is \
             wrong, start it with --join HOST:PORT"
        );
    }
    let reason = match std::fs::File::open(directory.join(IDENTITY_FILE)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return format!("cannot read {IDENTITY_FILE}: {error}");
        }
        _ if files::was_migrated(directory) => "it has been migrated already: start the node",
        Ok(_) => "a later release wrote it, or its file identity is damaged: start the node to see",
        Err(_) => "it has no file identity: check data_dir in the settings",
    };
    format!("nothing to migrate, {reason}")
}
