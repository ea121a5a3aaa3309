//! The two ends of a lane after its handshake. They drive TLS themselves: several threads write one
//! end, and the other delivers all that one read of the socket brought, as without TLS.

use std::io::{self, IoSlice, Read as _, Write as _};

use bytes::BytesMut;
use parking_lot::Mutex;
use rustix::net::sockopt;
use rustls::Connection;
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use warlock_client::internal::records;

use super::Stream;
use crate::peer::limits::READ_BUFFER_LENGTH;

/// The dialer's end.
#[derive(Debug)]
pub(in crate::peer) struct Outgoing {
    socket: TcpStream,
    tls: Option<Mutex<Connection>>,
}

impl Outgoing {
    pub(in crate::peer) fn new(stream: Stream) -> Self {
        let (socket, tls) = stream.into_parts();
        Self { socket, tls: tls.map(Mutex::new) }
    }

    pub(in crate::peer) const fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// The longest packet that the system would send to the peer, or more if it does not say.
    pub(in crate::peer) fn packet_length(&self) -> u32 {
        let length = sockopt::ip_mtu(&self.socket).or_else(|_| sockopt::ipv6_mtu(&self.socket));
        length.unwrap_or(u32::MAX)
    }

    /// Removes from `slices` what it can write at once, or fails with `WouldBlock` if that is none.
    /// Bytes that it took are sealed and cannot be dropped any more. While it
    /// [has some left](Self::has_unsent), it must be called again, if only with no bytes.
    pub(in crate::peer) fn try_write(&self, slices: &mut &mut [IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            let taken = match slices {
                [only] => self.socket.try_write(only),
                _ => self.socket.try_write_vectored(slices),
            }?;
            IoSlice::advance_slices(slices, taken);
            return Ok(taken);
        };
        let (mut tls, mut taken) = (tls.lock(), 0);
        loop {
            if let Err(error) = records::send(&mut tls, &mut Unblocked(&self.socket)) {
                // The next call finds a lasting error again.
                return if taken == 0 { Err(error) } else { Ok(taken) };
            }
            match tls.writer().write_vectored(slices)? {
                0 => return Ok(taken),
                count => {
                    taken += count;
                    IoSlice::advance_slices(slices, count);
                }
            }
        }
    }

    /// Whether sealed bytes wait for room in the socket.
    pub(in crate::peer) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.lock().wants_write())
    }

    /// Returns when the peer closes the connection. It sends nothing after the handshake.
    pub(in crate::peer) async fn closed(&self) -> String {
        match self.socket.async_io(Interest::READABLE, || self.try_read()).await {
            Ok(0) => "closed by the peer".to_owned(),
            Ok(_) => "the peer wrote on a connection that it only reads".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    /// Reads one byte. TLS has messages of its own, such as updates of keys, which do not count.
    fn try_read(&self) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return self.socket.try_read(&mut [0]) };
        let mut tls = tls.lock();
        while tls.read_tls(&mut Unblocked(&self.socket))? > 0 {
            tls.process_new_packets().map_err(io::Error::other)?;
            if let Ok(count) = tls.reader().read(&mut [0]) {
                return Ok(count);
            }
        }
        Ok(0)
    }
}

/// A socket whose calls fail with `WouldBlock`.
struct Unblocked<'a>(&'a TcpStream);

impl io::Read for Unblocked<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl io::Write for Unblocked<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The listener's end.
pub(in crate::peer) struct Incoming {
    socket: TcpStream,
    /// With the space for one read of the socket.
    tls: Option<(Connection, Vec<u8>)>,
}

impl Incoming {
    pub(in crate::peer) fn new(stream: Stream) -> Self {
        let (socket, tls) = stream.into_parts();
        Self { socket, tls: tls.map(|tls| (tls, vec![0; READ_BUFFER_LENGTH])) }
    }

    /// Has another runtime watch the socket.
    pub(in crate::peer) fn move_to(self, runtime: &Handle) -> io::Result<Self> {
        let (socket, _entered) = (self.socket.into_std()?, runtime.enter());
        Ok(Self { socket: TcpStream::from_std(socket)?, tls: self.tls })
    }

    pub(in crate::peer) const fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Appends the next bytes to `out`, and returns their number, or 0 at the end. Cancelling it
    /// loses nothing. A connection may end without a closing alert: messages may be lost anyway.
    pub(in crate::peer) async fn read(&mut self, out: &mut BytesMut) -> io::Result<usize> {
        let Some((tls, space)) = &mut self.tls else { return self.socket.read_buf(out).await };
        let before = out.len();
        unseal(tls, &[], out)?;
        while out.len() == before {
            let count = self.socket.read(space).await?;
            if count == 0 {
                break;
            }
            unseal(tls, &space[..count], out)?;
        }
        Ok(out.len() - before)
    }
}

/// Appends to `out` what `tls` has decrypted, and all that `sealed` completes.
fn unseal(tls: &mut Connection, mut sealed: &[u8], out: &mut BytesMut) -> io::Result<()> {
    let append = |_: &mut _, plain: &[u8]| {
        out.extend_from_slice(plain);
        Ok(())
    };
    records::unseal(tls, &mut sealed, append).map(drop)
}
