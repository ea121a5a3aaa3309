//! The addresses of the cluster's voters, as the nodes name them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use warlock_resp::Value;

use crate::clock;
use crate::limits::MEMBERS_MAX;
use crate::login::Login;
use crate::login::address::{Address, host_of, is_socket_path};
use crate::reply::field;

/// How often a client with a session requests the list of members. The interval is long, so that a
/// holder sends little besides its renewals.
const SESSION_SURVEY_EVERY: Duration = Duration::from_secs(15);

/// What a client and its sessions have learned.
#[derive(Debug, Default)]
pub(crate) struct Members {
    book: Mutex<Book>,
    /// Counts the sessions of the client: each holds a clone.
    sessions: Arc<()>,
}

#[derive(Debug, Default)]
struct Book {
    /// The number of the membership.
    view: u64,
    /// By node id.
    addresses: BTreeMap<u64, String>,
    /// When a node has last named the members, by `clock::now`.
    entered: Duration,
}

/// Enters what the node of one connection says.
pub(crate) struct Survey {
    members: Arc<Members>,
    /// On another machine, a loopback address means that machine and not this one.
    takes_loopback: bool,
    /// A password that was given for loopback, perhaps for a tunnel, leaves it only under TLS.
    takes_network: bool,
}

impl Members {
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.book().addresses.values().cloned().collect()
    }

    /// Makes the surveys rare for as long as the result is kept.
    pub(crate) fn enter_session(&self) -> Arc<()> {
        Arc::clone(&self.sessions)
    }

    /// The survey for a connection to `node`. Who chose a Unix socket does not want the network.
    pub(crate) fn survey(self: &Arc<Self>, node: &str, login: &Login) -> Option<Survey> {
        let is_exposed = login.auth().is_some() && login.tls().is_none();
        (!is_socket_path(node)).then(|| Survey {
            members: Arc::clone(self),
            takes_loopback: is_loopback(node),
            takes_network: !(is_loopback(node) && is_exposed),
        })
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Survey {
    /// Whether a connection that has requested the members before should do so again.
    pub(crate) fn is_due(&self) -> bool {
        Arc::strong_count(&self.members.sessions) == 1
            || clock::now() >= self.members.book().entered + SESSION_SURVEY_EVERY
    }

    /// Takes a reply to the open question. Returns whether the node names members at all.
    pub(crate) fn enter(&self, reply: &Value) -> bool {
        let named: Option<BTreeMap<u64, String>> = field(reply, "voters");
        let (Some(view), Some(named)) = (field(reply, "view"), named) else { return false };
        let mut book = self.members.book();
        // A node that is cut off still names the members of its time.
        if view >= book.view {
            let mut before = std::mem::take(&mut book.addresses);
            // A node does not know the address of a member that it has not heard since it started.
            let address = |(id, text): (u64, String)| {
                Some((id, self.usable(&text).or_else(|| before.remove(&id))?))
            };
            let addresses = named.into_iter().filter_map(address).take(MEMBERS_MAX).collect();
            *book = Book { view, addresses, entered: clock::now() };
        }
        true
    }

    /// Only `host:port` is taken: a node cannot choose a socket, a user or a scheme.
    fn usable(&self, text: &str) -> Option<String> {
        let node = Address::parse(text).ok().filter(|_| !text.contains('/'))?.node;
        let is_wildcard = host_of(&node).parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        let is_allowed = if is_loopback(&node) { self.takes_loopback } else { self.takes_network };
        (is_allowed && !is_wildcard && !is_socket_path(&node)).then_some(node)
    }
}

fn is_loopback(node: &str) -> bool {
    let host = host_of(node);
    let is_local = |ip: IpAddr| ip.to_canonical().is_loopback();
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(is_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(view: i64, addresses: &[&str]) -> Value {
        let voters = (1..).map(Value::Integer).zip(addresses.iter().map(|it| bulk(it)));
        let voters = Value::Map(voters.collect());
        Value::Map(vec![(bulk("view"), Value::Integer(view)), (bulk("voters"), voters)])
    }

    fn bulk(text: &str) -> Value {
        Value::Bulk(text.into())
    }

    fn learned(given: &str, named: &[&str]) -> Vec<String> {
        let given = Address::parse(given).unwrap();
        let login = Login::default().at(std::slice::from_ref(&given)).unwrap();
        let members = Arc::<Members>::default();
        if let Some(survey) = members.survey(&given.node, &login) {
            assert!(survey.enter(&reply(1, named)));
        }
        members.addresses()
    }

    #[test]
    fn only_addresses_that_mean_a_member_from_here_are_taken() {
        let named =
            ["far:1", "127.0.0.1:2", "0.0.0.0:3", "[::]:4", "", "/w", "w.sock", "redis://x"];
        assert_eq!(learned("near:1", &named), ["far:1"]);
        assert_eq!(learned("localhost:1", &named), ["far:1", "127.0.0.1:2"]);
        assert_eq!(learned("/run/w.sock", &named), [""; 0]);
    }

    #[test]
    fn a_password_for_loopback_leaves_the_machine_only_under_tls() {
        let named = ["far:1", "[::1]:2"];
        assert_eq!(learned("redis://me:secret@127.0.0.1", &named), ["[::1]:2"]);
        assert_eq!(learned("rediss://me:secret@127.0.0.1", &named), named);
        assert_eq!(learned("redis://me:secret@near", &named), ["far:1"]);
    }

    #[test]
    fn the_newest_membership_counts_and_keeps_the_addresses_that_it_lacks() {
        let members = Arc::<Members>::default();
        let survey = members.survey("a:1", &Login::default()).unwrap();
        survey.enter(&reply(2, &["a:1", "b:1", "c:1"]));
        survey.enter(&reply(1, &["old:1"]));
        survey.enter(&reply(3, &["moved:1", ""]));
        assert!(!survey.enter(&Value::Map(Vec::new())));
        assert_eq!(members.addresses(), ["moved:1", "b:1"]);
    }

    #[test]
    fn members_are_limited() {
        assert_eq!(learned("a:1", &["b:1"; MEMBERS_MAX]).len(), MEMBERS_MAX);
        assert_eq!(learned("a:1", &["b:1"; MEMBERS_MAX + 1]).len(), MEMBERS_MAX);
    }
}
