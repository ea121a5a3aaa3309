//! The requests of one connection that wait for an earlier one.

use std::collections::VecDeque;

use warlock_resp::{Progress, Request, RequestLimits, RequestParser, RequestSpans, encode_request};

use crate::client::limits::{BUFFER_RETAINED, READS_THROUGH_LOG};

/// A queue of requests. They are copies, because the input buffer is reused.
///
/// They share one buffer, so holding a command back allocates nothing once the buffer is warm.
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    bytes: Vec<u8>,
    /// Where the first command starts in `bytes`.
    start: usize,
    items: VecDeque<Item>,
    /// Items of the kind [`DeferredKind::Write`].
    writes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Item {
    /// Bytes of its encoding.
    length: usize,
    kind: DeferredKind,
}

/// How a deferred request affects those after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeferredKind {
    /// It only reads the store, so it may go through the log instead.
    Read,
    /// It needs no earlier reply, and changes nothing in the store.
    Immediate,
    /// It must run by itself, but changes nothing in the store.
    Local,
    /// It changes the store, so a later read needs its own ticket.
    Write,
    /// The same for one that blocks, moves keys or waits for replication.
    Barrier,
}

impl Deferred {
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len() - self.start
    }

    /// All requests, in RESP.
    pub(crate) fn encoded(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub(crate) const fn writes(&self) -> usize {
        self.writes
    }

    /// Whether the first request is a read, and only few and short reads stand before a write.
    #[inline]
    pub(crate) fn holds_up_write(&self, bytes_max: usize) -> bool {
        if self.writes == 0 || self.items.front().is_none_or(|it| it.kind != DeferredKind::Read) {
            return false;
        }
        let mut bytes = 0;
        for Item { length, kind } in self.items.iter().take(READS_THROUGH_LOG + 1) {
            match kind {
                DeferredKind::Read | DeferredKind::Immediate => bytes += length,
                DeferredKind::Write => return bytes < bytes_max,
                DeferredKind::Local | DeferredKind::Barrier => break,
            }
        }
        false
    }

    /// Whether any may change the store.
    pub(crate) fn has_barrier(&self) -> bool {
        self.before_barrier() < self.items.len()
    }

    /// How many commands stand before the first that a ticket asked for now would not cover.
    pub(crate) fn before_barrier(&self) -> usize {
        let is_barrier = |it: &Item| matches!(it.kind, DeferredKind::Write | DeferredKind::Barrier);
        self.items.iter().position(is_barrier).unwrap_or(self.items.len())
    }

    pub(crate) fn push(&mut self, request: Request<'_>, kind: DeferredKind) {
        if self.start > self.bytes.len() / 2 {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
        let before = self.bytes.len();
        encode_request(request.args(), &mut self.bytes);
        self.items.push_back(Item { length: self.bytes.len() - before, kind });
        self.writes += usize::from(kind == DeferredKind::Write);
    }

    /// Puts the requests of `earlier` ahead of these.
    pub(crate) fn prepend(&mut self, earlier: &Self) {
        self.bytes.splice(..self.start, earlier.encoded().iter().copied());
        self.start = 0;
        earlier.items.iter().rev().for_each(|item| self.items.push_front(*item));
        self.writes += earlier.writes;
    }

    pub(crate) fn first<'a>(&'a self, spans: &'a mut RequestSpans) -> Option<Request<'a>> {
        let item = self.items.front()?;
        let bytes = &self.bytes[self.start..][..item.length];
        let mut parser = RequestParser::new(RequestLimits::CEILING);
        let progress = parser.parse(bytes, spans).expect("an encoded request is well formed");
        assert!(
            progress == Progress::Complete { consumed: item.length },
            "an encoded request is one request"
        );
        Some(spans.request(bytes))
    }

    /// Removes the first request. The others stay where they are in memory.
    pub(crate) fn pop(&mut self) {
        let Some(item) = self.items.pop_front() else { return };
        self.start += item.length;
        self.writes -= usize::from(item.kind == DeferredKind::Write);
        if self.items.is_empty() {
            self.clear();
        }
    }

    pub(crate) fn clear(&mut self) {
        self.items.clear();
        self.items.shrink_to(BUFFER_RETAINED / size_of::<Item>());
        self.bytes.clear();
        self.bytes.shrink_to(BUFFER_RETAINED);
        self.start = 0;
        self.writes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(deferred: &mut Deferred, text: &str, kind: DeferredKind) {
        let mut input = Vec::new();
        let words: Vec<_> = text.split(' ').map(str::as_bytes).collect();
        encode_request(words.into_iter(), &mut input);
        let mut spans = RequestSpans::default();
        let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
        let _ = parser.parse(&input, &mut spans).unwrap();
        deferred.push(spans.request(&input), kind);
    }

    fn first(deferred: &Deferred) -> Option<String> {
        let mut spans = RequestSpans::default();
        let request = deferred.first(&mut spans)?;
        Some(String::from_utf8(request.args().collect::<Vec<_>>().join(&b' ')).unwrap())
    }

    #[test]
    fn commands_come_out_in_the_order_in_which_they_went_in() {
        let mut deferred = Deferred::default();
        for number in 0..100 {
            push(&mut deferred, &format!("GET key{number}"), DeferredKind::Read);
        }
        for number in 0..100 {
            assert_eq!(first(&deferred), Some(format!("GET key{number}")));
            deferred.pop();
            push(&mut deferred, &format!("GET key{}", number + 100), DeferredKind::Read);
        }
        assert_eq!(deferred.len(), 100);
        for number in 100..200 {
            assert_eq!(first(&deferred), Some(format!("GET key{number}")));
            deferred.pop();
        }
        assert_eq!((first(&deferred), deferred.bytes(), deferred.len()), (None, 0, 0));
    }

    #[test]
    fn a_ticket_covers_what_stands_before_the_first_write() {
        let mut deferred = Deferred::default();
        push(&mut deferred, "GET a", DeferredKind::Read);
        push(&mut deferred, "PING", DeferredKind::Immediate);
        assert!(!deferred.holds_up_write(usize::MAX));
        push(&mut deferred, "SET a 1", DeferredKind::Write);
        push(&mut deferred, "GET a", DeferredKind::Read);
        assert!(deferred.holds_up_write(usize::MAX) && !deferred.holds_up_write(10));
        assert_eq!(deferred.before_barrier(), 2);
        deferred.pop();
        deferred.pop();
        assert_eq!(deferred.before_barrier(), 0);
        deferred.pop();
        assert!(!deferred.holds_up_write(usize::MAX));
        assert_eq!(deferred.before_barrier(), 1);
    }
}
