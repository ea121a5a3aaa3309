//! Opens and counts the connections of a port, which serves plain and TLS clients alike (A10).

mod table;

use std::net::SocketAddr;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub use self::table::{Connection, Connections};
use crate::link::{CertificateNames, Peer};

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 0x16;

/// A socket, plain or encrypted. One type for both halves the code that is compiled for HTTP.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Gives the encrypted socket, and the names in the client's verified certificate.
pub type Handshake<'a> =
    Pin<Box<dyn Future<Output = Option<(Box<dyn Socket>, Option<CertificateNames>)>> + Send + 'a>>;

/// The TLS of a port.
pub trait Encryption: Send + Sync {
    /// Does the server's side of a TLS handshake. It reports a failure itself.
    fn shake_hands(&self, stream: TcpStream, address: SocketAddr) -> Handshake<'_>;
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

/// Waits for a client's first byte, and for its TLS handshake if that begins one. The caller limits
/// the time.
pub async fn open(
    stream: TcpStream,
    address: SocketAddr,
    encryption: &dyn Encryption,
) -> Option<(Box<dyn Socket>, Peer)> {
    let mut first = [0];
    stream.set_nodelay(true).ok()?;
    stream.peek(&mut first).await.ok().filter(|length| *length > 0)?;
    let is_loopback = |end: SocketAddr| end.ip().to_canonical().is_loopback();
    let is_local = is_loopback(address) && is_loopback(stream.local_addr().ok()?);
    let is_tls = first == [TLS_HANDSHAKE];
    let (socket, certificate) = match is_tls {
        true => encryption.shake_hands(stream, address).await?,
        false => (Box::new(stream) as Box<dyn Socket>, None),
    };
    Some((socket, Peer { address, is_local, is_tls, certificate, app: None }))
}
