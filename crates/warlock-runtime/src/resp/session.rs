//! TLS on a socket that never blocks.
//!
//! A session hides no bytes from the event loop. A read hands over all plaintext that it has
//! decrypted, and a write counts plaintext as taken only when its ciphertext has left. So what the
//! loop knows of unread input and unsent replies is as true as on a plain connection.

use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::mem;
use std::sync::Arc;

use rustls::{Connection, ServerConnection};
use warlock_client::internal::records;
use warlock_node::client::CertificateNames;
use warlock_paxos::Instant;

use super::limits::{
    HANDSHAKE_LENGTH_MAX, RECORD_LENGTH_MAX, SEALED_MAX, SEALINGS_PER_TURN, SESSION_MEMORY,
};
use crate::tls::Current;
use crate::tls::limits::HANDSHAKE_MAX;

/// A session that is not established yet.
pub(super) struct Handshake {
    tls: Connection,
    certificates: Arc<Current>,
    began: Instant,
    received: usize,
}

impl Handshake {
    pub(super) fn new(certificates: Arc<Current>, now: Instant) -> io::Result<Self> {
        let config = Arc::clone(&certificates.for_clients);
        let mut tls = ServerConnection::new(config).map_err(io::Error::other)?;
        tls.set_buffer_limit(Some(SEALED_MAX));
        Ok(Self { tls: tls.into(), certificates, began: now, received: 0 })
    }

    /// Goes on until the socket has to be waited for. Returns whether the handshake is complete.
    pub(super) fn step(
        &mut self,
        socket: &mut (impl Read + Write),
        now: Instant,
    ) -> io::Result<bool> {
        if self.is_overdue(now) {
            return Err(io::Error::other("the client took too long"));
        }
        while send(&mut self.tls, socket)? {
            if !self.tls.is_handshaking() {
                return Ok(true);
            }
            if self.received > HANDSHAKE_LENGTH_MAX {
                return Err(io::Error::other("the client's messages are too long"));
            }
            match self.tls.read_tls(socket) {
                Ok(0) => return Err(io::Error::other("the client closed the connection")),
                Ok(length) => self.received += length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
            if let Err(error) = self.tls.process_new_packets() {
                // The alert tells the client why.
                let _ = send(&mut self.tls, socket);
                return Err(io::Error::other(error));
            }
        }
        Ok(false)
    }

    /// The session, and the names by which its client may log in.
    pub(super) fn finish(self) -> (Session, Option<CertificateNames>) {
        let Self { tls, certificates, received, .. } = self;
        let names = tls.peer_certificates().and_then(|chain| certificates.names(chain));
        let base = SESSION_MEMORY + received;
        (Session { tls, base, partial: 0, sealed: 0, has_yielded: false }, names)
    }

    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        u128::from(now.since(self.began).nanos()) > HANDSHAKE_MAX.as_nanos()
    }

    pub(super) const fn memory(&self) -> usize {
        2 * SESSION_MEMORY + self.received
    }
}

/// An established session.
pub(super) struct Session {
    tls: Connection,
    /// Bytes that it holds when idle, including the client's certificates.
    base: usize,
    /// At most this many bytes of an incomplete record have arrived.
    partial: usize,
    /// Bytes at the front of the unsent replies whose ciphertext waits for the socket.
    sealed: usize,
    has_yielded: bool,
}

impl Session {
    /// Reads the socket once, and returns the length of the plaintext in `scratch` and whether
    /// there may be more. Without a complete record it asks to be called again, as `Interrupted`.
    pub(super) fn read(
        &mut self,
        socket: &mut impl Read,
        scratch: &mut [u8],
    ) -> io::Result<(usize, bool)> {
        // What came together with the end of the handshake, or the client's close_notify.
        if let Ok(length) = self.tls.reader().read(scratch) {
            return Ok((length, true));
        }
        // Ciphertext goes behind room for the record that is incomplete. Plaintext is shorter than
        // its ciphertext, so it fills the front without reaching what is still to be decrypted.
        let received = socket.read(&mut scratch[RECORD_LENGTH_MAX..])?;
        if received == 0 {
            // Many clients send no close_notify. A request that was cut off is never executed.
            return Ok((0, false));
        }
        let (end, mut length) = (RECORD_LENGTH_MAX + received, 0);
        let mut sealed = Cursor::new(&mut scratch[..end]);
        sealed.set_position(RECORD_LENGTH_MAX as u64);
        let has_ended = records::unseal(&mut self.tls, &mut sealed, |sealed, plain| {
            let (start, is_free) = (length, (length + plain.len()) as u64 <= sealed.position());
            length += plain.len();
            let room = sealed.get_mut().get_mut(start..length).filter(|_| is_free);
            room.ok_or(ErrorKind::InvalidData)?.copy_from_slice(plain);
            Ok(())
        })?;
        let earlier = if length == 0 { self.partial } else { 0 };
        self.partial = (earlier + received).min(RECORD_LENGTH_MAX);
        match length {
            0 => Err(ErrorKind::Interrupted.into()),
            _ => Ok((length, has_ended || end == scratch.len())),
        }
    }

    /// Encrypts and sends until the socket is full, or this connection has had its share of a turn.
    pub(super) fn write(&mut self, socket: &mut impl Write, bytes: &[u8]) -> io::Result<usize> {
        assert!(self.sealed <= bytes.len(), "a reply that may have been sent is never taken back");
        self.has_yielded = false;
        let mut taken = 0;
        for _ in 0..SEALINGS_PER_TURN {
            if self.sealed == 0 {
                self.sealed = self.tls.writer().write(&bytes[taken..])?;
            }
            if !send(&mut self.tls, socket)? {
                return if taken == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(taken) };
            }
            taken += mem::take(&mut self.sealed);
            if taken == bytes.len() {
                return Ok(taken);
            }
        }
        self.has_yielded = true;
        Ok(taken)
    }

    /// Sends close_notify, or the alert of an error, if the socket has room.
    pub(super) fn conclude(&mut self, socket: &mut impl Write) {
        self.tls.send_close_notify();
        let _ = send(&mut self.tls, socket);
    }

    pub(super) const fn has_yielded(&self) -> bool {
        self.has_yielded
    }

    pub(super) const fn memory(&self) -> usize {
        self.base + self.partial + self.sealed
    }
}

/// Sends the ciphertext that waits. Returns whether all of it has left.
fn send(tls: &mut Connection, socket: &mut impl Write) -> io::Result<bool> {
    match records::send(tls, socket) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
        sent => sent.map(|()| true),
    }
}

#[cfg(test)]
mod tests;
