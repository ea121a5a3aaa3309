//! The TLS of the ports that speak HTTP.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use warlock_bridge::link::{CertificateNames, Peer};
use warlock_bridge::listener::{Encryption, Handshake, Socket};

use super::{Certificates, Current};

/// The node's certificates, and which of their configurations a port uses.
pub(crate) struct PortTls(
    pub(crate) Arc<Certificates>,
    pub(crate) fn(&Current) -> &Arc<ServerConfig>,
);

impl Encryption for PortTls {
    fn shake_hands(&self, stream: TcpStream, address: SocketAddr) -> Handshake<'_> {
        let Self(certificates, config) = self;
        Box::pin(async move {
            let current = certificates.for_handshake().ok()?;
            let handshake = TlsAcceptor::from(Arc::clone(config(&current))).accept(stream).await;
            let stream = handshake.inspect_err(|it| certificates.note_failure(address, it)).ok()?;
            let chain = stream.get_ref().1.peer_certificates();
            let names = chain.and_then(|chain| current.names_at(config(&current), chain));
            let names = names.map(|it| CertificateNames {
                common_name: it.common_name,
                uris: it.uris,
                issued: it.issued,
                mapped_user: it.mapped_user,
            });
            Some((Box::new(stream) as Box<dyn Socket>, names))
        })
    }
}

/// The certificate of a client, in the form in which the node judges it.
pub(crate) fn certificate_of(peer: &Peer) -> Option<warlock_node::client::CertificateNames> {
    let CertificateNames { common_name, uris, issued, mapped_user } = peer.certificate.clone()?;
    Some(warlock_node::client::CertificateNames { common_name, uris, issued, mapped_user })
}
