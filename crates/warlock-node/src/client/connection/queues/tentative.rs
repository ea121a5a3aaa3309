//! The commands in flight behind one that may block (B4).
//!
//! All of them may block too, and they are consecutive entries of one proposal. If one blocks, the
//! state machine executes none of those behind it, and they are deferred again.

use std::mem;

use warlock_resp::Request;

use super::deferred::{Deferred, DeferredKind};
use crate::client::limits::TENTATIVE_FIRST;

/// The tentative commands of one connection. They are its newest commands in flight.
#[derive(Debug)]
pub(crate) struct Tentative {
    count: usize,
    /// Their requests, unless the connection is being closed. Allocated on first use.
    requests: Option<Box<Deferred>>,
    /// The limit of `count`. A block resets it and any other reply raises it by one, so the
    /// commands that enter the log in vain are no more than those that are executed.
    count_max: usize,
    /// The command ahead of them was tentative itself.
    is_promoted: bool,
}

impl Tentative {
    pub(crate) const fn new() -> Self {
        Self { count: 0, requests: None, count_max: TENTATIVE_FIRST, is_promoted: false }
    }

    pub(crate) const fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn bytes(&self) -> usize {
        self.requests.as_ref().map_or(0, |requests| requests.bytes())
    }

    pub(crate) const fn has_room(&self) -> bool {
        self.count < self.count_max
    }

    /// Whether the command ahead of them was tentative, and is therefore not counted yet.
    pub(crate) const fn is_promoted(&self) -> bool {
        self.is_promoted
    }

    pub(crate) fn push(&mut self, request: Request<'_>) {
        self.requests.get_or_insert_default().push(request, DeferredKind::Barrier);
        self.count += 1;
    }

    /// Records that the command ahead of them has not blocked. The first one takes its place.
    pub(crate) fn promote(&mut self) {
        self.count_max = self.count_max.saturating_add(1);
        self.is_promoted = self.count > 0;
        self.count = self.count.saturating_sub(1);
        self.requests.iter_mut().for_each(|requests| requests.pop());
    }

    /// Records that it has blocked, and puts their requests ahead of the `deferred` ones. Returns
    /// how many commands they were.
    pub(crate) fn take_back(&mut self, deferred: &mut Option<Box<Deferred>>) -> usize {
        if let Some(requests) = self.requests.take() {
            deferred.get_or_insert_default().prepend(&requests);
        }
        (self.count_max, self.is_promoted) = (0, false);
        mem::take(&mut self.count)
    }

    /// Makes sure that none is sent again.
    pub(crate) fn drop_requests(&mut self) {
        self.requests = None;
    }
}
