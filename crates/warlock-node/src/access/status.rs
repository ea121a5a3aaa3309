//! The security of a cluster as operators see it. The JSON forms are a public interface.

use std::collections::BTreeMap;

use serde::Serialize;
use warlock_store::access::AuditRecord;

use crate::util::date::Date;
use crate::util::escapes::readable;

/// The reply to `WARLOCK SECURE STATUS`.
#[derive(Debug, Serialize)]
pub(crate) struct SecurityStatus {
    /// The node that replies.
    pub(crate) node: u16,
    /// The fingerprint of the built-in certificate authority.
    pub(crate) authority: Option<String>,
    /// That of its successor, during a rotation.
    pub(crate) next_authority: Option<String>,
    /// Tells the cluster's secret from earlier ones; none before the first change.
    pub(crate) secret: Option<String>,
    /// While new keys are distributed: the members that lack them.
    pub(crate) waiting_for: Option<Vec<u16>>,
    pub(crate) policy: BTreeMap<&'static str, &'static str>,
    /// `open`, `password` or `off`.
    pub(crate) default_user: &'static str,
    /// Whether this node shows a certificate of the operator's own.
    pub(crate) own_certificate: bool,
    /// The seconds until each kind of certificate of this node expires.
    pub(crate) certificate_expiry_seconds: BTreeMap<&'static str, f64>,
    /// The clients of this node that do not use TLS.
    pub(crate) plain_clients: Stragglers,
    /// Those that have not logged in.
    pub(crate) anonymous_clients: Stragglers,
    /// The members to which this node has a link without TLS.
    pub(crate) plain_peers: Vec<u16>,
    pub(crate) warnings: Vec<&'static str>,
}

/// Clients that enforcement would lock out.
#[derive(Debug, Serialize)]
pub(crate) struct Stragglers {
    pub(crate) count: usize,
    /// The addresses and names of the first few.
    pub(crate) examples: Vec<String>,
}

/// The reply to `WARLOCK SECURE LOGINS`.
#[derive(Debug, Serialize)]
pub(crate) struct PasswordUse {
    pub(crate) node: u16,
    /// The time since the node has started. It knows no earlier logins.
    pub(crate) uptime_ms: u64,
    /// The connected clients, followed by the most recent others.
    pub(crate) clients: Vec<PasswordClient>,
}

/// A connection that has logged in with a password, or an address that has used it.
#[derive(Debug, Serialize)]
pub(crate) struct PasswordClient {
    /// The client's address. `None` stands for all addresses beyond the node's limit of entries.
    pub(crate) address: Option<String>,
    pub(crate) name: Option<String>,
    /// The time since the last use of the password; `None` for an open connection.
    pub(crate) ago_ms: Option<u64>,
}

/// An entry of the audit trail, in `WARLOCK AUDIT` and in `audit.file`.
#[derive(Debug, Serialize)]
pub struct AuditLine<'a> {
    number: u64,
    slot: u64,
    date: String,
    date_us: u64,
    node: u16,
    /// None for an act of a node itself.
    user: Option<&'a str>,
    address: Option<&'a str>,
    act: String,
}

impl<'a> From<&'a AuditRecord> for AuditLine<'a> {
    fn from(record: &'a AuditRecord) -> Self {
        let AuditRecord { number, slot, date_us, node, ref user, ref address, ref text } = *record;
        let known = |text: &'a String| Some(text.as_str()).filter(|it| !it.is_empty());
        let (date, user, address) = (Date(date_us).to_string(), known(user), known(address));
        Self { number, slot, date, date_us, node, user, address, act: readable(text) }
    }
}

/// A certificate of a node that has expired, or soon will.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CertificateNotice {
    /// The node, unless it is the one that reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<u16>,
    /// The setting that names its file, or `ca` for the built-in authority.
    pub kind: &'static str,
    /// Clients or peers fail because of it already.
    pub is_unusable: bool,
    /// What is wrong, and what to do.
    pub message: String,
}
