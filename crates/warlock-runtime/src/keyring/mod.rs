//! The private keys of a member: those of the certificate authorities, and the cluster's secrets.
//!
//! The replicated state names them only by fingerprint (A7). The file also records which of them
//! were in force when this node last looked, because the node must reach its peers before it has
//! replayed its log, and must not return to a retired secret while it replays an old one.

mod format;
mod keys;

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use warlock_wal::{AnchoredPath, ClusterId, KEYRING_FILE, Secret, is_unreadable};

use crate::process::files::{PRIVATE, replace};
pub use keys::{Fingerprint, Keys, Standing, fingerprint};

/// More than the longest file.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The file `keyring` of a data directory. It exists once there is something to keep.
///
/// A change is durable before it is visible, and blocks its thread meanwhile. Reading never waits
/// for the disk.
#[derive(Debug)]
pub struct Keyring {
    directory: AnchoredPath,
    keys: watch::Sender<Arc<Keys>>,
    /// Held during a change.
    writing: Mutex<()>,
}

impl Keyring {
    /// Reads the keyring of a data directory that belongs to `cluster`, or to none yet.
    pub fn open(directory: &AnchoredPath, cluster: Option<ClusterId>) -> io::Result<Arc<Self>> {
        let mut keys = read(&directory.join(KEYRING_FILE))?;
        keys.move_to(cluster);
        let (directory, keys) = (directory.clone(), watch::Sender::new(Arc::new(keys)));
        Ok(Arc::new(Self { directory, keys, writing: Mutex::default() }))
    }

    /// Keeps the private key of the authority whose certificate has this fingerprint.
    pub fn add_authority(&self, fingerprint: Fingerprint, key_pem: &str) -> io::Result<()> {
        if key_pem.len() > keys::KEY_BYTES_MAX {
            return Err(io::Error::other("the private key of the authority is too long"));
        }
        self.change(|keys| keys.add_authority(fingerprint, key_pem))
    }

    /// Keeps a secret, and returns its fingerprint.
    pub fn add_secret(&self, secret: Secret) -> io::Result<Fingerprint> {
        let added = fingerprint(&secret);
        self.change(|keys| keys.add_secret(secret)).map(|()| added)
    }

    /// Takes over the keyring of the member that admits this node.
    pub fn adopt(&self, theirs: &Keys) -> io::Result<()> {
        self.change(|keys| keys.adopt(theirs))
    }

    /// Records what the replicated state names, unless a later state is on record, and forgets the
    /// keys that it has dropped.
    pub fn follow(&self, standing: &Standing) -> io::Result<()> {
        self.change(|keys| keys.follow(standing))
    }

    /// Everything that it holds now.
    pub fn keys(&self) -> Arc<Keys> {
        Arc::clone(&self.keys.borrow())
    }

    /// The same after each change.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Keys>> {
        self.keys.subscribe()
    }

    /// The private key, in PEM, of the authority whose certificate has this fingerprint.
    pub fn authority_key(&self, fingerprint: &Fingerprint) -> Option<String> {
        self.keys().authority_key(fingerprint).map(str::to_owned)
    }

    fn change(&self, change: impl FnOnce(&mut Keys)) -> io::Result<()> {
        let _turn = self.writing.lock();
        let before = self.keys();
        let mut keys = Keys::clone(&before);
        change(&mut keys);
        let bytes = format::file(&keys);
        if bytes != format::file(&before) {
            replace(&self.directory.join(KEYRING_FILE), &bytes, PRIVATE)
                .map_err(|error| named(&self.directory.join(KEYRING_FILE), &error))?;
            self.keys.send_replace(Arc::new(keys));
        }
        Ok(())
    }
}

fn read(path: &AnchoredPath) -> io::Result<Keys> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| {
        (&file).take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        // A process that was killed may have renamed it and not synced that.
        path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    });
    match read {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Keys::default()),
        Err(error) if is_unreadable(&error) => {
            Err(named(path, &io::Error::other(format!("{error}: {}", format::Flaw::Damaged))))
        }
        Err(error) => Err(named(path, &error)),
        Ok(()) => format::parse(&bytes).map_err(|flaw| named(path, &io::Error::other(flaw))),
    }
}

fn named(path: &AnchoredPath, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
