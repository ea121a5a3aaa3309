//! How open a cluster is, on each of its ports.
//!
//! Every port asks [`Openness`] whom it lets in, and the warnings about an open node come from the
//! same answers.

use warlock_store::access::{Access, Account, CertificateField};
use warlock_store::authorize_name;
use warlock_store::entry::User;

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// `client.listen`.
    Clients,
    /// `gateway.listen`.
    Gateway,
    /// `etcd.listen`.
    Etcd,
    /// `http.listen`, apart from the health checks.
    Status,
    /// `peer.listen`.
    Peers,
}

/// Why somebody without a login or a join token is turned away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// Everybody needs one.
    Credentials,
    /// Whoever is on another machine needs one (A15).
    Protected,
}

/// What one version of the users and the policy says about strangers.
#[derive(Clone, Copy, Debug)]
pub struct Openness<'a>(pub &'a Access);

/// How a node can be reached.
#[derive(Clone, Debug, Default)]
pub struct Exposure {
    /// The ports that other machines can reach.
    pub remote: Vec<Port>,
    /// It takes clients over loopback or a Unix socket.
    pub has_local_clients: bool,
    /// It has `tls.cert_file` and `tls.ca_file`, so clients can log in by certificates.
    pub takes_certificates: bool,
}

impl Openness<'_> {
    /// The setting that requires TLS on a port, if one does.
    #[must_use]
    pub fn tls_setting(self, port: Port) -> Option<&'static str> {
        let policy = self.0.policy;
        let clients = policy.tls_clients.is_required().then_some("tls-clients");
        let http = policy.tls_http.is_required().then_some("tls-http");
        match port {
            Port::Clients | Port::Etcd => clients,
            Port::Gateway => clients.or(http),
            Port::Status => http,
            Port::Peers => policy.tls_peers.is_required().then_some("tls-peers"),
        }
    }

    /// What a port demands of a stranger, who `is_local` if it is on the machine of the node.
    #[must_use]
    pub fn demand(self, port: Port, is_local: bool) -> Option<Demand> {
        let Access { policy, users, trust, .. } = self.0;
        let needs_credentials = match port {
            Port::Clients | Port::Gateway | Port::Etcd => users.acting(User::ANONYMOUS).is_err(),
            Port::Status => policy.http_auth.is_required(),
            Port::Peers => trust.has_keys() || policy.join_token.is_required(),
        };
        let is_protected = policy.is_protected && !is_local && port != Port::Status;
        needs_credentials
            .then_some(Demand::Credentials)
            .or(is_protected.then_some(Demand::Protected))
    }

    /// Whether a stranger on the network would be served, or admitted as a node.
    #[must_use]
    pub fn is_open(self) -> bool {
        [Port::Clients, Port::Peers].into_iter().any(|port| self.demand(port, false).is_none())
    }

    /// What a stranger on the network can change. Empty if the node is closed.
    #[must_use]
    pub fn warnings(self, exposure: &Exposure) -> Vec<&'static str> {
        let open = exposure.remote.iter().filter(|port| self.demand(**port, false).is_none());
        open.filter_map(|port| match port {
            Port::Clients => Some(SERVES_CLIENTS),
            Port::Gateway => Some(SERVES_HTTP),
            Port::Etcd => Some(SERVES_ETCD),
            Port::Peers => Some(ADMITS_ANYBODY),
            Port::Status => None,
        })
        .collect()
    }

    /// Whether an administrator can log in on a node (A9). The state machine also refuses to lose
    /// the last one, but knows neither the listeners nor the files of a node.
    #[must_use]
    pub fn admits_administrator(self, exposure: &Exposure) -> bool {
        let Access { policy, users, trust, .. } = self.0;
        let takes_certificates = policy.certificate_user != CertificateField::Off
            && (trust.has_keys() || exposure.takes_certificates);
        let can_log_in = |account: &Account| match account.has_no_password() {
            true if account.number() == User::DEFAULT => {
                self.demand(Port::Clients, exposure.has_local_clients).is_none()
            }
            is_open => is_open || account.has_passwords() || takes_certificates,
        };
        let is_administrator = |it: &Account| authorize_name(it, "acl|setuser").is_ok();
        users.iter().any(|it| it.is_enabled() && can_log_in(it) && is_administrator(it))
    }
}

const SERVES_CLIENTS: &str = "anybody who reaches the client port is served without a login: see \
                              `warlock-admin secure --help`";
const SERVES_HTTP: &str = "anybody who reaches the gateway is served without a login: see \
                           `warlock-admin secure --help`";
const SERVES_ETCD: &str = "anybody who reaches the etcd port is served without a login: see \
                           `warlock-admin secure --help`";
const ADMITS_ANYBODY: &str =
    "anybody who reaches the peer port can join the cluster: run `warlock-admin secure init`";

#[cfg(test)]
mod tests {
    use warlock_store::access::UsersChange;

    use super::*;

    fn set(access: &mut Access, name: &str, rules: &str) {
        let rules = rules.split(' ').map(Vec::from).collect();
        access.users.apply(UsersChange::Set { name: name.to_owned(), rules }).unwrap();
    }

    #[test]
    fn only_ports_on_the_network_of_an_unprotected_cluster_are_open() {
        let remote = vec![Port::Clients, Port::Gateway, Port::Status, Port::Peers];
        let (mut access, all) = (Access::default(), Exposure { remote, ..Exposure::default() });
        assert!(Openness(&access).warnings(&Exposure::default()).is_empty());
        assert_eq!(Openness(&access).warnings(&all), [SERVES_CLIENTS, SERVES_HTTP, ADMITS_ANYBODY]);
        access.policy.set("join-token", b"required").unwrap();
        assert_eq!(Openness(&access).warnings(&all), [SERVES_CLIENTS, SERVES_HTTP]);
        access.policy.is_protected = true;
        assert!(Openness(&access).warnings(&all).is_empty());
    }

    #[test]
    fn an_administrator_counts_only_if_the_node_would_let_it_in() {
        let (mut access, remote) = (Access::default(), Exposure::default());
        let admits =
            |access: &Access, exposure: &_| Openness(access).admits_administrator(exposure);
        assert!(admits(&access, &remote));
        access.policy.is_protected = true;
        assert!(!admits(&access, &remote));
        assert!(admits(&access, &Exposure { has_local_clients: true, ..Exposure::default() }));
        set(&mut access, "admin", "on +@all");
        access.policy.certificate_user = CertificateField::CommonName;
        assert!(!admits(&access, &remote), "no authority could have signed its certificate");
        assert!(admits(&access, &Exposure { takes_certificates: true, ..Exposure::default() }));
        set(&mut access, "admin", ">password");
        assert!(admits(&access, &remote));
    }
}
