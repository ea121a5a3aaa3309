//! Clients that are blocked until a lock is granted.
//!
//! Their order is that of their claims. A claim that is admitted everywhere *calls* its client, and
//! is granted behind the step, unless nobody knows whether the client is still there.

use warlock_resp::{ReplyWriter, mutant};

use super::{Client, Wait, Wanted};
use crate::apply::applier::Applier;
use crate::base::limits::LOCKS;
use crate::commands::CommandError;
use crate::features::locks::{EXPIRED, Locks, NO_SESSION, WHOLE};
use crate::keyspace::scope::Scope;
use crate::log::entry::Caller;

impl Wait {
    /// For the claim with this number, of this session.
    pub(crate) fn for_grant(number: u64, session: Option<u64>, timeout_ms: u64) -> Self {
        Self {
            wanted: Wanted::Grant { number, session },
            keys: Vec::new(),
            timeout_ms,
            group: Vec::new(),
            seen: Vec::new(),
            // It is never executed again.
            words: Some(vec![Vec::new()]),
        }
    }
}

impl Applier {
    /// Answers a client that was called, if its wait is over.
    pub(super) fn serve_called(&mut self, client: Client) {
        let wanted = self.state.clients.blocked.wanted(client);
        let Some(Wanted::Grant { number, session }) = wanted else { return };
        let mut scope = self.scope(LOCKS);
        let outcome = scope.locks(|locks| outcome(locks, client, number, session)).expect(WHOLE);
        if let Some(outcome) = outcome {
            scope.wake(client, |reply: &mut ReplyWriter<'_>, _| match outcome {
                Ok(token) => reply.integer(token.cast_signed()),
                Err(text) => reply.error(text),
            });
        }
    }
}

/// The token for a client, or why it gets none; nothing if it has to wait.
fn outcome(
    locks: &mut Locks<'_, '_>,
    client: Client,
    number: u64,
    session: Option<u64>,
) -> Result<Option<Result<u64, &'static str>>, CommandError> {
    if let Some(id) = session
        && locks.session(id)?.is_none()
        && !mutant!(DeadWaiterGranted)
    {
        return Ok(Some(Err(NO_SESSION)));
    }
    let Some(claim) = locks.claim(number)?.filter(|claim| claim.client == Some(client)) else {
        return Ok(Some(Err("UNBLOCKED the owner has cancelled this request, or made it again")));
    };
    if claim.missing != Some(0) || locks.scope.state().clients.is_in_doubt(client.node) {
        return Ok(None);
    }
    Ok(Some(Ok(locks.grant(Some(number), claim)?)))
}

impl Scope<'_> {
    /// The client that is about to be blocked. What it has waited for before, if its node has given
    /// that up, ends now; and so does all that an earlier start of its node has.
    pub(crate) fn make_ready(&mut self, caller: Caller) -> Client {
        let client = self.enter(caller);
        self.leave_queues(client);
        client
    }

    /// Ends the claim with this number if it is still that of a client that waits no more.
    pub(super) fn withdraw(&mut self, client: Client, number: u64) {
        let withdrawn = self.locks(|locks| match locks.claim(number)? {
            Some(claim) if claim.client == Some(client) => locks.end(number, &claim, EXPIRED),
            Some(_) | None => Ok(()),
        });
        withdrawn.expect(WHOLE);
    }
}
