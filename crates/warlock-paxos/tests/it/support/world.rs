//! Three nodes on links that take a fixed time and lose nothing, in steps of one millisecond.

use std::collections::BTreeMap;

use warlock_paxos::{
    Acceptor, Instant, Leader, Membership, Message, Node, NodeEffect, NodeId, NodeState, Notice,
    Replica, Span, Timing, View,
};

use super::disk::{Disk, incarnation};
use super::{WALL_START, node};

pub(crate) struct World {
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) ways: [u64; 3],
    pub(crate) milliseconds: u64,
    pub(crate) stalled_until: u64,
    /// By arrival and serial.
    travelling: BTreeMap<(u64, usize), (NodeId, NodeId, Message)>,
    pub(crate) sent: Vec<Message>,
    pub(crate) notices: Vec<Notice>,
    /// The nodes on which a batch takes time.
    pub(crate) appliers: BTreeMap<NodeId, Applier>,
}

pub(crate) struct Applier {
    batch_ms: u64,
    done_at: Option<u64>,
    /// The number of the last slot that it has begun.
    pub(crate) position: u64,
}

impl World {
    pub(crate) fn new(ways: [u64; 3], lease: u64) -> Self {
        let timing = Timing::new(Span::from_millis(lease), Span::from_millis(100), 50);
        let (timing, now) = (timing.expect("it is valid"), Instant::from_nanos(0));
        let membership = Membership::new(View::new(1), (1..=3).map(node));
        let start = |id: NodeId| {
            let mut found = Disk::default().recover(id, id.number().into());
            found.acceptor.incarnation = incarnation(id);
            found.replica.incarnation = incarnation(id);
            let state = NodeState {
                acceptor: Acceptor::new(id, membership.clone(), timing, found.acceptor, now),
                leader: Leader::new(id, membership.clone(), timing, found.leader, now),
                replica: Replica::new(id, timing, found.replica),
            };
            (id, Node::new(id, state, now))
        };
        let nodes = (1..=3).map(node).map(start).collect();
        let (travelling, sent, notices, appliers) = Default::default();
        Self { nodes, ways, milliseconds: 0, stalled_until: 0, travelling, sent, notices, appliers }
    }

    /// From now on each batch takes so long on this node.
    pub(crate) fn apply_slowly(&mut self, id: NodeId, batch_ms: u64) {
        self.nodes.get_mut(&id).expect("it runs").wait_for_applying();
        self.appliers.insert(id, Applier { batch_ms, done_at: None, position: 0 });
    }

    pub(crate) fn now(&self) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(self.milliseconds))
    }

    pub(crate) fn pass(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds {
            self.milliseconds += 1;
            while let Some(first) = self.travelling.first_entry()
                && first.key().0.max(self.stalled_until) <= self.milliseconds
            {
                let (from, to, message) = first.remove();
                if let Some(node) = self.nodes.get_mut(&to) {
                    node.receive(from, message);
                }
            }
            self.work();
        }
    }

    fn work(&mut self) {
        let (now, wall) = (self.now(), WALL_START.after(Span::from_millis(self.milliseconds)));
        for (&from, node) in &mut self.nodes {
            let mut applier = self.appliers.get_mut(&from);
            let is_due = |at: &mut u64| *at <= self.milliseconds;
            if applier.as_mut().is_some_and(|it| it.done_at.take_if(is_due).is_some()) {
                node.applied(now);
            }
            node.handle_timeout(now, wall);
            loop {
                while node.deliver(now, 0) {}
                let effects = node.take_effects();
                if effects.is_empty() {
                    break;
                }
                for effect in effects {
                    match effect {
                        NodeEffect::Persist { then, .. } => node.persisted(now, then),
                        NodeEffect::Notify(notice) => {
                            if let (Notice::Apply { slot, .. }, Some(it)) = (&notice, &mut applier)
                            {
                                it.done_at = Some(self.milliseconds + it.batch_ms);
                                it.position = slot.position();
                            }
                            self.notices.push(notice);
                        }
                        NodeEffect::Send { to, message } => {
                            let way = self.ways[usize::from(from.number() + to.number() - 3)];
                            let arrival = (self.milliseconds + way, self.sent.len());
                            self.sent.push(message.clone());
                            self.travelling.insert(arrival, (from, to, message));
                        }
                    }
                }
            }
        }
    }

    pub(crate) fn master(&self) -> NodeId {
        let serves = |node: &&Node| node.leader.serves_until() > Some(self.now());
        self.nodes.values().find(serves).expect("there is a master").id()
    }
}
