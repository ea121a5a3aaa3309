//! The operating system process: clocks, signals, limits, the log and the service manager.

pub(crate) mod clock;
pub(crate) mod fatal_entry;
pub(crate) mod files;
pub(crate) mod log;
pub(crate) mod priority;
pub(crate) mod program;
pub(crate) mod readiness;
pub(crate) mod restarts;
pub(crate) mod shutdown;
pub(crate) mod systemd;
pub(crate) mod watcher;
