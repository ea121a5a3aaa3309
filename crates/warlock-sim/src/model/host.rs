//! One node of a small world: the real roles, a disk, a clock, and what the node owes to others.

use std::collections::BTreeSet;

use warlock_paxos::{
    Acceptor, Ballot, Batch, Fate, Heartbeat, Instant, Leader, LogTime, Membership, Message, Node,
    NodeEffect, NodeId, NodeState, Notice, P1b, P2b, Replica, Slot, Timing, invariants,
};

use super::disk::Disk;
use super::fingerprint::fingerprint;

const WALL: LogTime = LogTime::from_micros(1_000_000_000_000);
/// More local deliveries than any step needs.
const DELIVERIES_MAX: usize = 10_000;

/// A clock with its own origin, and a rate that is wrong by some thousandths.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Clock {
    /// What it shows when the history begins, in nanoseconds.
    pub(super) origin: u64,
    /// Thousandths of the true rate.
    pub(super) per_mille: u64,
}

impl Clock {
    pub(super) const fn at(self, truth: u64) -> Instant {
        Instant::from_nanos(self.origin + truth * self.per_mille / 1000)
    }

    /// The first moment at which this clock shows `local` or later; `None` for the far future.
    pub(super) fn when(self, local: Instant) -> Option<u64> {
        let since = local.nanos().checked_sub(self.origin)?;
        match self.per_mille {
            0 => (since == 0).then_some(0),
            rate => Some(since.checked_mul(1000)?.div_ceil(rate)),
        }
    }
}

/// One node.
#[derive(Clone, Debug, Hash)]
pub(super) struct Host {
    pub(super) node: Node,
    pub(super) clock: Clock,
    disk: Disk,
    /// What it starts with as long as its disk knows no other.
    membership: Membership,
    applied: Slot,
    /// Until when the leader said that clients may read here.
    serve: Option<Instant>,
    /// Whether it is to hold a read lease.
    is_holder: bool,
    /// Until when the replica said that clients may read here, beside what is pending.
    read_lease: Option<Instant>,
    /// The slots that it knows as pending, with the fingerprints of their batches.
    pending: BTreeSet<(Slot, u64)>,
    /// The highest ballot that it told others to have promised or accepted.
    promised: Ballot,
    /// What it told others to have accepted.
    accepted: BTreeSet<(Ballot, Slot)>,
}

/// What a step of one node did to the world.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Messages in the order of sending.
    pub(super) sent: Vec<(NodeId, Message)>,
    /// What clients and the state machine saw, in order.
    pub(super) events: Vec<Event>,
}

/// What a node did that somebody outside can see.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// It applied a batch.
    Applied(Slot, Batch),
    /// It acknowledged a write that is in the slot.
    Acknowledged(Slot),
    /// It told a client what became of a write that it gave up.
    Failed(u64, Fate),
    /// It answered a read on all below the slot, or refused it.
    Read { ticket: u64, allowed: bool, applied: Slot },
    /// It entered a view.
    Entered(Membership),
}

fn start(id: NodeId, first: &Membership, disk: &mut Disk, now: Instant) -> Node {
    let timing = Timing::DEFAULT;
    let recovered = disk.recover(id);
    let known = disk.in_force().cloned().map(Membership::from_record);
    let membership = known.map_or_else(|| first.clone(), |known| known.expect("it was one"));
    let state = NodeState {
        acceptor: Acceptor::new(id, membership.clone(), timing, recovered.acceptor, now),
        leader: Leader::new(id, membership, timing, recovered.leader, now),
        replica: Replica::new(id, timing, recovered.replica),
    };
    Node::new(id, state, now)
}

/// Has a node know the log time, as all do unless the whole cluster was down: a master proposes
/// nothing without, and nobody here tells another what wall clocks show.
fn tell_log_time(node: &mut Node, membership: &Membership, now: Instant) {
    let heartbeat = Heartbeat { log_time: Some(WALL), ..Heartbeat::first(membership.view()) };
    let others = membership.voters().iter().find(|&&voter| voter != node.id());
    let from = *others.expect("nobody is alone");
    node.acceptor.handle_heartbeat(now, from, &heartbeat, &mut Vec::new());
}

impl Host {
    pub(super) fn new(id: NodeId, membership: Membership, clock: Clock, is_holder: bool) -> Self {
        let mut disk = Disk::default();
        let mut node = start(id, &membership, &mut disk, clock.at(0));
        tell_log_time(&mut node, &membership, clock.at(0));
        node.with_replica(|replica, out| replica.handle_local_reads(is_holder, out));
        Self {
            node,
            clock,
            disk,
            membership,
            applied: Slot::FIRST,
            serve: None,
            is_holder,
            read_lease: None,
            pending: BTreeSet::new(),
            promised: Ballot::ZERO,
            accepted: BTreeSet::new(),
        }
    }

    pub(super) const fn unsynced(&self) -> usize {
        self.disk.unsynced()
    }

    pub(super) fn holds(&self, slot: Slot, batch: &Batch) -> bool {
        self.disk.holds(slot, batch)
    }

    pub(super) const fn has_lease(&self) -> bool {
        self.serve.is_some()
    }

    /// Until when clients may read here; `None` if the clock has stopped.
    pub(super) fn serves_until(&self) -> Option<u64> {
        self.clock.when(self.serve?)
    }

    /// Until when clients may read here under a read lease.
    pub(super) fn holds_until(&self) -> Option<u64> {
        self.clock.when(self.read_lease?)
    }

    /// Whether a read here would see `batch`, or wait for it.
    pub(super) fn knows(&self, slot: Slot, batch: &Batch) -> bool {
        slot < self.applied || self.pending.contains(&(slot, fingerprint(batch)))
    }

    pub(super) const fn applied(&self) -> Slot {
        self.applied
    }

    /// The moments at which something ends that other nodes rely on. For a read lease it is its
    /// last moment, at which whoever does not wait long enough has stopped waiting.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = u64> + '_ {
        let local = self.node.acceptor.refusals_end().chain(self.serve);
        let last = self.holds_until().map(|end| end - 1);
        local.filter_map(|instant| self.clock.when(instant)).chain(last)
    }

    /// When the node wants to do something.
    pub(super) fn due(&self) -> Option<u64> {
        self.clock.when(self.node.next_timeout()?)
    }

    /// Everything written becomes durable.
    pub(super) fn sync(&mut self, time: u64) {
        for then in self.disk.sync() {
            self.node.persisted(self.clock.at(time), then);
        }
    }

    /// Starts again on a disk that has lost its log.
    pub(super) fn forget(&mut self, time: u64) -> Result<(), String> {
        self.disk.lose_log();
        (self.promised, self.accepted) = (Ballot::ZERO, BTreeSet::new());
        self.restart(time)
    }

    /// The process dies, and a new one starts on what is durable.
    pub(super) fn restart(&mut self, time: u64) -> Result<(), String> {
        self.disk.crash();
        let (id, told) = (self.node.id(), self.promised);
        self.node = start(id, &self.membership, &mut self.disk, self.clock.at(time));
        self.applied = Slot::FIRST;
        (self.serve, self.read_lease) = (None, None);
        self.pending.clear();
        self.node.with_replica(|replica, out| replica.handle_local_reads(self.is_holder, out));
        let remembered = self.node.acceptor.ballot();
        if remembered < told {
            return Err(format!("P1: {id} told {told} but remembers only {remembered}"));
        }
        for &(ballot, slot) in &self.accepted {
            if !self.disk.remembers(ballot, slot) {
                return Err(format!("P1: {id} told that it accepted {slot} under {ballot}"));
            }
        }
        Ok(())
    }

    /// Delivers what the roles of this node have for each other, in the order of sending, and
    /// carries out what they ask of their host.
    pub(super) fn settle(&mut self, time: u64) -> Result<Outcome, String> {
        let mut outcome = Outcome::default();
        let now = self.clock.at(time);
        for _ in 0..DELIVERIES_MAX {
            for effect in self.node.take_effects() {
                match effect {
                    NodeEffect::Send { to, message } => {
                        self.note_told(&message);
                        outcome.sent.push((to, message));
                    }
                    NodeEffect::Persist { record, then } => {
                        if !self.disk.write(record, then) {
                            self.node.acceptor.handle_synced(now, 1);
                        }
                    }
                    NodeEffect::Notify(notice) => self.notice(notice, &mut outcome)?,
                }
            }
            if !self.node.deliver(now, 0) {
                return match invariants::check(&self.node) {
                    Ok(()) => Ok(outcome),
                    Err(violation) => Err(format!("{}: {violation}", self.node.id())),
                };
            }
        }
        Err(format!("liveness: the roles of {} never come to rest", self.node.id()))
    }

    fn note_told(&mut self, message: &Message) {
        if let Message::P1b(p1b) = message
            && let P1b { asked, promised, .. } = &**p1b
            && asked == promised
        {
            self.promised = self.promised.max(*promised);
        }
        if let Message::P2b(P2b { asked, promised, slot, .. }) = message
            && asked == promised
        {
            self.promised = self.promised.max(*promised);
            // Of a decided slot the content counts, under whatever ballot it is on record.
            if *slot >= self.node.acceptor.decided() {
                self.accepted.insert((*asked, *slot));
            }
        }
    }

    fn notice(&mut self, notice: Notice, outcome: &mut Outcome) -> Result<(), String> {
        let id = self.node.id();
        let events = &mut outcome.events;
        match notice {
            Notice::Apply { slot, batch, tickets } => {
                if slot != self.applied {
                    return Err(format!("P5: {id} applies {slot} at {}", self.applied));
                }
                self.applied = slot.next();
                self.pending.retain(|(pending, _)| *pending > slot);
                events.push(Event::Applied(slot, batch));
                events.extend(tickets.iter().map(|_| Event::Acknowledged(slot)));
            }
            Notice::Failed { ticket, fate } => events.push(Event::Failed(ticket, fate)),
            Notice::ReadReady { ticket, allowed } => {
                events.push(Event::Read { ticket, allowed, applied: self.applied });
            }
            Notice::Diverged { fault, .. } => return Err(format!("agreement: {id}: {fault}")),
            Notice::Serve(end) => self.serve = end,
            Notice::ReadLease(end) => self.read_lease = end,
            Notice::Pending { slot, batch } => {
                self.pending.insert((slot, fingerprint(&batch)));
            }
            Notice::InForce(membership) => events.push(Event::Entered(membership)),
            Notice::Master(_)
            | Notice::Held(_)
            | Notice::Holders(_)
            | Notice::Clocks { .. }
            | Notice::SnapshotWanted
            | Notice::ReadLog { .. }
            | Notice::ReadSnapshot { .. }
            | Notice::WriteSnapshot { .. }
            | Notice::InstallSnapshot { .. }
            | Notice::Confirmed(_)
            | Notice::Timing(_)
            | Notice::RecordGrant(_)
            | Notice::Fault { .. }
            | Notice::RoundTrips(_)
            | Notice::HandedOver
            | Notice::ChangeAnswered { .. }
            | Notice::Retired
            | Notice::Log(_) => {}
        }
        Ok(())
    }

    pub(super) fn timeout(&mut self, time: u64) {
        self.node.handle_timeout(self.clock.at(time), WALL);
    }
}
