//! The thread that waits for a backing Redis, so that its I/O worker need not.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::{io, thread};

use tokio::sync::mpsc::UnboundedSender;
use warlock_node::Shared;
use warlock_node::api::worker::WorkerRequest;
use warlock_node::client::Reads;

use super::answers::AnswerQueue;

/// Starts it for the worker that has `queue`. It ends when the sender is dropped.
pub(super) fn start(
    shared: Arc<Shared>,
    queue: Arc<AnswerQueue>,
    asks: UnboundedSender<WorkerRequest>,
) -> io::Result<Sender<Reads>> {
    let (sender, all) = channel::<Reads>();
    thread::Builder::new().name("side-reader".to_owned()).spawn(move || {
        for reads in all {
            let (answer, rest) = reads.run(&shared, crate::process::clock::now);
            answer.into_iter().for_each(|answer| queue.push(answer));
            // Without a core the process is ending.
            rest.into_iter().for_each(|ask| _ = asks.send(ask));
        }
    })?;
    Ok(sender)
}
