//! One connection of a client: its TLS, and its version of HTTP.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{CertificateNames, Peer};
use warlock_bridge::listener::Encryption;

use super::condition::Conditions;
use super::routes;
use crate::limits::{
    HANDSHAKE_TIME_MAX, HEAD_BYTES_MAX, IDLE_TIME_MAX, PROBE_INTERVAL, STREAMS_MAX,
};
use crate::seats::Seat;
use crate::services::{Api, Client};

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// Bytes of requests that a stream and a connection may send ahead. A stream that is not read must
/// leave room for the others.
const STREAM_WINDOW: u32 = 256 * 1024;
const CONNECTION_WINDOW: u32 = 16 * STREAM_WINDOW;

/// Unsent bytes beyond which a stream is not asked for its next response.
const UNSENT_BYTES: usize = 32 * 1024;

/// A socket, plain or encrypted. One type for both halves the code that is compiled for HTTP.
pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

type Opened = (Box<dyn Socket>, Option<CertificateNames>);

/// [`Encryption`] as an object.
pub(super) trait Handshake: Send + Sync {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> BoxFuture<'_, Option<Opened>>;
}

impl<E: Encryption> Handshake for E {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> BoxFuture<'_, Option<Opened>> {
        let boxed = |(socket, names)| -> Opened { (Box::<E::Encrypted>::new(socket), names) };
        self.shake_hands(socket, address).map(move |done| done.map(boxed)).boxed()
    }
}

pub(super) async fn run(
    (socket, address): (TcpStream, SocketAddr),
    api: Arc<Api>,
    tls: Arc<dyn Handshake>,
    seat: Seat,
    conditions: Conditions,
) {
    let Ok(Some((socket, peer))) = timeout(HANDSHAKE_TIME_MAX, open(socket, address, &*tls)).await
    else {
        return;
    };
    let caller = Caller::of_peer(&api.gateway, &peer);
    let (client, stop) =
        (Arc::new(Client { api, peer, seat, caller }), conditions.interruption(false));
    let service = service_fn(move |request| {
        routes::answer(request, Arc::clone(&client), conditions.clone())
            .map(Ok::<_, Infallible>)
            .boxed()
    });
    let builder = builder();
    let mut connection = pin!(builder.serve_connection(TokioIo::new(socket), service));
    let result = tokio::select! {
        biased;
        result = &mut connection => result,
        _ = stop => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%address, %error, "the connection of an etcd client has failed");
    }
}

async fn open(
    socket: TcpStream,
    address: SocketAddr,
    tls: &dyn Handshake,
) -> Option<(Box<dyn Socket>, Peer)> {
    socket.set_nodelay(true).ok()?;
    let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL / 6);
    SockRef::from(&socket).set_tcp_keepalive(&probes).ok()?;
    let mut first = [0];
    socket.peek(&mut first).await.ok()?;
    let is_tls = first == [TLS_HANDSHAKE];
    let (socket, certificate): Opened = match is_tls {
        true => tls.accept(socket, address).await?,
        false => (Box::new(socket), None),
    };
    Some((socket, Peer { address, is_tls, certificate, app: None }))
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
        .max_header_list_size(HEAD_BYTES_MAX.into())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(UNSENT_BYTES);
    builder
}
