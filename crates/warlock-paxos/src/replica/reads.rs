//! Linearizable reads on a node without the lease (L3). The master names a slot, and the node reads
//! its own state once it has applied that far.
//!
//! Every read has a new id, so a late reply can never confirm a read that began after its request.
//! A repeated request keeps the id, so the first reply counts however long it took.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::{Instant, NodeId, Slot, Span};
use crate::replica::awake::{Awake, in_force};
use crate::role::{Emit, Notice, Outputs};
use crate::wire::{Message, ReadIndex};

#[derive(Clone, Copy, Debug, Hash)]
struct Read {
    ticket: u64,
    deadline: Instant,
    ask_again_at: Option<Instant>,
    index: Option<Slot>,
    /// The index that a read lease gave (R7). The master's may be lower, while writes are stuck.
    leased_index: Option<Slot>,
}

/// The reads of one node that wait for a read index, or for the log to reach it.
#[derive(Clone, Debug, Hash)]
pub(super) struct Reads {
    node: NodeId,
    next_id: u64,
    reads: BTreeMap<u64, Read>,
    retry: Span,
    /// The round trip to the master.
    round_trip: Span,
    awake_until: Option<Instant>,
}

impl Reads {
    pub(super) const fn new(node: NodeId, first_id: u64, retry: Span) -> Self {
        let reads = BTreeMap::new();
        Self { node, next_id: first_id, reads, retry, round_trip: Span::ZERO, awake_until: None }
    }

    pub(super) fn ask(
        &mut self,
        now: Instant,
        ticket: u64,
        deadline: Instant,
        master: Option<NodeId>,
        out: &mut Outputs,
    ) {
        let read = Read { ticket, deadline, ask_again_at: None, index: None, leased_index: None };
        let id = self.insert(read);
        self.request(now, id, master, out);
    }

    /// Adds a read whose `index` comes from a read lease. It asks the master only if it waits long.
    pub(super) fn wait(&mut self, now: Instant, ticket: u64, deadline: Instant, index: Slot) {
        let ask_again_at = Some(now.after(self.retry.with_round_trips(1, self.round_trip)));
        self.insert(Read {
            ticket,
            deadline,
            ask_again_at,
            index: None,
            leased_index: Some(index),
        });
    }

    /// Also shortens the waits that began under a longer measurement.
    pub(super) fn note_round_trip(&mut self, now: Instant, round_trip: Span) {
        self.round_trip = round_trip;
        let latest = now.after(self.retry.with_round_trips(1, round_trip));
        for read in self.reads.values_mut() {
            read.ask_again_at = read.ask_again_at.map(|at| at.min(latest));
        }
    }

    /// Records a master's reply to the request `id`. A later reply would only name a later slot.
    pub(super) fn confirm(&mut self, id: u64, slot: Slot) {
        if let Some(read) = self.reads.get_mut(&id) {
            read.index.get_or_insert(slot);
            read.ask_again_at = None;
        }
    }

    /// Allows the reads whose index is applied.
    pub(super) fn release(&mut self, applied: Slot, out: &mut Outputs) {
        let is_applied = |index: Option<Slot>| index.is_some_and(|index| index <= applied);
        self.answer(true, |read| is_applied(read.index) || is_applied(read.leased_index), out);
    }

    /// Sends the unconfirmed reads to a new master.
    pub(super) fn ask_again(&mut self, now: Instant, master: Option<NodeId>, out: &mut Outputs) {
        self.repeat(now, master, |read| read.index.is_none(), out);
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
        master: Option<NodeId>,
        out: &mut Outputs,
    ) {
        let passed = self.awake_until.map_or(now, |until| until.min(now));
        self.answer(false, |read| read.deadline <= passed, out);
        let due =
            |read: &Read| read.index.is_none() && read.ask_again_at.is_some_and(|at| at <= now);
        self.repeat(now, master, due, out);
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

    /// Removes the reads that are `due`, and allows or refuses them.
    fn answer(&mut self, allowed: bool, due: impl Fn(&Read) -> bool, out: &mut Outputs) {
        for (_, Read { ticket, .. }) in self.reads.extract_if(.., |_, read| due(read)) {
            out.notify(Notice::ReadReady { ticket, allowed });
        }
    }

    fn repeat(
        &mut self,
        now: Instant,
        master: Option<NodeId>,
        due: impl Fn(&Read) -> bool,
        out: &mut Outputs,
    ) {
        let ids: Vec<u64> =
            self.reads.iter().filter(|(_, read)| due(read)).map(|(&id, _)| id).collect();
        for id in ids {
            self.request(now, id, master, out);
        }
    }

    fn request(&mut self, now: Instant, id: u64, master: Option<NodeId>, out: &mut Outputs) {
        let Some(read) = self.reads.get_mut(&id) else { return };
        let wait = self.retry.with_round_trips(1, self.round_trip);
        read.ask_again_at = master.map(|_| now.after(wait));
        if let Some(to) = master {
            out.send(to, Message::ReadIndex(ReadIndex { asker: self.node, id }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_repeated_sooner_once_the_round_trip_has_fallen() {
        let at = |milliseconds| Instant::from_nanos(0).after(Span::from_millis(milliseconds));
        let mut reads = Reads::new(NodeId::new(1), 1, Span::from_millis(50));
        reads.note_round_trip(at(0), Span::from_millis(2000));
        reads.ask(at(0), 7, at(60_000), Some(NodeId::new(2)), &mut Outputs::default());
        assert!(reads.next_timeout() > Some(at(2000)));
        reads.note_round_trip(at(100), Span::ZERO);
        assert_eq!(reads.next_timeout(), Some(at(150)));
    }
}
