//! A listener that speaks TLS to the clients whose first byte asks for it (A10).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::limited::{LimitedListener, LimitedStream};
use crate::tls::limits::HANDSHAKE_MAX;
use crate::tls::{self, Certificates};

/// Each connection is greeted by a task, so a slow one delays no other. It counts against the
/// limits of [`LimitedListener`] from its first moment.
pub(super) struct GreetingListener {
    inner: LimitedListener,
    certificates: Arc<Certificates>,
    greetings: JoinSet<Option<(Box<dyn Stream>, Visitor)>>,
}

/// A plain or encrypted connection.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// How a client has connected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visitor {
    pub(super) address: SocketAddr,
    pub(super) is_tls: bool,
}

impl GreetingListener {
    pub(super) fn new(inner: LimitedListener, certificates: Arc<Certificates>) -> Self {
        Self { inner, certificates, greetings: JoinSet::new() }
    }
}

impl Listener for GreetingListener {
    type Io = Box<dyn Stream>;
    type Addr = Visitor;

    async fn accept(&mut self) -> (Self::Io, Visitor) {
        loop {
            tokio::select! {
                (stream, address) = self.inner.accept() => {
                    self.greetings.spawn(greet(stream, address, Arc::clone(&self.certificates)));
                }
                Some(ended) = self.greetings.join_next() => {
                    if let Ok(Some(greeted)) = ended {
                        return greeted;
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<Visitor> {
        Ok(Visitor { address: self.inner.local_addr()?, is_tls: false })
    }
}

impl Connected<IncomingStream<'_, GreetingListener>> for Visitor {
    fn connect_info(stream: IncomingStream<'_, GreetingListener>) -> Self {
        *stream.remote_addr()
    }
}

async fn greet(
    stream: LimitedStream,
    address: SocketAddr,
    certificates: Arc<Certificates>,
) -> Option<(Box<dyn Stream>, Visitor)> {
    let mut stream = BufReader::new(stream);
    let is_tls = *stream.fill_buf().await.ok()?.first()? == tls::FIRST_BYTE;
    let visitor = Visitor { address, is_tls };
    if !is_tls {
        return Some((Box::new(stream), visitor));
    }
    let acceptor = TlsAcceptor::from(Arc::clone(&certificates.current().for_http));
    let handshake = timeout(HANDSHAKE_MAX, acceptor.accept(stream)).await;
    let handshake = handshake.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let stream = handshake.inspect_err(|error| certificates.note_failure(address, error)).ok()?;
    Some((Box::new(stream), visitor))
}
