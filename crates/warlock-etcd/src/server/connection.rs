//! One connection of a client: its TLS, and its version of HTTP.

use std::convert::Infallible;
use std::net::{self, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::Peer;
use warlock_bridge::listener::{Encryption, open};

use super::authority::AnyAuthority;
use super::condition::Conditions;
use super::routes;
use crate::limits::{
    HANDSHAKE_TIME_MAX, HEAD_BYTES_MAX, IDLE_TIME_MAX, PROBE_INTERVAL, STREAMS_MAX,
};
use crate::seats::Seat;
use crate::services::{Api, Client};

/// Bytes of requests that a stream and a connection may send ahead. A request takes one round trip
/// for each window of its stream: four at etcd's default limit of 1.5 MiB.
///
/// A stream that is not read must leave room for the others. h2 also counts 256 bytes for each
/// unread small message, and ends the connection at half of its window. A stream that is full of
/// the smallest ones stays below that.
const STREAM_WINDOW: u32 = 384 * 1024;
const CONNECTION_WINDOW: u32 = 128 * STREAM_WINDOW;

/// Streams that h2 may reset in the life of a connection, as for data that follows a response.
const RESETS_MAX: usize = 64 * 1024;

/// Unsent bytes beyond which a stream is not asked for its next response.
const UNSENT_BYTES: usize = 32 * 1024;

pub(super) async fn run(
    (socket, address): (net::TcpStream, SocketAddr),
    api: Arc<Api>,
    tls: Arc<dyn Encryption>,
    seat: Seat,
    conditions: Conditions,
) {
    let Ok(socket) = TcpStream::from_std(socket) else { return };
    let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL / 6);
    let Ok(()) = SockRef::from(&socket).set_tcp_keepalive(&probes) else { return };
    let Ok(Some((socket, peer))) = timeout(HANDSHAKE_TIME_MAX, open(socket, address, &*tls)).await
    else {
        return;
    };
    let client_of = move |peer: Peer| {
        let (caller, confirmation) = (Caller::of_peer(&api.gateway, &peer), OnceCell::new());
        Arc::new(Client { api: Arc::clone(&api), peer, seat: seat.clone(), caller, confirmation })
    };
    let (client, forwarded) = (client_of(peer), OnceLock::new());
    let stop = conditions.interruption(false);
    let service = service_fn(move |request: Request<Incoming>| {
        let remote = || client_of(Peer { is_local: false, ..client.peer.clone() });
        let is_forwarded = client.peer.is_local && Peer::is_forwarded(request.headers());
        let client = if is_forwarded { forwarded.get_or_init(remote) } else { &client };
        routes::answer(request, Arc::clone(client), conditions.clone())
            .map(Ok::<_, Infallible>)
            .boxed()
    });
    let builder = builder();
    let mut connection =
        pin!(builder.serve_connection(TokioIo::new(AnyAuthority::new(socket)), service));
    let result = tokio::select! {
        biased;
        result = &mut connection => result,
        _ = stop => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    let Err(error) = result else { return };
    // Only its text shows that h2 has ended the connection for one of its limits.
    match error.source().map(ToString::to_string).filter(|it| it.contains("excessive load")) {
        Some(reason) => tracing::warn!(%address, reason, "closed the connection of an etcd client"),
        None => tracing::debug!(%address, %error, "the connection of an etcd client has failed"),
    }
}

fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIME_MAX)
        .max_buf_size(UNSENT_BYTES);
    builder
        .http2()
        .auto_date_header(false)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(STREAMS_MAX as usize)
        .max_local_error_reset_streams(RESETS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX.into())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(UNSENT_BYTES);
    builder
}

#[cfg(test)]
mod tests;
