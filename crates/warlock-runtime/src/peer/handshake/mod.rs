//! The handshake of a peer connection: who connects, for what, and in which protocol version.
//!
//! The dialer sends a [`Preamble`], the listener a [`Welcome`], the dialer a [`Hello`], and the
//! listener a [`Reply`]. [`wire`] has their bytes, [`policy`] decides who is accepted, and [`io`]
//! reads and writes them.
//!
//! Between members, each message from the welcome on ends with a proof that its sender knows the
//! cluster's secret. Nothing is accepted from or revealed to a node without that proof. A node that
//! belongs to no cluster can only probe, ask to join, or take part in a bootstrap. A restored or
//! recovered cluster tells the members of its former cluster that theirs has ended, under a secret
//! derived from theirs.
//!
//! Within TLS the proofs also cover the session, and the two ends agree on one of the secrets that
//! they accept. A plain connection knows only the secret of the identity file.

mod error;
mod io;
mod policy;
mod wire;

use warlock_node::{BootstrapReply, JoinReply, Rejection, Statement};
use warlock_paxos::{BootReport, Boots, Durable, Incarnation, MembershipRecord, NodeId, Span};
use warlock_wal::{ClusterId, ClusterKey, Lineage, Secret};

pub use self::error::HandshakeError;
pub(super) use self::io::{Exchange, envelope, nonce, read_body, write};
pub use self::policy::Mismatch;
pub(super) use self::policy::check_member;
pub(super) use self::wire::{ending, warrants};
use super::limits::{HANDSHAKE_LENGTH_MAX, VERSION_MAX, VERSION_MIN};
use crate::keyring::{Fingerprint, Keys, fingerprint};

/// The largest expected difference between synchronized wall clocks.
const CLOCK_SKEW_MICROS: u64 = 1_000_000;

// The other half is for the membership.
const _: () = assert!(2 * Lineage::LENGTH_MAX <= HANDSHAKE_LENGTH_MAX);
const _: () = assert!(2 * Keys::LENGTH_MAX <= HANDSHAKE_LENGTH_MAX);

/// How a node introduces itself to its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalIdentity {
    pub cluster: String,
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// That of the settings. It is part of the hello, and may differ between nodes.
    pub lease: Span,
    /// Must be equal on all nodes: a grant protects only a master that assumes the same (L1).
    pub(crate) clock_error_per_mille: u64,
    /// The version of `warlockd`.
    pub version: String,
    pub client_address: String,
    pub backend: String,
    /// Its peer address, if an operator has confirmed one that the membership does not have yet.
    pub(crate) moved_to: Option<String>,
}

type Nonce = [u8; 32];

/// The dialer's first message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Preamble {
    /// The range of protocol versions that the dialer speaks.
    version_min: u16,
    version_max: u16,
    pub(super) cluster: Option<ClusterId>,
    nonce: Nonce,
    /// The secrets that the dialer accepts. They are named only within TLS.
    secrets: Vec<Fingerprint>,
}

impl Preamble {
    pub(super) const fn new(cluster: Option<ClusterId>, nonce: Nonce) -> Self {
        Self {
            version_min: VERSION_MIN,
            version_max: VERSION_MAX,
            cluster,
            nonce,
            secrets: Vec::new(),
        }
    }

    pub(super) fn offering(self, keys: &[ClusterKey]) -> Self {
        Self { secrets: keys.iter().map(|key| fingerprint(&key.secret)).collect(), ..self }
    }

    /// Whether the dialer belongs to no cluster, and wants to prove the token of the founders.
    pub(super) const fn offers_token(&self) -> bool {
        self.cluster.is_none() && !self.secrets.is_empty()
    }

    /// The first of the listener's `keys` that the dialer offers.
    pub(super) fn choose(&self, keys: Vec<ClusterKey>) -> Option<ClusterKey> {
        keys.into_iter().find(|key| self.secrets.contains(&fingerprint(&key.secret)))
    }
}

/// The answer to a [`Preamble`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Welcome {
    pub(super) version: u16,
    pub(super) nonce: Nonce,
}

/// One of the connections between two members. The number is part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Small messages that are useless when late: heartbeats, votes and acknowledgements.
    Main = 0,
    /// Snapshot chunks, which must not delay anything else.
    Snapshots = 1,
    /// Messages that may be large, and those ordered with them. Opened after the main lane.
    Content = 4,
}

impl Lane {
    /// The number of lanes that are dialed independently of each other.
    pub(super) const COUNT: u8 = 2;
}

/// The dialer's introduction.
#[derive(Clone, Debug)]
pub(super) struct Hello {
    pub(super) identity: LocalIdentity,
    /// The node that the dialer expects at this address.
    pub(super) to: NodeId,
    pub(super) purpose: Purpose,
    /// The boots of the dialer's data directory. Only members compare them.
    pub(super) boots: BootReport,
    /// The dialer's membership. The listener may have missed it, and know no member any more.
    pub(super) record: Option<MembershipRecord>,
    /// The last wall-clock time, in microseconds, at which the dialer's cluster had a master. In a
    /// probe for a former cluster, the time at which the dialer's cluster replaced it.
    pub(super) worked_until: u64,
    /// The newest feature version that the dialer supports.
    pub(super) feature_version: u32,
}

impl Hello {
    pub(super) fn new(identity: &LocalIdentity, to: NodeId, lane: Lane, boots: BootReport) -> Self {
        let (identity, purpose) = (identity.clone(), Purpose::Messages(lane));
        let feature_version = warlock_store::FEATURE_VERSION;
        Self { identity, to, purpose, boots, record: None, worked_until: 0, feature_version }
    }

    /// A single request, which the listener does not record as a boot.
    pub(super) fn request(identity: &LocalIdentity, purpose: Purpose) -> Self {
        let boots = BootReport { starts: Boots::NONE, memory: Durable::NONE, state_lost: false };
        Self { purpose, ..Self::new(identity, NodeId::new(0), Lane::Main, boots) }
    }
}

/// What a connection is for. All but the first two end with the [`Reply`].
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// Carries messages between members.
    Messages(Lane),
    /// Carries the messages that follow those of the lane's open connection.
    Renewal(Lane),
    /// Asks for the keyring. Only a member may, and only within TLS.
    Keys,
    /// Asks to become a member.
    Join {
        /// The dialer's peer address.
        address: String,
        observer: bool,
        /// Proves that the dialer has the data directory of its incarnation.
        seed: Secret,
        /// The secret of its join token. It is sent only within TLS.
        token: Option<Secret>,
    },
    /// Takes part in bootstrapping a cluster.
    Bootstrap(Statement),
    /// Asks which node listens at this address.
    Probe,
}

/// The answer to a [`Hello`].
#[derive(Clone, Debug)]
pub(super) enum Reply {
    Accept(Accept),
    Refuse {
        reason: String,
        /// Set if this boot of the dialer's data directory must not take part.
        rejection: Option<Rejection>,
        /// The membership in force, if the dialer is not part of it.
        record: Option<MembershipRecord>,
    },
    /// Answers [`Purpose::Join`], with the cluster's key once the dialer is a member.
    Join(JoinReply, Option<Admission>),
    /// Answers [`Purpose::Bootstrap`], and a [`Purpose::Probe`] without proof.
    Bootstrap(BootstrapReply),
    /// Answers a node whose cluster was restored or recovered from this one.
    Former(FormerMember),
    /// Answers [`Purpose::Keys`].
    Keys(Box<Keys>),
}

impl Reply {
    pub(super) fn refusal(reason: &(impl ToString + ?Sized)) -> Self {
        Self::Refuse { reason: reason.to_string(), rejection: None, record: None }
    }
}

/// The listener's introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accept {
    pub incarnation: Incarnation,
    pub(super) software: String,
    pub(super) backend: String,
    pub(super) client_address: String,
    /// How many lanes the listener accepts.
    pub(super) lanes: u8,
    pub boots: BootReport,
    /// The listener has no `tls.cert_file`.
    pub(super) lacks_certificate: bool,
}

/// What a joining node receives once it is a member.
#[derive(Clone, Debug)]
pub struct Admission {
    pub key: ClusterKey,
    pub lineage: Lineage,
    /// The keyring, for a node with a token.
    pub keys: Option<Box<Keys>>,
}

/// The report of a running member of a cluster from which another one was restored or recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerMember {
    /// The last wall-clock time, in microseconds, at which the member knew a master.
    pub(crate) worked_until: u64,
    pub record: MembershipRecord,
}

impl FormerMember {
    /// Whether the former cluster had a master after this time, which another clock measured.
    pub const fn worked_after(&self, date_micros: u64) -> bool {
        self.worked_until > date_micros.saturating_add(CLOCK_SKEW_MICROS)
    }
}

#[cfg(test)]
mod tests;
