//! The indexes and counts of locks, which a step can roll back. `features::locks` has the rules.

pub mod changes;
pub(crate) mod deadlines;
pub mod holdings;
pub mod tally;
