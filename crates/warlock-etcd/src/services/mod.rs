//! The methods of the API. They know neither gRPC nor JSON.

pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod election;
pub(crate) mod health;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod maintenance;
mod queue;
pub(crate) mod ranges;
pub(crate) mod renewal;
pub(crate) mod watch;

use std::borrow::Cow;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use hyper::header::HeaderValue;
use tokio::sync::OnceCell;
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::link::Peer;
use warlock_etcd_messages::{HeaderResponse, ResponseHeader};

use crate::host::Cluster;
use crate::seats::Seat;
use crate::status::Result;
use crate::watches::{Reader, Watcher};

/// The requests or the responses of a stream. An error is the last one that counts.
pub(crate) type Messages<M> = BoxStream<'static, Result<M>>;

/// What all connections share.
pub(crate) struct Api {
    pub(crate) gateway: Gateway,
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) reader: Arc<Reader>,
}

/// What all calls of one connection share.
pub(crate) struct Client {
    pub(crate) api: Arc<Api>,
    pub(crate) peer: Peer,
    pub(crate) seat: Seat,
    /// Who it is without a token: the user of its certificate, or nobody.
    pub(crate) caller: Caller,
    /// Set once the node has judged its certificate by current users (A2).
    pub(crate) confirmation: OnceCell<()>,
}

/// One request or stream.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) client: Arc<Client>,
    pub(crate) token: Option<HeaderValue>,
}

impl Call {
    async fn caller(&self) -> Result<Cow<'_, Caller>> {
        let caller = self.identify().await?;
        self.client.seat.claim(caller.pool().user_name()).map(|()| caller)
    }

    async fn identify(&self) -> Result<Cow<'_, Caller>> {
        let Client { api, peer, caller, confirmation, .. } = &*self.client;
        let Some(token) = self.token.as_ref().map(HeaderValue::as_bytes) else {
            if peer.certificate.is_some() && !confirmation.initialized() {
                // The request itself gets any refusal.
                Box::pin(confirmation.get_or_init(async || _ = caller.confirm().await)).await;
            }
            return Ok(Cow::Borrowed(caller));
        };
        let token = token.strip_prefix(b"Bearer ").unwrap_or(token);
        let caller = Box::pin(Caller::of_token(&api.gateway, peer, token)).await?;
        caller.keep_token_alive(peer);
        Ok(Cow::Owned(caller))
    }

    async fn watcher(&self, caller: &Caller) -> Result<Watcher> {
        Watcher::new(&self.client.api.reader, caller, &self.client.seat).await
    }

    fn cluster(&self) -> &dyn Cluster {
        &*self.client.api.cluster
    }

    #[expect(clippy::unnecessary_wraps, reason = "it is the field of a response")]
    fn header(&self, revision: i64) -> Option<ResponseHeader> {
        Some(self.cluster().header(revision))
    }

    fn done(&self, revision: i64) -> HeaderResponse {
        HeaderResponse { header: self.header(revision) }
    }
}
