//! Why a handshake failed, and what the failure tells about the node at the other end.

use std::io;
use std::time::Duration;

use warlock_errors::Phrase;
use warlock_wal::ClusterId;

use super::Mismatch;
use crate::peer::limits::{SILENCE_MAX, VERSION_MAX, VERSION_MIN};

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("cannot connect to {0}: {1}")]
    Connect(String, io::Error),
    #[error("{0} gave no answer within {1:?}")]
    Timeout(String, Duration),
    #[error("no answer within {SILENCE_MAX:?}")]
    Silence,
    #[error("connection lost in the handshake: {0}")]
    Io(io::Error),
    #[error(
        "TLS fails with \"{0}\": if tls.peer_ca_file is set on either node, check that it signs \
         tls.cert_file of the other, and that this has not expired"
    )]
    Tls(String),
    #[error(
        "the first bytes are not those of a Warlock peer: check that this is the peer port, 7379 \
         by default"
    )]
    Magic,
    #[error("malformed handshake")]
    Malformed,
    #[error("handshake with a wrong checksum")]
    Checksum,
    #[error("the peer chose version {0}, this node offered {VERSION_MIN} to {VERSION_MAX}")]
    Version(u16),
    #[error("no proof that it belongs to this cluster")]
    Unproven,
    #[error(
        "it does not show a certificate of the CA that the join token pins, so the token was not \
         sent: check the address and this node's clock. If the cluster was restored or its CA \
         rotated, run `warlock-admin token create` again"
    )]
    Unpinned,
    /// The peer refused the connection, possibly without a proof of its identity.
    #[error("the peer refuses: {0}")]
    Refused(String),
    /// The peer completed the handshake, and refused the request.
    #[error("{0}")]
    Declined(String),
    /// This node refuses the peer.
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
    #[error("cannot get random numbers: {0}")]
    Random(getrandom::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            // The text of the TLS library is for programmers.
            return Self::Io(io::Error::new(error.kind(), "closed by the peer"));
        }
        if error.kind() == io::ErrorKind::TimedOut {
            return Self::Silence;
        }
        let is_tls = error.get_ref().is_some_and(|it| it.is::<rustls::Error>());
        if is_tls { Self::Tls(error.to_string()) } else { Self::Io(error) }
    }
}

/// A refusal has no code on the wire, so these go by its [`Phrase`].
impl HandshakeError {
    /// Whether a member of some cluster may be running at the address, hung or cut off from here.
    pub fn may_run(&self) -> bool {
        let is_closed = matches!(self, Self::Connect(_, error) | Self::Io(error)
            if error.kind() == io::ErrorKind::ConnectionRefused);
        !is_closed && !Phrase::NoCluster.is_in(self.refusal())
    }

    /// Whether the node at the address belongs to another cluster.
    pub fn is_other_cluster(&self) -> bool {
        Phrase::WrongCluster.is_in(self.refusal())
    }

    /// Whether the node at the address says that its cluster is `cluster`.
    pub fn names_cluster(&self, cluster: ClusterId) -> bool {
        self.refusal().contains(&cluster.to_string())
    }

    /// Whether the node at the address serves a cluster with the same origin and an older claim.
    pub fn gives_way(&self) -> bool {
        matches!(self, Self::Declined(reason) if Phrase::GivesWay.is_in(reason))
    }

    /// Whether the node at the address has retired the secret that this node has used.
    pub(in crate::peer) fn is_secret_replaced(&self) -> bool {
        Phrase::SecretReplaced.is_in(self.refusal())
    }

    fn refusal(&self) -> &str {
        if let Self::Refused(reason) | Self::Declined(reason) = self { reason } else { "" }
    }
}
