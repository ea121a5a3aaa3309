//! Tracks records on their way to the log thread, and holds back the outputs that may only happen
//! once those records are durable (P1).

use std::collections::VecDeque;
use std::mem;

use warlock_node::assembly::highest_ballot;
use warlock_paxos::{Ballot, Durable, Output, Record};

use super::disk::{Append, LogHandle};
use crate::peer::Votes;

/// With so many bytes unwritten, the core learns of each sync at once: it drops messages while it
/// believes that too much is unwritten.
const AWAITED_BYTES: usize = 1024 * 1024;

/// The core thread's side of the log.
pub(super) struct LogWriter {
    thread: LogHandle,
    /// What has come since the last [`flush`](Self::flush).
    next: Append,
    /// The log thread was given records, and may not have run since.
    has_woken_thread: bool,
    /// What the disk will hold once every record is durable.
    written: Durable,
    waiting: VecDeque<Waiting>,
    /// Bytes of content in `waiting`.
    unwritten_bytes: usize,
    ballot: Ballot,
}

/// Outputs that wait for a record, or only for the records before them.
struct Waiting {
    is_record: bool,
    bytes: usize,
    durable: Durable,
    then: Vec<Output>,
}

/// What a sync of the log has released.
pub(super) struct Released {
    /// How many `Persist` outputs are complete.
    pub(super) entries: u64,
    /// What the disk holds now.
    pub(super) durable: Durable,
    pub(super) outputs: Vec<Output>,
}

impl LogWriter {
    /// A writer for a log that holds promises up to `ballot`.
    pub(super) fn new(thread: LogHandle, ballot: Ballot) -> Self {
        Self {
            thread,
            next: Append::default(),
            has_woken_thread: false,
            written: Durable::NONE,
            waiting: VecDeque::new(),
            unwritten_bytes: 0,
            ballot,
        }
    }

    /// Queues a record and holds back `then`, except the outputs that `take_vote` adds to the votes
    /// of the log thread. Returns `then` if there is nothing to wait for.
    pub(super) fn persist(
        &mut self,
        record: Option<Record>,
        mut then: Vec<Output>,
        take_vote: impl Fn(&Output, &mut Votes, Durable) -> bool,
    ) -> Option<Vec<Output>> {
        let is_record = record.is_some();
        let bytes = record.as_ref().map_or(0, Record::content_bytes);
        if let Some(record) = record {
            self.ballot = highest_ballot(self.ballot, &record);
            self.written.note(&record);
            self.next.records.push(record);
            then.retain(|output| !take_vote(output, &mut self.next.votes, self.written));
        } else if self.waiting.is_empty() {
            return Some(then);
        }
        self.unwritten_bytes += bytes;
        self.next.is_awaited |= !then.is_empty() || self.unwritten_bytes >= AWAITED_BYTES;
        self.waiting.push_back(Waiting { is_record, bytes, durable: self.written, then });
        None
    }

    /// Passes the queued records to the log thread as one group.
    pub(super) fn flush(&mut self) {
        if !self.next.records.is_empty() || self.next.is_awaited {
            self.thread.append(mem::take(&mut self.next));
            self.has_woken_thread = true;
        }
    }

    /// Releases what waited for the records that have become durable, if any have.
    pub(super) fn take_synced(&mut self) -> Option<Released> {
        let mut records = Some(self.thread.take_synced()).filter(|records| *records > 0)?;
        let mut released = Released { entries: 0, durable: Durable::NONE, outputs: Vec::new() };
        while let Some(next) = self.waiting.pop_front_if(|next| !next.is_record || records > 0) {
            records -= u64::from(next.is_record);
            self.unwritten_bytes -= next.bytes;
            released.entries += 1;
            released.durable = next.durable;
            match released.outputs.is_empty() {
                true => released.outputs = next.then,
                false => released.outputs.extend(next.then),
            }
        }
        self.has_woken_thread = false;
        assert!(records == 0, "P1: more records were synced than written");
        Some(released)
    }

    /// Lets the log thread start its sync, in case it was woken on this very processor.
    pub(super) fn yield_to_thread(&mut self) {
        if mem::take(&mut self.has_woken_thread) {
            std::thread::yield_now();
        }
    }

    pub(super) const fn thread(&self) -> &LogHandle {
        &self.thread
    }

    /// Bytes of content that are not durable yet.
    pub(super) const fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes
    }

    /// The highest ballot ever given to the log.
    pub(super) const fn ballot(&self) -> Ballot {
        self.ballot
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::Notice;

    use super::*;

    const OUTPUT: Output = Output::Notify(Notice::SnapshotWanted);

    #[test]
    fn only_a_sync_that_the_core_waits_for_wakes_it() {
        let (thread, disk) = LogHandle::stub();
        let mut log = LogWriter::new(thread, Ballot::ZERO);
        for is_vote in [true, false] {
            assert!(log.persist(Some(Record::Probe), vec![OUTPUT], |_, _, _| is_vote).is_none());
            log.flush();
            assert!(log.take_synced().is_none(), "P1: nothing is durable yet");
            assert_eq!(disk(), [!is_vote]);
            let Released { entries, outputs, .. } = log.take_synced().unwrap();
            assert_eq!((entries, outputs.len()), (1, usize::from(!is_vote)));
        }
    }

    #[test]
    fn an_output_behind_a_vote_asks_for_a_wake_of_its_own() {
        let (thread, disk) = LogHandle::stub();
        let mut log = LogWriter::new(thread, Ballot::ZERO);
        for record in [Some(Record::Probe), None] {
            assert!(log.persist(record, vec![OUTPUT], |_, _, _| true).is_none());
            log.flush();
        }
        assert_eq!(disk(), [false, true]);
        let Released { entries, outputs, .. } = log.take_synced().unwrap();
        assert_eq!((entries, outputs.len()), (2, 1));
    }
}
