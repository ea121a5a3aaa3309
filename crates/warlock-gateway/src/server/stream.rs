//! The bytes of a connection, as hyper reads and writes them.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;
use warlock_bridge::auth::Visit;

use super::limits::BUFFER_LENGTH;
use super::table::{Phase, Seat};

/// Notes in its [`Seat`] when a head begins, and whether the client takes its responses.
pub(super) struct Watched<T> {
    pub(super) inner: T,
    seat: Arc<Seat>,
    /// Hyper has answered a head that it cannot parse. That answer has no body and was dropped, so
    /// a problem can take its place.
    pub(super) owes_refusal: bool,
    /// The table counts the response that waits.
    is_holding: bool,
    visit: Visit,
    /// The input has ended, and hyper has not been told.
    is_end_withheld: bool,
}

impl<T> Watched<T> {
    /// A client that stops sending still gets the response to a request that ends by itself. That
    /// cannot be told from a client that has left, whose wait must end at once.
    fn withholds_end(&self) -> bool {
        matches!(self.seat.activity().phase, Phase::Running | Phase::Sending)
            && !self.visit.is_open_ended()
    }
}

impl<T: AsyncWrite + Unpin> Watched<T> {
    pub(super) const fn new(inner: T, seat: Arc<Seat>, visit: Visit) -> Self {
        Self { inner, seat, owes_refusal: false, is_holding: false, visit, is_end_withheld: false }
    }

    fn write(
        &mut self,
        length: usize,
        write: impl FnOnce(Pin<&mut T>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let mut activity = self.seat.activity();
        if matches!(activity.phase, Phase::New | Phase::Idle | Phase::Head) {
            self.owes_refusal = true;
            return Poll::Ready(Ok(length));
        }
        let written = write(Pin::new(&mut self.inner));
        if written.is_ready() {
            activity.blocked = None;
        } else {
            drop(activity);
            self.note_blockage();
        }
        written
    }

    fn note_blockage(&mut self) {
        let mut activity = self.seat.activity();
        activity.blocked.get_or_insert_with(Instant::now);
        // Of a stream, hyper holds a buffer full.
        let bytes = activity.response_bytes.max(BUFFER_LENGTH);
        drop(activity);
        if !std::mem::replace(&mut self.is_holding, true) {
            self.seat.hold_output(bytes);
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Watched<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        self.is_end_withheld = buffer.filled().len() == before && self.withholds_end();
        if self.is_end_withheld {
            return Poll::Pending;
        }
        // Hyper skips the line end that some clients send after a body.
        if !buffer.filled()[before..].trim_ascii_start().is_empty() {
            let mut activity = self.seat.activity();
            if activity.phase == Phase::Idle {
                activity.enter(Phase::Head);
            } else if activity.phase == Phase::New {
                activity.phase = Phase::Head;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Watched<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(bytes.len(), |inner| inner.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        self.write(length, |inner| inner.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    /// Hyper calls this when it has written all that it has.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(context);
        if flushed.is_pending() {
            self.note_blockage();
            return flushed;
        }
        if std::mem::take(&mut self.is_holding) {
            self.seat.release();
        }
        let mut activity = self.seat.activity();
        activity.blocked = None;
        if activity.phase == Phase::Sending {
            activity.enter(Phase::Idle);
        }
        drop(activity);
        // Hyper flushes whenever it has polled a request, which may have ended or begun to wait.
        if self.is_end_withheld && !self.withholds_end() {
            self.is_end_withheld = false;
            context.waker().wake_by_ref();
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.owes_refusal {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
