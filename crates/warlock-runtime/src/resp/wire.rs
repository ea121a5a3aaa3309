//! A connected socket of a client, whichever family it has.

use std::io::{self, IoSlice, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};

use mio::event::Source;
use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};
use rustix::net::RecvFlags;
use warlock_node::client::{Endpoint, Origin};

pub(super) enum Wire {
    Tcp(TcpStream),
    Unix(UnixStream),
    /// One end of a socket pair. The gateway has the other.
    Relayed(UnixStream, Box<Relayed>),
}

/// How the HTTP client has come on whose behalf the gateway speaks.
pub(super) struct Relayed {
    pub(super) origin: Origin,
    /// The address of the gateway.
    pub(super) local: SocketAddr,
}

/// Evaluates the same expression for either family.
macro_rules! either {
    ($wire:expr, $socket:ident => $body:expr) => {
        match $wire {
            Wire::Tcp($socket) => $body,
            Wire::Unix($socket) | Wire::Relayed($socket, _) => $body,
        }
    };
}

impl Wire {
    /// Reads, and leaves the bytes in the socket.
    pub(super) fn peek(&self, bytes: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::net::recv(self, bytes, RecvFlags::PEEK)?.0)
    }

    /// Ends the direction towards the client.
    pub(super) fn shut_down(&self) -> io::Result<()> {
        either!(self, socket => socket.shutdown(Shutdown::Write))
    }

    /// The node's end of the connection from `peer`.
    pub(super) fn local(&self, peer: Endpoint) -> Endpoint {
        match self {
            // A client that is already gone has none; the first read will tell.
            Self::Tcp(tcp) => tcp.local_addr().unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into()).into(),
            Self::Unix(_) => peer,
            Self::Relayed(_, relayed) => Endpoint::Tcp(relayed.local),
        }
    }

    /// Whether it counts against `client.connections_max`.
    pub(super) const fn is_counted(&self) -> bool {
        !matches!(self, Self::Relayed(..))
    }
}

impl Read for Wire {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        either!(self, socket => socket.read(bytes))
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        either!(self, socket => socket.write(bytes))
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        either!(self, socket => socket.write_vectored(slices))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Wire {
    fn as_fd(&self) -> BorrowedFd<'_> {
        either!(self, socket => socket.as_fd())
    }
}

impl Source for Wire {
    fn register(&mut self, registry: &Registry, token: Token, it: Interest) -> io::Result<()> {
        either!(self, socket => socket.register(registry, token, it))
    }

    fn reregister(&mut self, registry: &Registry, token: Token, it: Interest) -> io::Result<()> {
        either!(self, socket => socket.reregister(registry, token, it))
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        either!(self, socket => socket.deregister(registry))
    }
}
