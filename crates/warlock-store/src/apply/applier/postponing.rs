//! Postpones the entries that cannot have their result yet (B1).
//!
//! An entry is postponed if its result depends on an offer, if the [budget](crate::apply::budget)
//! of its batch is used up, or if an earlier entry of its connection is postponed. The state keeps
//! it until a later batch [resumes](super::resuming) it. An entry behind one that has blocked its
//! client is not kept: its node sends it again (B4).

use std::mem;

use warlock_data::base::limits::{AUDIT_TEXT_LENGTH, CLIENTS};
use warlock_data::log::entry::{Caller, Entries, EntryId, Head, Kind};
use warlock_keyspace::features::clients::offers::Living;
use warlock_keyspace::features::clients::{self, postponed, unsettled};
use warlock_keyspace::keyspace::clients::Client;
use warlock_keyspace::keyspace::clients::postponed::{Cause, Hold};
use warlock_keyspace::keyspace::state::State;
use warlock_resp::{ReplyWriter, Request, mutant};

use super::{Applier, IN_BATCH};
use crate::apply::budget::EntryCost;
use crate::apply::contents::EntryContents;

/// The reply to a tentative command. Its node expects that, and does not pass it on.
const BEHIND_BLOCKED: &str = "ERR an earlier command has blocked; the command was not executed";

/// What has become of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Applied {
    /// It has its reply, or its client is blocked.
    Done,
    /// Its scripts need more fuel than they were given. It is still to be applied.
    OutOfFuel,
    /// It has no reply yet. A later batch applies it under this id, or it is
    /// [dropped](crate::Event::Dropped).
    Postponed(EntryId),
}

impl Applier {
    /// Executes an entry, and then the commands of the clients that waited for what it brings. It
    /// writes one reply, unless its caller is blocked or it is postponed. Scripts draw on `fuel`.
    #[inline(always)]
    pub(super) fn apply_entry(
        &mut self,
        head: Head,
        request: &Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: Option<&mut u64>,
    ) -> Applied {
        if self.just_blocked.is_some() && self.is_behind_blocked(head, request) {
            self.address.clear();
            (self.executor.meter.bytes, self.executor.scripts.spent) = (0, 0);
            reply.error(BEHIND_BLOCKED);
            return Applied::Done;
        }
        let caller = head.caller.filter(|_| self.executor.meter.is_on);
        let living = Living::Proposer(self.keyspace.state.clients.origin());
        if let Some(caller) = caller
            && self.may_postpone()
        {
            return self.apply_beside_obstacles(caller, (head, request), reply, fuel, living);
        }
        if !self.attempt((head, request), reply, fuel, living) {
            return Applied::OutOfFuel;
        }
        if let Some(caller) = caller {
            self.charge(self.client(caller), head, request);
        }
        Applied::Done
    }

    /// The same for an entry that [may have to wait](Self::may_postpone). Most batches have none.
    #[inline(never)]
    fn apply_beside_obstacles(
        &mut self,
        caller: Caller,
        (head, request): (Head, &Request<'_>),
        reply: &mut ReplyWriter<'_>,
        fuel: Option<&mut u64>,
        living: Living,
    ) -> Applied {
        let (client, id) = (self.client(caller), self.next_id());
        if is_behind(&self.keyspace.state, client) {
            return self.postpone(caller, None, head, request);
        }
        let outcome = match self.obstacle(client, Some(id), head, request) {
            Some(cause) => Err(cause),
            None => self.attempt_beside_offers(id, (head, request), reply, fuel, living),
        };
        match outcome {
            Ok(true) => {
                self.charge(self.client(caller), head, request);
                Applied::Done
            }
            Ok(false) => Applied::OutOfFuel,
            Err(cause) => self.postpone(caller, Some(cause), head, request),
        }
    }

    /// Whether an entry is one of the commands that may block, directly behind one of their
    /// connection that did. It does not matter whether that one was woken in its own step.
    #[cold]
    fn is_behind_blocked(&mut self, head: Head, request: &Request<'_>) -> bool {
        let is_behind =
            head.caller == self.just_blocked && self.contents(head, request).may_block();
        // A directive may tell the address of the next one. A script ends the sequence on every
        // replica, also on one that goes on with this proposal on another thread.
        if !is_behind && head.kind != Kind::Directive {
            self.just_blocked = None;
        }
        is_behind
    }

    /// What the last entry has used of its batch.
    #[inline]
    pub(super) const fn entry_cost(&self) -> EntryCost {
        EntryCost { bytes: self.executor.meter.bytes, fuel: self.executor.scripts.spent }
    }

    /// Whether the backend is remote, and has executed no entry ahead of its turn.
    #[inline]
    pub(super) fn may_execute_ahead(&self) -> bool {
        self.keyspace.shared.backend.is_remote() && self.executor.pipeline.is_empty()
    }

    /// Has that backend execute the first of these entries, as many as it can together. Each part
    /// is a proposal, with whether a client waits for its replies. They must be applied next.
    pub(super) fn execute_ahead<'e>(&mut self, parts: impl Iterator<Item = (Entries<'e>, bool)>) {
        let (id, may_postpone) = (self.next_id(), self.executor.meter.is_on && self.may_postpone());
        let (commands, hasher) = (&self.executor.commands.clone(), self.keyspace.shared.hasher());
        let may_wait = |state: &State, head: Head, request: Request<'_>| {
            let Some(caller) = head.caller.filter(|_| may_postpone) else { return false };
            let client = state.clients.client(caller.connection);
            let entry = EntryContents { commands, head, request };
            is_behind(state, client)
                || self.budget.pauses(state, client, entry)
                || entry.awaited_keys(state, hasher, id).is_some()
        };
        // Only the node of the current proposal is known.
        let parts = parts.take(if may_postpone { 1 } else { usize::MAX });
        self.executor.execute_ahead(&mut self.keyspace.scope(0), parts, None, may_wait);
    }

    /// Why the first entry of a client has to wait. It waits for offers only under an `id`.
    pub(super) fn obstacle(
        &self,
        client: Client,
        id: Option<EntryId>,
        head: Head,
        request: &Request<'_>,
    ) -> Option<Cause> {
        let (state, entry) = (&self.keyspace.state, self.contents(head, request));
        if self.budget.pauses(state, client, entry) {
            return Some(Cause::Paused);
        }
        let awaited = entry.awaited_keys(state, self.keyspace.shared.hasher(), id?);
        awaited.or_else(|| entry.awaited_locks(&self.keyspace))
    }

    /// Like [`attempt`](Self::attempt). The entry is taken back if one of its scripts meets an
    /// offer at a key that it has not declared.
    pub(super) fn attempt_beside_offers(
        &mut self,
        id: EntryId,
        (head, request): (Head, &Request<'_>),
        reply: &mut ReplyWriter<'_>,
        fuel: Option<&mut u64>,
        living: Living,
    ) -> Result<bool, Cause> {
        // A transaction cannot get its watches back.
        let can_undo = head.kind != Kind::Transaction
            || (request.len() <= 2 && self.keyspace.shared.backend.can_undo());
        if can_undo && unsettled::has_any(&self.keyspace.state) {
            self.executor.scripts.watch_offers(id);
        }
        let is_applied = self.attempt((head, request), reply, fuel, living);
        let Some(cause) = self.executor.scripts.take_awaited() else { return Ok(is_applied) };
        self.executor.is_resuming = false;
        self.executor.observation.take_back();
        Err(cause)
    }

    /// Charges the budget of the batch for the entry that was just applied.
    #[inline]
    pub(super) fn charge(&mut self, client: Client, head: Head, request: &Request<'_>) {
        let cost = self.entry_cost();
        if self.budget.counts(cost) {
            let commands = &self.executor.commands;
            self.budget.charge(client, cost, EntryContents { commands, head, request: *request });
        }
    }

    pub(super) const fn contents<'a>(
        &'a self,
        head: Head,
        request: &Request<'a>,
    ) -> EntryContents<'a> {
        EntryContents { commands: &self.executor.commands, head, request: *request }
    }

    /// The position of the next step.
    pub(super) fn next_id(&self) -> EntryId {
        let batch = self.batch.expect(IN_BATCH);
        EntryId { slot: batch.slot, step: batch.commands + 1 }
    }

    /// Whether the next entry may have to wait. One that was sent ahead is executed already.
    #[inline]
    fn may_postpone(&self) -> bool {
        let state = &self.keyspace.state;
        let is_calm = state.clients.postponed.is_empty()
            && state.clients.offers.is_empty()
            && !self.budget.is_low(state);
        !is_calm && self.executor.pipeline.is_empty()
    }

    #[inline]
    fn client(&self, caller: Caller) -> Client {
        self.keyspace.state.clients.client(caller.connection)
    }

    /// Appends an entry to the queue of its connection. The first of a queue has a `cause`.
    #[cold]
    fn postpone(
        &mut self,
        caller: Caller,
        cause: Option<Cause>,
        head: Head,
        request: &Request<'_>,
    ) -> Applied {
        let (id, mut address) = (self.next_id(), mem::take(&mut self.address));
        self.batch.as_mut().expect(IN_BATCH).commands = id.step;
        address.truncate(AUDIT_TEXT_LENGTH);
        let envelope =
            self.contents(head, request).envelope(address, self.keyspace.shared.version());
        let mut scope = self.keyspace.scope(CLIENTS);
        let client = clients::enter(&mut scope, caller);
        postponed::push(&mut scope, (client, id), envelope, (head, request));
        if let Some(cause) = cause {
            let hold = Hold { rank: id, resumed_slot: 0, cause };
            postponed::put_hold(&mut scope, client, Some(hold));
        }
        drop(scope);
        // The first entry of a process ends the waits of the last one.
        self.serve_blocked(Living::Nobody);
        Applied::Postponed(id)
    }
}

/// Whether a client of the current proposal has postponed entries.
fn is_behind(state: &State, client: Client) -> bool {
    let clients = &state.clients;
    clients.postponed.first(client).is_some()
        && clients.is_known(clients.origin())
        && !mutant!(PostponedOvertaken)
}
