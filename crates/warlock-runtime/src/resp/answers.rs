//! The queues of one worker: answers from the core, fetched keys, and new connections.

use std::mem;

use parking_lot::Mutex;
use warlock_node::api::worker::Answer;
use warlock_node::client::Endpoint;

use super::wire::Wire;

/// A connection that was accepted.
pub(super) struct Arrival {
    pub(super) wire: Wire,
    pub(super) peer: Endpoint,
    /// It is beyond the limit, and only for operators.
    pub(super) is_spare: bool,
}

/// What other threads send to one worker.
pub struct AnswerQueue {
    answers: Mutex<Vec<Answer>>,
    /// Places of connections whose keys have come from the disk.
    fetched: Mutex<Vec<usize>>,
    arrivals: Mutex<Vec<Arrival>>,
    waker: mio::Waker,
}

impl AnswerQueue {
    pub(super) fn new(waker: mio::Waker) -> Self {
        let (answers, fetched, arrivals) = Default::default();
        Self { answers, fetched, arrivals, waker }
    }

    pub fn push(&self, answer: Answer) {
        self.enqueue(&self.answers, answer);
    }

    pub(super) fn push_fetched(&self, place: usize) {
        self.enqueue(&self.fetched, place);
    }

    pub(super) fn push_arrival(&self, arrival: Arrival) {
        self.enqueue(&self.arrivals, arrival);
    }

    pub(super) fn drain_into(&self, out: &mut Vec<Answer>) {
        out.append(&mut self.answers.lock());
    }

    pub(super) fn take_fetched(&self) -> Vec<usize> {
        mem::take(&mut self.fetched.lock())
    }

    pub(super) fn take_arrivals(&self) -> Vec<Arrival> {
        mem::take(&mut self.arrivals.lock())
    }

    pub(super) fn wake(&self) {
        if let Err(error) = self.waker.wake() {
            tracing::error!(%error, "cannot wake an I/O worker");
        }
    }

    /// Queues `item`, and wakes the worker if that queue was empty.
    fn enqueue<T>(&self, queue: &Mutex<Vec<T>>, item: T) {
        let mut queue = queue.lock();
        queue.push(item);
        if queue.len() == 1 {
            drop(queue);
            self.wake();
        }
    }
}
