//! The TLS handshake between nodes, and the thread that computes it.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{Acceptor, ParsedCertificate};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, ConnectionCommon, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, RootCertStore, ServerConfig, SignatureScheme,
};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::{Session, Stream, Watched};
use crate::tls::{Current, provider};

/// The server names by which a dialer says which chain it can verify: a joining node knows the
/// built-in authority from its token, and a node with `tls.peer_ca_file` the operator's.
const BUILT_IN_NAME: &str = "built-in.peer.invalid";
const OWN_NAME: &str = "own.peer.invalid";

/// The label of the channel binding `tls-exporter` (RFC 9266).
const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The certificates of a node at one moment.
#[derive(Clone, Debug, Default)]
pub struct Chains {
    /// From the built-in authority, and followed by its certificate.
    pub(crate) built_in: Option<Arc<CertifiedKey>>,
    /// From `tls.cert_file`.
    pub own: Option<Arc<CertifiedKey>>,
    /// From `tls.peer_ca_file`.
    pub(crate) peer_roots: Option<Arc<RootCertStore>>,
}

impl Chains {
    pub fn of(current: &Current) -> Self {
        let Current { built_in, own, peer_roots, .. } = current;
        Self { built_in: built_in.clone(), own: own.clone(), peer_roots: peer_roots.clone() }
    }

    fn shown(&self, prefers_own: bool) -> io::Result<Arc<SingleCertAndKey>> {
        let own = self.own.clone();
        let best = own.clone().filter(|_| prefers_own).or_else(|| self.built_in.clone()).or(own);
        Ok(Arc::new(best.map_or_else(throw_away, Ok)?.into()))
    }

    fn verifier(&self) -> Arc<Verifier> {
        let algorithms = provider().signature_verification_algorithms;
        Arc::new(Verifier { roots: self.peer_roots.clone(), algorithms })
    }

    fn session<T>(&self, connection: &ConnectionCommon<T>) -> io::Result<Session> {
        let binding = connection.export_keying_material([0; 32], BINDING_LABEL, None);
        Ok(Session {
            binding: binding.map_err(io::Error::other)?,
            chain: connection.peer_certificates().unwrap_or_default().to_vec(),
            is_verified: self.peer_roots.is_some(),
        })
    }
}

pub(super) async fn connect(chains: Chains, socket: Watched) -> io::Result<Stream> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(chains.verifier())
        .with_client_cert_resolver(chains.shown(true)?);
    config.resumption = Resumption::disabled();
    let name = if chains.peer_roots.is_some() { OWN_NAME } else { BUILT_IN_NAME };
    let name = ServerName::try_from(name).map_err(io::Error::other)?;
    let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await?;
    let session = chains.session(stream.get_ref().1)?;
    Ok(Stream::Tls(Box::new((stream.into(), session))))
}

pub(super) async fn accept(chains: Chains, socket: Watched) -> io::Result<Stream> {
    let start = LazyConfigAcceptor::new(Acceptor::default(), socket).await?;
    let shown = chains.shown(start.client_hello().server_name() == Some(OWN_NAME))?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .with_client_cert_verifier(chains.verifier())
        .with_cert_resolver(shown);
    // A dialer that closes a socket with unread bytes would lose what it has not sent yet.
    config.send_tls13_tickets = 0;
    let stream = start.into_stream(Arc::new(config)).await?;
    let session = chains.session(stream.get_ref().1)?;
    Ok(Stream::Tls(Box::new((stream.into(), session))))
}

/// Runs a handshake on the thread for handshakes, so that no number of them delays consensus (A10).
/// Dropping the future ends the handshake.
pub(super) async fn aside(
    handshake: impl Future<Output = io::Result<Stream>> + Send + 'static,
) -> io::Result<Stream> {
    let mut tasks = JoinSet::new();
    tasks.spawn_on(handshake, &handshake_thread()?);
    tasks.join_next().await.ok_or(io::ErrorKind::Interrupted)??
}

/// The first call starts the thread, which inherits the caller's priority. The sockets stay with
/// the runtimes that made them.
pub(in crate::peer) fn handshake_thread() -> io::Result<Handle> {
    static THREAD: Mutex<Option<Handle>> = Mutex::new(None);
    let mut thread = THREAD.lock();
    if let Some(handle) = &*thread {
        return Ok(handle.clone());
    }
    let (started, handle) = std::sync::mpsc::channel();
    std::thread::Builder::new().name("peer-handshakes".to_owned()).spawn(move || {
        match Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => {
                let _ = started.send(Ok(runtime.handle().clone()));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => _ = started.send(Err(error)),
        }
    })?;
    Ok(thread.insert(handle.recv().map_err(io::Error::other)??).clone())
}

/// A self-signed certificate for a node that has none. TLS needs one, and nobody verifies it.
fn throw_away() -> io::Result<Arc<CertifiedKey>> {
    let made = rcgen::generate_simple_self_signed([BUILT_IN_NAME.to_owned()]);
    let made = made.map_err(io::Error::other)?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let key = CertifiedKey::from_der(vec![made.cert.into()], key.into(), &provider());
    key.map(Arc::new).map_err(io::Error::other)
}

/// Checks that the other end has the key of its certificate and, if there are roots, that the
/// certificate is valid for a server. Names are not compared: the secret tells who is a member.
#[derive(Debug)]
struct Verifier {
    roots: Option<Arc<RootCertStore>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn verify(
        &self,
        first: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(roots) = &self.roots else { return Ok(()) };
        let first = ParsedCertificate::try_from(first)?;
        verify_server_cert_signed_by_trust_anchor(&first, roots, others, now, self.algorithms.all)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(first, others, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn offer_client_auth(&self) -> bool {
        self.roots.is_some()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        first: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(first, others, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
