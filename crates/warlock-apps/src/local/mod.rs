//! Local apps: their files, and their names in mDNS. The gateway itself checks their host names.

mod announcer;
pub mod discovery;
mod files;

pub use announcer::{Announced, Announcer, Outlook};
pub use files::files;
