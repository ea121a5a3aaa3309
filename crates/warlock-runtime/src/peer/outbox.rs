//! Frames on their way to one peer.
//!
//! A short frame with nothing before it is written at once, by whatever thread has it. All others
//! are queued for the writing task. No write blocks, so the lock is held only briefly. With TLS a
//! frame is sealed under that lock, and the writing task sends what the socket did not take of it.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Buf;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout_at;
use warlock_node::SendWindow;
use warlock_paxos::Span;

use super::frame::{self, Frame};
use super::limits::{
    BUFFER_LENGTH, BUFFER_LENGTH_MAX, BUFFER_LENGTH_MIN, HELD_BYTES_MAX, HELD_TIME_MAX,
};
use super::queue::SendQueue;
use super::secure::Outgoing;
use crate::metrics::PeerMetrics;
use crate::process::clock;

/// The number of unanswered heartbeat rounds that are kept: those of one second.
const ROUNDS_REMEMBERED: usize = 10;

const FILLER_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Outbox {
    state: Mutex<State>,
    /// Frames wait for the writer.
    filled: Notify,
    /// The writer has nothing to do.
    emptied: Notify,
    /// The peer has connected: dial it now instead of after the backoff.
    pub(super) peer_seen: Notify,
    /// Whether the peer counts as connected while this lane is.
    is_main: bool,
    metrics: PeerMetrics,
}

#[derive(Debug)]
struct State {
    queue: SendQueue,
    /// The connection, while one stands. It is the writing task's, and ends with that.
    socket: Option<Weak<Outgoing>>,
    /// The message version that was negotiated for it.
    version: u8,
    /// Frames were taken and are not written yet.
    writing: bool,
    /// The queue begins with the rest of a frame.
    is_cut: bool,
    /// Heartbeat rounds that are not answered, and when each was asked.
    asked: VecDeque<(u64, Instant)>,
    /// When a filler was last sent ahead of one.
    filler: Option<Instant>,
    /// What the system may hold of this lane.
    room: SendWindow,
    /// Until when the frames in the queue wait for more, if none of them is in a hurry.
    held_until: Option<Instant>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            queue: SendQueue::default(),
            socket: None,
            version: 0,
            writing: false,
            is_cut: false,
            asked: VecDeque::new(),
            filler: None,
            held_until: None,
            room: SendWindow::new(BUFFER_LENGTH_MIN, BUFFER_LENGTH, BUFFER_LENGTH_MAX),
        }
    }
}

impl State {
    /// Whether there is a connection that understands `frame`. One that was encoded for an earlier
    /// connection may be too new: the peer may have gone back to an older program.
    fn takes(&self, frame: &[u8]) -> bool {
        self.socket.is_some() && frame::version(frame) <= self.version
    }

    fn has_unsent(&self) -> bool {
        self.socket.as_ref().and_then(Weak::upgrade).is_some_and(|socket| socket.has_unsent())
    }
}

impl Outbox {
    pub(super) fn new(metrics: PeerMetrics, is_main: bool) -> Self {
        let (state, filled, emptied, peer_seen) = Default::default();
        Self { state, filled, emptied, peer_seen, is_main, metrics }
    }

    /// The message version of the connection; without one, counts a message as dropped.
    pub(super) fn version_or_count(&self) -> Option<u8> {
        let state = self.state.lock();
        if state.socket.is_none() {
            self.metrics.dropped_messages.inc();
            return None;
        }
        Some(state.version)
    }

    pub(super) fn is_open(&self) -> bool {
        self.state.lock().socket.is_some()
    }

    /// Sends or queues one frame, or drops and counts it.
    pub(super) fn push(&self, frame: Frame) {
        self.push_joined(frame, 1);
    }

    /// The same for the frames of so many messages, one behind the other.
    pub(super) fn push_joined(&self, mut frame: Frame, messages: usize) {
        let mut state = self.state.lock();
        if !state.takes(&frame.first) {
            self.metrics.dropped_messages.inc();
            return;
        }
        if state.queue.is_empty()
            && !state.writing
            && frame.is_short()
            && let Some(socket) = state.socket.as_ref().and_then(Weak::upgrade)
            // If the connection is broken, the writing task finds that out too.
            && let Ok(written) = socket.try_write(&mut [IoSlice::new(&frame.first)].as_mut_slice())
        {
            frame.first.advance(written);
            state.room.note_sent(written);
            self.metrics.sent_bytes.inc_by(written as u64);
            if frame.first.is_empty() {
                self.metrics.sent_messages.inc_by(messages as u64);
                if socket.has_unsent() {
                    state.writing = true;
                    self.filled.notify_one();
                }
                return;
            }
            state.is_cut = true;
        }
        if state.queue.push(frame) {
            state.held_until = None;
            drop(state);
            self.filled.notify_one();
        } else {
            self.metrics.dropped_messages.inc();
        }
    }

    /// The same for a frame that must leave the room in the queue to others.
    pub(super) fn offer(&self, frame: Frame) {
        if self.state.lock().queue.is_short() {
            self.push(frame);
        } else {
            self.metrics.dropped_messages.inc();
        }
    }

    /// The same for a frame that may wait a moment for more of its kind.
    pub(super) fn hold(&self, frame: Frame) {
        let mut state = self.state.lock();
        let is_first = state.queue.is_empty();
        let may_wait = state.takes(&frame.first) && (is_first || state.held_until.is_some());
        if !may_wait || state.queue.bytes() + frame.len() > HELD_BYTES_MAX {
            drop(state);
            return self.push(frame);
        }
        if state.queue.push(frame) && is_first {
            state.held_until = Some(Instant::now() + HELD_TIME_MAX);
            self.filled.notify_one();
        }
    }

    pub(super) fn hurry(&self) {
        if self.state.lock().held_until.take().is_some() {
            self.filled.notify_one();
        }
    }

    /// Queues a heartbeat. The first of a connection, and one each second, follows a filler.
    pub(super) fn ask(&self, round: u64, frame: Frame) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.asked.len() == ROUNDS_REMEMBERED {
            state.asked.pop_front();
        }
        state.asked.push_back((round, now));
        let is_due = state.filler.is_none_or(|last| now.duration_since(last) >= FILLER_PAUSE);
        let due_on = state.socket.as_ref().filter(|_| is_due).and_then(Weak::upgrade);
        if is_due {
            state.filler = Some(now);
        }
        drop(state);
        if let Some(socket) = due_on {
            self.push(frame::filler(socket.packet_length()));
        }
        self.push(frame);
    }

    /// Notes the answer to a heartbeat, and gives the time since the question: the round trip.
    pub(super) fn answered(&self, round: u64) -> Option<Duration> {
        let mut state = self.state.lock();
        let index = state.asked.iter().position(|(asked, _)| *asked == round)?;
        let (_, at) = state.asked.drain(..=index).next_back()?;
        let took = at.elapsed();
        self.metrics.rtt_seconds.set(took.as_secs_f64());
        Some(took)
    }

    pub(super) fn note_round_trip(&self, took: Duration) {
        let took = Span::from_nanos(took.as_nanos().try_into().unwrap_or(u64::MAX));
        self.state.lock().room.note_round_trip(clock::now(), took);
    }

    /// Records what the socket took of a write. Returns the size for its buffer.
    pub(super) fn note_written(&self, bytes: usize) -> usize {
        let mut state = self.state.lock();
        state.room.note_sent(bytes);
        state.room.bytes()
    }

    /// Opens the queue for a new connection. It is empty: nothing outlives a connection.
    pub(super) fn open(&self, socket: &Arc<Outgoing>, version: u8) {
        let socket = Some(Arc::downgrade(socket));
        *self.state.lock() = State { socket, version, ..State::default() };
        if self.is_main {
            self.metrics.up.set(1);
        }
        self.metrics.connections.inc();
    }

    /// Goes on with the same queue on another connection. Returns false if the old one has yet to
    /// get the rest of a frame. Only the writing task calls this, between two writes.
    pub(super) fn switch(&self, socket: &Arc<Outgoing>) -> bool {
        let mut state = self.state.lock();
        if state.is_cut || state.has_unsent() {
            return false;
        }
        state.socket = Some(Arc::downgrade(socket));
        self.metrics.connections.inc();
        true
    }

    /// Throws everything away that the broken connection did not take.
    pub(super) fn close(&self) {
        *self.state.lock() = State::default();
        if self.is_main {
            self.metrics.up.set(0);
        }
        self.emptied.notify_waiters();
    }

    /// Takes the frames of one write, or marks the lane idle. Returns the size for the socket
    /// buffer of a content lane.
    pub(super) fn take(&self, out: &mut VecDeque<Frame>) -> usize {
        let mut state = self.state.lock();
        if state.held_until.is_none() {
            state.queue.take(out);
            state.is_cut = false;
        }
        state.writing = !out.is_empty() || state.has_unsent();
        if !state.writing {
            self.emptied.notify_waiters();
        }
        state.room.bytes()
    }

    /// Waits until frames are queued, or have been held for long enough.
    pub(super) async fn filled(&self) {
        let Some(until) = self.state.lock().held_until else { return self.filled.notified().await };
        if timeout_at(until.into(), self.filled.notified()).await.is_err() {
            self.state.lock().held_until = None;
        }
    }

    /// Waits until everything queued is written, or the connection gone.
    pub(super) async fn drained(&self) {
        loop {
            let mut emptied = pin!(self.emptied.notified());
            emptied.as_mut().enable();
            {
                let state = self.state.lock();
                if state.socket.is_none() || (state.queue.is_empty() && !state.writing) {
                    return;
                }
            }
            emptied.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use tokio::net::TcpStream;

    use super::*;
    use crate::metrics::Metrics;
    use crate::peer::secure::{Stream, Watched};

    fn outbox() -> Outbox {
        let peer = warlock_paxos::NodeId::new(2);
        let outbox = Outbox::new(Metrics::new([peer]).peer(peer), false);
        outbox.state.lock().socket = Some(Weak::new());
        outbox
    }

    fn taken(outbox: &Outbox) -> Vec<usize> {
        let mut frames = VecDeque::new();
        outbox.take(&mut frames);
        frames.iter().map(Frame::len).collect()
    }

    fn frame(length: usize) -> Frame {
        bytes::Bytes::from(vec![0; length]).into()
    }

    #[test]
    fn a_frame_of_a_newer_version_than_the_connection_is_dropped() {
        let (outbox, from) = (outbox(), warlock_paxos::Slot::FIRST);
        let message = warlock_paxos::Message::Learn(warlock_paxos::Learn { from, wait: false });
        for (older_by, frames) in [(1, 0), (0, 1)] {
            outbox.state.lock().version = warlock_paxos::MESSAGE_VERSION - older_by;
            outbox.push(frame::encode(&message, warlock_paxos::MESSAGE_VERSION).unwrap());
            assert_eq!(taken(&outbox).len(), frames);
        }
    }

    #[test]
    fn held_frames_leave_in_order_with_the_first_reason_to() {
        let reasons = [
            (Outbox::hurry as fn(&Outbox), &[1, 2][..]),
            (|outbox| outbox.push(frame(3)), &[1, 2, 3]),
            (|outbox| outbox.hold(frame(HELD_BYTES_MAX - 2)), &[1, 2, HELD_BYTES_MAX - 2]),
        ];
        for (reason, expected) in reasons {
            let outbox = outbox();
            outbox.hold(frame(1));
            outbox.hold(frame(2));
            assert_eq!(taken(&outbox), [0; 0]);
            reason(&outbox);
            assert_eq!(taken(&outbox), expected);
        }
    }

    #[test]
    fn an_offered_frame_is_dropped_behind_a_long_queue() {
        use crate::peer::limits::QUEUE_SHORT_BYTES;
        for (queued, frames) in [(QUEUE_SHORT_BYTES, 2), (QUEUE_SHORT_BYTES + 1, 1)] {
            let outbox = outbox();
            outbox.push(frame(queued));
            outbox.offer(frame(1));
            assert_eq!(taken(&outbox).len(), frames);
        }
    }

    #[test]
    fn nothing_waits_that_was_in_a_hurry() {
        let outbox = outbox();
        outbox.push(frame(1));
        outbox.hold(frame(2));
        assert_eq!(taken(&outbox), [1, 2]);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn short_frames_are_written_at_once_and_pass_nothing() {
        let address = warlock_support::ports::free_address().unwrap();
        let listener = std::net::TcpListener::bind(address).unwrap();
        let socket = TcpStream::connect(address).await.unwrap();
        let socket = Arc::new(Outgoing::new(Stream::Plain(Watched::new(socket))));
        let (mut peer, outbox) = (listener.accept().unwrap().0, outbox());
        socket.socket().writable().await.unwrap();
        outbox.open(&socket, 1);
        // Until the system takes no more, perhaps in the middle of a frame.
        let mut pushed = 0;
        while outbox.state.lock().queue.is_empty() {
            outbox.push(frame(9999));
            pushed += 9999;
        }
        let rest = outbox.state.lock().queue.bytes();
        assert!(pushed > rest);
        assert!(rest == 9999 || !outbox.switch(&socket), "a frame stays on one connection");
        io::Read::read_exact(&mut peer, &mut vec![0; pushed - rest]).unwrap();
        // There is room again: but first the rest is in the queue, and then it is being written.
        socket.socket().writable().await.unwrap();
        outbox.push(frame(1));
        assert_eq!(taken(&outbox), [rest, 1]);
        outbox.push(frame(2));
        assert_eq!(taken(&outbox), [2]);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_held_frame_leaves_by_itself() {
        let outbox = outbox();
        outbox.hold(frame(1));
        // The first time the writer only learns for how long.
        outbox.filled().await;
        outbox.filled().await;
        assert_eq!(taken(&outbox), [1]);
    }
}
