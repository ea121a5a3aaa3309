//! Replaces the content of a data directory with the initial state of a new one-node cluster.
//!
//! The state is first written under a temporary name. One rename then gives the directory its new
//! identity. Before that rename the directory is unchanged. After it, the directory belongs to the
//! new cluster, and the next start installs the state if that was interrupted.

use warlock_paxos::{Incarnation, LogTime, MembershipRecord, NodeId, Slot};

use crate::disk::Disk;
use crate::error::Doing;
use crate::identity::key::{ClusterKey, Secret};
use crate::identity::lineage::Lineage;
use crate::identity::membership::StoredMembership;
use crate::identity::{Identity, IdentityError};
use crate::layout::{
    DAMAGED_SUFFIX, INITIAL_STATE_FILE, LOG_END_FILE, TEMPORARY_SUFFIX, is_for_undo, shows_use,
    snapshot_name,
};

/// What a new one-node cluster starts with.
#[derive(Clone, Debug)]
pub struct InitialState {
    /// The new cluster.
    pub key: ClusterKey,
    /// The clusters whose state that was.
    pub lineage: Lineage,
    /// The clocks at the end of that state, as in [`Notes`](crate::Notes).
    pub clocks: Option<LogTime>,
    /// Its first membership, which is in force.
    pub first: MembershipRecord,
    /// The id that the settings of its node name, if that is another one.
    pub requested_id: Option<NodeId>,
    /// Its state: what [`Snapshots::begin_initial`](crate::Snapshots::begin_initial) wrote of the
    /// slots below.
    pub slot: Slot,
}

impl<D: Disk> Identity<D> {
    /// Like [`create`](Self::create), for a new cluster of `node` alone. Discards the old content.
    /// After an error the directory is unchanged, or belongs to the new cluster.
    pub fn bootstrap(
        disk: D,
        cluster: &str,
        node: NodeId,
        incarnation: Incarnation,
        seed: Secret,
        initial_state: InitialState,
    ) -> Result<Self, IdentityError> {
        let InitialState { key, lineage, clocks, first, requested_id, slot } = initial_state;
        let mut identity = Self::new(disk, cluster, node, incarnation, seed);
        (identity.key, identity.founding) = (Some(key), Some(first));
        identity.notes.clocks = clocks;
        (identity.lineage, identity.requested_id, identity.initial_state) =
            (lineage, requested_id, Some(slot));
        // The state must not get lost behind the identity that names it.
        identity.disk.sync_directory().doing("sync", ".")?;
        identity.store()?;
        identity.complete_bootstrap()?;
        Ok(identity)
    }

    /// Completes an interrupted [`bootstrap`](Self::bootstrap). Call it before reading anything
    /// else in the directory. It can be retried after an error.
    pub fn complete_bootstrap(&mut self) -> Result<(), IdentityError> {
        let Some(slot) = self.initial_state else { return Ok(()) };
        let (disk, name) = (self.disk.clone(), snapshot_name(slot));
        let mut names = disk.list().doing("list", ".")?;
        if !names.iter().any(|name| name == INITIAL_STATE_FILE) {
            // It has its name already. But a rename whose sync failed may not be durable whatever
            // a later sync says, so it is done once more.
            disk.rename(&name, INITIAL_STATE_FILE).doing("rename", &name)?;
            names.retain(|other| *other != name);
        }
        let is_old = |name: &&String| {
            let is_aside = name.ends_with(DAMAGED_SUFFIX);
            let is_unfinished = name.ends_with(TEMPORARY_SUFFIX) && *name != INITIAL_STATE_FILE;
            shows_use(name)
                || *name == LOG_END_FILE
                || is_aside
                || is_unfinished
                || is_for_undo(name)
        };
        for name in names.iter().filter(is_old) {
            disk.remove(name).doing("remove", name)?;
        }
        disk.sync_directory().doing("sync", ".")?;
        let views =
            StoredMembership { edition: 1, in_force: self.founding.clone(), accepted: None };
        views.store(&disk)?;
        disk.rename(INITIAL_STATE_FILE, &name).doing("rename", INITIAL_STATE_FILE)?;
        disk.sync_directory().doing("sync", ".")?;
        self.initial_state = None;
        self.store()
    }
}
