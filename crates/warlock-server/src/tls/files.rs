//! Reads the operator's certificates, and reads them again when they change (A12).

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::limits::FILE_LENGTH_MAX;
use super::{date, provider, subject};
use crate::settings::TlsSettings;

/// A file of `[tls]` that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {setting} = {}: {reason}", .path.display())]
pub(crate) struct FileError {
    setting: &'static str,
    path: PathBuf,
    reason: String,
}

/// What the files hold.
#[derive(Clone, Debug, Default)]
pub(super) struct Loaded {
    pub(super) own: Option<Arc<CertifiedKey>>,
    pub(super) client_authorities: Vec<CertificateDer<'static>>,
    pub(super) peer_authorities: Vec<CertificateDer<'static>>,
}

/// The files of `[tls]`. Each of the three groups changes by itself.
pub(crate) struct Files {
    own: Option<Group>,
    clients: Option<Group>,
    peers: Option<Group>,
    pub(super) loaded: Loaded,
}

/// Files that must fit together.
struct Group {
    contents: Vec<Content>,
    /// The contents were loaded or refused.
    is_judged: bool,
}

#[derive(PartialEq, Eq)]
struct Content {
    setting: &'static str,
    path: PathBuf,
    bytes: Result<Vec<u8>, String>,
}

impl Files {
    pub(crate) fn open(settings: &TlsSettings) -> Result<Self, FileError> {
        let own = settings.own.as_ref().map(|own| {
            Group::read(&[("tls.cert_file", &own.cert_file), ("tls.key_file", &own.key_file)])
        });
        let single =
            |setting, path: &Option<PathBuf>| Some(Group::read(&[(setting, path.as_ref()?)]));
        let clients = single("tls.ca_file", &settings.ca_file);
        let peers = single("tls.peer_ca_file", &settings.peer_ca_file);
        let loaded = Loaded {
            own: own.as_ref().map(Group::certified_key).transpose()?,
            client_authorities: clients.as_ref().map_or(Ok(Vec::new()), Group::authorities)?,
            peer_authorities: peers.as_ref().map_or(Ok(Vec::new()), Group::authorities)?,
        };
        Ok(Self { own, clients, peers, loaded })
    }

    /// Reads all files, and returns the verdict on each group that has changed: the setting that
    /// was loaded, or why the old content stays in force.
    pub(super) fn reload(&mut self) -> Vec<Result<&'static str, FileError>> {
        let (loaded, mut verdicts) = (&mut self.loaded, Vec::new());
        if let Some(group) = self.own.as_mut().and_then(Group::changed) {
            let own = group.certified_key().and_then(|own| group.unexpired(own));
            verdicts.push(own.map(|own| loaded.own = Some(own)).map(|()| group.setting()));
        }
        for (group, authorities) in [
            (&mut self.clients, &mut loaded.client_authorities),
            (&mut self.peers, &mut loaded.peer_authorities),
        ] {
            let Some(group) = group.as_mut().and_then(Group::changed) else { continue };
            verdicts
                .push(group.authorities().map(|it| *authorities = it).map(|()| group.setting()));
        }
        verdicts
    }
}

impl Group {
    fn read(files: &[(&'static str, &PathBuf)]) -> Self {
        let contents = files.iter().map(|(setting, path)| Content::read(setting, path));
        Self { contents: contents.collect(), is_judged: true }
    }

    /// Reads the files. A change counts when two readings in a row agree, because a chain that is
    /// still being written may be valid PEM.
    fn changed(&mut self) -> Option<&Self> {
        let contents: Vec<_> =
            self.contents.iter().map(|it| Content::read(it.setting, &it.path)).collect();
        if contents != self.contents {
            *self = Self { contents, is_judged: false };
            return None;
        }
        (!std::mem::replace(&mut self.is_judged, true)).then_some(self)
    }

    fn setting(&self) -> &'static str {
        self.contents[0].setting
    }

    fn certified_key(&self) -> Result<Arc<CertifiedKey>, FileError> {
        let (certificate, key) = (&self.contents[0], &self.contents[1]);
        let chain = certificate.certificates()?;
        let private = PrivateKeyDer::from_pem_slice(key.bytes()?).map_err(|_| {
            key.error("it has no complete private key in PEM. Remove a passphrase: openssl pkey")
        })?;
        let private = provider().key_provider.load_private_key(private).map_err(|_| {
            key.error("the key must be RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519")
        })?;
        let own = CertifiedKey::new(chain, private);
        match own.keys_match() {
            Ok(()) => Ok(Arc::new(own)),
            Err(rustls::Error::InconsistentKeys(_)) => Err(key.error(format!(
                "it is not the key of the first certificate in {}",
                certificate.path.display()
            ))),
            Err(error) => Err(certificate
                .error(format!("{error}. It must be X.509 version 3, with a subjectAltName"))),
        }
    }

    fn unexpired(&self, own: Arc<CertifiedKey>) -> Result<Arc<CertifiedKey>, FileError> {
        match subject::expiry(&own.cert[..1]).is_some_and(|expiry| expiry < date()) {
            true => Err(self.contents[0].error("the certificate has expired")),
            false => Ok(own),
        }
    }

    fn authorities(&self) -> Result<Vec<CertificateDer<'static>>, FileError> {
        let (file, mut roots) = (&self.contents[0], RootCertStore::empty());
        let authorities = file.certificates()?;
        for authority in &authorities {
            roots.add(authority.clone()).map_err(|error| file.error(error.to_string()))?;
        }
        Ok(authorities)
    }
}

impl Content {
    fn read(setting: &'static str, path: &Path) -> Self {
        let mut bytes = Vec::new();
        let limit = FILE_LENGTH_MAX as u64 + 1;
        let bytes = match File::open(path).and_then(|it| it.take(limit).read_to_end(&mut bytes)) {
            Ok(0..=FILE_LENGTH_MAX) => Ok(bytes),
            Ok(_) => Err(format!("it is longer than {FILE_LENGTH_MAX} bytes")),
            Err(error) => Err(format!("{error}. The node's user must be able to read it")),
        };
        Self { setting, path: path.to_owned(), bytes }
    }

    fn bytes(&self) -> Result<&[u8], FileError> {
        self.bytes.as_deref().map_err(|reason| self.error(reason))
    }

    /// At least one. The parser's own messages are left out: they may quote a line of a key.
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileError> {
        match CertificateDer::pem_slice_iter(self.bytes()?).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if certificates.is_empty() => {
                Err(self.error("it has no certificate in PEM (-----BEGIN CERTIFICATE-----)"))
            }
            Ok(certificates) => Ok(certificates),
            Err(_) => Err(self.error("its PEM is incomplete or damaged")),
        }
    }

    fn error(&self, reason: impl Into<String>) -> FileError {
        FileError { setting: self.setting, path: self.path.clone(), reason: reason.into() }
    }
}
