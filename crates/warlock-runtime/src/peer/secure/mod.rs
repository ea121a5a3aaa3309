//! Encrypted connections between nodes (A10, A11).
//!
//! TLS 1.3 shares the peer port with the plain protocol, and carries the same handshake and frames.
//! What authenticates a member is the cluster's secret: its proofs cover a value that only the two
//! ends of the TLS session know, so a relay that ends TLS on both sides cannot pass them on.
//! Certificates and dates count only with `tls.peer_ca_file`.

mod socket;
mod stream;
mod tls;
mod watched;

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::time::timeout;
use warlock_wal::{ClusterId, ClusterKey, Secret};

pub(super) use self::socket::{Incoming, Outgoing};
pub use self::stream::{Session, Stream};
pub use self::tls::Chains;
pub(super) use self::tls::handshake_thread;
pub use self::watched::Watched;
use super::limits::SILENCE_MAX;
use crate::keyring::{Fingerprint, Keyring, Keys, fingerprint};
use crate::tls::FIRST_BYTE;

/// What a node shows to its peers, and what it demands of them.
#[derive(Clone)]
pub struct Credentials {
    keyring: Arc<Keyring>,
    chains: Arc<dyn Fn() -> Chains + Send + Sync>,
    /// `tls.peer_ca_file` is set.
    verifies_peers: bool,
    /// The token that the founders of the cluster share.
    founders_token: Option<Secret>,
}

/// How a connection between members was made.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) is_tls: bool,
    /// The secret that both ends proved.
    secret: Fingerprint,
}

impl Terms {
    pub(super) fn of(stream: &Stream, key: &ClusterKey) -> Self {
        Self { is_tls: stream.session().is_some(), secret: fingerprint(&key.secret) }
    }

    /// Whether the secret still proves a member of the cluster whose identity files have `first`.
    pub(super) fn has_accepted_secret(self, keys: &Keys, first: &ClusterKey) -> bool {
        keys.accepted(first).iter().any(|key| fingerprint(&key.secret) == self.secret)
    }
}

impl Credentials {
    /// `chains` gives the certificates for each handshake.
    pub fn new(keyring: Arc<Keyring>, chains: impl Fn() -> Chains + Send + Sync + 'static) -> Self {
        let verifies_peers = chains().peer_roots.is_some();
        Self { keyring, chains: Arc::new(chains), verifies_peers, founders_token: None }
    }

    /// With the token of the founders, the node uses TLS before the state demands it.
    pub fn with_founders_token(self, founders_token: Option<Secret>) -> Self {
        Self { founders_token, ..self }
    }

    /// That token as the key of a handshake. The id is that of no cluster.
    pub(super) fn founders_key(&self) -> Option<ClusterKey> {
        Some(ClusterKey { id: ClusterId::new(0), secret: self.founders_token.clone()? })
    }

    pub const fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    /// Whether this node dials with TLS. It never falls back from that.
    pub(crate) fn dials_tls(&self) -> bool {
        let keys = self.keyring.keys();
        let is_founding = self.founders_token.is_some() && keys.standing().version == 0;
        self.verifies_peers || is_founding || keys.standing().is_encrypted
    }

    /// Whether this node has no `tls.cert_file`.
    pub fn lacks_certificate(&self) -> bool {
        (self.chains)().own.is_none()
    }

    /// Whether this node refuses plain connections.
    pub(crate) fn requires_tls(&self) -> bool {
        self.verifies_peers || self.keyring.keys().standing().is_required
    }

    /// Begins TLS on a connection that this node dialed.
    pub(crate) async fn encrypt(&self, socket: Watched) -> io::Result<Stream> {
        let chains = Arc::clone(&self.chains);
        tls::aside(async move { tls::connect(chains(), socket).await }).await
    }

    /// Takes an incoming connection, with TLS if its first byte says so.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        let (socket, mut first) = (Watched::new(socket), [0]);
        timeout(SILENCE_MAX, socket.socket.peek(&mut first)).await??;
        if first != [FIRST_BYTE] {
            return Ok(Stream::Plain(socket));
        }
        let chains = Arc::clone(&self.chains);
        tls::aside(async move { tls::accept(chains(), socket).await }).await
    }

    /// Returns when a connection with these `terms` should be replaced: its secret is retired, or
    /// it is plain and this node `needs_tls`.
    pub(super) async fn outlived(
        &self,
        terms: Terms,
        first: &ClusterKey,
        needs_tls: fn(&Self) -> bool,
    ) {
        let mut changes = self.keyring.subscribe();
        while terms.has_accepted_secret(&self.keyring.keys(), first)
            && (terms.is_tls || !needs_tls(self))
        {
            // The keyring keeps the sender alive, so this cannot fail.
            let _ = changes.changed().await;
        }
    }
}
