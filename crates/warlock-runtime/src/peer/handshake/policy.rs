//! Decides whether two nodes may communicate. The text of a [`Mismatch`] is sent to the peer.

use std::fmt::Debug;

use warlock_errors::Phrase;
use warlock_node::{compare_clusters, incarnation_of};
use warlock_paxos::{Incarnation, Membership, NodeId};
use warlock_store::FEATURE_FLOOR;
use warlock_wal::ClusterId;

use super::{Hello, LocalIdentity, Preamble, Purpose};
use crate::peer::limits::{VERSION_MAX, VERSION_MIN};

/// Why this node refuses a peer.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("{0}")]
    OtherCluster(String),
    #[error("{}", Phrase::NoCluster.text())]
    NoCluster,
    #[error(
        "version mismatch: you speak {0} to {1} of the peer protocol, this node {VERSION_MIN} to \
         {VERSION_MAX}: upgrade the older"
    )]
    Protocol(u16, u16),
    #[error("{key} differs: {values}; {remedy}")]
    Setting { key: &'static str, values: String, remedy: &'static str },
    #[error("wrong node: you want {wanted}, this is {found}")]
    WrongNode { wanted: NodeId, found: NodeId },
    #[error("the data directory does not match the incarnation that the node claims")]
    Impostor,
    #[error("unknown member: {node} is not a peer of {local}")]
    Unknown { node: NodeId, local: NodeId },
    #[error("{0} is no member: it was removed, or never was one")]
    NotAMember(NodeId),
    #[error(
        "{0} has a different data directory than it joined with: remove a node that lost its data, \
         and join it as a new one"
    )]
    OtherDirectory(NodeId),
    #[error(
        "the cluster is at feature version {in_force}, and warlockd {program} on {node} supports \
         only {supported}: upgrade that node"
    )]
    Outdated { node: NodeId, program: String, supported: u32, in_force: u32 },
    #[error(
        "{node} runs warlockd {program}, which cannot be in one cluster with this release. To \
         upgrade from a release before 0.6.0, stop all nodes, and start them all with the new one"
    )]
    Unsupported { node: NodeId, program: String },
    /// The peer's data directory was rolled back, or runs twice.
    #[error("{0}")]
    Boot(String),
    #[error("the node reports no boot")]
    NoBoot,
    #[error("{0} is permanently excluded from its cluster")]
    Barred(NodeId),
    #[error(
        "{} by tls-peers or tls.peer_ca_file, and the connection is plain: for \
         tls.peer_ca_file, the node that dials needs a valid tls.cert_file",
        Phrase::TlsRequired.text()
    )]
    Plain,
    /// It has no advice, because it is also said to removed nodes. A member that lacks the keys
    /// logs the remedy itself.
    #[error("{}, and one of the two nodes lacks the new one", Phrase::SecretReplaced.text())]
    RetiredSecret,
    #[error(
        "cluster.token_file differs: the node there has another token, or none. Give all founders \
         the same file. If the cluster exists already, start with --join and a token from \
         `warlock-admin token create`"
    )]
    OtherToken,
}

impl Preamble {
    /// The protocol version for a connection to a node of the cluster `own`.
    pub(in crate::peer) fn check(&self, own: Option<ClusterId>) -> Result<u16, Mismatch> {
        compare_clusters(self.cluster, own)
            .map_err(|text| own.map_or(Mismatch::NoCluster, |_| Mismatch::OtherCluster(text)))?;
        self.negotiate()
    }

    /// The newest protocol version that both nodes speak.
    pub(in crate::peer) fn negotiate(&self) -> Result<u16, Mismatch> {
        let version = self.version_max.min(VERSION_MAX);
        if version < self.version_min.max(VERSION_MIN) {
            return Err(Mismatch::Protocol(self.version_min, self.version_max));
        }
        Ok(version)
    }
}

impl Hello {
    /// Checks that the dialer means this node, and has compatible settings. A probe need not.
    pub(in crate::peer) fn check(&self, local: &LocalIdentity) -> Result<(), Mismatch> {
        let remote = &self.identity;
        let differs = |key, theirs: &dyn Debug, own: &dyn Debug, remedy| {
            let values = format!("{theirs:?} on {}, {own:?} on {}", remote.node, local.node);
            Err(Mismatch::Setting { key, values, remedy })
        };
        if matches!(self.purpose, Purpose::Probe) {
            return Ok(());
        }
        if remote.cluster != local.cluster {
            return differs("cluster.name", &remote.cluster, &local.cluster, "use one name");
        }
        match &self.purpose {
            Purpose::Messages(_) | Purpose::Renewal(_) if self.to != local.node => {
                return Err(Mismatch::WrongNode { wanted: self.to, found: local.node });
            }
            Purpose::Join { seed, .. } if incarnation_of(seed) != remote.incarnation => {
                return Err(Mismatch::Impostor);
            }
            Purpose::Messages(_)
            | Purpose::Renewal(_)
            | Purpose::Keys
            | Purpose::Join { .. }
            | Purpose::Bootstrap(_)
            | Purpose::Probe => {}
        }
        let has_redis = [remote, local].iter().any(|it| it.backend.starts_with("redis"));
        if has_redis && remote.backend != local.backend {
            let remedy = "all nodes use redis, with the same modules, or none does";
            return differs("backend.kind", &remote.backend, &local.backend, remedy);
        }
        let (theirs, own) = (remote.clock_error_per_mille, local.clock_error_per_mille);
        if theirs != own {
            return differs("consensus.clock_error_max", &theirs, &own, "both are per mille");
        }
        Ok(())
    }

    /// Checks that the dialer's program can follow a log at the feature version `in_force`, or at
    /// the floor if that is higher.
    pub(in crate::peer) fn check_program(&self, in_force: u32) -> Result<(), Mismatch> {
        let (node, supported) = (self.identity.node, self.feature_version);
        let program = self.identity.version.clone();
        if supported < FEATURE_FLOOR {
            Err(Mismatch::Unsupported { node, program })
        } else if supported < in_force {
            Err(Mismatch::Outdated { node, program, supported, in_force })
        } else {
            Ok(())
        }
    }
}

/// Checks that `node` is a member, with the data directory that it joined with (P7).
pub(in crate::peer) fn check_member(
    membership: &Membership,
    node: NodeId,
    incarnation: Incarnation,
) -> Result<(), Mismatch> {
    match membership.admits(node, incarnation) {
        true => Ok(()),
        false if membership.is_member(node) => Err(Mismatch::OtherDirectory(node)),
        false => Err(Mismatch::NotAMember(node)),
    }
}
