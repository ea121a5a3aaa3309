//! The core thread of a node: one task for each role, the router between them, and the threads
//! that write to disk or apply long batches.
//!
//! ```text
//!  I/O workers --requests--> host --> replica --> leader --> commander --P2a--> peers
//!       ^                               |  ^                    |
//!       +--answers-- host <--apply------+  +---- acceptor <-----+
//!                                                   | persist
//!                                               log thread
//! ```

mod alarm;
pub mod applying;
mod commanders;
pub mod disk;
mod items;
mod log_writer;
mod mailbox;
mod members;
mod options;
pub mod roles;
pub mod router;
pub mod tasks;

pub use options::{VERSION, local_identity, timing};
