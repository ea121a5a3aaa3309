//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Multi-Paxos as pure state machines: the roles of *Paxos Made Moderately Complex* (PMMC), one
//! batch of commands per slot, a master lease, and the codec of the messages between nodes.
//!
//! The crate has no clock, socket, file, thread or source of randomness, and does not link `std`:
//! every entry point is a function of state, `now` and input.
//!
//! `docs/internals/protocol.md` describes the protocol, and `docs/internals/invariants.md` lists
//! the numbered invariants.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

#[doc(hidden)]
#[macro_use]
pub mod mutants;

mod acceptor;
mod base;
pub mod invariants;
mod leader;
mod membership;
mod node;
mod replica;
mod role;
mod wire;

pub use acceptor::{Acceptor, AcceptorState};
pub use base::fault::Fault;
pub use base::ids::{
    Ballot, Incarnation, NodeId, Origin, ReconfigurationSlot, Slot, SlotRange, View,
};
pub use base::limits::{self, MESSAGE_LENGTH_MAX};
pub use base::random::SplitMix64;
pub use base::time::{Instant, LogTime, Run, Span};
pub use base::timing::{Timing, TimingError};
pub use leader::upgrade::Support;
pub use leader::{Leader, LeaderState};
pub use membership::change::{Change, ChangeRequest, Refusal, Verdict};
pub use membership::tally::Tally;
pub use membership::used_ids::UsedIds;
pub use membership::{MalformedMembership, Member, Membership, MembershipRecord, Seat};
pub use node::{Node, NodeEffect, NodeState};
pub use replica::{Replica, ReplicaState};
pub use role::commander::Commander;
pub use role::output::{Adopted, Event, Fate, Mastership, Notice, Output, Reason, Tell};
pub use role::route::{Input, RoleName, addressee, route_message};
pub use role::scout::Scout;
pub use wire::batch::{Batch, FeatureVersion, MalformedBatch, Proposal, Stamp};
pub use wire::boots::{Boot, BootReport, Boots, Durable, Met, MetMember};
pub use wire::codec::{
    DecodeError, MESSAGE_VERSION, MESSAGE_VERSION_MIN, decode, decode_membership, encode,
    encode_membership,
};
pub use wire::horizon::Horizon;
pub use wire::message::{
    Ack, Decision, Declined, HandOver, Heartbeat, InForce, Learn, Learned, Memory, Message, P1a,
    P1b, P2a, P2aView, P2b, P2bView, Propose, ReadIndex, ReadIndexed, Reconfiguration, Release,
    Remind, Reminded, Shortage, SnapshotChunk, SnapshotFetch, Standing,
};
pub use wire::record::{PValue, Record};
