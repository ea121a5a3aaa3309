//! The entry points: the applier executes log entries, and readers answer reads concurrently.

mod admin;
pub(crate) mod applier;
pub(crate) mod backend;
pub(crate) mod budget;
mod commit;
pub(crate) mod compound;
mod contents;
pub(crate) mod fetch;
pub(crate) mod forecast;
pub(crate) mod outline;
pub(crate) mod reader;
mod rights;
mod tenants;
pub(crate) mod transaction;
