//! Three nodes on links that are long but lose nothing: everything works, and nothing is repeated.

use bytes::Bytes;
use warlock_paxos::{Message, Notice, Span, Standing};

use crate::support::world::World;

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

impl World {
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
