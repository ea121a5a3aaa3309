//! The bytes of one client connection: plain or TLS, as its first byte tells (A10).

use std::io::{self, ErrorKind, Read as _, Write};
use std::mem;

use warlock_node::client::{Endpoint, Origin};
use warlock_paxos::Instant;

use super::session::{Handshake, Session};
use super::wire::Wire;
use crate::tls::{self, Certificates};

pub(super) struct Stream {
    pub(super) wire: Wire,
    peer: Endpoint,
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
    pub(super) const fn new(wire: Wire, peer: Endpoint) -> Self {
        let layer = if matches!(wire, Wire::Relayed(..)) { Layer::Plain } else { Layer::Unknown };
        Self { wire, peer, layer }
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
                    let handshake = Handshake::new(certificates.for_handshake()?, now)?;
                    self.layer = Layer::Handshake(Box::new(handshake));
                }
                Some(_) => {
                    self.layer = Layer::Plain;
                    return Ok(Some(self.plain_origin()));
                }
            },
            Layer::Handshake(mut handshake) => {
                let step = handshake.step(&mut self.wire, now);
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
        match self.wire.peek(&mut first) {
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
            return session.read(&mut self.wire, scratch);
        }
        // A socket that gives less than was asked for is empty.
        self.wire.read(scratch).map(|length| (length, length == scratch.len()))
    }

    /// Tells a TLS client that nothing was cut off. Call it before the socket is closed.
    pub(super) fn conclude(&mut self) {
        if let Layer::Tls(session) = &mut self.layer {
            session.conclude(&mut self.wire);
        }
    }

    /// Ends this direction only.
    pub(super) fn shut_down(&mut self) {
        self.conclude();
        // A client that is gone is noticed when it is read.
        let _ = self.wire.shut_down();
    }

    /// Its origin if its own bytes are not encrypted.
    pub(super) fn plain_origin(&self) -> Origin {
        if let Wire::Relayed(_, relayed) = &self.wire {
            return relayed.origin.clone();
        }
        let (is_local, is_unix) =
            (self.peer.is_local_to(self.wire.local(self.peer)), self.peer.is_unix());
        Origin { is_local, is_unix, ..Origin::default() }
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
            Layer::Unknown | Layer::Plain => self.wire.write(bytes),
            Layer::Handshake(_) => Err(ErrorKind::WouldBlock.into()),
            Layer::Tls(session) => session.write(&mut self.wire, bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
