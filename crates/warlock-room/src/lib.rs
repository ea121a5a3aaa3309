//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! One member of a *room*: a log of opaque entries on which browser tabs agree among themselves. It
//! hosts the roles of `warlock-paxos` in memory, and knows no browser, clock or socket. A tab, the
//! simulator and the voter of `warlockd` all drive the same [`Room`].
//!
//! Each module imports only those in later rows:
//!
//! | module | content |
//! |---|---|
//! | `room` | [`Room`]: joining, leaving, and the dispatch of frames |
//! | `status` | [`Status`]: what a page shows of the room |
//! | `member` | the roles and the replicated state of one membership of this peer |
//! | `presence` | who is there, and the change of the members that follows from it |
//! | `outbox` | this peer's entries until they are applied |
//! | `ledger` | the replicated state: recent entries, a snapshot and serial numbers |
//! | `wire` | packets and their encoding |
//! | `event`, `limits` | what the host has to do; the limits |
//!
//! `docs/internals/rooms.md` describes the design.
#![no_std]

extern crate alloc;

mod event;
mod ledger;
pub mod limits;
mod member;
mod outbox;
mod presence;
mod room;
mod status;
mod wire;

pub use event::{End, Event, PeerId};
pub use outbox::Refused;
pub use room::{Kind, Room};
pub use status::{Participant, Phase, Status};
pub use wire::{Malformed, Settings};
