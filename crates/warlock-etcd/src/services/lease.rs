//! The Lease service.

use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Command, Reply};
use warlock_etcd_messages::{
    Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};

use super::Call;
use crate::commands::{Words, list, numbers};
use crate::status::{Code, LEASE_EXISTS, Result};

pub(crate) async fn grant(call: &Call, request: LeaseGrantRequest) -> Result<LeaseResponse> {
    let caller = call.caller().await?;
    loop {
        let id = if request.id == 0 { draw_id()? } else { request.id };
        let address = call.client.peer.address.ip().to_canonical().to_string();
        let command = command("GRANT", id).integer(request.ttl).arg("FROM").arg(address);
        match change(call, &caller, command).await {
            Err(status) if status == LEASE_EXISTS && request.id == 0 => {}
            result => return result,
        }
    }
}

pub(crate) async fn revoke(call: &Call, request: LeaseId) -> Result<HeaderResponse> {
    let response = change(call, &*call.caller().await?, command("REVOKE", request.id)).await?;
    Ok(HeaderResponse { header: response.header })
}

pub(super) async fn renew(call: &Call, caller: &Caller, id: i64) -> Result<LeaseResponse> {
    change(call, caller, command("RENEW", id)).await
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

/// An id that other clients at the same address cannot guess, and that a double holds exactly.
fn draw_id() -> Result<i64> {
    let failure = |error| Code::Unavailable.because(format!("there are no random bytes: {error}"));
    let bits = getrandom::u64().map_err(failure)? >> (u64::BITS - f64::MANTISSA_DIGITS);
    Ok(bits.max(1).cast_signed())
}

fn command(verb: &str, id: i64) -> Command {
    Command::new("ETCD.LEASE").arg(verb).integer(id)
}

fn describe(id: i64) -> Command {
    Command::new("ETCD.LEASE_RO").arg("TTL").integer(id)
}
