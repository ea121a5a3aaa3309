//! `WARLOCK RESET`: a node discards its state and gets it again from its peers.
//!
//! The node first asks the log for permission. Several nodes that reset at the same time would each
//! rely on the copies of the others.

use warlock_errors::ErrorCode;
use warlock_paxos::{Instant, Slot, Span, mutant};
use warlock_store::limits::RESETS_APART_MS;

use crate::api::operations::{Client, OperatorError};

/// How long a permission is valid after the request: less than the log waits before it grants the
/// next one.
const PERMISSION_MAX: Span = Span::from_millis(RESETS_APART_MS / 2);

/// The progress of a reset of this node.
#[derive(Debug, Default)]
pub(crate) struct Reset {
    /// When the log was asked, and the client that waits. A diverged node resets without a client.
    asked: Option<(Instant, Option<Client>)>,
    has_begun: bool,
}

impl Reset {
    /// Records a request, and returns the deadline with which it goes to the log.
    pub(crate) fn ask(
        &mut self,
        now: Instant,
        client: Option<Client>,
    ) -> Result<Instant, OperatorError> {
        if self.asked.is_some() {
            return Err(not_granted("a reset of this node is already pending"));
        }
        self.asked = Some((now, client));
        Ok(now.after(PERMISSION_MAX))
    }

    /// Takes the answer of the log. Returns the waiting client and whether the reset is permitted,
    /// or `None` if no request is pending.
    pub(crate) fn answered(
        &mut self,
        now: Instant,
        is_granted: bool,
    ) -> Option<(Option<Client>, Result<(), OperatorError>)> {
        let (asked, client) = self.asked.take()?;
        let is_valid = is_granted && now.since(asked) < PERMISSION_MAX;
        Some((client, is_valid.then_some(()).ok_or(not_granted("another node was just reset"))))
    }

    /// Drops a request that the log has not answered in time, and returns the reply to its client.
    pub(crate) fn expire(&mut self, now: Instant) -> Option<(Client, OperatorError)> {
        let (_, client) = self.asked.take_if(|(asked, _)| now.since(*asked) >= PERMISSION_MAX)?;
        Some((client?, not_granted("the cluster did not grant the reset in time")))
    }

    /// Begins a permitted reset, and returns the slot below which to discard the state: `safe` at
    /// most. Snapshots and the engine cover the slots below `covered`, which is `None` while a
    /// snapshot is being written.
    pub(crate) fn begin(
        &mut self,
        safe: Slot,
        applied: Slot,
        covered: Option<Slot>,
    ) -> Result<Slot, OperatorError> {
        let below = if mutant!(ResetForgetsAll) { applied } else { safe.min(applied) };
        // The next boot would keep a snapshot or an engine that covers more, and discard nothing.
        if covered.is_none_or(|covered| below < covered) {
            let message = "this node or the other voters have not caught up";
            return Err(OperatorError::try_again(ErrorCode::NodeLagging, message));
        }
        self.has_begun = true;
        Ok(below)
    }

    /// Whether the node is stopping to discard its state, which a newer snapshot would prevent.
    pub(crate) const fn has_begun(&self) -> bool {
        self.has_begun
    }
}

fn not_granted(message: &str) -> OperatorError {
    OperatorError::try_again(ErrorCode::ResetNotGranted, message)
}
