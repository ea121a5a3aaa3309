//! Connections with the other nodes.
//!
//! Each node dials every other one on three *lanes*: one for urgent messages, one for content, and
//! one for snapshot chunks, which has its own thread. A connection carries messages only from the
//! dialer to the listener, so simultaneous dials never collide. Order is kept within a lane. The
//! first two lanes are open together or not at all.
//!
//! A heartbeat therefore never waits behind content in a queue or socket buffer. The network has
//! queues too, and TCP fills them until a packet is lost: at 10 Mbit/s, half a second is common. A
//! `SendWindow` limits the content in flight so that the round trip of heartbeats stays short.
//!
//! Messages may be lost, when a queue is full or a connection breaks, but are never repeated or
//! reordered. The queue of a broken connection is discarded, and a new connection from a peer ends
//! delivery from the previous one before it is accepted. Consensus resends what it needs.
//!
//! A connection that still works is *renewed* when it has to be encrypted or its secret is retired:
//! the dialer opens another, goes on there after a whole frame, and closes the old one. The
//! listener reads the old one to its end first, so nothing is lost.

mod admit;
mod boots;
mod callers;
mod context;
mod death_notice;
mod dial;
mod frame;
mod handshake;
mod limits;
mod listener;
pub mod newcomer;
mod outbox;
mod pump;
mod queue;
pub mod request;
mod retry;
mod secure;
mod streams;
mod transport;
mod votes;

pub use boots::BootBook;
pub use callers::{Callers, await_callers};
pub use context::PeerEvent;
pub use handshake::{Accept, Admission, FormerMember, HandshakeError, LocalIdentity, Mismatch};
pub use limits::{SEEK_TIME, SEEK_TIME_MAX};
pub use secure::{Chains, Credentials, Session, Stream, Watched};
pub use streams::{ChunkSender, Streams};
pub use transport::Transport;
pub(crate) use votes::Votes;

#[cfg(test)]
mod tests;
