//! Reads that the backing Redis answers, outside the log.
//!
//! The reads of one turn form a batch. A connection has reads in only one batch at a time, and its
//! other commands wait for them. So nothing is overtaken if the batch must go through the log.

use warlock_paxos::{Instant, Span};
use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans};
use warlock_store::Lookups;
use warlock_store::entry::{self, Entries, Head, Kind, User};

use crate::api::replies::TOO_MANY_REPLIES;
use crate::api::shared::Shared;
use crate::api::worker::{Answer, Caller, Chunk, Replies, Undelivered, WorkerRequest};
use crate::statistics::words::slow_words;
use crate::statistics::{CommandReport, Remarks, SlowCommand};

/// The reads of one turn of a worker.
#[derive(Debug)]
pub struct Reads {
    chunk: Chunk,
    /// The name of each command.
    names: Vec<&'static str>,
    /// Estimate of the log time, in microseconds.
    now_us: u64,
    /// One of them is linearizable only while this node holds the master lease.
    needs_lease: bool,
    /// The version of the oldest users that one of them was judged by.
    access_version: u64,
}

impl Reads {
    pub(crate) fn new(worker: usize, now_us: u64, slow_from: Option<Span>) -> Self {
        let remarks = Remarks { slow_from, ..Remarks::default() };
        let chunk = Chunk { worker, remarks, ..Chunk::default() };
        Self { chunk, names: Vec::new(), now_us, needs_lease: false, access_version: u64::MAX }
    }

    /// Records that a read was judged by the users of this version.
    pub(crate) fn note_judged(&mut self, access_version: u64) {
        self.access_version = self.access_version.min(access_version);
    }

    /// Adds a read of `user` in database `db`, and gives its length in bytes.
    pub(crate) fn push(
        &mut self,
        caller: Caller,
        (user, db): (User, u8),
        (name, request): (&'static str, Request<'_>),
        is_leased: bool,
    ) -> usize {
        let (head, before) = (Head::of(Kind::Command(db)), self.chunk.entries.len());
        let head = Head { user, caller: Some(caller), ..head };
        entry::encode(head, request.args(), &mut self.chunk.entries);
        self.chunk.calls.push(caller);
        self.names.push(name);
        self.needs_lease |= is_leased;
        self.chunk.entries.len() - before
    }

    pub(super) const fn count(&self) -> usize {
        self.chunk.calls.len()
    }

    /// Waits for the backing Redis, and returns the answer for the worker.
    ///
    /// # Errors
    /// The lease ended meanwhile (L3), or the users changed (A2). The caller sends this request to
    /// the host instead.
    #[expect(clippy::result_large_err, reason = "once for a round trip to the backing Redis")]
    pub fn run(
        self,
        shared: &Shared,
        clock: impl Fn() -> Instant,
    ) -> Result<Answer, WorkerRequest> {
        let (mut bytes, mut ends, mut calls) = (Vec::new(), Vec::new(), self.chunk.calls.iter());
        let began = clock();
        let lookups = shared.store.proxy(&self.chunk.entries, self.now_us, |reply| {
            match bytes.len() > REPLIED_MAX {
                true => ReplyWriter::new(&mut bytes, Protocol::Resp2).error(TOO_MANY_REPLIES),
                false => bytes.extend_from_slice(reply),
            }
            let end = u32::try_from(bytes.len()).expect("replies have a limit");
            ends.extend(calls.next().map(|call| (call.connection, end)));
        });
        let took = clock().since(began);
        let has_lost_lease = self.needs_lease && shared.lease.held(clock).is_none();
        if has_lost_lease || shared.store.access_version() != self.access_version {
            return Err(WorkerRequest::Write(self.chunk));
        }
        let replies = Replies::new(bytes, ends, &Undelivered::default());
        Ok(Answer::Replies(replies.with_reports(vec![self.report(took, lookups)])))
    }

    /// The reads have taken one exchange, of which each gets an equal share.
    fn report(&self, took: Span, lookups: Lookups) -> CommandReport {
        let took = Span::from_nanos(took.nanos() / self.names.len().max(1) as u64);
        let mut report = CommandReport::default();
        report.tally.lookups = lookups;
        for run in self.names.chunk_by(|one, next| one == next) {
            report.tally.note_time(run[0], took, run.len() as u64);
        }
        if self.chunk.remarks.slow_from.is_some_and(|least| took >= least) {
            let (mut entries, mut spans) =
                (Entries::new(&self.chunk.entries), RequestSpans::default());
            for &Caller { connection, .. } in &self.chunk.calls {
                let Some(Ok((_, request))) = entries.next(&mut spans) else { break };
                report.slow.push(SlowCommand { connection, words: slow_words(request), took });
            }
        }
        report
    }
}

/// Bytes of replies after which further reads of the same turn are refused.
const REPLIED_MAX: usize = 256 * 1024 * 1024;
