//! Linearizable reads that ask the cluster first. The master names a slot, the *read index*, and
//! the node reads its own state once it has applied that far. The index rests on the master's lease
//! (L3), or is confirmed by a quorum of acceptors (L7).
//!
//! Every read has a new id, so a late reply can never confirm a read that began after its request.
//! A repeated request keeps the id, so the first reply counts however long it took.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::limits::READS_ASKED_MAX;
use crate::base::{Ballot, Instant, NodeId, Slot, Span};
use crate::membership::Membership;
use crate::replica::awake::{Awake, in_force};
use crate::replica::witnesses::{Panel, Reports};
use crate::role::{Emit, Mastership, Notice, Outputs};
use crate::wire::{Confirm, Confirmed, Decision, Message, Poll, ReadIndex, ReadIndexed};

/// How many times the master tries to confirm the read of a peer, which then asks again.
const ATTEMPTS_FOR_PEER: u64 = 4;

/// Who waits for a read.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) enum Asker {
    /// The host, with its ticket.
    Host(u64),
    /// A peer, whose request came through the node `via`.
    Peer { via: NodeId, request: Confirm },
}

#[derive(Clone, Debug, Hash)]
struct Read {
    asker: Asker,
    deadline: Instant,
    ask_again_at: Option<Instant>,
    /// The master's ballot and watermark, and the read index.
    index: Option<(Decision, Slot)>,
    /// The index that a read lease gave (R7). The master's may be lower, while writes are stuck.
    leased_index: Option<Slot>,
    /// Present while the index lacks its witnesses.
    reports: Option<Reports>,
}

impl Read {
    const fn new(asker: Asker, deadline: Instant, reports: Option<Reports>) -> Self {
        Self { asker, deadline, ask_again_at: None, index: None, leased_index: None, reports }
    }

    fn awaits_reply(&self) -> bool {
        self.index.is_none() || self.reports.is_some()
    }
}

/// The reads of one node that wait for a read index, for its witnesses, or for the log to reach it.
#[derive(Clone, Debug, Hash)]
pub(super) struct Reads {
    node: NodeId,
    membership: Membership,
    next_id: u64,
    reads: BTreeMap<u64, Read>,
    panel: Panel,
    retry: Span,
    /// The round trip to the master.
    round_trip: Span,
    /// The round trip to the farthest peer.
    longest_trip: Span,
    awake_until: Option<Instant>,
}

impl Reads {
    pub(super) fn new(node: NodeId, first_id: u64, retry: Span) -> Self {
        Self {
            node,
            membership: Membership::unknown(),
            next_id: first_id,
            reads: BTreeMap::new(),
            panel: Panel::default(),
            retry,
            round_trip: Span::ZERO,
            longest_trip: Span::ZERO,
            awake_until: None,
        }
    }

    /// Adds a read whose index rests on the master's lease.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        ticket: u64,
        deadline: Instant,
        master: Option<Mastership>,
        out: &mut Outputs,
    ) {
        let id = self.insert(Read::new(Asker::Host(ticket), deadline, None));
        self.request(now, id, master, false, out);
    }

    /// Adds a read whose index needs witnesses.
    pub(super) fn confirm(
        &mut self,
        now: Instant,
        asker: Asker,
        deadline: Instant,
        master: Option<Mastership>,
        out: &mut Outputs,
    ) {
        let reports = (!mutant!(LeaseConfirms)).then_some(Reports::default());
        let id = self.insert(Read::new(asker, deadline, reports));
        self.request(now, id, master, false, out);
    }

    /// On the master, confirms a read of a peer.
    pub(super) fn confirm_for_peer(
        &mut self,
        now: Instant,
        (via, request): (NodeId, Confirm),
        master: Mastership,
        out: &mut Outputs,
    ) {
        if self.reads.len() < READS_ASKED_MAX {
            let attempt = self.retry.with_round_trips(1, self.longest_trip);
            let deadline = now.after(attempt.per_mille(1000 * ATTEMPTS_FOR_PEER));
            let read = Read::new(Asker::Peer { via, request }, deadline, Some(Reports::default()));
            let id = self.insert(read);
            self.request(now, id, Some(master), false, out);
        }
    }

    /// Adds a read whose `index` comes from a read lease. It asks the master only if it waits long.
    pub(super) fn wait(&mut self, now: Instant, ticket: u64, deadline: Instant, index: Slot) {
        let ask_again_at = Some(now.after(self.retry.with_round_trips(1, self.round_trip)));
        let read = Read::new(Asker::Host(ticket), deadline, None);
        self.insert(Read { ask_again_at, leased_index: Some(index), ..read });
    }

    /// Records the membership in force. Reports may have arrived before it.
    pub(super) fn enter(&mut self, membership: Membership, out: &mut Outputs) {
        (self.panel, self.membership) = (Panel::of(&membership), membership);
        for id in Vec::from_iter(self.reads.keys().copied()) {
            self.judge(id, out);
        }
    }

    /// Also shortens the waits that began under a longer measurement.
    pub(super) fn note_round_trips(&mut self, now: Instant, to_master: Span, longest: Span) {
        (self.round_trip, self.longest_trip) = (to_master, longest);
        let latest = now.after(self.retry.with_round_trips(1, to_master));
        for read in self.reads.values_mut() {
            read.ask_again_at = read.ask_again_at.map(|at| at.min(latest));
        }
    }

    /// Has the reads that may wait for a lost peer poll all voters at once.
    pub(super) fn note_peer_down(&mut self) {
        self.panel.review();
        for read in self.reads.values_mut().filter(|read| read.reports.is_some()) {
            read.ask_again_at = read.ask_again_at.map(|_| Instant::from_nanos(0));
        }
    }

    /// Records a master's reply to the request `id`. A later reply of the same ballot would only
    /// name a later slot.
    pub(super) fn note_index(
        &mut self,
        id: u64,
        index: (Decision, Slot),
        witnesses: &[NodeId],
        out: &mut Outputs,
    ) {
        let Some(read) = self.reads.get_mut(&id).filter(|it| it.awaits_reply()) else { return };
        let ballot = index.0.ballot;
        if read.index.is_none_or(|(known, _)| known.ballot < ballot) {
            read.index = Some(index);
        }
        match &mut read.reports {
            Some(reports) => {
                let members = witnesses.iter().filter(|it| self.membership.is_member(**it));
                members.for_each(|&node| reports.add(node, ballot, node == ballot.node));
            }
            None => read.ask_again_at = None,
        }
        self.judge(id, out);
    }

    /// Records an acceptor's answer to the poll `id`.
    pub(super) fn note_ballot(&mut self, id: u64, node: NodeId, ballot: Ballot, out: &mut Outputs) {
        if let Some(reports) = self.reads.get_mut(&id).and_then(|read| read.reports.as_mut()) {
            reports.add(node, ballot, true);
            self.judge(id, out);
        }
    }

    /// Allows the reads whose index is applied.
    pub(super) fn release(&mut self, applied: Slot, out: &mut Outputs) {
        let is_ready = |read: &Read| {
            let index = read.index.filter(|_| read.reports.is_none()).map(|(_, slot)| slot);
            [index, read.leased_index].into_iter().flatten().any(|index| index <= applied)
        };
        self.answer(true, is_ready, out);
    }

    /// Sends the unconfirmed reads to a new master.
    pub(super) fn ask_again(
        &mut self,
        now: Instant,
        master: Option<Mastership>,
        out: &mut Outputs,
    ) {
        self.repeat(now, master, Read::awaits_reply, out);
    }

    /// Refuses all reads, because this node will get no more replies.
    pub(super) fn give_up(&mut self, out: &mut Outputs) {
        self.answer(false, |_| true, out);
    }

    pub(super) fn note_awake(&mut self, awake: Awake) {
        self.awake_until = Some(awake.until);
        self.reads.values_mut().for_each(|read| read.deadline = awake.postponed(read.deadline));
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let timeouts = |read: &Read| [in_force(read.deadline, self.awake_until), read.ask_again_at];
        self.reads.values().flat_map(timeouts).flatten().min()
    }

    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        master: Option<Mastership>,
        out: &mut Outputs,
    ) {
        let passed = self.awake_until.map_or(now, |until| until.min(now));
        self.answer(false, |read| read.deadline <= passed, out);
        self.repeat(now, master, |read| read.ask_again_at.is_some_and(|at| at <= now), out);
        assert!(!self.reads.contains_key(&self.next_id), "L3: the next id is in use");
    }

    /// Gives `read` its id.
    fn insert(&mut self, read: Read) -> u64 {
        let id = match mutant!(ReadIdReused) && self.reads.is_empty() {
            false => self.next_id,
            true => 1,
        };
        self.next_id = id + 1;
        let earlier = self.reads.insert(id, read);
        assert!(earlier.is_none(), "L3: the read index request #{id} is used twice");
        id
    }

    /// Confirms a read if its index has enough witnesses. A peer then gets its reply.
    fn judge(&mut self, id: u64, out: &mut Outputs) {
        let Some(read) = self.reads.get_mut(&id) else { return };
        let (Some((decision, applied)), Some(reports)) = (read.index, &read.reports) else {
            return;
        };
        let has_quorum = reports.confirm(decision.ballot, &self.membership);
        if has_quorum {
            self.panel.note_confirmed(reports);
        }
        match read.asker {
            Asker::Host(_) if has_quorum => (read.reports, read.ask_again_at) = (None, None),
            Asker::Host(_) => {}
            Asker::Peer { via, request: Confirm { ask, needs_quorum } } => {
                let witnesses = || reports.witnesses(decision.ballot);
                if has_quorum || (!needs_quorum && witnesses().any(|it| it == self.node)) {
                    let witnesses =
                        witnesses().filter(|it| self.membership.is_voter(*it)).collect();
                    let answer = ReadIndexed { ask, index: Some(decision), applied };
                    out.send(via, Message::Confirmed(Confirmed { answer, witnesses }.into()));
                    self.reads.remove(&id);
                }
            }
        }
    }

    /// Removes the reads that are `due`, and allows or refuses those of the host.
    fn answer(&mut self, allowed: bool, due: impl Fn(&Read) -> bool, out: &mut Outputs) {
        for (_, read) in self.reads.extract_if(.., |_, read| due(read)) {
            if let Asker::Host(ticket) = read.asker {
                out.notify(Notice::ReadReady { ticket, allowed });
            }
        }
    }

    fn repeat(
        &mut self,
        now: Instant,
        master: Option<Mastership>,
        due: impl Fn(&Read) -> bool,
        out: &mut Outputs,
    ) {
        let ids: Vec<u64> =
            self.reads.iter().filter(|(_, read)| due(read)).map(|(&id, _)| id).collect();
        for id in ids {
            self.request(now, id, master, true, out);
        }
    }

    /// Asks for the index of a read, and for its witnesses. A read that `is_late` polls all voters,
    /// and has the master collect a quorum too.
    fn request(
        &mut self,
        now: Instant,
        id: u64,
        master: Option<Mastership>,
        is_late: bool,
        out: &mut Outputs,
    ) {
        let Some(read) = self.reads.get_mut(&id) else { return };
        let wait = self.retry.with_round_trips(1, self.round_trip);
        read.ask_again_at = master.map(|_| now.after(wait));
        let Some(master) = master else { return };
        let (ask, leads) = (ReadIndex { asker: self.node, id }, master.ballot.node == self.node);
        if read.reports.is_none() {
            return out.send(master.via, Message::ReadIndex(ask));
        }
        let polled = match read.asker {
            // The peer asks the next master by itself.
            Asker::Peer { .. } if !leads => return drop(self.reads.remove(&id)),
            Asker::Peer { request, .. } if !request.needs_quorum => Vec::from([self.node]),
            Asker::Host(_) | Asker::Peer { .. } if is_late => self.membership.voters().to_vec(),
            Asker::Host(_) | Asker::Peer { .. } => {
                let free = [self.node, master.ballot.node];
                self.panel.choose((now, self.retry), free, &self.membership)
            }
        };
        // The master's acceptor answers with the index.
        let others = polled.into_iter().filter(|node| leads || *node != master.ballot.node);
        others.for_each(|node| out.send(node, Message::Poll(Poll { id })));
        let needs_quorum = is_late || !self.panel.reaches_quorum(&self.membership);
        let confirm = Message::Confirm(Confirm { ask, needs_quorum });
        out.send(master.via, if leads { Message::ReadIndex(ask) } else { confirm });
    }
}

#[cfg(test)]
mod tests;
