//! Keeps the clients in the state, who wait or listen, in step with the connections that there are.
//!
//! A node cancels its own that are gone and answers the doubt of a new master; the master says whom
//! it does not hear. A node that has lost touch with the log tells its clients, as nothing else
//! would.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, NodeId, Span, mutant};
use warlock_store::{Directive, Presence, Process};

use super::{Effect, Host, submit};
use crate::api::roles::ToLeader;
use crate::api::worker::{Answer, Bulletin, Chunk, ConnectionId};
use crate::apply::machine::Machine;

/// What has had no effect after so long is said again.
const REPEATED_AFTER: Span = Span::from_millis(300);

/// For so long the word of a node counts that it reaches the master by way of others.
const RELAYED_LASTS: Span = Span::from_millis(1500);

/// For so long after its last such client a node still hears of each decision at once: one that was
/// served is about to wait again.
const LISTENING_LASTS: Span = Span::from_millis(1000);

const CUT_OFF: &str = "this node has lost touch with its cluster";
const SKIPPED: &str = "this node was so far behind that it has skipped a part of the log";

/// What a host knows of who waits and listens.
#[derive(Debug)]
pub(super) struct ClientLiveness {
    workers: usize,
    /// What the state said after the last batch.
    presences: Vec<Presence>,
    own: Option<Process>,
    /// Connections whose cancellation has failed.
    uncancelled: Vec<ConnectionId>,
    /// When this node last said that a node is present, or absent.
    said: BTreeMap<NodeId, Instant>,
    /// When a node last said that it reaches the master by way of others.
    relayed: BTreeMap<NodeId, Instant>,
    /// The nodes that the leader tells at once, and when each was last seen with clients.
    listening: BTreeMap<NodeId, Instant>,
    /// When this node was last in touch with the log, unless its clients know that it is not.
    in_touch: Option<Instant>,
}

impl ClientLiveness {
    pub(super) const fn new(workers: usize) -> Self {
        Self {
            workers,
            presences: Vec::new(),
            own: None,
            uncancelled: Vec::new(),
            said: BTreeMap::new(),
            relayed: BTreeMap::new(),
            listening: BTreeMap::new(),
            in_touch: None,
        }
    }

    /// Records what the state says now.
    pub(super) fn note_state(&mut self, now: Instant, machine: &mut Machine) {
        self.relayed.extend(machine.take_relayed().into_iter().map(|node| (node, now)));
        let applier = machine.applier();
        if !applier.presences().eq(self.presences.iter().copied()) {
            self.presences = applier.presences().collect();
        }
        (self.own, self.in_touch) = (applier.own_process(), Some(now));
    }

    /// The log has not taken a chunk, as far as is known.
    pub(super) fn note_failure(&mut self, chunk: &Chunk) {
        self.uncancelled.extend(&chunk.cancelled);
    }

    /// Whether it is time to say something about `node`, which is said then.
    fn may_say(&mut self, now: Instant, node: NodeId) -> bool {
        let is_time = self.said.get(&node).is_none_or(|at| now.since(*at) >= REPEATED_AFTER);
        if is_time {
            self.said.insert(node, now);
        }
        is_time
    }
}

impl Host {
    /// Has a connection taken out of the state, behind all that it has sent.
    pub(super) fn cancel(&mut self, now: Instant, connection: ConnectionId, out: &mut Vec<Effect>) {
        self.enqueue(now, cancellation(vec![connection]), out);
    }

    /// Says in the log what has to be said of the nodes with clients.
    pub(super) fn attend(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let has_audience = self.shared.has_audience.load(Ordering::Relaxed);
        self.name_listeners(now, out);
        if self.attendance.presences.is_empty() && !has_audience {
            return;
        }
        let Some(master) = self.options.overview.master() else { return };
        if master.node == self.options.node && self.shared.lease.held(|| now).is_some() {
            self.name_absent(now, out);
        }
        let is_relayed = has_audience && !self.options.overview.answers(now, master.node);
        let (node, attendance) = (self.options.node, &mut self.attendance);
        let is_asked = attendance.presences.iter().any(|presence| {
            presence.process.node == node.number()
                && (presence.is_in_doubt || Some(presence.process) != attendance.own)
        });
        let has_news = is_asked || is_relayed || !attendance.uncancelled.is_empty();
        if has_news && attendance.may_say(now, node) {
            // Nothing is to be given to those that are gone once the node counts again.
            let mut chunk = cancellation(mem::take(&mut attendance.uncancelled));
            let word = if is_relayed { Directive::Relayed } else { Directive::Present };
            word.encode(&mut chunk.entries);
            self.enqueue(now, chunk, out);
        }
    }

    /// Another master asks anew, whatever was said to the last one.
    pub(super) fn forget_said(&mut self) {
        self.attendance.said.clear();
    }

    fn name_absent(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let (overview, attendance) = (&self.options.overview, &mut self.attendance);
        for index in 0..attendance.presences.len() {
            let Presence { process, has_clients, .. } = attendance.presences[index];
            let node = NodeId::new(process.node);
            let is_recent = |at: &Instant| now.since(*at) < RELAYED_LASTS;
            let is_heard =
                overview.answers(now, node) || attendance.relayed.get(&node).is_some_and(is_recent);
            if has_clients && !is_heard && !mutant!(AbsentStay) && attendance.may_say(now, node) {
                let chunk = Chunk::of(Directive::Absent(&process.node.to_le_bytes()));
                submit(&mut self.ledger, chunk, now.after(self.options.request_timeout), out);
            }
        }
    }

    /// Tells the leader whose clients wait for what others propose.
    fn name_listeners(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let ClientLiveness { presences, listening, .. } = &mut self.attendance;
        let mut has_changed = false;
        for presence in presences.iter().filter(|presence| presence.has_clients) {
            has_changed |= listening.insert(NodeId::new(presence.process.node), now).is_none();
        }
        let before = listening.len();
        listening.retain(|_, seen| now.since(*seen) < LISTENING_LASTS);
        if has_changed || listening.len() < before {
            out.push(Effect::Leader(ToLeader::Listeners(listening.keys().copied().collect())));
        }
    }

    /// Gives up on those who wait and listen once this node has had nothing from the log for as
    /// long as a command may take.
    pub(super) fn check_touch(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let has_master = self.options.overview.master().is_some();
        if has_master && self.shared.recovered.load(Ordering::Relaxed) {
            self.attendance.in_touch = Some(now);
        }
        let is_long = |at: &mut Instant| now.since(*at) > self.options.request_timeout;
        if self.attendance.in_touch.take_if(is_long).is_some() && !mutant!(CutOffWaitsForEver) {
            self.interrupt(CUT_OFF, Vec::new(), out);
        }
    }

    /// A snapshot has taken the place of steps, and nobody knows their events.
    pub(super) fn note_skipped(&self, parked: Vec<ConnectionId>, out: &mut Vec<Effect>) {
        if !mutant!(SkippedStepsUntold) {
            self.interrupt(SKIPPED, parked, out);
        }
    }

    fn interrupt(&self, reason: &'static str, parked: Vec<ConnectionId>, out: &mut Vec<Effect>) {
        if self.shared.has_audience.load(Ordering::Relaxed) {
            self.tell_workers(vec![Bulletin::Interrupted { reason, parked }], out);
        }
    }

    pub(super) fn tell_workers(&self, bulletins: Vec<Bulletin>, out: &mut Vec<Effect>) {
        let bulletins: Arc<[Bulletin]> = bulletins.into();
        for worker in 0..self.attendance.workers {
            out.push(Effect::Answer { worker, answer: Answer::Told(Arc::clone(&bulletins)) });
        }
    }
}

fn cancellation(cancelled: Vec<ConnectionId>) -> Chunk {
    let ids: Vec<u8> = cancelled.iter().flat_map(|connection| connection.0.to_le_bytes()).collect();
    Chunk { cancelled, ..Chunk::of(Directive::Cancel(&ids)) }
}
