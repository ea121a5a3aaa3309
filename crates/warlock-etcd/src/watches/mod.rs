//! Watches (E4, E5). A watch is a range and a revision, and is not replicated.
//!
//! One [`Reader`] reads all changes, and keeps the last ones as its *tail*. It never waits for a
//! client: it only notes in an [`Inbox`](inbox::Inbox) which watches have events due. A [`Watcher`]
//! takes those from the tail when its client has room, or reads pages of its own if the tail has
//! moved on. They may run on different threads.

mod inbox;
mod index;
mod reader;
mod watcher;

pub(crate) use self::reader::{Reader, probe};
pub(crate) use self::watcher::{News, Watcher};
