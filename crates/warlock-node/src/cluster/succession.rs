//! Announces a change of master to clients, in the forms that they know from Redis.

use std::sync::Arc;

use warlock_paxos::NodeId;
use warlock_store::entry::{self, Head};

use crate::api::shared::Shared;
use crate::api::worker::{Chunk, Maintenance};
use crate::util::address::split_address;

/// Remembers what clients were last told about the master.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    /// The last master, with its client address.
    master: Option<(NodeId, String)>,
    /// How often the cluster has been without a master.
    failovers: u64,
    is_vacant: bool,
}

impl Succession {
    /// The maintenance notice to send if a failover has begun or ended.
    pub(crate) fn notice(&mut self, is_vacant: bool) -> Option<Maintenance> {
        (std::mem::replace(&mut self.is_vacant, is_vacant) != is_vacant).then(|| {
            self.failovers += u64::from(is_vacant);
            let notice = if is_vacant { Maintenance::FailingOver } else { Maintenance::FailedOver };
            notice(self.failovers)
        })
    }

    /// Records the `master`. If that is this node and it has just succeeded another, returns the
    /// commands that publish Sentinel's messages.
    pub(crate) fn announcement(
        &mut self,
        master: NodeId,
        local: NodeId,
        shared: &Shared,
    ) -> Option<Chunk> {
        let status = Arc::clone(&shared.status.lock());
        let entry = status.nodes.iter().find(|it| it.id == master.number());
        let address = entry.map_or("", |it| &it.addr);
        let (last, old) = self.master.replace((master, address.to_owned()))?;
        let has_subscribers = shared.store.statistics().clients.topics != [0; 3];
        if master != local || last == master || !has_subscribers {
            return None;
        }
        let ((old_host, old_port), (host, port)) = (split_address(&old), split_address(address));
        let mut entries = Vec::new();
        for name in status.master_names() {
            let switch = format!("{name} {old_host} {old_port} {host} {port}");
            // Sentinel publishes both, and node-redis listens only for the second.
            let demotion = format!("slave {old} {old_host} {old_port} @ {name} {host} {port}");
            for (channel, message) in [("+switch-master", switch), ("+slave", demotion)] {
                let arguments = ["PUBLISH", channel, &message].map(str::as_bytes);
                entry::encode(Head::command(0), arguments.into_iter(), &mut entries);
            }
        }
        Some(Chunk { entries, ..Chunk::default() })
    }
}
