//! The certificates that are in force at one moment.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::server::{ServerConfig, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, SupportedCipherSuite};
use warlock_client::internal::BUILT_IN_ALPN;
use warlock_node::client::CertificateNames;
use warlock_settings::TlsSettings;

use super::dates::{ClientDates, Dates};
use super::files::{FileError, Files, Loaded};
use super::{provider, subject};

/// An immutable value. A handshake uses the one that was current when it began.
#[derive(Debug)]
pub struct Current {
    pub(super) dates: Vec<Dates>,
    /// Shared with the values before and after this one.
    pub(super) clients: Arc<ClientDates>,
    /// For the client port. It asks for a certificate if any authority could have signed one.
    pub(crate) for_clients: Arc<ServerConfig>,
    /// For the HTTP port. It asks for no certificate, which would make browsers prompt for one.
    pub(crate) for_http: Arc<ServerConfig>,
    /// For the gateway. It asks for a certificate as the client port does, and offers HTTP/1.1.
    pub(crate) for_gateway: Arc<ServerConfig>,
    /// For the etcd API. It also offers HTTP/2.
    pub(crate) for_etcd: Arc<ServerConfig>,
    mapping: Option<Mapping>,
    /// The node's certificate from the built-in authority, followed by that of the authority.
    pub(crate) built_in: Option<Arc<CertifiedKey>>,
    /// The chain in `tls.cert_file`.
    pub own: Option<Arc<CertifiedKey>>,
    /// The authorities in `tls.peer_ca_file`.
    pub(crate) peer_roots: Option<Arc<RootCertStore>>,
    /// When each kind of certificate expires, from the Unix epoch.
    pub(super) expiries: Vec<(&'static str, Duration)>,
}

/// Tells the certificates of `tls.etcd_ca_file` from the others that the etcd port accepts.
#[derive(Debug)]
struct Mapping {
    user: String,
    mapped: Arc<dyn ClientCertVerifier>,
    ordinary: Option<Arc<dyn ClientCertVerifier>>,
}

impl Current {
    /// The operator's files alone, for a command that runs no node.
    pub fn of_files(settings: &TlsSettings) -> Result<Self, FileError> {
        Ok(Self::new(&Files::open(settings)?.loaded, "", None))
    }

    /// `bundle` holds the built-in authorities in PEM.
    pub(super) fn new(files: &Loaded, bundle: &str, built_in: Option<Arc<CertifiedKey>>) -> Self {
        let authorities: Vec<_> =
            CertificateDer::pem_slice_iter(bundle.as_bytes()).flatten().collect();
        let ordinary = authorities.iter().chain(&files.client_authorities);
        let (of_clients, of_etcd) = (verifier(ordinary.clone()), files.etcd_authorities.iter());
        let mapping = (!files.etcd_authorities.is_empty()).then(|| Mapping {
            user: files.etcd_user.clone(),
            mapped: verifier(of_etcd.clone()),
            ordinary: ordinary.clone().next().map(|_| Arc::clone(&of_clients)),
        });
        let shown = Arc::new(Shown { own: files.own.clone(), built_in: built_in.clone() });
        let expiries = [
            ("node", built_in.as_ref().map_or(&[][..], |it| &it.cert[..1])),
            ("ca", &authorities[..]),
            ("cert_file", files.own.as_ref().map_or(&[][..], |it| &it.cert[..])),
            ("ca_file", &files.client_authorities[..]),
            ("etcd_ca_file", &files.etcd_authorities[..]),
            ("peer_ca_file", &files.peer_authorities[..]),
        ];
        let expiries = expiries.iter().filter_map(|(kind, it)| Some((*kind, subject::expiry(it)?)));
        let for_clients = server(of_clients, Arc::clone(&shown));
        let mut for_gateway = ServerConfig::clone(&for_clients);
        for_gateway.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        let mut for_etcd =
            Arc::unwrap_or_clone(server(verifier(ordinary.chain(of_etcd)), Arc::clone(&shown)));
        for_etcd.alpn_protocols.clone_from(&for_gateway.alpn_protocols);
        for_etcd.alpn_protocols.insert(0, b"h2".to_vec());
        Self {
            expiries: expiries.collect(),
            dates: Dates::of(files, &authorities),
            clients: Arc::default(),
            for_clients,
            for_gateway: Arc::new(for_gateway),
            for_etcd: Arc::new(for_etcd),
            for_http: server(WebPkiClientVerifier::no_client_auth(), shown),
            mapping,
            built_in,
            own: files.own.clone(),
            peer_roots: roots(files.peer_authorities.iter()),
        }
    }

    /// Whether clients are shown a certificate.
    pub(crate) const fn serves_tls(&self) -> bool {
        self.own.is_some() || self.built_in.is_some()
    }

    /// The names by which a client may log in that has shown this verified chain (A13). The node's
    /// own certificate has none, although one authority often signs it and those of clients.
    pub fn names(&self, chain: &[CertificateDer<'_>]) -> Option<CertificateNames> {
        let is_own = self.own.as_ref().is_some_and(|own| own.cert.first() == chain.first());
        let leaf = chain.first().filter(|_| !is_own)?;
        self.clients.note(leaf);
        subject::names(leaf)
    }

    /// The same on the port with this configuration. The names in a certificate of
    /// `tls.etcd_ca_file` never count: that authority must not be able to name an administrator.
    pub(super) fn names_at(
        &self,
        port: &Arc<ServerConfig>,
        chain: &[CertificateDer<'_>],
    ) -> Option<CertificateNames> {
        let (names, (leaf, rest)) = (self.names(chain)?, chain.split_first()?);
        let has_signed = |authorities: &Arc<dyn ClientCertVerifier>| {
            authorities.verify_client_cert(leaf, rest, UnixTime::now()).is_ok()
        };
        match self.mapping.as_ref().filter(|_| Arc::ptr_eq(port, &self.for_etcd)) {
            None => Some(names),
            Some(Mapping { user, mapped, .. }) if has_signed(mapped) => {
                Some(CertificateNames { mapped_user: Some(user.clone()), ..names })
            }
            Some(Mapping { ordinary, .. }) => ordinary.iter().any(has_signed).then_some(names),
        }
    }
}

/// The certificate that clients get. Without one, each handshake ends with an alert.
#[derive(Debug)]
struct Shown {
    own: Option<Arc<CertifiedKey>>,
    built_in: Option<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for Shown {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_asked_for = hello.alpn().is_some_and(|mut all| all.any(|it| it == BUILT_IN_ALPN));
        let asked = self.built_in.as_ref().filter(|_| is_asked_for);
        asked.or(self.own.as_ref()).or(self.built_in.as_ref()).cloned()
    }
}

fn roots<'a>(
    authorities: impl Iterator<Item = &'a CertificateDer<'static>>,
) -> Option<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.cloned());
    (!roots.is_empty()).then(|| Arc::new(roots))
}

fn verifier<'a>(
    authorities: impl Iterator<Item = &'a CertificateDer<'static>>,
) -> Arc<dyn ClientCertVerifier> {
    roots(authorities).map_or_else(WebPkiClientVerifier::no_client_auth, |roots| {
        let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
        builder.allow_unauthenticated().build().expect("it has roots and no revocation lists")
    })
}

fn server(verifier: Arc<dyn ClientCertVerifier>, shown: Arc<Shown>) -> Arc<ServerConfig> {
    // TLS 1.2 cannot change its keys, so it prefers the cipher whose keys have no limit.
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.cipher_suites.sort_by_key(|suite| match suite {
        SupportedCipherSuite::Tls12(it) => it.common.confidentiality_limit < u64::MAX,
        SupportedCipherSuite::Tls13(_) => false,
    });
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("ring has TLS 1.2 and 1.3")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(shown);
    config.ignore_client_order = true;
    // A resumed session would log in by a certificate that has expired since.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}
