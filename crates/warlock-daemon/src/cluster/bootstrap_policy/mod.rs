//! Closes a node until the state of its cluster has the protection that it must begin with (A15).
//!
//! A *bootstrap policy* is written before a directory founds a cluster, and names what the state
//! must have before the node serves. It is kept, because a replay or a reset begins with an empty
//! state again. Later changes of the settings are [edits](super::edits).

mod enact;
mod file;
mod founding;

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use warlock_node::access::opening::{Closure, Until};
use warlock_node::{Shared, Terms};
use warlock_paxos::Incarnation;
use warlock_store::access::Change;
use warlock_wal::{AnchoredPath, FsDisk, Identity, Secret};

pub(super) use self::enact::KeyGenerator;
pub(super) use self::file::{load, store};
pub(super) use self::founding::{Founding, read_join_token, read_users};
pub(crate) use self::founding::{SecurityFileError, check_files};
use warlock_runtime::runtime::router::Router;
use warlock_settings::{ClusterStart, Settings};

use super::directory::DirectoryError;
use super::edits::{Declared, Record};

/// What the state must have before a node serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BootstrapPolicy {
    /// The security settings of the founders of the cluster with this id.
    Found(u128, Founding),
    /// New keys, no join tokens and higher etcd revisions, in a restored or recovered cluster. The
    /// id is random. With the flag, a state that is open gets protected mode.
    Inherit(u128, bool),
}

impl BootstrapPolicy {
    const fn closure(&self) -> Closure {
        let (is_total, until) = match self {
            Self::Found(id, founding) => (founding.closes_totally(), Until::Founded(*id)),
            Self::Inherit(id, _) => (true, Until::Founded(*id)),
        };
        Closure { is_total, until }
    }
}

/// What the directory and the settings of a starting node say about the protection of its cluster.
#[derive(Debug)]
pub(crate) struct Protection {
    directory: AnchoredPath,
    incarnation: Incarnation,
    policy: Option<BootstrapPolicy>,
    /// What this node founds a cluster with, or has.
    founding: Founding,
    /// Whom the node refuses at its start.
    pub(crate) closure: Option<Closure>,
    /// The token that the founders share.
    pub(crate) token: Option<Secret>,
    /// What the settings declare, if this node founds a cluster.
    declared: Declared,
}

impl Protection {
    /// The settings count only while the directory belongs to no cluster.
    pub(crate) fn read(
        settings: &Settings,
        identity: &Identity<FsDisk>,
        is_in_force: bool,
    ) -> Result<Self, DirectoryError> {
        let (directory, incarnation) = (identity.disk().path().clone(), identity.incarnation());
        let is_new = identity.key().is_none();
        let policy = if is_new { None } else { load(&directory, incarnation)? };
        let joins = matches!(settings.cluster.start, ClusterStart::Join { .. });
        let founding = match &policy {
            Some(BootstrapPolicy::Found(_, founding)) => founding.clone(),
            None if is_new && !joins => Founding::of(settings)?,
            Some(BootstrapPolicy::Inherit(..)) | None => Founding::default(),
        };
        let token = match founding::shared_token(settings, founding.terms) {
            // It is only kept in order to answer a founder that is late.
            Err(_) if is_in_force => None,
            token => token?,
        };
        let is_total = founding.closes_totally();
        let is_wanted =
            is_total || settings.security.is_protected || settings.cluster.token_file.is_some();
        let closure = match is_new && is_wanted {
            true => Some(Closure { is_total, until: Until::Member }),
            false => policy.as_ref().map(BootstrapPolicy::closure),
        };
        let declared = Declared::of(settings, &founding.changes);
        Ok(Self { directory, incarnation, policy, founding, closure, token, declared })
    }

    /// The changes with which this node has founded its cluster.
    pub(crate) fn founded_with(&self) -> &[Change] {
        &self.founding.changes
    }
}

/// Keeps the bootstrap policy of a running node, and has the log apply it.
pub(crate) struct PolicyKeeper {
    protection: Protection,
    shared: Arc<Shared>,
    router: Rc<Router>,
}

impl PolicyKeeper {
    /// Continues with the bootstrap policy that the directory has.
    pub(crate) fn start(
        mut protection: Protection,
        shared: &Arc<Shared>,
        router: &Rc<Router>,
    ) -> Rc<Self> {
        let (policy, shared, router) =
            (protection.policy.take(), Arc::clone(shared), Rc::clone(router));
        let keeper = Rc::new(Self { protection, shared, router });
        policy.into_iter().for_each(|policy| keeper.enact(policy));
        keeper
    }

    /// What this node states to the other founders.
    pub(super) const fn terms(&self) -> Terms {
        self.protection.founding.terms
    }

    pub(super) fn router(&self) -> Rc<Router> {
        Rc::clone(&self.router)
    }

    /// Whether the node has yet to compare its settings with the cluster.
    pub(super) fn is_unsettled(&self) -> bool {
        self.shared.opening.is_unsettled()
    }

    /// Must precede the record of the founding of the cluster with this id.
    pub(super) fn record_founding(&self, id: u128) -> io::Result<()> {
        let founding = &self.protection.founding;
        Record::of(&self.protection.declared, 0).store(&self.protection.directory)?;
        self.record(
            (!founding.changes.is_empty()).then(|| BootstrapPolicy::Found(id, founding.clone())),
        )
    }

    /// Must precede the record of an admission to a cluster. From then on the front end serves no
    /// stranger before a master has confirmed the users.
    pub(super) fn record_admission(&self) -> io::Result<()> {
        Record::New.store(&self.protection.directory)?;
        self.record(None)
    }

    fn record(&self, policy: Option<BootstrapPolicy>) -> io::Result<()> {
        store(&self.protection.directory, self.protection.incarnation, policy.as_ref())?;
        self.shared.opening.set(policy.as_ref().map(BootstrapPolicy::closure));
        policy.into_iter().for_each(|policy| self.enact(policy));
        Ok(())
    }

    fn enact(&self, policy: BootstrapPolicy) {
        let (shared, router) = (Arc::clone(&self.shared), Rc::clone(&self.router));
        tokio::task::spawn_local(enact::run(policy, shared, router));
    }
}

#[cfg(test)]
mod tests;
