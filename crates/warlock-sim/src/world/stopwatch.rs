//! The clock by which state machines time their commands. No virtual time passes while a batch is
//! applied, so this clock advances at each reading instead.
//!
//! Only differences between readings count, so a run does not depend on earlier ones of its thread.

use std::cell::Cell;
use std::collections::BTreeSet;

use warlock_node::apply::tracker::{Position, Tracker, names_at};
use warlock_paxos::{Batch, Instant, Slot, Span};

/// The command that takes long while one is [singled out](single_out).
pub(super) const SLOW_COMMAND: &str = "SUNIONSTORE";

const STEP: Span = Span::from_millis(12);
const SLOW_STEP: Span = Span::from_millis(150);

thread_local! {
    static NOW: Cell<Instant> = const { Cell::new(Instant::from_nanos(0)) };
    /// While a command is singled out: whether it is being applied.
    static IS_AT_SLOW: Cell<Option<bool>> = const { Cell::new(None) };
    /// How many times as long that command takes on the node that applies a batch.
    static SLOWNESS: Cell<u64> = const { Cell::new(1) };
}

/// Sets whether [`SLOW_COMMAND`] takes long on all nodes, and every other command no time.
pub(super) fn single_out(is_on: bool) {
    IS_AT_SLOW.set(is_on.then_some(false));
}

/// Sets how many times as long [`SLOW_COMMAND`] takes from now on.
pub(super) fn set_slowness(times: u64) {
    SLOWNESS.set(times);
}

/// A clock by which commands take no time.
pub(super) fn quick() -> Instant {
    read(Span::ZERO)
}

/// A clock by which every script is costly.
pub(super) fn slow() -> Instant {
    read(STEP)
}

fn read(usual: Span) -> Instant {
    let slow = SLOW_STEP.per_mille(1000 * SLOWNESS.get());
    let step = IS_AT_SLOW.get().map_or(usual, |is_slow| if is_slow { slow } else { Span::ZERO });
    NOW.replace(NOW.get().after(step))
}

/// Tells the clock which entry is being applied.
#[derive(Debug, Default)]
pub(super) struct EntryTracker(Option<Batch>);

impl Tracker for EntryTracker {
    fn begin(&mut self, _: Slot, batch: &Batch) {
        self.0 = IS_AT_SLOW.get().map(|_| batch.clone());
    }

    fn reach(&mut self, position: Position) {
        if let Some(batch) = &self.0 {
            let is_entry = matches!(position, Position::At(..));
            IS_AT_SLOW.set(Some(is_entry && names_at(position, batch).contains(SLOW_COMMAND)));
        }
    }

    fn reach_assembled(&mut self, names: BTreeSet<String>) {
        IS_AT_SLOW.set(IS_AT_SLOW.get().map(|_| names.contains(SLOW_COMMAND)));
    }

    fn end(&mut self) {}
}
