//! A port that has only a few pages, such as health checks. It shares the handling of connections
//! with the gateway, and nothing else.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::IntoResponse as _;
use hyper::body::Incoming;
use hyper::{Request, Response};
use tokio::net::TcpListener;
use tower::Service as _;
use warlock_bridge::budget::Budget;
use warlock_bridge::link::Peer;

use super::body::Outgoing;
use super::connection::Responder;
use super::limits::BUFFER_LENGTH;
use super::table::{ConnectionTable, Seat};
use super::{Encryption, Limits, Statistics, accept};

/// Serves `router` for ever, with at most `sockets` connections. A request has its [`Peer`] among
/// its extensions, and no body. It needs a runtime with a single thread.
pub async fn serve_pages(
    listener: TcpListener,
    encryption: Arc<dyn Encryption>,
    router: Router,
    sockets: usize,
) {
    let refusals = sockets / 16;
    let limits = Limits {
        connections: sockets - refusals,
        refusals,
        download_stall_time: Duration::ZERO,
        ..Limits::DEFAULT
    };
    // Clients that read no response give way once they hold a quarter of the connections.
    let statistics = Statistics::new(Budget::new(sockets / 4 * BUFFER_LENGTH));
    let table = ConnectionTable::new(limits, Arc::new(statistics));
    accept(listener, None, &table, &Arc::new(router), &encryption).await;
}

impl Responder for Router {
    async fn answer(
        &self,
        request: Request<Incoming>,
        peer: Peer,
        seat: Arc<Seat>,
    ) -> Response<Outgoing> {
        let mut request = request.map(|_| Body::empty());
        request.extensions_mut().insert(peer);
        let Ok(response) = match seat.refusal() {
            None => self.clone().call(request).await,
            Some(refusal) => Ok(([("connection", "close")], refusal).into_response()),
        };
        response.map(|body| Outgoing::new(body, seat, false))
    }
}
