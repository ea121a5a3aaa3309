//! The queue of answers from the core to one worker.

use parking_lot::Mutex;
use warlock_node::api::worker::Answer;

/// Answers on their way to one worker.
pub(crate) struct AnswerQueue {
    answers: Mutex<Vec<Answer>>,
    /// Places of connections whose keys have come from the disk.
    fetched: Mutex<Vec<usize>>,
    waker: mio::Waker,
}

impl AnswerQueue {
    pub(super) fn new(waker: mio::Waker) -> Self {
        Self { answers: Mutex::default(), fetched: Mutex::default(), waker }
    }

    /// Queues `answer`, and wakes the worker if the queue was empty.
    pub(crate) fn push(&self, answer: Answer) {
        let mut answers = self.answers.lock();
        let was_empty = answers.is_empty();
        answers.push(answer);
        drop(answers);
        if was_empty {
            self.wake();
        }
    }

    /// The same for a connection whose keys have come from the disk.
    pub(super) fn push_fetched(&self, place: usize) {
        let mut fetched = self.fetched.lock();
        fetched.push(place);
        if fetched.len() == 1 {
            drop(fetched);
            self.wake();
        }
    }

    pub(super) fn take_fetched(&self) -> Vec<usize> {
        std::mem::take(&mut self.fetched.lock())
    }

    /// Makes the worker look around: for new connections, or because the front end is stopping.
    pub(super) fn wake(&self) {
        if let Err(error) = self.waker.wake() {
            tracing::error!(%error, "cannot wake an I/O worker");
        }
    }

    /// Moves all queued answers to `out`.
    pub(super) fn drain_into(&self, out: &mut Vec<Answer>) {
        out.append(&mut self.answers.lock());
    }
}
