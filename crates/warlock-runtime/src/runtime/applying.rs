//! The thread that applies long batches, so that elections, leases and the log are not held up.

use std::collections::VecDeque;
use std::sync::mpsc::{Sender, channel};
use std::{io, thread};

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use warlock_node::Work;
use warlock_paxos::Output;
use warlock_store::Reader;

use crate::backend::fetchers;

/// Sends batches to the thread, and holds back the replica's outputs that assume that the
/// batch is applied while one is there. Dropping it ends the thread.
pub struct ApplyThread {
    works: Sender<Box<Work>>,
    is_busy: bool,
    held: VecDeque<Output>,
    /// Bytes of the batches in `held`.
    held_bytes: usize,
}

impl ApplyThread {
    /// Starts the thread. Applied batches come back through the receiver.
    pub fn start(store: Reader) -> io::Result<(Self, UnboundedReceiver<Box<Work>>)> {
        let (works, queue) = channel::<Box<Work>>();
        let (done, applied) = unbounded_channel();
        thread::Builder::new().name("applier".to_owned()).spawn(move || {
            for mut work in queue {
                work.fetch(&store).inspect(fetchers::run);
                work.run();
                let _ = done.send(work);
            }
        })?;
        Ok((Self { works, is_busy: false, held: VecDeque::new(), held_bytes: 0 }, applied))
    }

    pub(super) fn begin(&mut self, work: Box<Work>) {
        self.is_busy = true;
        if self.works.send(work).is_err() {
            tracing::error!("the applying thread has stopped");
        }
    }

    pub(super) const fn finish(&mut self) {
        self.is_busy = false;
    }

    /// Whether an output of the replica has to wait.
    pub(super) const fn holds_back(&self, output: &Output) -> bool {
        self.is_busy && output.awaits_batch()
    }

    pub(super) fn hold(&mut self, output: Output) {
        self.held_bytes += output.unapplied_bytes();
        self.held.push_back(output);
    }

    /// Returns the oldest held output, unless the thread is busy again.
    pub(super) fn release(&mut self) -> Option<Output> {
        let output = self.held.pop_front_if(|_| !self.is_busy)?;
        self.held_bytes -= output.unapplied_bytes();
        Some(output)
    }

    /// Bytes of the decided batches that wait to be applied.
    pub(super) const fn unapplied_bytes(&self) -> usize {
        self.held_bytes
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{Ballot, Incarnation, Message, NodeId, Notice, Origin, Propose};

    use super::*;

    #[test]
    fn only_a_proposal_passes_a_long_batch() {
        let (mut thread, _applied) = ApplyThread::start(warlock_store::new(4).1).unwrap();
        thread.is_busy = true;
        let to = NodeId::new(1);
        let origin = Origin { node: to, incarnation: Incarnation::new(1), sequence: 1 };
        let propose =
            Propose { ballot: Ballot::ZERO, origin, previous: None, commands: vec![].into() };
        assert!(thread.holds_back(&Output::Notify(Notice::SnapshotWanted)));
        assert!(!thread.holds_back(&Output::Send { to, message: Message::Propose(propose) }));
    }
}
