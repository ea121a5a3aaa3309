//! The operating system process: clocks, signals, limits, the log and the service manager.

pub mod clock;
pub mod fatal_entry;
pub mod files;
pub mod heap;
pub mod journal;
pub mod log;
pub mod priority;
pub mod program;
pub mod readiness;
pub mod restarts;
pub mod shutdown;
pub mod systemd;
pub mod watcher;
