//! A socket during its handshake, whose reads fail when the other end falls silent.
//!
//! Neither the distance nor the speed of the two hosts is known yet, so the handshake itself is the
//! measure: the longer it has taken to get this far, the longer the next bytes may take. The caller
//! limits the whole handshake.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::peer::limits::{HANDSHAKE_TIME_MAX, SILENCE_GROWTH, SILENCE_MAX};

#[derive(Debug)]
pub struct Watched {
    pub(super) socket: TcpStream,
    began: Instant,
    /// How long the first bytes may take.
    patience: Duration,
    /// The end of the present wait for bytes.
    wait: Option<Pin<Box<Sleep>>>,
}

impl Watched {
    pub(in crate::peer) fn new(socket: TcpStream) -> Self {
        Self { socket, began: Instant::now(), patience: SILENCE_MAX, wait: None }
    }

    /// The same for a peer that is known to run, and whose silence is therefore only slowness.
    pub(in crate::peer) fn patient(socket: TcpStream) -> Self {
        Self { patience: HANDSHAKE_TIME_MAX, ..Self::new(socket) }
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.socket).poll_read(context, buffer) {
            self.wait = None;
            return Poll::Ready(read);
        }
        let patience = self.patience + self.began.elapsed() * SILENCE_GROWTH;
        ready!(self.wait.get_or_insert_with(|| Box::pin(sleep(patience))).as_mut().poll(context));
        // Another thread may watch the socket, and be late to report what has arrived.
        match rustix::io::ioctl_fionread(&self.socket)? {
            0 => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            _ => Poll::Pending,
        }
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
