//! The three places of a parsed request, from the newest to the oldest: deferred, in flight, and
//! answered. These types know nothing of each other.

pub(super) mod deferred;
pub(super) mod in_flight;
pub(super) mod output;
pub(super) mod postponed;
