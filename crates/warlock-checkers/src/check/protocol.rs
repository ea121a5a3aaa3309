//! Checkers that observe the internal state of the nodes during a simulation.

mod accepts;
mod agreement;
mod ballots;
mod cover;
mod dates;
mod declines;
mod digests;
mod exclusion;
mod held;
mod immutability;
mod leavers;
mod liveness;
mod lower_views;
mod majority;
mod read_leases;
mod readers;
mod views;
mod watermarks;

use warlock_paxos::Slot;

pub use accepts::Accepts;
pub use agreement::Agreement;
pub use ballots::Ballots;
pub use cover::{Refusal, lease_cover, read_lease_cover};
pub use dates::Dates;
pub use declines::Declines;
pub use digests::Digests;
pub use exclusion::LeaseExclusion;
pub use held::Held;
pub use immutability::Immutability;
pub use leavers::{grants_outlast_views, leaver_is_silent};
pub use liveness::{Liveness, LivenessBounds};
pub use lower_views::LowerViews;
pub use majority::may_elect;
pub use read_leases::{ReadLeases, write_waits_once};
pub use readers::Readers;
pub use views::Views;
pub use watermarks::Watermarks;

/// The index of `slot` in a table of slots.
fn index_of(slot: Slot) -> usize {
    usize::try_from(slot.distance_from(Slot::FIRST)).expect("a simulated log fits in memory")
}
