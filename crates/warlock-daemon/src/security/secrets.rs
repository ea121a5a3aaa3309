//! The random source, keys and files that connection commands use.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io};

use warlock_client::text_file;
use warlock_node::Secrets;
use warlock_node::access::status::CertificateNotice;
use warlock_runtime::keyring::Keyring;
use warlock_runtime::process::files::{PRIVATE, replace_through};
use warlock_runtime::tls::{Certificates, authority};
use warlock_settings::Settings;
use warlock_store::access::{Authority, Change, Declarations, Edit, Fingerprint};
use warlock_wal::Secret;

use crate::cluster::edits::UsersFile;

#[derive(Debug)]
pub(super) struct NodeSecrets {
    keyring: Arc<Keyring>,
    users_file: Option<PathBuf>,
    edits: UsersFile,
    has_own_certificate: bool,
    /// They refer to the node, which owns this.
    certificates: Weak<Certificates>,
}

impl NodeSecrets {
    pub(super) fn new(
        settings: &Settings,
        keyring: Arc<Keyring>,
        certificates: Weak<Certificates>,
        edits: UsersFile,
    ) -> Self {
        let users_file = settings.security.users_file.clone();
        Self {
            keyring,
            users_file,
            edits,
            has_own_certificate: settings.tls.own.is_some(),
            certificates,
        }
    }
}

impl Secrets for NodeSecrets {
    fn random(&self) -> Result<[u8; 32], String> {
        random()
    }

    fn users_file(&self) -> Result<Option<Vec<u8>>, String> {
        let Some(path) = &self.users_file else { return Ok(None) };
        let read = text_file::read(path, warlock_store::limits::USERS_LENGTH);
        read.map(Some).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }

    fn save_users_file(&self, content: &[u8]) -> Result<(), String> {
        let path = self.users_file.as_deref().ok_or("it is not set")?;
        // Each I/O worker may be saving.
        let suffix = u64::from_le_bytes(*random()?.first_chunk().expect("32 bytes"));
        replace(path, content, suffix)
            .map_err(|it| format!("cannot write {}: {it}", path.display()))
    }

    fn note_users(&self, users: &Change, known: &Declarations, is_saved: bool) -> Vec<Edit> {
        self.edits.note(users, known, is_saved)
    }

    fn new_authority(&self) -> Result<Authority, String> {
        let (authority, key) = authority::generate().map_err(|error| error.to_string())?;
        self.keyring.add_authority(authority.fingerprint, &key).map_err(|it| not_stored(&it))?;
        Ok(authority)
    }

    fn new_secret(&self) -> Result<Fingerprint, String> {
        self.keyring.add_secret(Secret::new(random()?)).map_err(|it| not_stored(&it))
    }

    fn issue(
        &self,
        authority: &Authority,
        user: &str,
        earliest: Duration,
        lifetime: Duration,
    ) -> Result<(String, String), String> {
        let key = self.keyring.authority_key(&authority.fingerprint);
        let key = key.ok_or("this node lacks the key of the authority: ask another node")?;
        authority::issue_client(authority, &key, user, earliest, lifetime)
            .map_err(|it| it.to_string())
    }

    fn certificate_seconds_left(&self) -> Vec<(&'static str, f64)> {
        self.certificates.upgrade().map(|it| it.seconds_left()).unwrap_or_default()
    }

    fn certificate_notices(&self) -> Vec<CertificateNotice> {
        self.certificates.upgrade().map(|it| it.notices()).unwrap_or_default()
    }

    fn has_own_certificate(&self) -> bool {
        self.has_own_certificate
    }
}

pub(super) fn random() -> Result<[u8; 32], String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("cannot draw random bytes: {error}"))?;
    Ok(bytes)
}

/// Replaces a file, or the target of a link, by way of a temporary one. It keeps its mode.
fn replace(path: &Path, content: &[u8], suffix: u64) -> io::Result<()> {
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let mode = fs::metadata(&path).map_or(PRIVATE, |old| old.permissions().mode());
    replace_through(&path.with_extension(format!("{suffix:016x}.tmp")), &path, content, mode)
}

fn not_stored(error: &io::Error) -> String {
    format!("cannot store the new key in the data directory: {error}")
}
