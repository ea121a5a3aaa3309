//! The part of the Auth service that clients need. Users and their rights are Warlock's.

use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Command, Peer, Reply};
use warlock_etcd_messages::{AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, Empty};

use super::{Call, Client};
use crate::status::{Code, Result, Status};

pub(crate) async fn authenticate(
    call: &Call,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse> {
    let (Client { api, peer, .. }, name) = (&*call.client, request.name.as_bytes());
    if !needs_login(&call.client, name).await? {
        return Err(Code::FailedPrecondition.saying("etcdserver: authentication is not enabled"));
    }
    let token = api.gateway.issue_token(peer, name, request.password.as_bytes()).await?;
    Ok(AuthenticateResponse { header: call.header(0), token })
}

pub(crate) async fn status(call: &Call, _: Empty) -> Result<AuthStatusResponse> {
    Ok(AuthStatusResponse {
        header: call.header(0),
        enabled: needs_login(&call.client, b"").await?,
    })
}

/// Whether a stranger is refused, or a user has this name.
async fn needs_login(Client { api, peer, .. }: &Client, name: &[u8]) -> Result<bool> {
    let stranger = Caller::of_peer(&api.gateway, &Peer { certificate: None, ..peer.clone() });
    match stranger.read(Command::new("ETCD.LOGIN").arg(name)).await.map_err(Status::from) {
        Err(status) if status.is_about_user() || status.code == Code::PermissionDenied => Ok(true),
        reply => Ok(reply? != Reply::Integer(0)),
    }
}
