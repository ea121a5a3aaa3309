//! A connection on which the node pushes, and which takes further commands meanwhile.

use std::collections::VecDeque;

use warlock_errors::HttpError;

use super::Command;
use super::command::{Access, Request};
use super::connection::{Connection, Job, Receipt};
use super::reply::Reply;
use crate::places::Place;
use crate::problem::Problem;

/// A connection for one subscriber. A connection that ends is not replaced, because the pushes in
/// between would be missing.
pub struct Subscription {
    connection: Connection,
    /// Pushes that have arrived, and that the subscriber has not taken.
    pushes: VecDeque<Reply>,
    /// The commands without a reply, the oldest first.
    pending: VecDeque<Receipt>,
    _place: Place,
}

/// A message of the node on a [`Subscription`].
pub enum Delivery {
    /// A push. A push that is too long is a null.
    Push(Reply),
    /// The reply to the oldest pending command. All earlier pushes have been delivered.
    Reply(Reply),
}

impl Subscription {
    /// Takes over a `connection` that listens, and on which the node has accepted a subscription.
    pub(super) const fn new(connection: Connection, place: Place) -> Self {
        Self { connection, pushes: VecDeque::new(), pending: VecDeque::new(), _place: place }
    }

    /// Queues a command, which [`Self::next`] sends. The caller limits [`Self::pending`].
    pub fn send(&mut self, command: Command) {
        let (job, receipt) = Job::new(Request::new(Access::Write, &[command]), None);
        self.connection.push(job);
        self.pending.push_back(receipt);
    }

    /// The number of commands whose replies were not delivered yet.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Takes the pushes that have arrived together with the last one.
    pub fn arrived(&mut self) -> impl Iterator<Item = Reply> {
        self.pushes.drain(..)
    }

    /// Waits for the next message. Cancelling the wait loses nothing.
    ///
    /// # Errors
    /// The node has closed the connection.
    pub async fn next(&mut self) -> Result<Delivery, Problem> {
        loop {
            if let Some(push) = self.pushes.pop_front() {
                return Ok(Delivery::Push(push));
            }
            let oldest = async { Some(self.pending.front_mut()?.wait().await) };
            let outcome = tokio::select! {
                biased;
                pushes = self.connection.pushes() => {
                    if !pushes.is_empty() {
                        self.pushes = pushes.into();
                        continue;
                    }
                    // The node may have sent a reply before it closed the connection.
                    match self.pending.front_mut() {
                        Some(receipt) => receipt.try_outcome().ok_or_else(closed)?,
                        None => return Err(closed()),
                    }
                }
                Some(outcome) = oldest => outcome,
            };
            self.pending.pop_front();
            return Ok(Delivery::Reply(outcome.map_err(|_| closed())?.swap_remove(0)));
        }
    }
}

fn closed() -> Problem {
    let detail = "the node has ended the stream: connect again, to any node";
    Problem::new(HttpError::NodeUnavailable, detail)
}
