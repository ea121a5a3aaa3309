//! Writes an outbox to its connection, and moves it to a new connection between two frames.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use rustix::net::sockopt;
use tokio::io::Interest;
use tokio::sync::watch;
use tokio::time::timeout;

use super::context::Link;
use super::handshake::Lane;
use super::limits::{WRITE_FRAMES_MAX, WRITE_STALL_MAX};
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
                () = outbox.filled() => continue,
                Ok(()) = newest.changed() => continue,
                reason = connection.closed() => return reason,
            }
        }
        let (count, bytes) = (frames.len(), frames.iter().map(Bytes::len).sum::<usize>());
        if let Err(error) = write_all(&connection, &mut frames, outbox, &mut buffer).await {
            return error.to_string();
        }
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
    frames: &mut VecDeque<Bytes>,
    outbox: &Outbox,
    buffer: &mut SendBuffer,
) -> io::Result<()> {
    let mut is_left = true;
    while is_left {
        let write = connection.socket().async_io(Interest::WRITABLE, || {
            let mut slices = [IoSlice::new(&[]); WRITE_FRAMES_MAX];
            slices.iter_mut().zip(&*frames).for_each(|(slice, frame)| *slice = IoSlice::new(frame));
            connection.try_write(&mut slices[..frames.len().min(WRITE_FRAMES_MAX)])
        });
        let stalled = || io::Error::new(io::ErrorKind::TimedOut, "the peer stopped reading");
        let mut written = timeout(WRITE_STALL_MAX, write).await.map_err(|_| stalled())??;
        if written == 0 && !frames.is_empty() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        let taken = written;
        while let Some(first) = frames.front_mut() {
            if written < first.len() {
                first.advance(written);
                break;
            }
            written -= first.len();
            frames.pop_front();
        }
        is_left = !frames.is_empty() || connection.has_unsent();
        buffer.resize(connection, outbox.note_written(taken))?;
    }
    Ok(())
}
