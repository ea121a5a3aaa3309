//! Counts the large messages of a WebSocket against the budget (G5).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use warlock_bridge::budget::{Purpose, Reservation};

/// A stream whose reads reserve memory until their message is complete. Only what has come counts,
/// so to announce a message takes nothing from others.
pub(crate) struct Metered {
    inner: TokioIo<Upgraded>,
    received: usize,
    memory: Reservation,
}

impl Metered {
    pub(crate) fn new(stream: Upgraded, memory: Reservation) -> Self {
        Self { inner: TokioIo::new(stream), received: 0, memory }
    }

    /// Takes back bytes that belong to no message.
    pub(crate) const fn discount(&mut self, bytes: usize) {
        self.received = self.received.saturating_sub(bytes);
    }

    pub(crate) fn into_inner(self) -> TokioIo<Upgraded> {
        self.inner
    }

    /// Starts to count the next message. Returns the memory of the last one.
    pub(crate) fn end_message(&mut self) -> Option<Reservation> {
        self.received = 0;
        self.memory.take()
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        let received = self.received + buffer.filled().len() - before;
        self.received = received;
        self.memory.grow_to(received, Purpose::Other).map_err(|_| io::ErrorKind::OutOfMemory)?;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
