//! Small helpers that depend on nothing else in this crate.

pub(crate) mod address;
pub(crate) mod date;
pub(crate) mod escapes;
pub(crate) mod log_window;
pub(crate) mod throttle;
pub(crate) mod window;
