//! Limits, versions, deadlines, hashing, numbers and patterns: types that depend on nothing else.

pub(crate) mod deadline;
pub(crate) mod error;
pub mod limits;
pub(crate) mod number;
pub(crate) mod pattern;
pub(crate) mod placement;
pub(crate) mod prefetch;
pub(crate) mod version;
