//! Reads the operator's certificates, and reads them again when they change (A12).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use warlock_client::internal::pem::{Certificates, private_key};
use warlock_client::text_file;
use warlock_node::access::status::CertificateNotice;
use warlock_settings::TlsSettings;

use super::dates::Dates;
use super::limits::FILE_LENGTH_MAX;
use super::{date, provider, renewal};

/// A file of `[tls]` that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {setting} = {}: {reason}", .path.display())]
pub struct FileError {
    setting: &'static str,
    path: PathBuf,
    reason: String,
}

/// What the files hold.
#[derive(Clone, Debug, Default)]
pub(super) struct Loaded {
    pub(super) own: Option<Arc<CertifiedKey>>,
    pub(super) client_authorities: Vec<CertificateDer<'static>>,
    pub(super) etcd_authorities: Vec<CertificateDer<'static>>,
    /// The user of all certificates that those have signed.
    pub(super) etcd_user: String,
    pub(super) peer_authorities: Vec<CertificateDer<'static>>,
}

/// The files of `[tls]`. Each group changes by itself.
pub struct Files {
    own: Option<Group>,
    clients: Option<Group>,
    etcd: Option<Group>,
    peers: Option<Group>,
    pub(super) loaded: Loaded,
}

/// Files that must fit together.
struct Group {
    contents: Vec<Content>,
    is_loaded: bool,
    /// Why the contents were refused last. They are judged again at each reading, because the date
    /// and the other files count too.
    refusal: Option<FileError>,
}

#[derive(PartialEq, Eq)]
struct Content {
    setting: &'static str,
    path: PathBuf,
    bytes: Result<Vec<u8>, String>,
}

impl Files {
    pub fn open(settings: &TlsSettings) -> Result<Self, FileError> {
        let own = settings.own.as_ref().map(|own| {
            Group::read(&[("tls.cert_file", &own.cert_file), ("tls.key_file", &own.key_file)])
        });
        let single =
            |setting, path: &Option<PathBuf>| Some(Group::read(&[(setting, path.as_ref()?)]));
        let clients = single("tls.ca_file", &settings.ca_file);
        let etcd = single("tls.etcd_ca_file", &settings.etcd_ca_file);
        let peers = single("tls.peer_ca_file", &settings.peer_ca_file);
        let loaded = Loaded {
            own: own.as_ref().map(Group::certified_key).transpose()?,
            client_authorities: clients.as_ref().map_or(Ok(Vec::new()), Group::authorities)?,
            etcd_authorities: etcd.as_ref().map_or(Ok(Vec::new()), Group::authorities)?,
            etcd_user: settings.etcd_ca_user.clone(),
            peer_authorities: peers.as_ref().map_or(Ok(Vec::new()), Group::authorities)?,
        };
        Ok(Self { own, clients, etcd, peers, loaded })
    }

    /// The certificates that have expired, or soon will.
    pub fn notices(&self) -> Vec<CertificateNotice> {
        Dates::of(&self.loaded, &[]).iter().filter_map(|it| it.notice(date())).collect()
    }

    /// Names the sections of the files that are not read.
    pub fn skipped(&self) -> Vec<String> {
        let groups = [&self.own, &self.clients, &self.etcd, &self.peers].into_iter().flatten();
        groups.flat_map(|group| group.contents[0].skipped()).collect()
    }

    /// Why clients or peers would refuse the certificate, apart from its dates.
    pub fn flaw(&self) -> Option<String> {
        let (chain, now) = (&self.loaded.own.as_ref()?.cert, date());
        let for_peers = renewal::check_for_peers(chain, &self.loaded.peer_authorities, now);
        let for_peers =
            for_peers.map_err(|it| format!("peers with tls.peer_ca_file refuse it: {it}"));
        let flaw = renewal::check(chain, chain, &[], now).and(for_peers).err();
        flaw.filter(|_| !self.notices().iter().any(|it| it.is_unusable))
    }

    /// Reads all files, and returns the new verdicts on those that have changed: the setting that
    /// was loaded, or why the old content stays in force. `hosts` are those that the node
    /// advertises.
    pub(super) fn reload(&mut self, hosts: &[String]) -> Vec<Result<&'static str, FileError>> {
        let (Self { own, clients, etcd, peers, loaded }, now, mut verdicts) =
            (self, date(), Vec::new());
        let chain_of =
            |own: &Option<Arc<CertifiedKey>>| own.iter().flat_map(|it| it.cert.clone()).collect();
        let old: Vec<_> = chain_of(&loaded.own);
        let own = own.as_mut().and_then(Group::changed).map(|group| {
            let key = group.certified_key().and_then(|key| {
                renewal::check(&key.cert, &old, hosts, now).map_err(|why| group.error(why))?;
                Ok(key)
            });
            (group, key)
        });
        if let Some(group) = clients.as_mut().and_then(Group::changed) {
            let verdict = group.authorities().map(|it| loaded.client_authorities = it);
            verdicts.extend(group.conclude(verdict));
        }
        if let Some(group) = etcd.as_mut().and_then(Group::changed) {
            let verdict = group.authorities().map(|it| loaded.etcd_authorities = it);
            verdicts.extend(group.conclude(verdict));
        }
        // A new certificate and a new authority may fit only each other.
        if let Some(group) = peers.as_mut().and_then(Group::changed) {
            let next = own.as_ref().and_then(|(_, key)| key.as_ref().ok());
            let fits = |chain: &[_], roots: &[_]| {
                chain.is_empty() || renewal::check_for_peers(chain, roots, now).is_ok()
            };
            let verdict = group.authorities().and_then(|roots| {
                let is_fit = fits(&old, &roots) || next.is_some_and(|it| fits(&it.cert, &roots));
                if !is_fit && fits(&old, &loaded.peer_authorities) {
                    return Err(group.error("it lacks the authority of this node's tls.cert_file"));
                }
                loaded.peer_authorities = roots;
                Ok(())
            });
            verdicts.extend(group.conclude(verdict));
        }
        if let Some((group, key)) = own {
            let verdict = key.and_then(|key| {
                renewal::check_for_peers(&key.cert, &loaded.peer_authorities, now).map_err(
                    |it| group.error(format!("peers with tls.peer_ca_file refuse it: {it}")),
                )?;
                loaded.own = Some(key);
                Ok(())
            });
            verdicts.extend(group.conclude(verdict));
        }
        verdicts
    }
}

impl Group {
    fn read(files: &[(&'static str, &PathBuf)]) -> Self {
        let contents = files.iter().map(|(setting, path)| Content::read(setting, path));
        Self { contents: contents.collect(), is_loaded: true, refusal: None }
    }

    /// Reads the files. A change counts when two readings in a row agree, because a chain that is
    /// still being written may be valid PEM.
    fn changed(&mut self) -> Option<&mut Self> {
        let contents: Vec<_> =
            self.contents.iter().map(|it| Content::read(it.setting, &it.path)).collect();
        if contents != self.contents {
            *self = Self { contents, is_loaded: false, refusal: None };
            return None;
        }
        (!self.is_loaded).then_some(self)
    }

    /// Takes the verdict on the contents, and returns it unless it is the same as before.
    fn conclude(
        &mut self,
        verdict: Result<(), FileError>,
    ) -> Option<Result<&'static str, FileError>> {
        let before = std::mem::replace(&mut self.refusal, verdict.clone().err());
        self.is_loaded = verdict.is_ok();
        if self.is_loaded {
            self.contents[0].skipped().iter().for_each(|it| tracing::warn!("{it}"));
        }
        (self.is_loaded || before != self.refusal)
            .then(|| verdict.map(|()| self.contents[0].setting))
    }

    fn error(&self, reason: impl Into<String>) -> FileError {
        self.contents[0].error(reason)
    }

    fn certified_key(&self) -> Result<Arc<CertifiedKey>, FileError> {
        let (certificate, key) = (&self.contents[0], &self.contents[1]);
        let chain = certificate.certificates()?;
        let private = private_key(key.bytes()?).ok_or_else(|| {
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
        let bytes =
            text_file::read(path, FILE_LENGTH_MAX).map_err(|error| match error.raw_os_error() {
                None => error.to_string(),
                Some(_) => format!("{error}. The node's user must be able to read it"),
            });
        Self { setting, path: path.to_owned(), bytes }
    }

    fn bytes(&self) -> Result<&[u8], FileError> {
        self.bytes.as_deref().map_err(|reason| self.error(reason))
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileError> {
        Certificates::parse(self.bytes()?).map(|it| it.all).map_err(|why| self.error(why))
    }

    fn skipped(&self) -> Vec<String> {
        let found = self.bytes().ok().and_then(|it| Certificates::parse(it).ok());
        let name = |it| format!("{} = {} is read without {it}", self.setting, self.path.display());
        found.unwrap_or_default().skipped.into_iter().map(name).collect()
    }

    fn error(&self, reason: impl Into<String>) -> FileError {
        FileError { setting: self.setting, path: self.path.clone(), reason: reason.into() }
    }
}
