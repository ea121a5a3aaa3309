//! The security of a cluster as operators see it. The JSON forms are a public interface.

use std::collections::BTreeMap;

use serde::Serialize;
use warlock_store::access::AuditRecord;

use crate::util::date::Date;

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

/// Records escape every byte beyond ASCII. This restores the letters and digits of other scripts,
/// and leaves the escapes of all that a screen may hide or obey.
fn readable(mut text: &str) -> String {
    let byte = |text: &str, place: usize| {
        u8::from_str_radix(text.get(4 * place..4 * place + 4)?.strip_prefix("\\x")?, 16).ok()
    };
    let mut out = String::new();
    while let Some(start) = text.find('\\') {
        out.push_str(&text[..start]);
        text = &text[start..];
        let bytes = Vec::from_iter((0..4).map_while(|place| byte(text, place)));
        let first = bytes.utf8_chunks().next().and_then(|it| it.valid().chars().next());
        if let Some(letter) = first.filter(|it| it.is_alphanumeric()) {
            out.push(letter);
            text = &text[4 * letter.len_utf8()..];
        } else {
            let length = if text.starts_with("\\\\") { 2 } else { 1 };
            out.push_str(&text[..length]);
            text = &text[length..];
        }
    }
    out + text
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

#[cfg(test)]
#[test]
fn only_the_escapes_of_letters_are_undone() {
    let escaped = |text: &str| text.as_bytes().escape_ascii().to_string();
    assert_eq!(readable(&escaped("\u{417}\u{430} \u{4e2d}.")), "\u{417}\u{430} \u{4e2d}.");
    for text in ["\u{202e}\u{9b}\x1b[2J\n", "\\xd0\\x97", "\\"] {
        assert_eq!(readable(&escaped(text)), escaped(text));
    }
}
