//! The one command of a connection that may wait for a long time.

use std::sync::atomic::Ordering;

use warlock_paxos::NodeId;
use warlock_store::CommandSpec;
use warlock_store::access::Act;
use warlock_store::entry::User;

use crate::api::operations::Operation;
use crate::client::commands::{OperationReply, ReplicasReply};
use crate::client::connection::recording::record;
use crate::client::front::Front;
use crate::client::worker::Turn;
use crate::statistics::users::Counted;

/// What a command waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Awaiting {
    /// Followers that hold the writes (`WAIT`). The command stays first among the deferred.
    Replicas { has_deadline: bool, reply: ReplicasReply },
    /// An operation of the host. The command stays first among the deferred.
    Operation(OperationReply),
    /// The steps of `SYNC` or `MIGRATE`. The command stays first among the deferred.
    BackgroundJob,
    /// Data: the command is blocked in the state machine, like `BLPOP`.
    Data(&'static CommandSpec),
}

/// The wait of a connection, if it has one. It keeps the node's count of blocked clients.
#[derive(Debug, Default)]
pub(super) struct Wait {
    awaiting: Option<Awaiting>,
    /// Counts a blocked command for its user.
    counted: Option<Counted>,
    /// The connection closes after the awaited reply.
    pub(super) closes: bool,
    /// What the audit trail gets if the awaited operation succeeds.
    pub(super) record: Option<Box<Act>>,
    /// The last operation that was recorded before its outcome.
    requested: Option<Box<Act>>,
}

impl Wait {
    pub(super) fn begin(&mut self, awaiting: Awaiting, front: &Front) {
        if self.awaiting.replace(awaiting).is_none() {
            front.blocked.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn block(&mut self, spec: &'static CommandSpec, user: User, turn: &Turn) {
        self.begin(Awaiting::Data(spec), &turn.front);
        // The state counts those that wait for a lock.
        let waits = &turn.shared.counters.activity.users.waits;
        self.counted = (spec.name != "lock.acquire").then(|| waits.enter(user));
    }

    pub(super) fn end(&mut self, front: &Front) {
        self.counted = None;
        if self.awaiting.take().is_some() {
            front.blocked.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Keeps the entry of the audit trail until the operation succeeds. A node that removes
    /// itself cannot propose anything then, so it records the request, once for all retries.
    pub(super) fn prepare_record(
        &mut self,
        act: Option<Box<Act>>,
        operation: &Operation,
        turn: &mut Turn,
    ) {
        let local = NodeId::new(turn.front.identity.node);
        let is_master = turn.shared.lease.held(|| turn.now).is_some();
        let may_succeed = is_master || matches!(operation, Operation::Relayed(_));
        match act {
            Some(act) if may_succeed && operation.removes(local) => {
                if self.requested.as_ref() != Some(&act) {
                    record(
                        &Act { text: format!("{} (requested)", act.text), ..*act.clone() },
                        turn,
                    );
                    self.requested = Some(act);
                }
            }
            act => self.record = act,
        }
    }

    pub(super) const fn awaiting(&self) -> Option<Awaiting> {
        self.awaiting
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.awaiting.is_some()
    }

    pub(super) const fn is_blocked(&self) -> bool {
        matches!(self.awaiting, Some(Awaiting::Data(_)))
    }

    pub(super) const fn is_for_host(&self) -> bool {
        self.is_waiting() && !self.is_blocked()
    }

    /// Whether the wait may never end, so that a client that hangs up must not be kept.
    pub(super) const fn is_unbounded(&self) -> bool {
        self.is_blocked()
            || matches!(self.awaiting, Some(Awaiting::Replicas { has_deadline: false, .. }))
    }
}
