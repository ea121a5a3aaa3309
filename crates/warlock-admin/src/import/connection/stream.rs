//! A blocking socket, with or without TLS, which one thread may read while another one writes.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustls::Connection;
use warlock_client::internal::{Tls, records};

use super::socket::Socket;

/// Bytes of ciphertext in one read of the socket.
const READ_LENGTH: usize = 16 * 1024;

/// Shared references read and write, as those of a `TcpStream` do.
pub(in crate::import) struct Stream {
    /// For timeouts and the shutdown only.
    pub(in crate::import) socket: Socket,
    tls: Option<Mutex<Session>>,
}

struct Session {
    tls: Connection,
    unread: VecDeque<u8>,
}

impl Stream {
    /// Completes the handshake with the server at `address`, if there is `tls`.
    pub(super) fn new(socket: Socket, address: &str, tls: Option<&Tls>) -> io::Result<Self> {
        let mut session = tls.map(|tls| tls.session(address)).transpose()?;
        while let Some(session) = session.as_mut().filter(|it| it.is_handshaking()) {
            session.complete_io(&mut &socket).map_err(Tls::in_handshake)?;
        }
        let session = session.map(|tls| Session { tls: tls.into(), unread: VecDeque::new() });
        Ok(Self { socket, tls: session.map(Mutex::new) })
    }
}

impl Read for &Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = &self.socket;
        let Some(tls) = &self.tls else { return socket.read(buffer) };
        let (mut sealed, mut length) = ([0; READ_LENGTH], 0);
        loop {
            let mut session = locked(tls);
            let Session { tls, unread } = &mut *session;
            let has_ended =
                records::unseal(tls, &mut &sealed[..length], |_, plain| unread.write_all(plain))?;
            if has_ended || !unread.is_empty() {
                return unread.read(buffer);
            }
            // The wait is outside the lock, so that it does not hold up a writer.
            drop(session);
            length = socket.read(&mut sealed)?;
            // The protocols above notice an end that comes too early.
            if length == 0 {
                return Ok(0);
            }
        }
    }
}

impl Write for &Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = &self.socket;
        let Some(tls) = &self.tls else { return socket.write(bytes) };
        let tls = &mut locked(tls).tls;
        let length = tls.writer().write(bytes)?;
        records::send(tls, &mut socket)?;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn locked(tls: &Mutex<Session>) -> MutexGuard<'_, Session> {
    tls.lock().unwrap_or_else(PoisonError::into_inner)
}
