//! `LeaseKeepAlive`, and in whose name it renews.
//!
//! etcd asks for no login here, and `etcd grpc-proxy` shows none. Without a valid token, a client
//! may therefore renew the leases of users who have logged in at its address (A6).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{StreamExt, TryStreamExt};
use warlock_bridge::auth::Caller;
use warlock_etcd_messages::{LeaseId, LeaseResponse};

use super::{Call, Client, Messages, lease};
use crate::limits::RENEWALS_MAX;
use crate::status::{Code, INVALID_TOKEN, Result, Status, WRONG_PASSWORD};

/// What the renewals of one stream share.
struct Renewer {
    call: Call,
    /// There is none if the token had ended when the stream began.
    caller: Option<Caller>,
    /// The login was refused, so the address is tried first. Each refusal would go into `ACL LOG`.
    is_refused: AtomicBool,
}

/// A client renews all its leases on one stream, so the renewals must not wait for each other.
pub(crate) async fn keep_alive(
    call: &Call,
    requests: Messages<LeaseId>,
) -> Result<Messages<LeaseResponse>> {
    let caller = match call.caller().await {
        Err(status) if status == INVALID_TOKEN => None,
        caller => Some(caller?.beyond_token().renewing()),
    };
    let renewer = Arc::new(Renewer { call: call.clone(), caller, is_refused: false.into() });
    let renewals = requests.map_ok(move |LeaseId { id }| Arc::clone(&renewer).renew(id));
    Ok(renewals.try_buffered(RENEWALS_MAX).boxed())
}

impl Renewer {
    async fn renew(self: Arc<Self>, id: i64) -> Result<LeaseResponse> {
        if self.is_refused.load(Ordering::Relaxed)
            && let Some(response) = Box::pin(self.by_address(id)).await?
        {
            return Ok(response);
        }
        match self.by_login(id).await {
            Err(status) if self.lacks_token(&status) => {
                self.is_refused.store(true, Ordering::Relaxed);
                Box::pin(self.by_address(id)).await?.ok_or(status)
            }
            result => result,
        }
    }

    async fn by_login(&self, id: i64) -> Result<LeaseResponse> {
        lease::renew(&self.call, self.caller.as_ref().ok_or(INVALID_TOKEN)?, id).await
    }

    /// Returns nothing if the address has no right to the lease.
    async fn by_address(&self, id: i64) -> Result<Option<LeaseResponse>> {
        let Client { api, peer, .. } = &*self.call.client;
        let result = match Caller::of_lease(&api.gateway, peer, id).await {
            Ok(Some(owner)) => lease::renew(&self.call, &owner, id).await,
            Ok(None) => Ok(LeaseResponse { header: self.call.header(0), id, ttl: 0 }),
            Err(problem) => Err(problem.into()),
        };
        match result {
            Err(status) if status == WRONG_PASSWORD => Ok(None),
            result => result.map(Some),
        }
    }

    /// Whether a refusal is that of a client without a valid token.
    fn lacks_token(&self, status: &Status) -> bool {
        let is_refusal = status.is_about_user() || status.code == Code::PermissionDenied;
        *status == INVALID_TOKEN || (self.call.token.is_none() && is_refusal)
    }
}
