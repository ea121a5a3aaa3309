//! Journals made by hand. Times are in milliseconds.

use std::ops::Range;

use crate::actors::{Claim, DeedId, Fate, Heard, Hearing, Journal, Move, Queue, What};
use crate::check::Violation;

pub(super) const MILLISECOND: u64 = 1_000_000;

pub(super) const EXCLUSIVE: Claim =
    Claim { names: &["la"], permits: Some(1), ttl_ms: Some(100), session: None, wait: None };

impl Journal {
    pub(super) fn moved(&mut self, made: Move, during: Range<u64>, fate: Fate) -> DeedId {
        self.did(What::Contend(made), during, fate)
    }

    /// A deed of an actor of its own, on the first node.
    pub(super) fn did(&mut self, what: What, during: Range<u64>, fate: Fate) -> DeedId {
        let id = self.begin(self.deeds.len(), 1, what, during.start * MILLISECOND);
        self.end(id, fate, during.end * MILLISECOND);
        id
    }

    /// One that made what bears its number.
    pub(super) fn made(&mut self, what: What, during: Range<u64>) -> DeedId {
        self.did(what, during, Fate::Done(Some(DeedId(self.deeds.len()))))
    }

    pub(super) fn pushed(&mut self, during: Range<u64>) -> DeedId {
        self.made(What::Push(Queue::Busy), during)
    }

    /// A wait without a timeout, which has its place a millisecond after it was asked.
    pub(super) fn waited(&mut self, during: Range<u64>, fate: Fate) -> DeedId {
        let placed_ns = Some((during.start + 1) * MILLISECOND);
        let id = self.did(What::Pop { queues: &[Queue::Busy], timeout_ms: Some(0) }, during, fate);
        self.deeds[id.0].placed_ns = placed_ns;
        id
    }

    /// A connection that is still open, and took this long to subscribe.
    pub(super) fn listened(&mut self, during: Range<u64>, heard: &[Heard]) {
        self.hearings.push(Hearing {
            actor: 0,
            node: 1,
            asked_ns: during.start * MILLISECOND,
            confirmed_ns: during.end * MILLISECOND,
            heard: heard.to_vec(),
            is_open: true,
        });
    }
}

#[track_caller]
pub(super) fn assert_says(verdict: Result<(), Violation>, words: &str) {
    let sentence = verdict.expect_err("it is found").sentence;
    assert!(sentence.contains(words), "{sentence}");
}
