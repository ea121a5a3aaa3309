//! Rooms of `warlock-room`, with tabs that open, close, crash, freeze and lose their links.
//!
//! A run is a series of rounds. Most have one step that leaves a majority, after which the room
//! must settle (K2). A storm has many steps at once, and may cost the majority. Every entry that
//! any tab gets is checked at once.

mod tab;
mod world;

use warlock_paxos::Span;
use warlock_room::{Kind, Settings};

use self::world::World;

/// What a run has done, so that a series can show that nothing was idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Rounds after which the room has settled.
    pub rounds: u64,
    /// Entries of the log.
    pub entries: u64,
    /// Snapshots that tabs have loaded.
    pub snapshots: u64,
    /// Tabs that were removed, and have joined again.
    pub returns: u64,
    /// Rounds in which half of the voters or more have closed.
    pub inheritances: u64,
    /// Runs that a storm has ended.
    pub lost: u64,
}

impl Totals {
    /// Adds those of another run.
    pub const fn add(&mut self, other: &Self) {
        self.rounds += other.rounds;
        self.entries += other.entries;
        self.snapshots += other.snapshots;
        self.returns += other.returns;
        self.inheritances += other.inheritances;
        self.lost += other.lost;
    }
}

const ROUNDS: u64 = 8;

/// How long a room may take to settle. Links to a tab that is gone take up to 8 s to end.
const PATIENCE: Span = Span::from_millis(40_000);

/// Runs one seed. With `is_traced`, it prints every step and every change of a tab's status.
///
/// # Panics
/// If a check fails, or an assertion of the room.
#[must_use]
pub fn run(seed: u64, is_traced: bool) -> Totals {
    let mut world = World::new(seed, is_traced);
    let (voters, tabs_max) = match world.random.below(40) {
        0 => (world.random.pick(&[7, 11, 21]), 23),
        1..=10 => (world.random.pick(&[3, 4]), 8),
        _ => (7, world.random.pick(&[2, 3, 5, 9])),
    };
    let settings = Settings::DEFAULT.with_voters(voters).expect("it is from 3 to 21");
    let settings = settings.with_history(world.random.pick(&[4000, 40_000, u32::MAX]));
    world.found(settings);
    for _ in 0..ROUNDS {
        let may_be_lost = match world.random.below(5) {
            0 => storm(&mut world, tabs_max),
            _ => step(&mut world, tabs_max),
        };
        world.heal();
        if let Err(reason) = world.settle(PATIENCE) {
            assert!(may_be_lost && !world.has_master(), "K2: the room does not settle: {reason}");
            world.totals.lost += 1;
            break;
        }
        world.totals.rounds += 1;
    }
    world.totals
}

/// Does one thing while tabs type. Returns whether that may have cost the majority.
fn step(world: &mut World, tabs_max: usize) -> bool {
    let (living, voters) = (world.living(), world.voters());
    let (one, other) = (world.random.pick(&living), world.random.pick(&living));
    let one = if world.random.chance(400) { world.master().unwrap_or(one) } else { one };
    world.chat();
    match world.random.below(if living.len() < tabs_max { 12 } else { 8 }) {
        0 | 1 if living.len() > 1 => world.close(one),
        2 => {
            world.has_signalling = world.random.chance(700);
            let mut victims = voters.clone();
            world.random.shuffle(&mut victims);
            victims.sort_by_key(|it| *it != one);
            victims.truncate((voters.len() - 1) / 2);
            victims.extend(living.iter().filter(|it| !voters.contains(it) && **it % 2 == 0));
            victims.into_iter().for_each(|victim| world.kill(victim));
        }
        3 if voters.contains(&one) && voters.len() > 1 => {
            world.totals.inheritances += 1;
            living.iter().filter(|it| **it != one).for_each(|it| world.close(*it));
        }
        4 => world.freeze(one),
        7 if matches!(voters.len(), 2 | 4) && living.len() == voters.len() => {
            world.totals.inheritances += 1;
            let mut leavers = voters.clone();
            world.random.shuffle(&mut leavers);
            for &leaver in &leavers[..voters.len() / 2] {
                world.hide(leaver);
                let pause = world.random.pick(&[0, 3, 30]);
                world.pass(pause);
            }
        }
        // A page that returns from the browser's cache is loaded again, and is a new peer.
        7 if living.len() > 1 => {
            world.hide(one);
            world.open(Kind::Tab);
        }
        5 => living.iter().for_each(|it| world.cut(one, *it)),
        6 => world.cut(one, other),
        8 => world.open(Kind::Server),
        9.. => {
            (0..=world.random.index(tabs_max - living.len())).for_each(|_| world.open(Kind::Tab));
        }
        _ => {}
    }
    for _ in 0..world.random.below(4) {
        world.chat();
        let pause = world.random.pick(&[20, 300, 1500]);
        world.pass(pause);
    }
    false
}

/// Does many things without waiting for the room. Returns whether tabs have gone for good.
fn storm(world: &mut World, tabs_max: usize) -> bool {
    let is_deadly = world.random.chance(400);
    for _ in 0..world.random.between(3, 25) {
        let living = world.living();
        let (one, other) = (world.random.pick(&living), world.random.pick(&living));
        let one = if world.random.chance(400) { world.master().unwrap_or(one) } else { one };
        match world.random.below(9) {
            0 if is_deadly && living.len() > 1 && world.random.chance(300) => world.kill(one),
            1 if is_deadly && living.len() > 1 => world.close(one),
            2 if is_deadly && living.len() > 1 => world.hide(one),
            3 => world.freeze(one),
            4 => world.cut(one, other),
            5 => world.stall(one, other),
            6 if living.len() < tabs_max => world.open(Kind::Tab),
            7 => world.heal(),
            _ => world.chat(),
        }
        let pause = world.random.pick(&[0, 3, 30, 200, 900]);
        world.pass(pause);
    }
    is_deadly
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_settle_and_a_seed_repeats() {
        let mut totals = Totals::default();
        (1..=20).for_each(|seed| totals.add(&run(seed, false)));
        assert!(
            totals.snapshots > 0 && totals.returns > 0 && totals.inheritances > 0,
            "{totals:?}"
        );
        assert_eq!(run(3, false), run(3, false));
    }

    #[test]
    fn a_tab_that_wakes_shows_no_master_of_a_later_view() {
        assert!(run(905_000_633, false).rounds > 0);
    }
}
