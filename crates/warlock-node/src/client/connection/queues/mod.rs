//! The three places of a parsed request, from the newest to the oldest: deferred, in flight, and
//! answered. These types know nothing of each other, except that tentative commands return to the
//! deferred ones.

pub(super) mod deferred;
pub(super) mod in_flight;
pub(super) mod output;
pub(super) mod postponed;
pub(super) mod tentative;
