//! An operator's change neither opens the cluster nor locks anybody out, and a right that is
//! lost ends on every route.
#![expect(clippy::unwrap_used, reason = "a failure in a helper fails its test")]

mod apps;
mod certificates;
mod openness;
mod routes;
