//! The threads that do the [jobs](warlock_node::api::jobs) of connections, one each.
//!
//! They may block on a file or on another server, which neither the core nor an I/O worker may.
//! Permits limit their number.

mod export;
mod send;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::time::Duration;
use std::{io, thread};

use warlock_node::api::jobs::{BackgroundJob, Report};
use warlock_node::api::worker::{Answer, ConnectionId};
use warlock_node::client::Turn;
use warlock_wal::AnchoredPath;

use super::answers::AnswerQueue;

/// A connection's hold on the thread of its job. Dropping it makes the thread give up.
#[derive(Default)]
pub(super) struct CancelGuard(Option<Sender<()>>);

/// The thread's end of a [`CancelGuard`].
struct Line {
    more: Receiver<()>,
    connection: ConnectionId,
    queue: Arc<AnswerQueue>,
}

impl CancelGuard {
    /// Has a job of `connection` done. Its reports go to `queue`.
    pub(super) fn take(
        &mut self,
        job: BackgroundJob,
        (connection, queue): (ConnectionId, &Arc<AnswerQueue>),
        turn: &Turn,
        data_dir: &AnchoredPath,
    ) {
        let mut line = || {
            let (tx, more) = channel();
            self.0 = Some(tx);
            Line { more, connection, queue: Arc::clone(queue) }
        };
        let refusal = |error| format!("ERR cannot start a thread: {error}");
        let failure = match job {
            BackgroundJob::More => {
                // A thread that has ended has reported why.
                let _ended = self.0.as_ref().map(|tx| tx.send(()));
                None
            }
            BackgroundJob::Export(job) => {
                let (shared, directory) = (Arc::clone(&turn.shared), data_dir.clone());
                let work = move |line: &Line| export::run(job, &directory, &shared, line);
                let started = line().serve("export", work);
                started.err().map(|error| Report::Exported(Err(refusal(error))))
            }
            BackgroundJob::Send(job) => {
                let started = line().serve("migrate", move |line| send::run(*job, line));
                let failure = |it| Report::Sent { confirmed: Vec::new(), error: Some(refusal(it)) };
                started.err().map(failure)
            }
        };
        if let Some(report) = failure {
            queue.push(Answer::Reported { connection, report });
        }
    }
}

impl Line {
    /// Starts a thread whose last report is the result of `work`.
    fn serve(
        self,
        name: &str,
        work: impl FnOnce(&Self) -> Report + Send + 'static,
    ) -> io::Result<()> {
        let body = move || self.report(work(&self));
        thread::Builder::new().name(name.to_owned()).spawn(body).map(drop)
    }

    fn report(&self, report: Report) {
        self.queue.push(Answer::Reported { connection: self.connection, report });
    }

    /// Waits until the client has room for another part.
    fn await_room(&self, patience: Duration) -> io::Result<()> {
        self.more.recv_timeout(patience).map_err(|error| match error {
            RecvTimeoutError::Timeout => io::Error::other("the client has stopped reading"),
            RecvTimeoutError::Disconnected => io::Error::other(GONE),
        })
    }

    /// Fails if the connection has closed. Not for the time between a part and its room.
    fn check(&self) -> io::Result<()> {
        match self.more.try_recv() {
            Err(TryRecvError::Disconnected) => Err(io::Error::other(GONE)),
            Ok(()) | Err(TryRecvError::Empty) => Ok(()),
        }
    }
}

const GONE: &str = "the client has gone";
