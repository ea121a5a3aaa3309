//! Clients that are blocked until a lock is granted, or until a sweep of locks has ended.
//!
//! They are served in the order of their claims. A claim that is admitted at all its names *calls*
//! its client, and is granted after the step, or once its node has answered the
//! [offer](super::offers).

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_resp::{ReplyWriter, mutant};

use super::blocked::{Wait, wake};
use super::offers::{Living, may_grant};
use crate::features::locks::{Locks, NO_SESSION, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::clients::Client;
use crate::keyspace::clients::blocked::Wanted;
use crate::keyspace::scope::Scope;

impl Wait {
    /// For the claim with this number, of this session.
    pub fn for_grant(number: u64, session: Option<u64>, timeout_ms: u64) -> Self {
        let wait = Self::new(Wanted::Grant { number, session }, std::iter::empty(), timeout_ms);
        // Its command is never executed again.
        Self { words: Some(vec![Vec::new()]), ..wait }
    }

    /// For the end of the sweep with this number, to get this reply.
    pub fn for_sweep(number: u64, reply: i64) -> Self {
        Self { wanted: Wanted::Sweep { number, reply }, ..Self::for_grant(number, None, 0) }
    }
}

/// Answers a client that was called, if its wait is over.
pub(super) fn serve_called(keyspace: &mut Keyspace, living: Living, client: Client) {
    let wanted = keyspace.state.clients.blocked.waiter(client).map(|waiter| waiter.wanted);
    if let Some(Wanted::Sweep { number, reply: count }) = wanted {
        let mut scope = keyspace.scope(LOCKS);
        if !Locks::with(&mut scope, |locks| locks.sweeps().is_running(number)).expect(WHOLE) {
            wake(&mut scope, client, |reply: &mut ReplyWriter<'_>, _| reply.integer(count));
        }
        return;
    }
    let Some(Wanted::Grant { number, session }) = wanted else { return };
    let mut scope = keyspace.scope(LOCKS);
    let outcome = Locks::with(&mut scope, |locks| outcome(locks, living, client, number, session))
        .expect(WHOLE);
    if let Some(outcome) = outcome {
        wake(&mut scope, client, |reply: &mut ReplyWriter<'_>, _| match outcome {
            Ok(token) => reply.integer(token.cast_signed()),
            Err(text) => reply.error(text),
        });
    }
}

/// The token for a client, or why it gets none; nothing if it has to wait.
fn outcome(
    locks: &mut Locks<'_, '_>,
    living: Living,
    client: Client,
    number: u64,
    session: Option<u64>,
) -> Outcome<Option<Result<u64, &'static str>>> {
    if let Some(id) = session
        && locks.sessions().get(id)?.is_none()
        && !mutant!(DeadWaiterGranted)
    {
        return Ok(Some(Err(NO_SESSION)));
    }
    let Some(mut claim) = locks.claims().get(number)?.filter(|claim| claim.client == Some(client))
    else {
        return Ok(Some(Err("UNBLOCKED the owner has cancelled this request, or made it again")));
    };
    if claim.missing != Some(0) || !may_grant(locks.scope, living, client) {
        return Ok(None);
    }
    Ok(Some(Ok(locks.grants().hand_over(number, &mut claim)?)))
}

/// Notes that the request of a client ends because its time is up, if it waits for a lock. After a
/// wait that ends otherwise, the owner may already have repeated its request elsewhere.
pub(super) fn note_timeout(scope: &mut Scope<'_>, client: Client) {
    let wanted = scope.state().clients.blocked.waiter(client).map(|waiter| waiter.wanted);
    let Some(Wanted::Grant { number, .. }) = wanted else { return };
    Locks::with(scope, |locks| {
        if let Some(claim) = locks.claims().get(number).expect(WHOLE) {
            let now_us = locks.scope.moment.log.log_time_us;
            locks
                .endings()
                .note_at(&claim.names[0], &claim.owner, now_us, Some(client))
                .expect(WHOLE);
        }
    });
}

/// Ends the claim with this number if it is still that of a client that waits no more.
pub(super) fn withdraw(scope: &mut Scope<'_>, client: Client, number: u64) {
    let withdrawn = Locks::with(scope, |locks| match locks.claims().get(number)? {
        Some(claim) if claim.client == Some(client) => locks.grants().abandon(number, claim),
        Some(_) | None => Ok(()),
    });
    withdrawn.expect(WHOLE);
}
