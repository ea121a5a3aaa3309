//! The Lease service.

use futures_util::{StreamExt, TryStreamExt};
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Command, Reply};
use warlock_etcd_messages::{
    Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};

use super::{Call, Messages};
use crate::commands::{Words, list, numbers};
use crate::limits::RENEWALS_MAX;
use crate::status::Result;

pub(crate) async fn grant(call: &Call, request: LeaseGrantRequest) -> Result<LeaseResponse> {
    change(call, &*call.caller().await?, command("GRANT", request.id).integer(request.ttl)).await
}

pub(crate) async fn revoke(call: &Call, request: LeaseId) -> Result<HeaderResponse> {
    let response = change(call, &*call.caller().await?, command("REVOKE", request.id)).await?;
    Ok(HeaderResponse { header: response.header })
}

/// A client renews all its leases on one stream, so the renewals must not wait for each other.
pub(crate) async fn keep_alive(
    call: &Call,
    requests: Messages<LeaseId>,
) -> Result<Messages<LeaseResponse>> {
    let (caller, call) = (call.caller().await?.beyond_token(), call.clone());
    let renewals = requests.map_ok(move |LeaseId { id }| {
        let (call, caller) = (call.clone(), caller.clone());
        async move { change(&call, &caller, command("RENEW", id)).await }
    });
    Ok(renewals.try_buffered(RENEWALS_MAX).boxed())
}

pub(crate) async fn time_to_live(
    call: &Call,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    let command = describe(request.id).flag("KEYS", request.keys);
    let (keys, [ttl, granted_ttl, revision]) = list(call.caller().await?.read(command).await?)?;
    let keys = keys.into_iter().filter_map(Reply::into_bytes).collect();
    Ok(LeaseTimeToLiveResponse {
        header: call.header(revision),
        id: request.id,
        ttl,
        granted_ttl,
        keys,
    })
}

pub(crate) async fn leases(call: &Call, _: Empty) -> Result<LeaseLeasesResponse> {
    let command = Command::new("ETCD.LEASE_RO").arg("LIST");
    let (ids, [revision]) = list(call.caller().await?.read(command).await?)?;
    let leases = ids.iter().filter_map(Reply::as_integer).map(|id| LeaseId { id }).collect();
    Ok(LeaseLeasesResponse { header: call.header(revision), leases })
}

/// Whether a lease has not ended. Its keys may outlast it for a moment.
pub(super) async fn lasts(caller: &Caller, id: i64) -> Result<bool> {
    let (_, [ttl, _, _]) = list(caller.read(describe(id)).await?)?;
    Ok(ttl >= 0)
}

async fn change(call: &Call, caller: &Caller, command: Command) -> Result<LeaseResponse> {
    let (_, [id, ttl, revision]) = numbers(caller.write(command).await?)?;
    Ok(LeaseResponse { header: call.header(revision), id, ttl })
}

fn command(verb: &str, id: i64) -> Command {
    Command::new("ETCD.LEASE").arg(verb).integer(id)
}

fn describe(id: i64) -> Command {
    Command::new("ETCD.LEASE_RO").arg("TTL").integer(id)
}
