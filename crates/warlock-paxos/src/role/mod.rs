//! The interface between roles and their host: inputs, outputs and routing.
//!
//! The two short-lived roles, scout and commander, are here because outputs carry them by value.

mod commander;
mod display;
mod output;
mod promise;
mod route;
mod scout;

pub use commander::Commander;
pub use output::*;
pub use route::*;
pub use scout::Scout;
