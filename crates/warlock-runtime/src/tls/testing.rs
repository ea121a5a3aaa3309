//! Certificates and TLS clients for the tests of all ports.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned, SupportedCipherSuite,
    SupportedProtocolVersion, Tls12CipherSuite, Tls13CipherSuite,
};
use tempfile::TempDir;
use warlock_node::Shared;
use warlock_resp::{Protocol, ReplyWriter, RequestSpans};
use warlock_settings::{Layers, Settings};
use warlock_store::access::{Act, Authority, Change, Fingerprint, TrustChange};
use warlock_store::{Applier, Directive, entry};
use warlock_wal::AnchoredPath;

use super::files::Files;
use super::{Certificates, authority, provider};

pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// The records that a key of [`with_short_keys`] seals, in place of the 2^24 of AES-GCM.
pub(crate) const RECORDS_PER_KEY: u64 = 16;

pub(crate) type TlsClient = StreamOwned<ClientConnection, TcpStream>;

/// The settings of a node alone, with these flags.
pub(crate) fn settings(flags: &[(&str, &str)]) -> Settings {
    let flags = flags.iter().map(|(path, value)| ((*path).to_owned(), (*value).to_owned()));
    let mut layers = Layers { flags: flags.collect(), ..Layers::default() };
    layers.stand_alone();
    layers.settings().unwrap()
}

/// The certificates of a node, with its data directory and the keys of its authorities.
pub(crate) struct Fixture {
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) directory: TempDir,
    shared: Arc<Shared>,
    keys: Arc<Mutex<BTreeMap<Fingerprint, String>>>,
}

impl Fixture {
    pub(crate) fn new(shared: &Arc<Shared>, flags: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let settings = settings(flags);
        let data_dir = AnchoredPath::open(directory.path()).unwrap();
        let files = Files::open(&settings.tls).unwrap();
        let certificates = Certificates::start(&settings, files).unwrap();
        let keys = Arc::new(Mutex::new(BTreeMap::new()));
        let held = Arc::clone(&keys);
        certificates.follow(Arc::clone(shared), &data_dir, move |it| held.lock().get(it).cloned());
        Self { certificates, directory, shared: Arc::clone(shared), keys }
    }

    /// Puts a new authority into force: the first, or the next one of a rotation.
    pub(crate) fn add_authority(&self, applier: &mut Applier) -> (Authority, String) {
        let (new, key) = authority::generate().unwrap();
        self.keys.lock().insert(new.fingerprint, key.clone());
        let after = self.shared.store.access().trust.authority.as_ref().map(|it| it.fingerprint);
        let announce = TrustChange::Announce { authority: Some(new.clone()), secret: None, after };
        self.change(applier, Change::Trust(announce));
        self.change(applier, Change::Trust(TrustChange::Activate(new.fingerprint)));
        (new, key)
    }

    /// Applies a change of the replicated state.
    pub(crate) fn change(&self, applier: &mut Applier, change: Change) {
        let (mut batch, mut spans, mut reply) = (Vec::new(), RequestSpans::default(), Vec::new());
        Directive::Admin(&Act::of_node("", vec![change]).encode()).encode(&mut batch);
        let (head, request) = entry::Entries::new(&batch).next(&mut spans).unwrap().unwrap();
        let slot = self.shared.store.next_slot();
        applier.begin_batch(slot, 1_000_000, slot);
        applier.apply(head, &request, &mut ReplyWriter::new(&mut reply, Protocol::Resp2));
        applier.end_batch();
        assert_eq!(String::from_utf8_lossy(&reply), "+OK\r\n");
    }
}

/// Writes `cert.pem`, `key.pem` and `ca.pem` as an operator would: a new authority, and its
/// certificate for `localhost` that is good for servers and clients. Returns the authority.
pub(crate) fn write_own(directory: &Path) -> (Authority, String) {
    let (ca, ca_key) = authority::generate().unwrap();
    let signer = rcgen::KeyPair::from_pem(&ca_key).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(&ca.pem, signer).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    fs::write(directory.join("cert.pem"), params.signed_by(&key, &issuer).unwrap().pem()).unwrap();
    fs::write(directory.join("key.pem"), key.serialize_pem()).unwrap();
    fs::write(directory.join("ca.pem"), &ca.pem).unwrap();
    (ca, ca_key)
}

/// A client of `localhost` that trusts `bundle`, and may show a certificate with its key.
pub(crate) fn client(
    bundle: &str,
    identity: Option<&(String, String)>,
    version: &'static SupportedProtocolVersion,
) -> ClientConnection {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(bundle.as_bytes()).flatten());
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder.with_protocol_versions(&[version]).unwrap().with_root_certificates(roots);
    let config = match identity {
        Some((certificate, key)) => {
            let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").unwrap()).unwrap()
}

/// The handshake happens with the first read or write.
pub(crate) fn connect(address: SocketAddr, client: ClientConnection) -> TlsClient {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.set_write_timeout(Some(PATIENCE)).unwrap();
    socket.set_nodelay(true).unwrap();
    StreamOwned::new(client, socket)
}

/// A server for `localhost` and its client, whose keys are soon used up.
pub(crate) fn with_short_keys(
    version: &'static SupportedProtocolVersion,
) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let short = |it: &CipherSuiteCommon| CipherSuiteCommon {
        confidentiality_limit: RECORDS_PER_KEY,
        ..*it
    };
    let mut provider = CryptoProvider::clone(&provider());
    for suite in &mut provider.cipher_suites {
        *suite = match *suite {
            SupportedCipherSuite::Tls12(it) => {
                let it = Tls12CipherSuite { common: short(&it.common), ..*it };
                SupportedCipherSuite::Tls12(Box::leak(Box::new(it)))
            }
            SupportedCipherSuite::Tls13(it) => {
                let it = Tls13CipherSuite { common: short(&it.common), ..*it };
                SupportedCipherSuite::Tls13(Box::leak(Box::new(it)))
            }
        };
    }
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let (provider, mut roots) = (Arc::new(provider), RootCertStore::empty());
    roots.add(made.cert.der().clone()).unwrap();
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let server = server.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
    let mut server = server.with_single_cert(vec![made.cert.into()], key).unwrap();
    server.send_tls13_tickets = 0;
    let client = ClientConfig::builder_with_provider(provider);
    let client = client.with_protocol_versions(&[version]).unwrap().with_root_certificates(roots);
    (Arc::new(server), Arc::new(client.with_no_client_auth()))
}
