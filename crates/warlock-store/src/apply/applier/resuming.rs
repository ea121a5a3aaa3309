//! Executes postponed entries after the batch's own, with a budget of their own.
//!
//! Entries that have waited for offers run in the order of the log. A paused connection runs when
//! its node asks for that, and goes behind the others when it is paused again.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use warlock_data::base::limits::CLIENTS;
use warlock_data::log::entry::{ConnectionId, Entries, EntryId, Head};
use warlock_keyspace::features::clients::offers::Living;
use warlock_keyspace::features::clients::{postponed, unsettled};
use warlock_keyspace::keyspace::clients::postponed::{Cause, Hold};
use warlock_keyspace::keyspace::clients::{Client, Process};
use warlock_resp::{ReplyWriter, Request, RequestSpans};

use super::Applier;
use super::postponing::Applied;
use crate::apply::budget::BatchBudget;

const WHOLE: &str = "the state has encoded the entry";
const BEHIND_BLOCKED: &str = "an earlier command has blocked";

/// The queues that the current batch continues.
#[derive(Debug, Default)]
pub(super) struct DueQueues {
    /// The clients that their nodes have resumed.
    resumed: BTreeSet<Client>,
    /// The rank and the client of each queue, with the slot in which it was last resumed.
    ranked: BTreeMap<(EntryId, Client), u64>,
}

/// A postponed entry whose turn has come.
#[derive(Debug)]
pub struct DueEntry {
    /// The id under which it was postponed.
    pub id: EntryId,
    /// The process that has proposed it.
    pub origin: Process,
    client: Client,
    resumed_slot: u64,
    /// It has not waited for offers as long as it may.
    may_wait: bool,
    address: Vec<u8>,
    encoded: Vec<u8>,
}

impl DueEntry {
    /// Its head and its words.
    pub fn decode<'s>(&'s self, spans: &'s mut RequestSpans) -> (Head, Request<'s>) {
        Entries::new(&self.encoded).next(spans).and_then(Result::ok).expect(WHOLE)
    }
}

impl Applier {
    /// Finds the queues that may continue, after the last entry of the batch. Returns whether there
    /// are any. It changes nothing, and may be called again before the first entry is due.
    pub(super) fn rank_due(&mut self) -> bool {
        let state = &self.keyspace.state;
        self.budget = BatchBudget::new(state);
        for (client, hold) in state.clients.postponed.holds() {
            let is_resumed = self.due.resumed.contains(&client);
            if !state.clients.is_in_doubt(client.node) && (is_resumed || !self.is_held(hold)) {
                let slot = if is_resumed { state.slot } else { hold.resumed_slot };
                self.due.ranked.insert((hold.rank, client), slot);
            }
        }
        !self.due.ranked.is_empty()
    }

    /// The next entry to be applied. Call it until there is none.
    pub(super) fn pop_due(&mut self) -> Option<DueEntry> {
        let mut spans = RequestSpans::default();
        loop {
            let ((_, client), resumed_slot) = self.due.ranked.pop_first()?;
            let Some(due) = self.first_of(client, resumed_slot) else { continue };
            let (head, request) = due.decode(&mut spans);
            // A blocking command takes nothing without a sign of life of its connection.
            let needs_sign =
                !self.due.resumed.contains(&client) && self.contents(head, &request).may_block();
            let obstacle = self.obstacle(client, due.may_wait.then_some(due.id), head, &request);
            match obstacle.or_else(|| needs_sign.then_some(Cause::Paused)) {
                Some(cause) => self.hold(&due, cause),
                None => return Some(due),
            }
        }
    }

    /// Applies an entry that is due. It may be postponed again, under the same id.
    pub(super) fn apply_due(&mut self, mut due: DueEntry, reply: &mut ReplyWriter<'_>) -> Applied {
        self.address = mem::take(&mut due.address);
        self.begin_origin(due.origin, false);
        let mut spans = RequestSpans::default();
        let (head, request) = due.decode(&mut spans);
        let living = Living::Since(due.origin, due.id.slot.max(due.resumed_slot));
        let outcome = match due.may_wait {
            true => self.attempt_beside_offers(due.id, (head, &request), reply, None, living),
            false => Ok(self.attempt((head, &request), reply, None, living)),
        };
        if let Err(cause) = outcome {
            self.hold(&due, cause);
            return Applied::Postponed(due.id);
        }
        self.charge(due.client, head, &request);
        postponed::pop(&mut self.keyspace.scope(CLIENTS), due.client);
        // B4: its node sends the commands behind it again.
        if self.just_blocked.take().is_some() {
            postponed::drop_all(&mut self.keyspace.scope(CLIENTS), due.client, BEHIND_BLOCKED);
        }
        if let Some(next) = self.keyspace.state.clients.postponed.first(due.client) {
            self.due.ranked.insert((next, due.client), due.resumed_slot);
        }
        Applied::Done
    }

    /// Applies a [`Directive::Resume`](crate::Directive::Resume).
    pub(super) fn note_resumed(&mut self, connections: &[u8]) {
        let clients = &self.keyspace.state.clients;
        if clients.is_known(clients.origin()) {
            let ids = connections.as_chunks().0.iter().copied().map(u64::from_le_bytes);
            self.due.resumed.extend(ids.map(|id| clients.client(ConnectionId(id))));
        }
    }

    pub(super) fn end_resuming(&mut self) {
        assert!(self.due.ranked.is_empty(), "B1: every due entry is resumed or held");
        self.due.resumed.clear();
    }

    /// Whether a queue certainly goes on waiting. The queues ahead of it may end in this batch.
    fn is_held(&self, hold: &Hold) -> bool {
        let Cause::Offers { keys, patience, .. } = &hold.cause else { return true };
        let (state, first) = (&self.keyspace.state, EntryId::default());
        hold.cause.end_us() > Some(state.clock.log_time_us)
            && keys.iter().any(|key| unsettled::must_wait_at(state, *key, *patience, first))
    }

    fn first_of(&self, client: Client, resumed_slot: u64) -> Option<DueEntry> {
        let (clients, clock) = (&self.keyspace.state.clients, self.keyspace.state.clock);
        let id = clients.postponed.first(client)?;
        let origin = Process { node: client.node, start: clients.node(client.node)?.start };
        let (envelope, encoded) = postponed::read(&self.keyspace, (client, id), usize::MAX)?;
        let end_us = clients.postponed.hold(client).and_then(|hold| hold.cause.end_us());
        let may_wait = end_us.is_none_or(|us| us > clock.log_time_us);
        let address = envelope.address;
        Some(DueEntry { id, origin, client, resumed_slot, may_wait, address, encoded })
    }

    /// Has the first entry of a queue wait. If it has waited before, it keeps its rank and time.
    fn hold(&mut self, due: &DueEntry, mut cause: Cause) {
        let old = self.keyspace.state.clients.postponed.hold(due.client);
        let rank = match &mut cause {
            Cause::Paused => old.map_or_else(|| self.next_id(), |old| old.rank),
            Cause::Offers { since_us, .. } => {
                if let Some(Cause::Offers { since_us: first_us, .. }) = old.map(|it| &it.cause) {
                    *since_us = *first_us;
                }
                due.id
            }
        };
        let hold = Hold { rank, resumed_slot: due.resumed_slot, cause };
        postponed::put_hold(&mut self.keyspace.scope(CLIENTS), due.client, Some(hold));
    }
}
