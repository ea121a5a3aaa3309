//! Where clients connect: the TCP ports, and the Unix socket if there is one.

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

pub struct Listeners {
    /// The first is that of the main address.
    tcp: Vec<TcpListener>,
    unix: Option<SocketFile>,
    /// They take turns, so that a crowd at one does not keep clients out of another.
    turn: usize,
}

impl Listeners {
    pub fn new(tcp: Vec<std::net::TcpListener>, unix: Option<SocketFile>) -> io::Result<Self> {
        for tcp in &tcp {
            tcp.set_nonblocking(true)?;
            // The standard library's queue is short for clients that all reconnect at once.
            rustix::net::listen(tcp, BACKLOG)?;
        }
        Ok(Self { tcp: tcp.into_iter().map(TcpListener::from_std).collect(), unix, turn: 0 })
    }

    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        if let Some(unix) = &mut self.unix {
            registry.register(&mut unix.listener, token, Interest::READABLE)?;
        }
        self.tcp.iter_mut().try_for_each(|tcp| registry.register(tcp, token, Interest::READABLE))
    }

    /// The next client and its address. `WouldBlock` means that none waits at any listener.
    pub(super) fn accept(&mut self) -> io::Result<(Wire, Endpoint)> {
        let count = self.tcp.len() + 1;
        for _ in 0..count {
            self.turn = (self.turn + 1) % count;
            match self.accept_from(self.turn) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                accepted => return accepted,
            }
        }
        Err(ErrorKind::WouldBlock.into())
    }

    /// The Unix socket has the place behind the TCP ports.
    fn accept_from(&self, place: usize) -> io::Result<(Wire, Endpoint)> {
        let Some(tcp) = self.tcp.get(place) else {
            let unix = self.unix.as_ref().ok_or(ErrorKind::WouldBlock)?;
            return Ok((Wire::Unix(unix.listener.accept()?.0), Endpoint::Unix(unix.socket.path)));
        };
        let (stream, peer) = tcp.accept()?;
        if let Err(error) = prepare(&stream) {
            tracing::debug!(%error, %peer, "cannot set up a client's socket");
        }
        Ok((Wire::Tcp(stream), peer.into()))
    }

    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.tcp.first().ok_or(ErrorKind::NotFound)?.local_addr()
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
