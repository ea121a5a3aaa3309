//! Counts the large messages of all WebSockets against one limit (G5).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::SMALL_MESSAGE;

/// The bytes that are left for large messages.
#[derive(Clone)]
pub(super) struct Memory(pub(super) Arc<Semaphore>);

/// A stream whose reads take from [`Memory`] until their message is complete. Only what has come
/// counts, so to announce a message takes nothing from others.
pub(super) struct Metered {
    inner: TokioIo<Upgraded>,
    pub(super) memory: Memory,
    received: usize,
    held: Vec<OwnedSemaphorePermit>,
}

impl Memory {
    pub(super) fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
    }
}

impl Metered {
    pub(super) fn new(stream: Upgraded, memory: Memory) -> Self {
        Self { inner: TokioIo::new(stream), memory, received: 0, held: Vec::new() }
    }

    /// Takes back bytes that belong to no message.
    pub(super) const fn discount(&mut self, bytes: usize) {
        self.received = self.received.saturating_sub(bytes);
    }

    pub(super) fn into_inner(self) -> TokioIo<Upgraded> {
        self.inner
    }

    /// Starts to count the next message. Returns the memory of the last one.
    pub(super) fn end_message(&mut self) -> Vec<OwnedSemaphorePermit> {
        self.received = 0;
        std::mem::take(&mut self.held)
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
        self.received += buffer.filled().len() - before;
        while self.received > (self.held.len() + 1) * SMALL_MESSAGE {
            let more = self.memory.take(SMALL_MESSAGE).ok_or(io::ErrorKind::OutOfMemory)?;
            self.held.push(more);
        }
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
