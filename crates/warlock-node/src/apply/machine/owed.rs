//! The replies that this node owes for postponed entries.

use std::collections::BTreeMap;

use warlock_store::entry::EntryId;

use super::outboxes::Recipient;
use crate::api::worker::ConnectionId;
use crate::statistics::Remarks;

/// Who waits for each postponed entry. Nobody waits for one whose proposal had timed out.
#[derive(Debug, Default)]
pub(super) struct OwedReplies(BTreeMap<(ConnectionId, EntryId), (Recipient, Remarks)>);

impl OwedReplies {
    /// Records an entry of a chunk with these remarks.
    pub(super) fn insert(&mut self, id: EntryId, recipient: Recipient, remarks: &Remarks) {
        let connection = recipient.caller.connection;
        let peer = remarks.peers.get(&connection).map(|peer| (connection, peer.clone()));
        let remarks = Remarks { slow_from: remarks.slow_from, peers: peer.into_iter().collect() };
        self.0
            .insert((connection, id), (Recipient { postponed_as: Some(id), ..recipient }, remarks));
    }

    pub(super) fn take(
        &mut self,
        connection: ConnectionId,
        id: EntryId,
    ) -> Option<(Recipient, Remarks)> {
        self.0.remove(&(connection, id))
    }

    pub(super) fn into_recipients(self) -> impl Iterator<Item = Recipient> {
        self.0.into_values().map(|(recipient, _)| recipient)
    }

    /// The worker of a connection that waits for a postponed entry.
    pub(super) fn worker(&self, connection: ConnectionId) -> Option<usize> {
        let ((first, _), (recipient, _)) =
            self.0.range((connection, EntryId::default())..).next()?;
        (*first == connection).then_some(recipient.worker)
    }
}
