//! Limits, versions, deadlines, hashing, numbers and patterns: types that depend on nothing else.

pub mod deadline;
pub mod error;
pub mod limits;
pub mod number;
pub mod pattern;
pub mod placement;
pub mod prefetch;
pub mod version;
