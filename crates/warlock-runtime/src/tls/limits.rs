//! Lifetimes of certificates, and limits on handshakes and files.

use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Limit (TLS): Lifetime of the built-in CA. Replace it earlier with `warlock-admin cert
/// rotate-ca`.
pub(super) const AUTHORITY_LIFETIME: Duration = DAY.saturating_mul(3653);

/// Limit (TLS): Lifetime of a node's built-in certificate. The node replaces it before then.
pub(super) const NODE_LIFETIME: Duration = DAY.saturating_mul(90);

/// The age at which a node replaces its built-in certificate.
pub(super) const RENEWAL_AGE: Duration = DAY.saturating_mul(60);

/// So long before its end, a certificate is named in the status and in the log.
pub(super) const NOTICE_MAX: Duration = DAY.saturating_mul(14);

/// Subjects of client certificates whose dates a node remembers, and those that it names at a time.
pub(super) const CLIENTS_MAX: usize = 1024;
pub(super) const CLIENT_NOTICES_MAX: usize = 10;

/// How often the log repeats a notice.
pub(super) const NOTICE_REPEATED: Duration = Duration::from_secs(3600);

/// A certificate is valid from this long before it was made, for verifiers whose clock is behind.
pub(super) const CLOCK_SKEW_MAX: Duration = DAY;

/// Limit (TLS): Time for a client's handshake. The node closes the connection. See A8.
pub(crate) const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// Bytes of a file with certificates or a key. A bundle of all public authorities has 250 KiB.
pub(super) const FILE_LENGTH_MAX: usize = 4 << 20;

/// Addresses of the machine that a built-in certificate names.
pub(super) const MACHINE_ADDRESSES_MAX: usize = 64;
