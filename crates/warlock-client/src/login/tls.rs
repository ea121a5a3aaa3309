//! The client's side of TLS: its configuration, and what a failed handshake means.

use std::io;
use std::sync::{Arc, OnceLock};

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::error::{BAD_CERTIFICATE, NO_TLS};
use crate::login::address::host_of;
use crate::login::credentials::Credentials;
use crate::login::pem::{Certificates, private_key};
use crate::login::verifier::Verifier;

/// The start of the name of a cluster's built-in authority.
pub const AUTHORITY_NAME: &str = "Warlock CA ";

/// A client offers this protocol to get the node's built-in certificate instead of `tls.cert_file`.
pub const BUILT_IN_ALPN: &[u8] = b"warlock-built-in";

/// Whom a client trusts, and the certificate that it shows. Names are verified if there are any.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Trusts the CA of `credentials`, or else the system's, and shows their certificate.
    ///
    /// # Errors
    /// What is wrong with the PEM in them.
    pub fn new(credentials: &Credentials) -> Result<Self, &'static str> {
        #[expect(deprecated, reason = "ring lacks post-quantum key exchange, but is easy to build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_safe_default_protocol_versions();
        let builder = builder.map_err(|_| "this build has no version of TLS")?;
        let builder = match &credentials.ca {
            None => builder.with_root_certificates(system_roots()),
            Some(pem) => {
                let verifier = certificates(pem).and_then(|all| Verifier::new(all, provider));
                let verifier = verifier.ok_or("the CA holds no certificate in PEM")?;
                builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
            }
        };
        // `warlock-admin cert issue` prints the key together with its certificate.
        let both = credentials.certificate.as_ref().filter(|it| it.contains("PRIVATE KEY-----"));
        let mut config = match (&credentials.certificate, credentials.key.as_ref().or(both)) {
            (None, None) => builder.with_no_client_auth(),
            (Some(chain), Some(key)) => {
                let chain = certificates(chain).ok_or("the client certificate is not PEM")?;
                let key = private_key(key.as_bytes())
                    .ok_or("the client's key is not a private key in PEM, unencrypted")?;
                builder.with_client_auth_cert(chain, key).map_err(|_| {
                    "the client's key does not fit its certificate, or that is not X.509 version 3"
                })?
            }
            _ => return Err("a client certificate and its key must be given together"),
        };
        let name = AUTHORITY_NAME.as_bytes();
        let is_built_in = |it: &CertificateDer<'_>| it.windows(name.len()).any(|part| part == name);
        // Such a client could accept no other certificate.
        if credentials
            .ca
            .as_deref()
            .and_then(certificates)
            .is_some_and(|it| it.iter().all(is_built_in))
        {
            config.alpn_protocols = vec![BUILT_IN_ALPN.to_vec()];
        }
        Ok(Self(Arc::new(config)))
    }

    /// Builds the settings with [`new`](Self::new); `None` if the credentials do not turn TLS on.
    pub(super) fn if_wanted(credentials: &Credentials) -> Result<Option<Self>, &'static str> {
        let Credentials { ca, certificate, key, .. } = credentials;
        let is_wanted = ca.is_some() || certificate.is_some() || key.is_some();
        is_wanted.then(|| Self::new(credentials)).transpose()
    }

    /// A session with the node at `host:port`, for a blocking socket.
    ///
    /// # Errors
    /// If no certificate can name the host.
    pub fn session(&self, node: &str) -> io::Result<ClientConnection> {
        ClientConnection::new(Arc::clone(&self.0), name(node)?).map_err(io::Error::other)
    }

    pub(crate) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        node: &str,
        socket: S,
    ) -> io::Result<TlsStream<S>> {
        let stream = TlsConnector::from(Arc::clone(&self.0)).connect(name(node)?, socket).await;
        stream.map_err(Self::in_handshake)
    }

    /// A stream to the server at `host:port`, on which HTTP/2 is offered.
    ///
    /// # Errors
    /// If the handshake fails.
    pub async fn connect_http2<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        server: &str,
        socket: S,
    ) -> io::Result<TlsStream<S>> {
        let mut config = ClientConfig::clone(&self.0);
        config.alpn_protocols = vec![b"h2".to_vec()];
        Self(Arc::new(config)).connect(server, socket).await
    }

    /// Explains an error of the socket that has ended a handshake.
    #[must_use]
    pub fn in_handshake(error: io::Error) -> io::Error {
        use io::ErrorKind::{ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
        match error.kind() {
            kind if [ConnectionReset, UnexpectedEof].contains(&kind) => {
                io::Error::other("it hangs up on a TLS handshake: it is stopping, or has no TLS")
            }
            kind if [TimedOut, WouldBlock].contains(&kind) => {
                io::Error::other("it does not answer a TLS handshake: it hangs, or has no TLS")
            }
            _ => error,
        }
    }

    /// The reason of a [`ConnectFailure`](crate::ConnectFailure) for an error of a new connection.
    #[must_use]
    pub fn reason(error: &io::Error) -> String {
        use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
        match error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()) {
            Some(InvalidCertificate(why)) => format!("{BAD_CERTIFICATE} {}", distrust(why)),
            Some(AlertReceived(AlertDescription::CertificateRequired)) => {
                format!("{BAD_CERTIFICATE} it requires a client certificate")
            }
            Some(AlertReceived(AlertDescription::AccessDenied)) => {
                format!("{NO_TLS} it refuses TLS: it may have no certificate yet")
            }
            Some(AlertReceived(alert)) if CERTIFICATE_ALERTS.contains(alert) => {
                format!("{BAD_CERTIFICATE} it does not accept the client certificate ({alert:?})")
            }
            Some(InvalidMessage(_)) => format!("{NO_TLS} it answers without TLS"),
            Some(other) => format!("{NO_TLS} it does not complete a TLS handshake ({other})"),
            None => error.to_string(),
        }
    }
}

/// How servers refuse the certificate of a client.
const CERTIFICATE_ALERTS: &[AlertDescription] = &[
    AlertDescription::BadCertificate,
    AlertDescription::CertificateExpired,
    AlertDescription::CertificateRevoked,
    AlertDescription::CertificateUnknown,
    AlertDescription::DecryptError,
    AlertDescription::UnknownCA,
    AlertDescription::UnsupportedCertificate,
];

fn distrust(why: &CertificateError) -> String {
    // Two authorities may have the same name.
    if matches!(why, CertificateError::UnknownIssuer | CertificateError::BadSignature) {
        return "its certificate is not signed by a trusted CA".to_owned();
    }
    let is_unusual = if let CertificateError::NotValidForNameContext { presented, .. } = why {
        presented.is_empty()
    } else {
        matches!(why, CertificateError::Other(_))
    };
    let remedy = " (if it is self-signed, of version 1 or without a subjectAltName, pass that very \
                  certificate as the CA)";
    format!("its certificate is refused: {why}{}", if is_unusual { remedy } else { "" })
}

fn name(node: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host_of(node).to_owned()).map_err(io::Error::other)
}

fn certificates(pem: &str) -> Option<Vec<CertificateDer<'static>>> {
    Certificates::parse(pem.as_bytes()).ok().map(|it| it.all)
}

/// Read once. A system without any trusts no node, which each handshake then reports.
fn system_roots() -> Arc<RootCertStore> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    Arc::clone(ROOTS.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Arc::new(roots)
    }))
}
