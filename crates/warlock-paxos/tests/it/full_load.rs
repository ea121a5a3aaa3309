//! A follower returns while the master has more to apply than it can.

use bytes::Bytes;
use warlock_paxos::{NodeId, Span};

use crate::support::node;
use crate::support::world::World;

/// What a batch takes on the master.
const BATCH_MS: u64 = 20;

/// The slots that the master applies in a second, unless it rests.
const RATE: u64 = 1000 / BATCH_MS;

struct Load {
    world: World,
    master: NodeId,
    follower: NodeId,
}

impl Load {
    /// The follower has missed the slots of `away` seconds, and needs `batch_ms` for each.
    fn after_absence(away: u64, batch_ms: u64) -> Self {
        let mut world = World::new([1; 3], 500);
        world.pass(2000);
        let master = world.master();
        let follower = node(master.number() % 3 + 1);
        for id in (1..=3).map(node) {
            world.apply_slowly(id, if id == follower { batch_ms } else { BATCH_MS });
        }
        let absent = world.nodes.remove(&follower).expect("it is a member");
        let mut load = Self { world, master, follower };
        load.run(away);
        load.world.nodes.insert(follower, absent);
        load
    }

    /// Returns how many slots the master has applied in these `seconds`.
    fn run(&mut self, seconds: u64) -> u64 {
        let before = self.position(self.master);
        for _ in 0..seconds * RATE * 2 {
            let (now, commands) = (self.world.now(), Bytes::from_static(&[0; 4096]));
            let master = self.world.nodes.get_mut(&self.master).expect("it runs");
            master.with_replica(|replica, out| {
                replica.handle_submit(now, 1, commands, now.after(Span::from_millis(3000)), out);
            });
            self.world.pass(BATCH_MS / 2);
        }
        self.position(self.master) - before
    }

    fn position(&self, id: NodeId) -> u64 {
        self.world.appliers[&id].position
    }

    fn lag(&self) -> u64 {
        self.position(self.master) - self.position(self.follower)
    }
}

#[test]
fn a_follower_that_is_as_fast_catches_up_and_the_master_keeps_half_of_its_speed() {
    let mut load = Load::after_absence(5, BATCH_MS);
    let mut rates = Vec::new();
    while load.lag() > RATE {
        rates.push(load.run(1));
        assert!(rates.len() < 20, "it is still {} slots behind after {rates:?}", load.lag());
    }
    assert!(rates.iter().all(|rate| *rate >= RATE / 2 - 2), "{rates:?}");
    load.run(4);
    assert_eq!(load.run(2), 2 * RATE, "the master has its whole speed again");
    assert!(load.lag() <= RATE, "{}", load.lag());
}

#[test]
fn the_master_does_not_rest_for_a_follower_that_is_level_or_far_slower_or_hangs() {
    for (away, batch_ms) in [(0, BATCH_MS), (2, 3 * BATCH_MS), (2, 1_000_000)] {
        let mut load = Load::after_absence(away, batch_ms);
        load.run(1);
        assert_eq!(load.run(6), 6 * RATE, "away for {away} s, {batch_ms} ms for a batch");
    }
}

#[test]
fn the_master_stops_resting_for_a_follower_that_goes_away() {
    let mut load = Load::after_absence(5, BATCH_MS);
    load.run(4);
    assert!(load.run(1) < RATE);
    load.world.nodes.remove(&load.follower);
    load.run(2);
    assert_eq!(load.run(1), RATE);
}
