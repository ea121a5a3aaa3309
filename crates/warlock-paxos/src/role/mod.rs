//! The interface between roles and their host: inputs, outputs and routing.
//!
//! The two short-lived roles, scout and commander, are here because outputs carry them by value.

pub(crate) mod commander;
mod display;
pub(crate) mod output;
pub(crate) mod route;
pub(crate) mod scout;
