//! Where clients connect: the TCP port, and the Unix socket if there is one.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use rustix::net::sockopt;
use warlock_node::client::{Endpoint, UnixSocket};

use super::limits::BACKLOG;
use super::unix::SocketFile;
use super::wire::Wire;

/// Silence of a connection after which the kernel asks whether the client is still there.
const KEEPALIVE: Duration = Duration::from_secs(300);

pub(crate) struct Listeners {
    tcp: TcpListener,
    unix: Option<SocketFile>,
    /// They take turns, so that a crowd at one does not keep clients out of the other.
    is_unix_first: bool,
}

impl Listeners {
    pub(crate) fn new(tcp: std::net::TcpListener, unix: Option<SocketFile>) -> io::Result<Self> {
        tcp.set_nonblocking(true)?;
        // The standard library's queue is short for clients that all reconnect at once.
        rustix::net::listen(&tcp, BACKLOG)?;
        Ok(Self { tcp: TcpListener::from_std(tcp), unix, is_unix_first: false })
    }

    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        if let Some(unix) = &mut self.unix {
            registry.register(&mut unix.listener, token, Interest::READABLE)?;
        }
        registry.register(&mut self.tcp, token, Interest::READABLE)
    }

    /// The next client and its address. `WouldBlock` means that none waits at either listener.
    pub(super) fn accept(&mut self) -> io::Result<(Wire, Endpoint)> {
        self.is_unix_first = !self.is_unix_first;
        match self.accept_from(self.is_unix_first) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.accept_from(!self.is_unix_first)
            }
            accepted => accepted,
        }
    }

    fn accept_from(&self, is_unix: bool) -> io::Result<(Wire, Endpoint)> {
        if is_unix {
            let unix = self.unix.as_ref().ok_or(ErrorKind::WouldBlock)?;
            return Ok((Wire::Unix(unix.listener.accept()?.0), Endpoint::Unix(unix.socket.path)));
        }
        let (stream, peer) = self.tcp.accept()?;
        if let Err(error) = prepare(&stream) {
            tracing::debug!(%error, %peer, "cannot set up a client's socket");
        }
        Ok((Wire::Tcp(stream), peer.into()))
    }

    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    pub(super) fn unix_socket(&self) -> Option<UnixSocket> {
        self.unix.as_ref().map(|it| it.socket)
    }
}

/// Replies leave at once, and a client whose machine died is noticed some day.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE / 3)?;
    sockopt::set_tcp_keepcnt(stream, 3)?;
    Ok(())
}
