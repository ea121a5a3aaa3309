//! Keeps the blocked and subscribed clients in the replicated state in step with the connections
//! that exist.
//!
//! Each node cancels its own closed connections, and confirms its presence when a new master
//! doubts it or something is on offer to its clients. The master gives up the nodes that it
//! cannot hear, or that owe an answer for too long. A node that has lost touch with the log
//! interrupts its clients, which could not detect that otherwise. No slow step causes either (S4).

use std::collections::BTreeMap;
use std::mem;

use warlock_paxos::{Instant, NodeId, Slot, Span, mutant};
use warlock_store::{Directive, Presence, Process};

use crate::api::worker::{Chunk, ConnectionId};
use crate::apply::machine::Machine;
use crate::health::overview::Overview;
use crate::limits::HELD_UP;

/// A report that has had no effect is repeated after this long.
const REPEATED_AFTER: Span = Span::from_millis(300);

/// How long a node that the master hears may owe an answer, beside round trips and slow steps.
const ANSWER_PATIENCE: Span = Span::from_millis(10_000);

/// How long a node counts as present after it reported that it reaches the master through a relay.
const RELAYED_LASTS: Span = Span::from_millis(1500);

/// How long a node is still notified of each decision at once after its last blocked or subscribed
/// client has left. A client that was just served is likely to block again.
const LISTENING_LASTS: Span = Span::from_millis(1000);

/// Why clients are interrupted when no decision has arrived for too long.
pub(crate) const CUT_OFF: &str = "this node has lost touch with its cluster";

/// Why clients are interrupted when a snapshot has replaced slots whose events are unknown.
pub(crate) const SKIPPED: &str =
    "this node was so far behind that it has skipped a part of the log";

/// Tracks which nodes have blocked or subscribed clients, and produces the reports about them.
#[derive(Debug, Default)]
pub(crate) struct ClientLiveness {
    /// A copy from the state machine, as of the last batch.
    presences: Vec<Presence>,
    own: Option<Process>,
    /// Connections whose cancellation has failed.
    uncancelled: Vec<ConnectionId>,
    /// When this node last reported each node as present or absent.
    reported: BTreeMap<NodeId, Instant>,
    /// The slot that this node last reported to have reached, and when it did.
    answered: Option<(Slot, Instant)>,
    /// When each node last reported that it reaches the master through a relay.
    relayed: BTreeMap<NodeId, Instant>,
    /// The nodes that owe an answer.
    debts: BTreeMap<NodeId, Debt>,
    /// Until then a slower node may be busy with a slow step that this one has applied.
    excused_until: Option<Instant>,
    /// The nodes that the leader notifies at once, and when each was last seen with clients.
    listening: BTreeMap<NodeId, Instant>,
    /// When this node was last in touch with the log; `None` once its clients were interrupted.
    in_touch: Option<Instant>,
}

/// An answer that the master awaits.
#[derive(Clone, Copy, Debug)]
struct Debt {
    /// The node's last answer. Any new one begins a new debt.
    reached_slot: u64,
    since: Instant,
    /// The time that slow steps add to the patience.
    grace: Span,
    reported: Option<Instant>,
}

impl ClientLiveness {
    /// Copies the presences from the state machine.
    pub(crate) fn note_state(&mut self, now: Instant, machine: &mut Machine) {
        let clients = machine.applier().status().clients;
        if !clients.presences().eq(self.presences.iter().copied()) {
            self.presences = clients.presences().collect();
        }
        (self.own, self.in_touch) = (clients.own(), Some(now));
    }

    pub(crate) fn note_relayed(&mut self, now: Instant, nodes: &[u16]) {
        self.relayed.extend(nodes.iter().map(|node| (NodeId::new(*node), now)));
    }

    /// Records that a chunk may not have reached the log, so its cancellations must be repeated.
    pub(crate) fn note_failure(&mut self, chunk: &Chunk) {
        self.uncancelled.extend(&chunk.cancelled);
    }

    /// Allows all reports again at once: a new master doubts what its predecessor was told.
    pub(crate) fn note_new_master(&mut self) {
        self.reported.clear();
        self.debts.clear();
    }

    /// The nodes whose clients wait for the proposals of others, if that set has changed.
    pub(crate) fn changed_listeners(&mut self, now: Instant) -> Option<Vec<NodeId>> {
        let mut has_changed = false;
        for presence in self.presences.iter().filter(|presence| presence.has_clients) {
            has_changed |= self.listening.insert(NodeId::new(presence.process.node), now).is_none();
        }
        let before = self.listening.len();
        self.listening.retain(|_, seen| now.since(*seen) < LISTENING_LASTS);
        has_changed |= self.listening.len() < before;
        has_changed.then(|| self.listening.keys().copied().collect())
    }

    /// The master's reports on nodes that have clients and cannot be heard.
    pub(crate) fn report_absent(&mut self, now: Instant, overview: &Overview) -> Vec<Chunk> {
        let mut reports = Vec::new();
        for index in 0..self.presences.len() {
            let Presence { process, has_clients, .. } = self.presences[index];
            let node = NodeId::new(process.node);
            let is_heard = self.is_heard(now, node, overview);
            if has_clients && !is_heard && !mutant!(AbsentStay) && self.may_report(now, node) {
                reports.push(Chunk::of(Directive::Absent(&process.node.to_le_bytes())));
            }
        }
        reports
    }

    /// Records a batch that is being applied `since` then, or has just ended. Another node applies
    /// it after this one, and may be four times slower.
    pub(crate) fn note_step(&mut self, now: Instant, since: Instant) {
        let took = Some(now.since(since)).filter(|took| *took > HELD_UP);
        self.excused_until = self.excused_until.max(took.map(|it| now.after(it.per_mille(4000))));
    }

    /// The master's reports on nodes that owe an answer.
    pub(crate) fn report_debts(&mut self, now: Instant, overview: &Overview) -> Vec<Chunk> {
        let way = Span::ZERO.with_round_trips(2, overview.round_trips().longest());
        let (mut before, mut reports) = (mem::take(&mut self.debts), Vec::new());
        for presence in self.presences.iter().filter(|it| it.is_in_doubt || it.asked_slot.is_some())
        {
            let (node, reached_slot) = (NodeId::new(presence.process.node), presence.reached_slot);
            let known = before.remove(&node).filter(|it| it.reached_slot == reached_slot);
            let mut debt = known.unwrap_or(Debt {
                reached_slot,
                since: now,
                grace: Span::ZERO,
                reported: None,
            });
            debt.grace = debt.grace.max(self.excused_until.unwrap_or(now).since(now));
            let (owed, is_heard) = (now.since(debt.since), self.is_heard(now, node, overview));
            let id = presence.process.node.to_le_bytes();
            let is_overdue = owed > ANSWER_PATIENCE.plus(way).plus(debt.grace);
            if (!is_heard || (is_overdue && !mutant!(DebtorStays)))
                && debt.reported.is_none_or(|at| now.since(at) >= REPEATED_AFTER)
            {
                reports.push(Chunk::of(Directive::Overdue(&id)));
                debt.reported = Some(now);
            }
            self.debts.insert(node, debt);
        }
        reports
    }

    /// The report that this `node` is present, if one is needed.
    pub(crate) fn report_present(
        &mut self,
        now: Instant,
        node: NodeId,
        is_relayed: bool,
    ) -> Option<Chunk> {
        let is_asked = self.presences.iter().any(|presence| {
            presence.process.node == node.number()
                && (presence.is_in_doubt || Some(presence.process) != self.own)
        });
        let has_news = is_asked || is_relayed || !self.uncancelled.is_empty();
        (has_news && self.may_report(now, node)).then(|| {
            // Cancel first: closed connections must get nothing once the node counts again.
            let mut chunk = cancellation(mem::take(&mut self.uncancelled));
            let report = if is_relayed { Directive::Relayed } else { Directive::Present };
            report.encode(&mut chunk.entries);
            chunk
        })
    }

    /// The sign of life that the state asks of this node, which has applied the log below `slot`.
    pub(crate) fn report_alive(&mut self, now: Instant, slot: Slot) -> Option<Chunk> {
        let asked = self.presences.iter().find(|it| Some(it.process) == self.own)?.asked_slot?;
        let is_on_its_way = self.answered.is_some_and(|(reached, at)| {
            reached.position() >= asked && now.since(at) < REPEATED_AFTER
        });
        if is_on_its_way {
            return None;
        }
        self.answered = Some((slot, now));
        let mut chunk = match self.uncancelled.is_empty() {
            true => Chunk::default(),
            false => cancellation(mem::take(&mut self.uncancelled)),
        };
        Directive::Alive(&slot.position().to_le_bytes()).encode(&mut chunk.entries);
        Some(chunk)
    }

    /// Records that this process has not run for so long, which says nothing about its cluster.
    pub(crate) fn note_pause(&mut self, now: Instant, pause: Span) {
        self.in_touch = self.in_touch.map(|at| at.after(pause).min(now));
    }

    /// Returns true once when this node has been out of touch with the log for over `timeout`.
    pub(crate) fn is_cut_off(&mut self, now: Instant, is_in_touch: bool, timeout: Span) -> bool {
        if is_in_touch {
            self.in_touch = Some(now);
        }
        let is_long = |at: &mut Instant| now.since(*at) > timeout;
        self.in_touch.take_if(is_long).is_some() && !mutant!(CutOffWaitsForEver)
    }

    /// Whether the state knows no node with such clients.
    pub(crate) const fn is_empty(&self) -> bool {
        self.presences.is_empty()
    }

    fn is_heard(&self, now: Instant, node: NodeId, overview: &Overview) -> bool {
        let is_recent = |at: &Instant| now.since(*at) < RELAYED_LASTS;
        overview.answers(now, node) || self.relayed.get(&node).is_some_and(is_recent)
    }

    /// Whether a report on `node` is due. If so, it counts as made.
    fn may_report(&mut self, now: Instant, node: NodeId) -> bool {
        let is_due = self.reported.get(&node).is_none_or(|at| now.since(*at) >= REPEATED_AFTER);
        if is_due {
            self.reported.insert(node, now);
        }
        is_due
    }
}

/// The chunk that removes these connections from the state.
pub(crate) fn cancellation(cancelled: Vec<ConnectionId>) -> Chunk {
    let ids: Vec<u8> = cancelled.iter().flat_map(|connection| connection.0.to_le_bytes()).collect();
    Chunk { cancelled, ..Chunk::of(Directive::Cancel(&ids)) }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{Heartbeat, Membership, View};

    use super::*;
    use crate::health::overview::PeerFacts;

    const PROCESS: Process = Process { node: 2, start: 7 };

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn asked(slot: u64) -> Vec<Presence> {
        let asked_slot = Some(slot);
        vec![Presence {
            process: PROCESS,
            is_in_doubt: false,
            has_clients: true,
            asked_slot,
            reached_slot: 0,
        }]
    }

    #[test]
    fn the_master_reports_a_node_that_it_does_not_hear() {
        let (local, own, patience) = (NodeId::new(1), PeerFacts::default(), REPEATED_AFTER);
        let members = Membership::new(View::new(1), [1, 2, 3].map(NodeId::new));
        let overview = Overview::new(local, String::new(), &members, [].into(), own, patience);
        let mut liveness = ClientLiveness { presences: asked(5), ..ClientLiveness::default() };
        let [report] = &liveness.report_absent(at(0), &overview)[..] else { panic!("one") };
        assert_eq!(report.entries, Chunk::of(Directive::Absent(&[2, 0])).entries);
    }

    #[test]
    fn a_question_is_answered_once_unless_the_answer_is_lost() {
        let mut liveness = ClientLiveness { presences: asked(5), ..ClientLiveness::default() };
        assert!(liveness.report_alive(at(0), Slot::new(6)).is_none(), "it is for another start");
        liveness.own = Some(PROCESS);
        assert!(liveness.report_alive(at(0), Slot::new(6)).is_some());
        assert!(liveness.report_alive(at(1), Slot::new(7)).is_none());
        liveness.presences = asked(7);
        assert!(liveness.report_alive(at(2), Slot::new(7)).is_some());
        assert!(liveness.report_alive(at(2).after(REPEATED_AFTER), Slot::new(7)).is_some());
    }

    #[test]
    fn the_master_gives_up_a_node_that_it_hears_only_after_its_patience_and_slow_steps() {
        let (local, node, patience) = (NodeId::new(1), NodeId::new(2), Span::from_millis(600_000));
        let members = Membership::new(View::new(1), [1, 2, 3].map(NodeId::new));
        let own = PeerFacts::default();
        let mut overview = Overview::new(local, String::new(), &members, [].into(), own, patience);
        overview.note_peer(at(0), node, Some(PeerFacts::default()));
        overview.note_heartbeat(at(0), node, &Heartbeat::first(View::new(1)), Slot::FIRST);
        // A step of this length ends every 30 s, and the node gives one answer at that time.
        for (step, answer, given_up) in [(100, 0, 10_100), (20_000, 0, 90_100), (0, 9000, 19_100)] {
            let mut liveness = ClientLiveness { presences: asked(5), ..ClientLiveness::default() };
            let is_reported = |ms: &u64| {
                let now = at(30_000 + ms);
                if ms.is_multiple_of(30_000) {
                    liveness.note_step(now, at(30_000 + ms - step));
                }
                liveness.presences[0].reached_slot = u64::from(*ms >= answer);
                !liveness.report_debts(now, &overview).is_empty()
            };
            assert_eq!((0..200_000).step_by(100).find(is_reported), Some(given_up), "{step} ms");
        }
    }

    #[test]
    fn a_pause_is_no_time_out_of_touch() {
        let (mut liveness, timeout) = (ClientLiveness::default(), Span::from_millis(1000));
        assert!(!liveness.is_cut_off(at(0), true, timeout));
        liveness.note_pause(at(60_000), Span::from_millis(59_700));
        let mut after = (60_000..70_000).step_by(100);
        assert_eq!(after.find(|ms| liveness.is_cut_off(at(*ms), false, timeout)), Some(60_800));
    }
}
