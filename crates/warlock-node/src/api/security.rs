//! The security of a cluster as operators see it. The JSON forms are a public interface.

use std::collections::BTreeMap;

use serde::Serialize;
use warlock_store::access::{Access, AuditRecord};
use warlock_store::entry::User;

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
    act: &'a str,
}

impl<'a> From<&'a AuditRecord> for AuditLine<'a> {
    fn from(record: &'a AuditRecord) -> Self {
        let AuditRecord { number, slot, date_us, node, ref user, ref address, ref text } = *record;
        let known = |text: &'a String| Some(text.as_str()).filter(|it| !it.is_empty());
        let (date, user, address) = (Date(date_us).to_string(), known(user), known(address));
        Self { number, slot, date, date_us, node, user, address, act: text }
    }
}

/// Which ports of a node other machines can reach.
#[derive(Clone, Copy, Debug, Default)]
pub struct Exposure {
    /// The client port.
    pub clients: bool,
    /// The peer port.
    pub peers: bool,
}

impl Exposure {
    /// What a stranger on the network can do (A15). Empty if the node is closed.
    #[must_use]
    pub fn warnings(self, access: &Access) -> Vec<&'static str> {
        let (policy, is_secured) = (access.policy, access.trust.authority.is_some());
        let serves = self.clients && access.users.acting(User::ANONYMOUS).is_ok();
        let admits = self.peers && !is_secured && !policy.join_token.is_required();
        let open = [serves.then_some(SERVES_ANYBODY), admits.then_some(ADMITS_ANYBODY)];
        open.into_iter().flatten().filter(|_| !policy.is_protected).collect()
    }
}

const SERVES_ANYBODY: &str = "anybody who reaches the client port is served without a login: see \
                              `warlock-admin secure --help`";
const ADMITS_ANYBODY: &str =
    "anybody who reaches the peer port can join the cluster: run `warlock-admin secure init`";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_on_the_network_of_an_unprotected_cluster_are_open() {
        let (mut access, both) = (Access::default(), Exposure { clients: true, peers: true });
        assert!(Exposure::default().warnings(&access).is_empty());
        assert_eq!(both.warnings(&access), [SERVES_ANYBODY, ADMITS_ANYBODY]);
        access.policy.set("join-token", b"required").unwrap();
        assert_eq!(both.warnings(&access), [SERVES_ANYBODY]);
        access.policy.is_protected = true;
        assert!(both.warnings(&access).is_empty());
    }
}
