//! The data that the layers of a node exchange.

pub mod jobs;
pub mod notes;
pub mod operations;
pub mod queries;
pub(crate) mod read_proof;
pub mod readiness;
pub(crate) mod replies;
pub mod roles;
pub mod shared;
mod usage;
pub mod worker;
