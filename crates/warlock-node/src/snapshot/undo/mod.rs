//! Keeps the state and the log from before a `FLUSHALL` or `FLUSHDB`, for `recover --before`. See
//! `docs/internals/undo.md`.

mod copy;
pub(crate) mod keeper;
pub(crate) mod order;
mod ranking;
pub(crate) mod watch;
