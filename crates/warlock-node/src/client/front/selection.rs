//! Lists and closes the connections of this node that match a filter.

use std::sync::Arc;

use warlock_paxos::Instant;

use super::Front;
use super::registry::Client;
use crate::api::queries::{ClientType, Condition, Filter};
use crate::api::worker::ConnectionId;

/// What `CLIENT KILL` has done on this node.
#[derive(Debug, Default)]
pub(crate) struct Killed {
    /// The ids of all clients that match.
    pub(crate) clients: Vec<u64>,
    /// Those of them that are blocked in the state machine. They must be cancelled at once: the
    /// caller's next push must not go to a client that its worker has not closed yet.
    pub(crate) blocked: Vec<ConnectionId>,
}

impl Front {
    /// The lines of `CLIENT LIST`.
    pub(crate) fn list(&self, filter: &Filter, now: Instant) -> String {
        let mut text = String::new();
        self.select(filter, now).iter().for_each(|client| client.describe(now, &mut text));
        text
    }

    /// Has the workers close the clients that match, except the `caller`.
    pub(crate) fn kill(&self, filter: &Filter, caller: u64, now: Instant) -> Killed {
        let mut killed = Killed::default();
        for client in self.select(filter, now) {
            killed.clients.push(client.id());
            if client.id() != caller {
                client.kill();
                killed.blocked.extend(client.summary().is_blocked.then(|| client.connection()));
            }
        }
        self.orders.issue();
        killed
    }

    fn select(&self, filter: &Filter, now: Instant) -> Vec<Arc<Client>> {
        let mut clients = match filter.ids() {
            Some(ids) => ids.iter().filter_map(|id| self.registry.find(id.cast_signed())).collect(),
            None => self.registry.all(),
        };
        // One that is killed counts as gone, although its worker may not have closed it yet.
        clients.retain(|client| !client.is_killed() && client.matches(filter, now));
        clients
    }
}

impl Client {
    pub(crate) fn matches(&self, filter: &Filter, now: Instant) -> bool {
        filter.wanted.iter().all(|it| self.meets(it, now))
            && !filter.unwanted.iter().any(|it| self.meets(it, now))
    }

    fn meets(&self, condition: &Condition, now: Instant) -> bool {
        match condition {
            Condition::Ids(ids) => ids.contains(&self.id()),
            Condition::Type(ClientType::Normal) => !self.summary().is_subscribed(),
            Condition::Type(ClientType::Subscriber) => self.summary().is_subscribed(),
            Condition::Type(ClientType::Server) => false,
            Condition::User(user) => self.names().user() == user,
            Condition::Peer(address) => self.peer().to_string() == *address,
            Condition::Local(address) => self.local().to_string() == *address,
            Condition::Ip(ip) => {
                self.peer().to_string().rsplit_once(':').is_some_and(|(own, _)| {
                    own.trim_matches(['[', ']']) == ip.trim_matches(['[', ']'])
                })
            }
            Condition::Name(name) => self.names().name == *name,
            Condition::Library(name) => self.names().library == *name,
            Condition::LibraryVersion(version) => self.names().library_version == *version,
            Condition::Database(database) => self.summary().database == *database,
            Condition::Flags(wanted) => {
                let flags = self.flags(&self.summary());
                wanted.chars().all(|flag| flags.contains(flag))
            }
            Condition::Age(seconds) => now.since(self.opened()).millis() / 1000 >= *seconds,
            Condition::Idle(seconds) => now.since(self.seen()).millis() / 1000 >= *seconds,
        }
    }
}
