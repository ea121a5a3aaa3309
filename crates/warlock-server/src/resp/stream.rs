//! The bytes of one client connection: plain or TLS, as its first byte tells (A10).

use std::io::{self, ErrorKind, Read as _, Write};
use std::mem;
use std::net::{Shutdown, SocketAddr};

use mio::net::TcpStream;
use warlock_node::client::Origin;
use warlock_paxos::Instant;

use super::session::{Handshake, Session};
use crate::tls::{self, Certificates};

pub(super) struct Stream {
    pub(super) tcp: TcpStream,
    peer: SocketAddr,
    layer: Layer,
}

enum Layer {
    /// The client has sent nothing yet.
    Unknown,
    Handshake(Box<Handshake>),
    Plain,
    Tls(Box<Session>),
}

impl Stream {
    pub(super) const fn new(tcp: TcpStream, peer: SocketAddr) -> Self {
        Self { tcp, peer, layer: Layer::Unknown }
    }

    /// Takes the next step towards an open stream, and returns its origin if that was the last. The
    /// first step is cheap. After it, the stream may be [shaking hands](Self::is_shaking).
    pub(super) fn open(
        &mut self,
        certificates: &Certificates,
        now: Instant,
    ) -> io::Result<Option<Origin>> {
        match mem::replace(&mut self.layer, Layer::Unknown) {
            Layer::Unknown => match self.first_byte()? {
                None => {}
                Some(tls::FIRST_BYTE) => {
                    let handshake = Handshake::new(certificates.current(), now)?;
                    self.layer = Layer::Handshake(Box::new(handshake));
                }
                Some(_) => {
                    self.layer = Layer::Plain;
                    return Ok(Some(self.plain_origin()));
                }
            },
            Layer::Handshake(mut handshake) => {
                let step = handshake.step(&mut self.tcp, now);
                if step.inspect_err(|error| certificates.note_failure(self.peer, error))? {
                    let (session, certificate) = handshake.finish();
                    self.layer = Layer::Tls(Box::new(session));
                    return Ok(Some(Origin { is_tls: true, certificate, ..self.plain_origin() }));
                }
                self.layer = Layer::Handshake(handshake);
            }
            open @ (Layer::Plain | Layer::Tls(_)) => self.layer = open,
        }
        Ok(None)
    }

    fn first_byte(&self) -> io::Result<Option<u8>> {
        let mut first = [0];
        match self.tcp.peek(&mut first) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => Ok(Some(first[0])),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads from an open stream into `scratch`. Returns the length, which is 0 at the end, and
    /// whether there may be more that no event will announce.
    pub(super) fn read(&mut self, scratch: &mut [u8]) -> io::Result<(usize, bool)> {
        if let Layer::Tls(session) = &mut self.layer {
            return session.read(&mut self.tcp, scratch);
        }
        // A socket that gives less than was asked for is empty.
        self.tcp.read(scratch).map(|length| (length, length == scratch.len()))
    }

    /// Tells a TLS client that nothing was cut off. Call it before the socket is closed.
    pub(super) fn conclude(&mut self) {
        if let Layer::Tls(session) = &mut self.layer {
            session.conclude(&mut self.tcp);
        }
    }

    /// Ends this direction only.
    pub(super) fn shut_down(&mut self) {
        self.conclude();
        // A client that is gone is noticed when it is read.
        let _ = self.tcp.shutdown(Shutdown::Write);
    }

    /// Its origin if it does not use TLS.
    pub(super) const fn plain_origin(&self) -> Origin {
        Origin { is_local: is_local(self.peer), is_tls: false, certificate: None }
    }

    pub(super) const fn is_open(&self) -> bool {
        matches!(self.layer, Layer::Plain | Layer::Tls(_))
    }

    pub(super) const fn is_shaking(&self) -> bool {
        matches!(self.layer, Layer::Handshake(_))
    }

    /// Whether its handshake has run out of time, so that the next step fails.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        matches!(&self.layer, Layer::Handshake(handshake) if handshake.is_overdue(now))
    }

    /// Whether the last write left bytes although the socket had room, so that no event will come.
    pub(super) fn has_yielded(&self) -> bool {
        matches!(&self.layer, Layer::Tls(session) if session.has_yielded())
    }

    /// Bytes that it holds.
    pub(super) fn memory(&self) -> usize {
        match &self.layer {
            Layer::Unknown | Layer::Plain => 0,
            Layer::Handshake(handshake) => handshake.memory(),
            Layer::Tls(session) => session.memory(),
        }
    }
}

impl Write for Stream {
    /// The next call must begin with the bytes that this one has not taken.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.layer {
            Layer::Unknown | Layer::Plain => self.tcp.write(bytes),
            Layer::Handshake(_) => Err(ErrorKind::WouldBlock.into()),
            Layer::Tls(session) => session.write(&mut self.tcp, bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A socket that listens on `[::]` sees IPv4 clients at mapped addresses.
const fn is_local(peer: SocketAddr) -> bool {
    peer.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    #[test]
    fn loopback_is_local_in_each_of_its_forms() {
        let is_local = |host: &str| super::is_local(format!("{host}:1").parse().unwrap());
        assert!(
            ["127.0.0.1", "127.0.0.2", "[::1]", "[::ffff:127.0.0.1]"].into_iter().all(is_local)
        );
        assert!(!["192.0.2.1", "[::ffff:192.0.2.1]", "[::127.0.0.1]"].into_iter().any(is_local));
    }
}
