//! Moves TLS records between a session and its socket, for code that cannot use a TLS stream:
//! it shares a socket between threads, or must know of every buffered byte.

use std::io::{self, BufRead, ErrorKind, Write};

use rustls::Connection;

/// Sends the ciphertext that waits in `tls`.
///
/// # Errors
/// That of `socket`. After `WouldBlock` the rest still waits.
#[inline]
pub fn send(tls: &mut Connection, socket: &mut impl Write) -> io::Result<()> {
    while tls.wants_write() {
        match tls.write_tls(socket) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

/// Decrypts all of `sealed`, which is in memory, and passes all plaintext of `tls` to `deliver`.
/// Returns whether the peer has closed the session.
///
/// # Errors
/// A record is invalid, or `deliver` has failed.
#[inline]
pub fn unseal<S: BufRead>(
    tls: &mut Connection,
    sealed: &mut S,
    mut deliver: impl FnMut(&mut S, &[u8]) -> io::Result<()>,
) -> io::Result<bool> {
    loop {
        let mut reader = tls.reader();
        while let Ok(plain) = reader.fill_buf() {
            let length = plain.len();
            if length == 0 {
                return Ok(true);
            }
            deliver(sealed, plain)?;
            reader.consume(length);
        }
        // A session takes an empty read for the end of the socket.
        if sealed.fill_buf()?.is_empty() || tls.read_tls(sealed)? == 0 {
            return Ok(false);
        }
        tls.process_new_packets().map_err(io::Error::other)?;
    }
}
