//! Writes an outbox to its connection, and moves it to a new connection between two frames.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;

use rustix::net::sockopt;
use tokio::io::Interest;
use tokio::sync::watch;
use tokio::time::timeout;

use super::context::Link;
use super::frame::Frame;
use super::handshake::Lane;
use super::limits::WRITE_STALL_MAX;
use super::outbox::Outbox;
use super::secure::Outgoing;

/// Writes the outbox of `lane` until the connection breaks, and returns the reason for the log.
/// `newest` has the connection, and then each one that is to replace it. Except on the main lane,
/// the socket buffer follows the send window.
pub(super) async fn pump(
    mut newest: watch::Receiver<Arc<Outgoing>>,
    link: &Link,
    lane: Lane,
) -> String {
    let outbox = &*link.lane(lane).outbox;
    let mut connection = Arc::clone(&newest.borrow_and_update());
    let (mut buffer, mut frames) = (SendBuffer::new(lane), VecDeque::new());
    loop {
        let next = Arc::clone(&newest.borrow_and_update());
        if !Arc::ptr_eq(&next, &connection) && outbox.switch(&next) {
            (connection, buffer) = (next, SendBuffer::new(lane));
        }
        if let Err(error) = buffer.resize(&connection, outbox.take(&mut frames)) {
            return error.to_string();
        }
        if frames.is_empty() && !connection.has_unsent() {
            tokio::select! {
                // Frames usually come first, and their write finds a broken connection too.
                biased;
                () = outbox.filled() => continue,
                Ok(()) = newest.changed() => continue,
                reason = connection.closed() => return reason,
            }
        }
        let (count, bytes) = (frames.len(), frames.iter().map(Frame::len).sum::<usize>());
        if let Err(error) = write_all(&connection, &frames, outbox, &mut buffer).await {
            return error.to_string();
        }
        frames.clear();
        link.metrics.sent_messages.inc_by(count as u64);
        link.metrics.sent_bytes.inc_by(bytes as u64);
    }
}

/// The size that was set for the buffer of a socket; `None` if the kernel chooses it.
struct SendBuffer(Option<usize>);

impl SendBuffer {
    fn new(lane: Lane) -> Self {
        Self((lane != Lane::Main).then_some(0))
    }

    fn resize(&mut self, connection: &Outgoing, length: usize) -> io::Result<()> {
        if let Some(set) = self.0.as_mut().filter(|set| **set != length) {
            *set = length;
            sockopt::set_socket_send_buffer_size(connection.socket(), length)?;
        }
        Ok(())
    }
}

/// Writes all frames with as few system calls as the socket allows.
async fn write_all(
    connection: &Outgoing,
    frames: &VecDeque<Frame>,
    outbox: &Outbox,
    buffer: &mut SendBuffer,
) -> io::Result<()> {
    let mut slices = Vec::with_capacity(frames.len());
    slices.extend(frames.iter().flat_map(Frame::parts).map(|part| IoSlice::new(part)));
    let (mut left, mut is_left) = (&mut slices[..], true);
    while is_left {
        let write =
            connection.socket().async_io(Interest::WRITABLE, || connection.try_write(&mut left));
        let stalled = || io::Error::new(io::ErrorKind::TimedOut, "the peer stopped reading");
        let written = timeout(WRITE_STALL_MAX, write).await.map_err(|_| stalled())??;
        if written == 0 && !left.is_empty() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        is_left = !left.is_empty() || connection.has_unsent();
        buffer.resize(connection, outbox.note_written(written))?;
    }
    Ok(())
}
