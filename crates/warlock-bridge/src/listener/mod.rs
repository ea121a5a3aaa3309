//! What a port does with a client before it speaks HTTP.

use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::link::CertificateNames;

/// The TLS of a port.
pub trait Encryption: Send + Sync + 'static {
    /// A connection with TLS.
    type Encrypted: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// Does the server's side of a TLS handshake, and returns the names in the client's verified
    /// certificate. It reports a failure itself.
    fn shake_hands(
        &self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> impl Future<Output = Option<(Self::Encrypted, Option<CertificateNames>)>> + Send;
}

/// What the node wants of an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// To serve.
    Serving,
    /// To finish the running requests, and to end streams.
    Stopping,
    /// To return at once.
    Stopped,
}
