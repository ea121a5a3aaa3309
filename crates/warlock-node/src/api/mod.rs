//! The data that the layers of a node exchange, and the limits that they share.

pub mod jobs;
pub mod limits;
pub mod logins;
pub mod notes;
pub mod opening;
pub mod operations;
pub mod queries;
pub(crate) mod replies;
pub(crate) mod restrictions;
pub mod roles;
pub(crate) mod secrets;
pub mod security;
pub mod shared;
pub mod stalls;
pub mod statistics;
pub mod status;
pub(crate) mod tally;
pub(crate) mod words;
pub mod worker;
