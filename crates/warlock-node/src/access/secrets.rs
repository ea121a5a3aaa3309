//! What connection commands need of the host's random source, private keys and files.

use std::fmt::Debug;
use std::time::Duration;

use warlock_store::access::{Authority, Change, Declarations, Edit, Fingerprint};

use crate::access::status::CertificateNotice;

/// The secrets of a node. I/O workers call these functions for rare administrative commands, so
/// they may wait briefly for the disk. An error is a sentence for the operator.
pub trait Secrets: Debug + Send + Sync + 'static {
    /// Draws bytes that nobody can guess.
    fn random(&self) -> Result<[u8; 32], String>;

    /// Reads `security.users_file`; `None` if it is not set.
    fn users_file(&self) -> Result<Option<Vec<u8>>, String>;

    /// Replaces `security.users_file` atomically and durably.
    fn save_users_file(&self, content: &[u8]) -> Result<(), String>;

    /// Takes note that `ACL LOAD` puts the `users` of the file into force, or that `ACL SAVE` has
    /// written them. Returns the edits that the file has, so that no later start applies them.
    fn note_users(&self, _users: &Change, _known: &Declarations, _is_saved: bool) -> Vec<Edit> {
        Vec::new()
    }

    /// Makes a certificate authority, and stores its private key durably.
    fn new_authority(&self) -> Result<Authority, String>;

    /// Makes a secret for the cluster, and stores it durably.
    fn new_secret(&self) -> Result<Fingerprint, String>;

    /// Issues a client certificate for `user`, dated no earlier than this Unix time. Returns it and
    /// its private key, both in PEM.
    fn issue(
        &self,
        authority: &Authority,
        user: &str,
        earliest: Duration,
        lifetime: Duration,
    ) -> Result<(String, String), String>;

    /// Whether the node has a certificate of the operator's own, `tls.cert_file`.
    fn has_own_certificate(&self) -> bool;

    /// The seconds until each kind of certificate of the node expires.
    fn certificate_seconds_left(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }

    /// The certificates that have expired, or soon will.
    fn certificate_notices(&self) -> Vec<CertificateNotice> {
        Vec::new()
    }
}
