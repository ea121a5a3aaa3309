//! A listener that limits the number and the idle time of HTTP connections.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

use crate::process::files::HTTP_MAX;

/// An idle connection is closed after this time. Longer than the usual scrape interval.
const SILENCE_MAX: Duration = Duration::from_secs(75);

/// Keeps at most [`HTTP_MAX`] connections. One more ends the one that was answered least recently,
/// so clients that never finish a request cannot keep others out.
pub(super) struct LimitedListener {
    inner: TcpListener,
    guests: Vec<Guest>,
    /// Counts connections and answers.
    turns: Arc<AtomicU64>,
}

struct Guest {
    /// When it was answered last, or came.
    turn: Arc<AtomicU64>,
    /// Ends the connection when dropped.
    leave: oneshot::Sender<()>,
}

impl LimitedListener {
    pub(super) fn new(inner: TcpListener) -> Self {
        Self { inner, guests: Vec::new(), turns: Arc::default() }
    }

    fn make_room(&mut self) {
        self.guests.retain(|guest| !guest.leave.is_closed());
        if self.guests.len() < HTTP_MAX {
            return;
        }
        let turns = self.guests.iter().map(|guest| guest.turn.load(Ordering::Relaxed));
        if let Some((index, _)) = turns.enumerate().min_by_key(|(_, turn)| *turn) {
            self.guests.swap_remove(index);
        }
    }
}

impl Listener for LimitedListener {
    type Io = LimitedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (LimitedStream, SocketAddr) {
        // The trait's method retries errors, the inherent one does not.
        let (stream, from) = Listener::accept(&mut self.inner).await;
        self.make_room();
        let (leave, told_to_leave) = oneshot::channel();
        let turns = Arc::clone(&self.turns);
        let turn = Arc::new(AtomicU64::new(turns.fetch_add(1, Ordering::Relaxed)));
        self.guests.push(Guest { turn: Arc::clone(&turn), leave });
        let silence = Box::pin(sleep(SILENCE_MAX));
        (LimitedStream { stream, silence, told_to_leave, turn, turns }, from)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

/// A connection that ends after a long silence, or when others need its place.
pub(super) struct LimitedStream {
    stream: TcpStream,
    silence: Pin<Box<Sleep>>,
    told_to_leave: oneshot::Receiver<()>,
    turn: Arc<AtomicU64>,
    turns: Arc<AtomicU64>,
}

impl LimitedStream {
    /// What a read or write that has to wait comes to.
    fn wait<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        // This may be polled again: a connection that must end may still have bytes to write.
        let told = &mut self.told_to_leave;
        if told.is_terminated() || Pin::new(told).poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        self.silence.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Takes note of an answer, or a part of it.
    fn written(
        &mut self,
        context: &mut Context<'_>,
        write: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if write.is_pending() {
            return self.wait(context);
        }
        self.turn.store(self.turns.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
        write
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(context, buffer) {
            self.silence.as_mut().reset(Instant::now() + SILENCE_MAX);
            return Poll::Ready(read);
        }
        self.wait(context)
    }
}

impl AsyncWrite for LimitedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let write = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.written(context, write)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.written(context, write)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
