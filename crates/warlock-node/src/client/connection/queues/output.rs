//! The replies of one connection that have not been sent.

use std::io::{self, ErrorKind, Write};
use std::mem;

use warlock_paxos::{Instant, Span, mutant};
use warlock_resp::growth;

use crate::client::limits::{
    BUFFER_RETAINED, DRAINING_EXCESS, DRAINING_STALL_MAX, REPLIES_PER_TURN, SENDS_FIRST_MIN,
};
use crate::client::state::login::Login;
use crate::client::worker::Turn;

/// The output buffer of one client, and how well the client keeps up with it.
#[derive(Debug)]
pub(crate) struct Output {
    bytes: Vec<u8>,
    /// What has to stand behind a reply that is not complete yet.
    held: Option<Vec<u8>>,
    /// Bytes at the front that have been sent.
    sent: usize,
    /// Length of the newest reply from the log. Its content may exist nowhere else any more, so it
    /// is delivered however long it is.
    newest_reply: usize,
    /// When the client last took a byte, or had none to take.
    progress: Instant,
    /// When it last took a byte. The reply to a long wait ends the time that a client is idle.
    last_sent: Instant,
    /// The client reads nothing, perhaps because it sends its whole pipeline first.
    sends_first: bool,
    /// Since when reads have found no room for their replies in the worker's memory.
    starved_since: Option<Instant>,
    /// Bytes of the reply to a connection command that waits for memory.
    awaited_room: Option<usize>,
}

impl Output {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            bytes: Vec::new(),
            held: None,
            sent: 0,
            newest_reply: 0,
            progress: now,
            last_sent: now,
            sends_first: false,
            starved_since: None,
            awaited_room: None,
        }
    }

    pub(crate) fn append_from_log(&mut self, reply: &[u8]) {
        growth::append(&mut self.bytes, reply);
        self.newest_reply = reply.len();
    }

    /// Keeps back all that is written from now on.
    pub(crate) fn hold(&mut self) {
        self.held.get_or_insert_default();
    }

    /// Appends what was kept back.
    pub(crate) fn release(&mut self) {
        growth::append(&mut self.bytes, &self.held.take().unwrap_or_default());
    }

    /// Bytes that are kept back.
    pub(crate) fn held(&self) -> usize {
        self.held.as_ref().map_or(0, Vec::len)
    }

    /// The allocated bytes, including those that are sent or not used yet.
    pub(crate) fn memory(&self) -> usize {
        let held = self.held.as_ref().map_or(0, |held| allocated(held.len(), held.capacity()));
        allocated(self.pending(), self.bytes.capacity()) + held
    }

    /// Records that a client with nothing to read has not stalled, however long it has waited.
    pub(crate) fn note_wait_ended(&mut self, now: Instant) {
        if self.pending() == 0 {
            self.progress = now;
        }
    }

    pub(crate) fn check_progress(&mut self, now: Instant) {
        self.sends_first = self.stalled_for(now) > SENDS_FIRST_MIN;
    }

    pub(crate) fn stalled_for(&self, now: Instant) -> Span {
        now.since(self.progress)
    }

    pub(crate) const fn last_sent(&self) -> Instant {
        self.last_sent
    }

    /// Whether the client must read before it gets more replies. One that sends its whole pipeline
    /// first may go on up to the hard limit, or each side would wait for the other.
    #[inline]
    pub(crate) fn is_full(&self, login: &Login, turn: &Turn) -> bool {
        self.is_over_soft_limit(login, turn)
            && !(self.sends_first && login.is_let_in() && !turn.memory.is_crowded())
    }

    #[inline]
    pub(crate) fn is_over_soft_limit(&self, login: &Login, turn: &Turn) -> bool {
        // The gateway and the etcd API read while they send, so their links need no long buffer.
        let is_strict = turn.memory.is_crowded() || login.origin().is_gateway;
        let soft = turn.front.limits.output_soft(login.is_let_in(), is_strict);
        self.pending() >= soft && !mutant!(OutputUnbounded)
    }

    pub(crate) fn exceeds(&self, hard_limit: usize, now: Instant) -> bool {
        let excess = self.pending().saturating_sub(hard_limit + self.newest_reply);
        excess > 0 && (excess > DRAINING_EXCESS || !self.is_draining(now))
    }

    /// Whether the client is reading replies of the log.
    pub(crate) fn is_draining(&self, now: Instant) -> bool {
        self.newest_reply > 0 && self.pending() > 0 && self.stalled_for(now) <= DRAINING_STALL_MAX
    }

    /// Where to append replies.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        self.held.as_mut().unwrap_or(&mut self.bytes)
    }

    /// Bytes that have not been sent.
    pub(crate) fn pending(&self) -> usize {
        self.bytes.len() - self.sent
    }

    /// Records whether a read `is_starved` of room by other replies. Returns whether it waits for
    /// them to be sent, which it does for at most `patience`.
    #[inline]
    pub(crate) fn waits_for_room(
        &mut self,
        is_starved: bool,
        now: Instant,
        patience: Span,
    ) -> bool {
        self.starved_since = is_starved.then(|| self.starved_since.unwrap_or(now));
        self.starved_since.is_some_and(|since| now.since(since) < patience)
    }

    /// Records the length of the reply that did not fit into memory, so that it is not built again
    /// before it fits.
    pub(crate) const fn await_room(&mut self, length: usize) {
        self.awaited_room = Some(length);
    }

    pub(crate) const fn awaited_room(&self) -> Option<usize> {
        self.awaited_room
    }

    /// Records that the request which may have waited for memory is answered.
    pub(crate) const fn end_wait_for_room(&mut self) {
        (self.starved_since, self.awaited_room) = (None, None);
    }

    /// Frees spare capacity, such as that of a reply that was cut.
    pub(crate) fn trim(&mut self) {
        for buffer in [&mut self.bytes].into_iter().chain(&mut self.held) {
            buffer.shrink_to(buffer.len() + BUFFER_RETAINED);
        }
    }

    /// Trims the buffers, and frees what was sent if that is worth a copy of the rest. No reply may
    /// be under way.
    pub(crate) fn release_memory(&mut self) {
        if self.sent >= self.bytes.len() / 8 {
            self.bytes.drain(..mem::take(&mut self.sent));
        }
        self.trim();
    }

    /// Sends what the socket takes in one call, and returns its length: 0 if the socket is full.
    pub(crate) fn flush(&mut self, stream: &mut impl Write, now: Instant) -> io::Result<usize> {
        if self.pending() == 0 {
            (self.progress, self.newest_reply) = (now, 0);
            return Ok(0);
        }
        let taken = loop {
            match stream.write(&self.bytes[self.sent..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(taken) => break taken,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(0),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        };
        self.sent += taken;
        (self.progress, self.last_sent, self.sends_first) = (now, now, false);
        self.compact();
        Ok(taken)
    }

    /// Whether the buffer is empty, and larger than that of an idle connection may be.
    pub(crate) const fn is_oversized(&self) -> bool {
        self.bytes.capacity() > BUFFER_RETAINED && self.bytes.is_empty()
    }

    /// Frees memory, except what the replies need that follow in the next turn, if any do.
    pub(crate) fn shrink(&mut self, has_more: bool) {
        self.bytes.shrink_to(if has_more { 2 * REPLIES_PER_TURN } else { BUFFER_RETAINED });
    }

    /// Drops the front of a half-sent buffer. Otherwise that of a client that always lags a little
    /// would grow without bound.
    fn compact(&mut self) {
        if self.pending() == 0 {
            self.bytes.clear();
            self.sent = 0;
        } else if self.sent >= self.bytes.len() / 2 {
            self.bytes.drain(..self.sent);
            self.sent = 0;
            self.bytes.shrink_to(self.bytes.len() + 2 * REPLIES_PER_TURN);
        }
    }
}

/// The bytes of a buffer that count towards the limit. Every connection may keep a small one, of
/// which only the content counts: otherwise idle clients would use up the limit.
pub(crate) const fn allocated(length: usize, capacity: usize) -> usize {
    if capacity > BUFFER_RETAINED { capacity } else { length }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(0);

    /// A socket that takes at most `room` bytes.
    struct Socket {
        room: usize,
        got: Vec<u8>,
    }

    impl Write for Socket {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let taken = bytes.len().min(self.room);
            if taken == 0 {
                return Err(ErrorKind::WouldBlock.into());
            }
            self.room -= taken;
            self.got.extend_from_slice(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn every_byte_is_sent_once_whatever_the_socket_takes() {
        let text: Vec<u8> = (0..=255).collect();
        for room in 1..=text.len() {
            let mut output = Output::new(NOW);
            let mut socket = Socket { room: 0, got: Vec::new() };
            output.buffer().extend_from_slice(&text);
            while output.pending() > 0 {
                assert_eq!(output.flush(&mut socket, NOW).unwrap(), 0);
                socket.room = room;
                assert!(output.flush(&mut socket, NOW).unwrap() > 0);
                socket.room = 0;
            }
            assert_eq!(socket.got, text, "{room} bytes at a time");
        }
    }

    #[test]
    fn a_buffer_counts_with_its_capacity_until_that_is_freed() {
        const MIB: usize = 1 << 20;
        let mut output = Output::new(NOW);
        output.buffer().reserve(16 * MIB);
        output.buffer().resize(8 * MIB, b'x');
        output.flush(&mut Socket { room: 2 * MIB, got: Vec::new() }, NOW).unwrap();
        assert_eq!((output.pending(), output.memory()), (6 * MIB, 16 * MIB));
        output.release_memory();
        assert_eq!((output.pending(), output.memory()), (6 * MIB, 6 * MIB + BUFFER_RETAINED));
        output.flush(&mut Socket { room: 5 * MIB, got: Vec::new() }, NOW).unwrap();
        assert!(output.memory() < 2 * MIB);
        output.flush(&mut Socket { room: MIB, got: Vec::new() }, NOW).unwrap();
        output.shrink(false);
        assert_eq!(output.memory(), 0);
    }

    #[test]
    fn a_sent_buffer_keeps_little_memory() {
        let mut output = Output::new(NOW);
        output.buffer().resize(BUFFER_RETAINED * 8, b'x');
        let mut socket = Socket { room: usize::MAX, got: Vec::new() };
        output.flush(&mut socket, NOW).unwrap();
        output.shrink(true);
        assert!(output.is_oversized(), "more replies are about to follow");
        output.shrink(false);
        assert!(output.bytes.capacity() <= BUFFER_RETAINED * 2);
    }
}
