//! A blocking socket, with or without TLS, which one thread may read while another one writes.

use std::io::{self, Read, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustls::ClientConnection;
use warlock_client::internal::Tls;

use super::socket::Socket;

/// Shared references read and write, as those of a `TcpStream` do.
pub(in crate::import) struct Stream {
    /// For timeouts and the shutdown only.
    pub(in crate::import) socket: Socket,
    tls: Option<Mutex<ClientConnection>>,
}

impl Stream {
    /// Completes the handshake with the server at `address`, if there is `tls`.
    pub(super) fn new(socket: Socket, address: &str, tls: Option<&Tls>) -> io::Result<Self> {
        let mut session = tls.map(|tls| tls.session(address)).transpose()?;
        while let Some(session) = session.as_mut().filter(|it| it.is_handshaking()) {
            session.complete_io(&mut &socket).map_err(Tls::in_handshake)?;
        }
        Ok(Self { socket, tls: session.map(Mutex::new) })
    }
}

impl Read for &Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = &self.socket;
        let Some(tls) = &self.tls else { return socket.read(buffer) };
        loop {
            let read = locked(tls).reader().read(buffer);
            match read {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // The protocols above notice an end that comes too early.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            // The wait is outside the lock, so that it does not hold up a writer.
            socket.peek(&mut [0])?;
            let mut session = locked(tls);
            session.read_tls(&mut socket)?;
            session.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for &Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = &self.socket;
        let Some(tls) = &self.tls else { return socket.write(bytes) };
        let mut session = locked(tls);
        let length = session.writer().write(bytes)?;
        while session.wants_write() {
            match session.write_tls(&mut socket) {
                // The caller would write the bytes again, which the session has already taken.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                written => _ = written?,
            }
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn locked(tls: &Mutex<ClientConnection>) -> MutexGuard<'_, ClientConnection> {
    tls.lock().unwrap_or_else(PoisonError::into_inner)
}
