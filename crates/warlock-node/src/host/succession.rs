//! Tells clients that the master changes, in the ways that they know from Redis.

use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, NodeId};
use warlock_store::entry::{self, Head};

use super::{Effect, Host};
use crate::api::worker::{Bulletin, Chunk, Maintenance};
use crate::util::address::split_address;

/// What clients were told of the master.
#[derive(Debug, Default)]
pub(super) struct Succession {
    /// The last one, with its address for clients.
    master: Option<(NodeId, String)>,
    /// How often there was none.
    vacancies: u64,
    is_vacant: bool,
}

impl Host {
    /// Asks clients to go to another node, if they have said that they would.
    pub fn drain(&self, out: &mut Vec<Effect>) {
        self.notify(Maintenance::Moving, out);
    }

    /// The master is another one than a moment ago, or nobody.
    pub(super) fn tell_succession(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let (master, told) = (self.options.overview.master(), &mut self.succession);
        if std::mem::replace(&mut told.is_vacant, master.is_none()) != master.is_none() {
            told.vacancies += u64::from(master.is_none());
            let notice =
                if master.is_none() { Maintenance::FailingOver } else { Maintenance::FailedOver };
            self.notify(notice(self.succession.vacancies), out);
        }
        let Some(node) = master.map(|ballot| ballot.node) else { return };
        let status = self.shared.status.lock().clone();
        let address =
            status.nodes.iter().find(|it| it.id == node.number()).map(|it| it.addr.clone());
        let address = address.unwrap_or_default();
        let Some((last, old)) = self.succession.master.replace((node, address.clone())) else {
            return;
        };
        let has_subscribers = self.shared.store.client_counts().topics != [0; 3];
        if node != self.options.node || last == node || !has_subscribers {
            return;
        }
        let ((old_host, old_port), (host, port)) = (split_address(&old), split_address(&address));
        let mut entries = Vec::new();
        for name in status.master_names() {
            let switch = format!("{name} {old_host} {old_port} {host} {port}");
            // Sentinel says both, and node-redis listens only for the second.
            let demotion = format!("slave {old} {old_host} {old_port} @ {name} {host} {port}");
            for (channel, message) in [("+switch-master", switch), ("+slave", demotion)] {
                let words = ["PUBLISH", channel, &message].map(str::as_bytes);
                entry::encode(Head::command(0), words.into_iter(), &mut entries);
            }
        }
        self.enqueue(now, Chunk::unanswered(entries), out);
    }

    fn notify(&self, notice: Maintenance, out: &mut Vec<Effect>) {
        if self.shared.notified.load(Ordering::Relaxed) > 0 {
            self.tell_workers(vec![Bulletin::Maintenance(notice)], out);
        }
    }
}
