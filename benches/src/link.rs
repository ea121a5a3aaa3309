//! How a client reaches a server: plain or over TLS, as a user or without a login.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::{Context as _, Result};

/// What every connection of a client does before its first request. The default is nothing.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The configuration of TLS; see [`trusting`].
    pub tls: Option<Arc<ClientConfig>>,
    /// The name and the password of a user.
    pub login: Option<(String, String)>,
}

/// TLS with servers whose certificate one of these authorities, in PEM, has signed.
pub fn trusting(authorities: &[u8]) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(authorities) {
        roots.add(authority.context("the CA file")?).context("the CA file")?;
    }
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange, but is easy to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().context("TLS")?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

/// A socket, with or without TLS.
#[derive(Debug)]
pub(crate) struct Link<S: Read + Write>(Layer<S>);

#[derive(Debug)]
enum Layer<S: Read + Write> {
    Plain(S),
    Tls(Box<StreamOwned<ClientConnection, S>>),
}

impl Link<TcpStream> {
    /// Completes the handshake, so that no measurement includes it.
    pub(crate) fn open(mut socket: TcpStream, to: SocketAddr, access: &Access) -> Result<Self> {
        let Some(config) = access.tls.clone() else { return Ok(Self(Layer::Plain(socket))) };
        let mut tls = ClientConnection::new(config, to.ip().into()).context("TLS")?;
        tls.complete_io(&mut socket).context(format_args!("TLS with {to}"))?;
        Ok(Self(Layer::Tls(Box::new(StreamOwned::new(tls, socket)))))
    }

    /// The same link with another type of socket.
    pub(crate) fn convert<S: Read + Write>(
        self,
        convert: impl FnOnce(TcpStream) -> Result<S>,
    ) -> Result<Link<S>> {
        Ok(Link(match self.0 {
            Layer::Plain(socket) => Layer::Plain(convert(socket)?),
            Layer::Tls(stream) => {
                let (tls, socket) = stream.into_parts();
                Layer::Tls(Box::new(StreamOwned::new(tls, convert(socket)?)))
            }
        }))
    }
}

impl<S: Read + Write> Link<S> {
    pub(crate) const fn is_plain(&self) -> bool {
        matches!(self.0, Layer::Plain(_))
    }
}

impl<S: Read + Write> Read for Link<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.0 {
            Layer::Plain(socket) => socket.read(buffer),
            Layer::Tls(stream) => stream.read(buffer),
        }
    }
}

impl<S: Read + Write> Write for Link<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            Layer::Plain(socket) => socket.write(bytes),
            Layer::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Layer::Plain(socket) => socket.flush(),
            Layer::Tls(stream) => stream.flush(),
        }
    }
}
