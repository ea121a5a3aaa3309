//! Three nodes on links that are long but lose nothing: everything works, and nothing is repeated.

use std::collections::BTreeMap;

use bytes::Bytes;
use warlock_paxos::{
    Acceptor, Instant, Leader, Membership, Message, Node, NodeEffect, NodeId, NodeState, Notice,
    Replica, Span, Standing, Timing, View,
};

use crate::support::disk::{Disk, incarnation};
use crate::support::{WALL_START, node};

/// Milliseconds of the way from the first node to the second, from the first to the third, and from
/// the second to the third; and those of the lease.
const PLACES: [([u64; 3], u64); 6] = [
    ([40, 40, 40], 500),
    ([125, 125, 125], 500),
    ([1, 100, 100], 500),
    ([1, 400, 400], 500),
    ([40, 250, 280], 2000),
    ([500, 500, 500], 4000),
];

struct World {
    nodes: BTreeMap<NodeId, Node>,
    ways: [u64; 3],
    milliseconds: u64,
    stalled_until: u64,
    /// By arrival and serial.
    travelling: BTreeMap<(u64, usize), (NodeId, NodeId, Message)>,
    sent: Vec<Message>,
    notices: Vec<Notice>,
}

impl World {
    fn new(ways: [u64; 3], lease: u64) -> Self {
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
        let (travelling, sent, notices) = Default::default();
        Self { nodes, ways, milliseconds: 0, stalled_until: 0, travelling, sent, notices }
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(self.milliseconds))
    }

    fn pass(&mut self, milliseconds: u64) {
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
                        NodeEffect::Notify(notice) => self.notices.push(notice),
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

    /// Writes and reads through every node, without a repetition and without an election.
    fn expect_service(&mut self) {
        let (now, first) = (self.now(), self.sent.len());
        let deadline = now.after(Span::from_millis(3000));
        self.notices.clear();
        for node in self.nodes.values_mut() {
            node.with_replica(|replica, out| {
                replica.handle_submit(now, 1, Bytes::from_static(b"x"), deadline, out);
                replica.handle_read(now, 2, deadline, None, out);
            });
        }
        self.pass(3000);
        let (mut written, mut read) = (0, 0);
        for notice in &self.notices {
            if let Notice::Apply { tickets, .. } = notice {
                written += tickets.len();
            }
            read += usize::from(matches!(notice, Notice::ReadReady { allowed: true, .. }));
        }
        let count = |is: fn(&&Message) -> bool| self.sent[first..].iter().filter(is).count();
        let requests = [
            count(|it| matches!(it, Message::Propose(_))),
            count(|it| matches!(it, Message::ReadIndex(_))),
            count(|it| matches!(it, Message::P1a(_))),
        ];
        let (all, ways) = (self.nodes.len(), self.ways);
        assert_eq!((written, read, requests), (all, all, [all - 1, all - 1, 0]), "{ways:?}");
    }

    fn master(&self) -> NodeId {
        let serves = |node: &&Node| node.leader.serves_until() > Some(self.now());
        self.nodes.values().find(serves).expect("there is a master").id()
    }
}

#[test]
fn every_node_serves_before_and_after_a_transfer() {
    for (ways, lease) in PLACES {
        let mut world = World::new(ways, lease);
        world.pass(4 * lease);
        world.expect_service();
        let (master, now) = (world.master(), world.now());
        let leaving = world.nodes.get_mut(&master).unwrap();
        leaving.with_leader(now, |leader, out| leader.handle_leave(now, None, out));
        world.pass(4 * lease);
        assert_ne!(world.master(), master, "{ways:?}");
        world.expect_service();
    }
}

#[test]
fn the_others_elect_a_master_if_the_lease_fits_their_link() {
    for (ways, lease) in PLACES.into_iter().filter(|(ways, lease)| 4 * ways[2] <= *lease) {
        let mut world = World::new(ways, lease);
        world.pass(4 * lease);
        let master = world.master();
        world.nodes.remove(&master);
        world.pass(5 * lease);
        world.expect_service();
    }
}

#[test]
fn a_master_whose_grants_come_a_little_late_needs_no_election() {
    let mut world = World::new([125; 3], 500);
    world.pass(2000);
    let (master, first) = (world.master(), world.sent.len());
    let ballot = world.nodes[&master].leader.leads();
    // Nothing arrives for a while. The newest round that was granted is 250 ms old already.
    world.stalled_until = world.milliseconds + 280;
    world.pass(2000);
    let lapsed = |message: &Message| {
        let Message::Heartbeat(heartbeat) = message else { return false };
        heartbeat.lease && heartbeat.standing == Standing::NoMaster
    };
    assert!(world.sent[first..].iter().any(lapsed), "the lease has had a gap");
    assert_eq!(world.nodes[&master].leader.leads(), ballot);
    world.expect_service();
}
