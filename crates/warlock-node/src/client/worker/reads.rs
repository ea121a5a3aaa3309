//! Reads that the backing Redis answers, outside the log.
//!
//! The reads of one turn form a batch. A connection has reads in only one batch at a time, and its
//! other commands wait for them. So nothing is overtaken if the batch must go through the log.

use warlock_paxos::Instant;
use warlock_resp::{Protocol, ReplyWriter, Request};
use warlock_store::entry::{self, Head, Kind, User};

use crate::api::replies::TOO_MANY_REPLIES;
use crate::api::shared::Shared;
use crate::api::worker::{Answer, Caller, Chunk, Replies, Undelivered, WorkerRequest};

/// The reads of one turn of a worker.
#[derive(Debug)]
pub struct Reads {
    chunk: Chunk,
    /// Estimate of the log time, in microseconds.
    now_us: u64,
    /// One of them is linearizable only while this node holds the master lease.
    needs_lease: bool,
    /// The version of the oldest users that one of them was judged by.
    access_version: u64,
}

impl Reads {
    pub(crate) fn new(worker: usize, now_us: u64) -> Self {
        let chunk = Chunk { worker, ..Chunk::default() };
        Self { chunk, now_us, needs_lease: false, access_version: u64::MAX }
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
        request: Request<'_>,
        is_leased: bool,
    ) -> usize {
        let (head, before) = (Head::of(Kind::Command(db)), self.chunk.entries.len());
        let head = Head { user, caller: Some(caller), ..head };
        entry::encode(head, request.args(), &mut self.chunk.entries);
        self.chunk.calls.push(caller);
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
    pub fn run(
        self,
        shared: &Shared,
        clock: impl FnOnce() -> Instant,
    ) -> Result<Answer, WorkerRequest> {
        let (mut bytes, mut ends, mut calls) = (Vec::new(), Vec::new(), self.chunk.calls.iter());
        shared.store.proxy(&self.chunk.entries, self.now_us, |reply| {
            match bytes.len() > REPLIED_MAX {
                true => ReplyWriter::new(&mut bytes, Protocol::Resp2).error(TOO_MANY_REPLIES),
                false => bytes.extend_from_slice(reply),
            }
            let end = u32::try_from(bytes.len()).expect("replies have a limit");
            ends.extend(calls.next().map(|call| (call.connection, end)));
        });
        let has_lost_lease = self.needs_lease && shared.lease.held(clock).is_none();
        if has_lost_lease || shared.store.access_version() != self.access_version {
            return Err(WorkerRequest::Write(self.chunk));
        }
        Ok(Answer::Replies(Replies::new(bytes, ends, &Undelivered::default())))
    }
}

/// Bytes of replies after which further reads of the same turn are refused.
const REPLIED_MAX: usize = 256 * 1024 * 1024;
