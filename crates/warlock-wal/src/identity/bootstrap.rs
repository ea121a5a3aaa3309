//! The state that a cluster of one node begins with, in the place of whatever the directory held.
//!
//! The state is written first, under a name that counts for nothing. Then one rename gives the
//! directory another identity. Before it, the directory is what it was; from then on it belongs to
//! the new cluster, and whoever opens it next puts the state in its place, should that not be done.

use warlock_paxos::{Incarnation, LogTime, MembershipRecord, NodeId, Slot};

use crate::disk::Disk;
use crate::error::Doing;
use crate::identity::key::{ClusterKey, Secret};
use crate::identity::lineage::Lineage;
use crate::identity::membership::Views;
use crate::identity::{Identity, IdentityError, is_of_used_directory};
use crate::log::end;
use crate::log::segment::TEMPORARY_SUFFIX;
use crate::snapshot;

/// The state, as long as it is not in its place.
pub(crate) const FILE: &str = "foundation.tmp";

/// What a cluster of one node is founded with.
#[derive(Clone, Debug)]
pub struct Foundation {
    /// The new cluster.
    pub key: ClusterKey,
    /// The clusters whose state that was.
    pub lineage: Lineage,
    /// The clocks at the end of that state, as in [`Notes`](crate::Notes).
    pub clocks: Option<LogTime>,
    /// Its first membership, which is in force.
    pub first: MembershipRecord,
    /// The id that the settings of its node name, if that is another one.
    pub wish: Option<NodeId>,
    /// Its state: what [`Snapshots::lay`](crate::Snapshots::lay) wrote of the slots below.
    pub slot: Slot,
}

impl<D: Disk> Identity<D> {
    /// Gives the directory to a new cluster of `node` alone, and what it held before to nobody.
    ///
    /// # Errors
    /// [`IdentityError::Io`]. The directory is then what it was, or belongs to the new cluster.
    ///
    /// # Panics
    /// If the name of the cluster is longer than
    /// [`CLUSTER_NAME_BYTES_MAX`](crate::limits::CLUSTER_NAME_BYTES_MAX).
    pub fn found(
        disk: D,
        cluster: &str,
        node: NodeId,
        incarnation: Incarnation,
        seed: Secret,
        foundation: Foundation,
    ) -> Result<Self, IdentityError> {
        let Foundation { key, lineage, clocks, first, wish, slot } = foundation;
        let mut identity = Self::new(disk, cluster, node, incarnation, seed);
        (identity.key, identity.founding) = (Some(key), Some(first));
        identity.notes.clocks = clocks;
        (identity.lineage, identity.wish, identity.foundation) = (lineage, wish, Some(slot));
        // The state must not get lost behind the identity that names it.
        identity.disk.sync_directory().doing("sync", ".")?;
        identity.store()?;
        identity.settle()?;
        Ok(identity)
    }

    /// Ends what [`found`](Self::found) began, if it could not. To be called before anything else
    /// in the directory is read.
    ///
    /// # Errors
    /// [`IdentityError::Io`]; it can be tried again.
    pub fn settle(&mut self) -> Result<(), IdentityError> {
        let Some(slot) = self.foundation else { return Ok(()) };
        let (disk, name) = (self.disk.clone(), snapshot::name(slot));
        let mut names = disk.list().doing("list", ".")?;
        if !names.iter().any(|name| name == FILE) {
            // It has its name already. But a rename whose sync failed may not be durable whatever
            // a later sync says, so it is done once more.
            disk.rename(&name, FILE).doing("rename", &name)?;
            names.retain(|other| *other != name);
        }
        let is_old = |name: &&String| {
            let is_aside = name.ends_with(snapshot::DAMAGED_SUFFIX);
            let is_unfinished = name.ends_with(TEMPORARY_SUFFIX) && *name != FILE;
            is_of_used_directory(name) || *name == end::FILE || is_aside || is_unfinished
        };
        for name in names.iter().filter(is_old) {
            disk.remove(name).doing("remove", name)?;
        }
        disk.sync_directory().doing("sync", ".")?;
        let views = Views { edition: 1, in_force: self.founding.clone(), accepted: None };
        views.store(&disk)?;
        disk.rename(FILE, &name).doing("rename", FILE)?;
        disk.sync_directory().doing("sync", ".")?;
        self.foundation = None;
        self.store()
    }
}
