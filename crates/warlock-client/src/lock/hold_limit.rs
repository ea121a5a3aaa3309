//! The longest hold of a grant.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::Request;
use crate::claims::Token;
use crate::clock;
use crate::error::Loss;

/// A holder has one part in this many of the TTL to stop, before its lock is released.
const GRACE_PARTS: u32 = 10;

/// Ends a grant, unless it is dropped before.
pub(super) struct HoldLimit {
    /// By `clock::now`.
    pub(super) end: Duration,
    _task: JoinSet<()>,
}

impl HoldLimit {
    pub(super) fn start(request: &Request, token: Token, limit: Duration) -> Self {
        let (core, fate) = (Arc::clone(&request.session.core), request.fate.clone());
        let (name, owner) = (request.name.clone(), request.owner.clone());
        let end = clock::now().saturating_add(limit);
        let task = request.session.core.keeper.start_task(async move {
            clock::reach(end).await;
            fate.send_modify(|fate| fate.end(token, Loss::HeldTooLong));
            tokio::time::sleep(core.ttl / GRACE_PARTS).await;
            core.ledger.retire(&owner);
            if core.give_up(&name, &owner, Some(token)).await.is_err() {
                core.ledger.doubt.notify_one();
            }
        });
        Self { end, _task: task }
    }
}
