//! Reads that the backing Redis answers, outside the log.
//!
//! The reads of one turn form a batch. A connection has reads in only one batch at a time, and its
//! other commands wait for them. So nothing is overtaken if the batch must go through the log.

use warlock_paxos::{Instant, Span};
use warlock_resp::{Request, RequestSpans};
use warlock_store::entry::{self, Entries, Head, Kind, User};
use warlock_store::{Lookups, Reader};

use crate::api::shared::Shared;
use crate::api::worker::{Answer, Caller, Chunk, Replies, WorkerRequest};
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

    /// Waits for the backing Redis. Returns the answer for the worker, and then a request for the
    /// host with the reads that are left.
    ///
    /// All are left if the lease has ended meanwhile (L3), or the users have changed (A2). Those
    /// behind very long replies are left too, because the log executes them as their clients read.
    pub fn run(
        mut self,
        shared: &Shared,
        clock: impl Fn() -> Instant,
    ) -> (Option<Answer>, Option<WorkerRequest>) {
        let began = clock();
        let (replies, lookups) = self.ask(&shared.store);
        let took = clock().since(began);
        let has_lost_lease = self.needs_lease && shared.lease.held(clock).is_none();
        if has_lost_lease || shared.store.security().version() != self.access_version {
            return (None, Some(WorkerRequest::Write(self.chunk)));
        }
        let rest = self.split_off(replies.count()).map(WorkerRequest::Write);
        (Some(Answer::Replies(replies.with_reports(vec![self.report(took, lookups)]))), rest)
    }

    /// The replies to the first reads. Each exchange has as many as are likely to fit.
    fn ask(&self, store: &Reader) -> (Replies, Lookups) {
        let remote = store.remote().expect("only a remote backend gets reads");
        let (mut bytes, mut ends, mut calls) = (Vec::new(), Vec::new(), self.chunk.calls.iter());
        let (mut lookups, mut longest) = (Lookups::default(), 1);
        let (mut rest, mut count) = (&self.chunk.entries[..], FIRST_READS);
        while !rest.is_empty() && bytes.len() < REPLIED_MAX {
            let part;
            (part, rest) = if count < calls.len() { split(rest, count) } else { (rest, &[][..]) };
            lookups.include(remote.answer(part, self.now_us, |reply| {
                if bytes.len() < REPLIED_MAX {
                    longest = reply.len().max(longest);
                    bytes.extend_from_slice(reply);
                    let end = u32::try_from(bytes.len()).expect("replies have a limit");
                    ends.extend(calls.next().map(|call| (call.connection, end)));
                }
            }));
            count = REPLIED_MAX.saturating_sub(bytes.len()).div_ceil(longest);
        }
        (Replies::new(bytes, ends), lookups)
    }

    /// Removes the reads behind the first `count`, if there are any.
    fn split_off(&mut self, count: usize) -> Option<Chunk> {
        let Chunk { worker, entries, calls, remarks, .. } = &mut self.chunk;
        self.names.truncate(count);
        (count < calls.len()).then(|| Chunk {
            worker: *worker,
            entries: split(entries, count).1.to_vec(),
            calls: calls.split_off(count),
            remarks: remarks.clone(),
            ..Chunk::default()
        })
    }

    /// Each read gets an equal share of the time that all have taken.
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

/// The first `count` of these entries, and the others.
fn split(entries: &[u8], count: usize) -> (&[u8], &[u8]) {
    let (mut walk, mut spans) = (Entries::new(entries), RequestSpans::default());
    (0..count).for_each(|_| _ = walk.next(&mut spans));
    entries.split_at(entries.len() - walk.rest().len())
}

/// The reads of the first exchange, whose replies show how long the others may be.
const FIRST_READS: usize = 64;

/// Bytes of replies after which the further reads of a turn go to the log.
const REPLIED_MAX: usize = 16 * 1024 * 1024;
