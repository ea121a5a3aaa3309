//! Watches (E4, E5). A watch is a range and a revision, and is not replicated.
//!
//! One [`Reader`](reader::Reader) for each login reads all changes that the login may see, and
//! keeps the last ones as its *tail*. It never waits for a client: it only notes in an
//! [`Inbox`](inbox::Inbox) which watches have events due. A [`Watcher`] takes those from the tail
//! when its client has room, or reads pages of its own if the tail has moved on.

mod inbox;
mod index;
mod reader;
mod watcher;

pub(crate) use self::reader::{Readers, probe};
pub(crate) use self::watcher::{News, Watcher};
