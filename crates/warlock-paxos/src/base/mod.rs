//! Identifiers, time, limits and randomness: the vocabulary of all other modules.

mod fault;
mod ids;
pub mod limits;
mod random;
mod round_trips;
mod time;
mod timing;

pub use fault::Fault;
pub use ids::*;
pub use random::SplitMix64;
pub use round_trips::RoundTrips;
pub use time::*;
pub use timing::*;
