//! A peer connection during its handshake: plain, or encrypted.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::Connection;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::Watched;

#[derive(Debug)]
pub enum Stream {
    Plain(Watched),
    Tls(Box<(TlsStream<Watched>, Session)>),
}

/// What a TLS handshake has established.
#[derive(Debug)]
pub struct Session {
    /// Known only to the two ends of this session (RFC 9266). A proof that covers it is worthless
    /// in any other.
    pub(crate) binding: [u8; 32],
    /// The certificates that the other end showed. It has the private key of the first one.
    pub chain: Vec<CertificateDer<'static>>,
    /// The chain was verified against `tls.peer_ca_file`. Otherwise it was not verified at all.
    pub(crate) is_verified: bool,
}

impl Stream {
    /// `None` for a plain connection.
    pub fn session(&self) -> Option<&Session> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(tls) => Some(&tls.1),
        }
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(watched) => &watched.socket,
            Self::Tls(tls) => &tls.0.get_ref().0.socket,
        }
    }

    pub(super) fn into_parts(self) -> (TcpStream, Option<Connection>) {
        match self {
            Self::Plain(watched) => (watched.socket, None),
            Self::Tls(tls) => match tls.0 {
                TlsStream::Client(stream) => {
                    let (watched, connection) = stream.into_inner();
                    (watched.socket, Some(connection.into()))
                }
                TlsStream::Server(stream) => {
                    let (watched, connection) = stream.into_inner();
                    (watched.socket, Some(connection.into()))
                }
            },
        }
    }

    fn io(self: Pin<&mut Self>) -> Pin<&mut dyn Duplex> {
        let io: &mut dyn Duplex = match self.get_mut() {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => &mut tls.0,
        };
        Pin::new(io)
    }
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.io().poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.io().poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_shutdown(context)
    }
}
