//! The queries that this node carries out, and their results.
//!
//! A result is kept while its asker may repeat the question, so no command has its effect twice. A
//! list has no effect, and is dropped with its last part.

use std::collections::BTreeMap;

use bytes::Bytes;
use warlock_paxos::{Instant, NodeId};

use super::Situation;
use super::message::{Head, Outbox, PART_LENGTH, Part};
use crate::api::queries::{Query, QueryId};
use crate::limits::{LISTS_KEPT_MAX, QUERY_FRESH, QUERY_RESULTS_MAX};

#[derive(Debug, Default)]
pub(super) struct Serving {
    entries: BTreeMap<QueryId, Entry>,
    /// The entries that the workers are done with, and the chunks that must have their answer.
    settling: BTreeMap<QueryId, u64>,
}

#[derive(Debug)]
struct Entry {
    is_list: bool,
    is_pause: bool,
    made: Instant,
    asked: Instant,
    /// Workers that have not answered.
    workers: usize,
    result: Bytes,
}

/// What a question is to this node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    /// The workers have to carry it out.
    New,
    Known,
    /// It may be old, so it needs a challenge.
    Unconfirmed,
    /// The asker has to repeat it.
    NoRoom,
}

impl Serving {
    /// Takes a question that so many `workers` would have to answer.
    pub(super) fn admit(
        &mut self,
        at: &Situation<'_>,
        id: QueryId,
        echo: Option<u64>,
        query: &Query,
        workers: usize,
    ) -> Verdict {
        let (now, fresh) = (at.now, QUERY_FRESH.with_round_trips(1, at.round_trip));
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.asked = now;
            return Verdict::Known;
        }
        let is_fresh = |echo: Instant| echo <= now && now.since(echo) <= fresh;
        if !echo.map(Instant::from_nanos).is_some_and(is_fresh) {
            return Verdict::Unconfirmed;
        }
        let (is_list, is_pause) =
            (matches!(query, Query::List(_)), matches!(query, Query::Pause { .. }));
        let lists = || self.entries.values().filter(|entry| entry.is_list).count();
        if self.entries.len() >= QUERY_RESULTS_MAX || (is_list && lists() >= LISTS_KEPT_MAX) {
            return Verdict::NoRoom;
        }
        let entry =
            Entry { is_list, is_pause, made: now, asked: now, workers, result: Bytes::new() };
        self.entries.insert(id, entry);
        Verdict::New
    }

    /// Takes the result of one worker.
    pub(super) fn note_result(
        &mut self,
        at: &Situation<'_>,
        id: QueryId,
        result: Bytes,
        awaits_log: bool,
    ) {
        let Some(entry) = self.entries.get_mut(&id).filter(|it| it.workers > 0) else { return };
        (entry.workers, entry.result) = (entry.workers - 1, result);
        if entry.workers == 0 {
            self.settling.insert(id, if awaits_log { at.chunks.0 } else { 0 });
        }
    }

    /// Sends the results that no longer wait for the log.
    pub(super) fn settle(&mut self, at: &Situation<'_>, outbox: &mut Outbox) {
        let (taken, answered) = at.chunks;
        let is_settled = |id: &QueryId, chunks: &mut u64| {
            let must_wait = at.has_uncounted && self.entries.get(id).is_some_and(|it| it.is_pause);
            if must_wait {
                *chunks = taken;
            }
            !must_wait && *chunks <= answered
        };
        let settled: Vec<_> = self.settling.extract_if(.., is_settled).collect();
        for (id, _) in settled {
            self.send(at, NodeId::new(id.node), id, 0, outbox);
        }
    }

    /// Sends the part of a result that begins at `offset`, if the result is complete.
    pub(super) fn send(
        &mut self,
        at: &Situation<'_>,
        to: NodeId,
        id: QueryId,
        offset: usize,
        outbox: &mut Outbox,
    ) {
        let entry = self.entries.get(&id).filter(|it| it.workers == 0);
        let Some(entry) = entry.filter(|_| !self.settling.contains_key(&id)) else { return };
        let total = entry.result.len();
        let (offset, made) = (offset.min(total), entry.made.nanos());
        let end = total.min(offset + PART_LENGTH);
        if end == total {
            outbox.send(to, Head::hears(id, &at.heard, None));
        }
        let head = Head::Part { id, part: Part { made, offset, total } };
        outbox.send_with(to, head, entry.result.slice(offset..end));
        if end == total && entry.is_list {
            self.entries.remove(&id);
        }
    }

    /// Drops the results that nobody can ask for any more.
    pub(super) fn expire(&mut self, at: &Situation<'_>) {
        // The asker may be twice as far from some member as this node, and wait accordingly.
        let kept = at.patience().plus(QUERY_FRESH).with_round_trips(3, at.round_trip);
        self.entries.retain(|_, entry| at.now.since(entry.asked) <= kept);
        self.settling.retain(|id, _| self.entries.contains_key(id));
    }

    /// Whether a worker has yet to follow a pause.
    pub(super) fn is_pausing(&self) -> bool {
        self.entries.values().any(|entry| entry.is_pause && entry.workers > 0)
    }

    pub(super) fn awaits_log(&self) -> bool {
        !self.settling.is_empty()
    }
}
