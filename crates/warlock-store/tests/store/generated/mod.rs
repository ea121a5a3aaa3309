//! Tests that are generated from the command table, and send each command in every wrapper.

pub(crate) mod backing;
mod forecasts;
mod node;
mod odd_replies;
mod twins;
mod workload;
