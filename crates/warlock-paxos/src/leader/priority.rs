//! Decides which voter the operator's priorities make the master, and when.
//!
//! Each node knows only its own priority, and *claims* it in its heartbeats while it is fit to
//! lead. A master hands over to a higher claim that has lasted. Safety does not depend on any of
//! this: it only chooses the moment and the successor of an ordinary transfer or election.

use alloc::collections::BTreeMap;

use super::{Context, Leader};
use crate::base::limits::{PRIORITY_DOUBLINGS_MAX, PRIORITY_MEMORY, PRIORITY_PATIENCE};
use crate::base::{Instant, NodeId, Slot, Span};
use crate::role::Outputs;
use crate::wire::{Heartbeat, Standing};

/// A node may become the master this often in a row before its wait begins to double.
const TURNS_FREE: u32 = 2;

/// The claims of all nodes. It stays empty in a cluster without priorities.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Priorities {
    own: u32,
    /// What each node claimed in its last heartbeat, this one included. No claim is 0.
    claims: BTreeMap<NodeId, u32>,
    /// The master's watermark that this node has to reach next, and when it heard of it.
    goal: Option<(Slot, Instant)>,
    /// This node reached the previous goal in time.
    was_level: bool,
    /// While this node is the master: the higher claims, and since when each has been unbroken.
    contenders: BTreeMap<NodeId, (u32, Instant)>,
    turns: BTreeMap<NodeId, Turns>,
    /// The last master, if it had a priority.
    master: Option<NodeId>,
}

/// How often a node has recently become the master, or was asked to. Every node counts this,
/// because any of them may be the master when that node returns.
#[derive(Clone, Copy, Debug, Hash)]
struct Turns {
    /// Another priority starts the count again.
    priority: u32,
    count: u32,
    last: Instant,
}

/// This node's place among the candidates of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Precedence {
    /// No node claims a priority.
    Equal,
    /// No node claims more.
    First,
    /// Another node claims more.
    Later,
}

impl Priorities {
    /// Records the claim in a heartbeat that `from` sent, which may be this node.
    pub(super) fn note_claim(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        let priority = heartbeat.priority;
        match priority {
            0 => self.claims.remove(&from),
            _ => self.claims.insert(from, priority),
        };
        self.contenders.retain(|node, (claim, _)| *node != from || *claim == priority);
        if let Standing::Master { .. } = heartbeat.standing {
            let last = core::mem::replace(&mut self.master, (priority > 0).then_some(from));
            if priority > 0 && last != Some(from) {
                self.note_turn(now, from, priority);
            }
        }
    }

    /// Forgets the claim of a node that is down.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.claims.remove(&node);
        self.contenders.remove(&node);
    }

    /// Lets all waits begin again, because this node has stopped leading.
    pub(super) fn restart(&mut self) {
        self.contenders.clear();
    }

    /// Records a master's watermark. A count of slots could not tell a distant node from a slow
    /// one, so a node is level if it applies within `bound` what it has heard to be decided.
    fn note_watermark(&mut self, now: Instant, decided: Slot, applied: Slot, bound: Span) {
        if self.own > 0 && self.goal.is_none_or(|(goal, _)| applied >= goal) {
            self.was_level = self.goal.is_some_and(|(_, since)| now.since(since) <= bound);
            self.goal = Some((decided, now));
        }
    }

    fn is_level(&self, now: Instant, applied: Slot, bound: Span) -> bool {
        let is_due = |(goal, since)| applied < goal && now.since(since) > bound;
        self.was_level && !self.goal.is_some_and(is_due)
    }

    /// Takes the nodes that could succeed this master now, and returns the one that is to.
    fn choose(&mut self, now: Instant, fit: &[NodeId]) -> Option<(NodeId, u32)> {
        let higher = self.claims.iter().filter(|(node, it)| fit.contains(node) && **it > self.own);
        let since = |node| self.contenders.get(node).map_or(now, |(_, since)| *since);
        self.contenders = higher.map(|(node, it)| (*node, (*it, since(node)))).collect();
        // One transfer is better than two, so a node waits for a better one that is nearly due.
        let (priority, is_due, node) = (self.contenders.iter())
            .map(|(&node, &(it, since))| (it, since.after(self.wait(now, node, it)), node))
            .filter(|(_, due, _)| due.since(now) <= PRIORITY_PATIENCE)
            .map(|(priority, due, node)| (priority, due <= now, node))
            .max()?;
        is_due.then(|| self.note_turn(now, node, priority)).map(|()| (node, priority))
    }

    fn note_turn(&mut self, now: Instant, node: NodeId, priority: u32) {
        self.turns.retain(|_, turns| now.since(turns.last) < PRIORITY_MEMORY);
        let known = self.turns.get(&node).filter(|turns| turns.priority == priority);
        // The request to lead and its success are one turn.
        let is_same = known.is_some_and(|it| now.since(it.last) < PRIORITY_PATIENCE);
        let count = known.map_or(0, |turns| turns.count).saturating_add(u32::from(!is_same));
        self.turns.insert(node, Turns { priority, count, last: now });
    }

    /// How long the claim of `node` must last.
    fn wait(&self, now: Instant, node: NodeId, priority: u32) -> Span {
        if mutant!(PriorityWithoutPatience) {
            return Span::ZERO;
        }
        let counts = |it: &&Turns| it.priority == priority && now.since(it.last) < PRIORITY_MEMORY;
        let count = self.turns.get(&node).filter(counts).map_or(0, |turns| turns.count);
        let doublings = count.saturating_sub(TURNS_FREE).min(PRIORITY_DOUBLINGS_MAX);
        PRIORITY_PATIENCE.per_mille(1000 << doublings)
    }

    /// The priority by which `node` is chosen when a master is needed anyway. A node that keeps
    /// losing the leadership has none.
    pub(super) fn rank(&self, now: Instant, node: NodeId) -> u32 {
        let claim = self.claims.get(&node).copied();
        claim.filter(|it| self.wait(now, node, *it) <= PRIORITY_PATIENCE).unwrap_or(0)
    }
}

impl Leader {
    /// Sets the priority of this node. A master hands over to the fit voter with the highest
    /// priority, if that is above its own and the voter has been fit for [`PRIORITY_PATIENCE`].
    pub fn note_priority(&mut self, priority: u32) {
        let priorities = &mut self.context.priorities;
        if core::mem::replace(&mut priorities.own, priority) != priority {
            priorities.restart();
        }
    }

    /// Begins a transfer if a voter with a higher priority is due to lead.
    pub(super) fn consider_priorities(&mut self, now: Instant, out: &mut Outputs) {
        if self.context.priorities.claims.is_empty() {
            return;
        }
        self.lead(now, out, |lead, cx, out| {
            let mut fit = cx.membership.voters().to_vec();
            let may_elect = |it| it == cx.node || cx.is_fit_peer(now, it);
            let is_settled = lead.is_master(now)
                && lead.is_settled(cx)
                && cx.membership.is_election_quorum(may_elect);
            fit.retain(|&it| is_settled && cx.is_fit_peer(now, it));
            let (to, priority) = cx.priorities.choose(now, &fit)?;
            cx.candidacy.pause(now, &cx.timing);
            lead.give_way(cx, now, to, priority, out)
        });
    }
}

impl Context {
    /// Records what a peer's heartbeat says about priorities.
    pub(super) fn note_claim(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        self.priorities.note_claim(now, from, heartbeat);
        if let Standing::Master { .. } = heartbeat.standing {
            let (applied, bound) = (self.progress.applied(), self.lag_max());
            self.priorities.note_watermark(now, heartbeat.decided, applied, bound);
        }
    }

    /// The priority for this node's next heartbeat: 0 unless it leads or is fit to. A node that
    /// stops, or asks to be relieved, waits as a candidate.
    pub(super) fn claim(&self, now: Instant, leads: bool) -> u32 {
        let is_fit = || {
            self.candidacy.is_eligible(&self.membership)
                && !self.candidacy.is_waiting(now)
                && !self.heartbeats.has_shortage()
                && self.is_healthy(now, self.node)
                && self.detector.is_quorum_connected(now, &self.membership)
                && self.priorities.is_level(now, self.progress.applied(), self.lag_max())
        };
        let own = self.priorities.own;
        if own > 0 && (leads || is_fit()) { own } else { 0 }
    }

    /// Whether another voter should campaign before this node.
    pub(super) fn precedence(&self, now: Instant) -> Precedence {
        let fit = self.priorities.claims.keys().filter(|&&it| self.is_healthy(now, it));
        match fit.map(|&it| self.priorities.rank(now, it)).max() {
            None | Some(0) => Precedence::Equal,
            Some(best) if best == self.priorities.rank(now, self.node) => Precedence::First,
            Some(_) => Precedence::Later,
        }
    }

    /// Whether the claim of a peer is current, and it could take part in an election now.
    fn is_fit_peer(&self, now: Instant, node: NodeId) -> bool {
        let detector = &self.detector;
        detector.hears(now, node) && detector.may_promise(node) && self.is_healthy(now, node)
    }

    /// How long a node that is level may take to apply what it has heard to be decided.
    const fn lag_max(&self) -> Span {
        self.timing.lease().plus(self.timing.lease())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Ballot, View};

    const N2: NodeId = NodeId::new(2);
    const N3: NodeId = NodeId::new(3);

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(1000 * seconds))
    }

    fn claiming(priority: u32) -> Heartbeat {
        Heartbeat { priority, ..Heartbeat::first(View::new(1)) }
    }

    fn leading(priority: u32) -> Heartbeat {
        let standing = Standing::Master { ballot: Ballot::ZERO, barrier: Slot::FIRST };
        Heartbeat { standing, ..claiming(priority) }
    }

    /// The first second from `start` on at which a successor is chosen, and that node.
    fn chosen(priorities: &mut Priorities, start: u64) -> Option<(u64, NodeId)> {
        (start..start + 1000).find_map(|it| Some((it, priorities.choose(at(it), &[N2, N3])?.0)))
    }

    #[test]
    fn only_a_higher_claim_that_has_lasted_moves_the_master() {
        let mut priorities = Priorities { own: 5, ..Priorities::default() };
        priorities.note_claim(at(0), N2, &claiming(5));
        assert_eq!(chosen(&mut priorities, 0), None);
        priorities.note_claim(at(0), N2, &claiming(6));
        assert_eq!(priorities.choose(at(0), &[N2]), None);
        assert_eq!(priorities.choose(at(9), &[]), None, "the master does not reach it");
        assert_eq!(priorities.choose(at(10), &[N2]), None);
        priorities.note_claim(at(19), N2, &claiming(0));
        priorities.note_claim(at(19), N2, &claiming(6));
        assert_eq!(chosen(&mut priorities, 20), Some((30, N2)));
    }

    #[test]
    fn a_node_waits_for_a_better_one_unless_that_is_held_back() {
        for (turns, expected) in [(0, (15, N3)), (5, (10, N2))] {
            let mut priorities = Priorities::default();
            priorities.turns.insert(N3, Turns { priority: 2, count: turns, last: at(0) });
            priorities.note_claim(at(0), N2, &claiming(1));
            assert_eq!(priorities.choose(at(0), &[N2, N3]), None);
            priorities.note_claim(at(5), N3, &claiming(2));
            assert_eq!(chosen(&mut priorities, 5), Some(expected));
        }
    }

    #[test]
    fn a_node_that_keeps_failing_waits_longer_and_longer_until_that_is_forgotten() {
        for do_transfers_succeed in [false, true] {
            let (mut priorities, mut now) = (Priorities::default(), 0);
            for wait in [10, 10, 10, 20, 40, 80, 160, 320, 320] {
                priorities.note_claim(at(now), N3, &leading(0));
                priorities.note_claim(at(now), N2, &claiming(1));
                assert_eq!(chosen(&mut priorities, now), Some((now + wait, N2)));
                now += wait + 1;
                priorities.restart();
                if do_transfers_succeed {
                    priorities.note_claim(at(now), N2, &leading(1));
                }
            }
            assert_eq!(priorities.rank(at(now), N2), 0);
            assert_eq!(priorities.rank(at(now).after(PRIORITY_MEMORY), N2), 1);
            priorities.note_claim(at(now), N2, &claiming(2));
            assert_eq!(chosen(&mut priorities, now), Some((now + 10, N2)), "a new priority");
        }
    }

    #[test]
    fn a_node_is_level_if_it_follows_in_time_however_many_slots_that_is() {
        let (mut priorities, bound) =
            (Priorities { own: 1, ..Priorities::default() }, Span::from_millis(1000));
        let mut is_level = |second, decided, applied| {
            priorities.note_watermark(at(second), Slot::new(decided), Slot::new(applied), bound);
            priorities.is_level(at(second), Slot::new(applied), bound)
        };
        assert!(!is_level(0, 9000, 1));
        assert!(!is_level(5, 20_000, 9000), "it took too long");
        assert!(is_level(6, 30_000, 20_000));
        assert!(is_level(7, 40_000, 29_999));
        assert!(!is_level(8, 50_000, 29_999));
    }
}
