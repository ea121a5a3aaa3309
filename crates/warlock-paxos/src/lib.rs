//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Multi-Paxos as pure state machines: the roles of *Paxos Made Moderately Complex* (PMMC), one
//! batch of commands per slot, a master lease, and the codec of the messages between nodes.
//!
//! The crate has no clock, socket, file, thread or source of randomness, and does not link `std`.
//! Every entry point is a function of state, `now` and an input, and appends [`Output`]s.
//!
//! Each module imports only those in later rows:
//!
//! | module | content |
//! |---|---|
//! | `invariants` | checks across the roles of a node |
//! | `node` | [`Node`]: all roles on one thread |
//! | `acceptor`, `leader`, `replica` | [`Acceptor`], [`Leader`] and [`Replica`], with their parts |
//! | `role` | inputs, outputs and routing; [`Scout`] and [`Commander`] |
//! | `wire` | messages, records, batches and their encoding |
//! | `membership` | members, quorums and membership changes |
//! | `base` | identifiers, time, limits and randomness |
//!
//! `docs/internals/protocol.md` describes the protocol. Comments and assertions cite the numbered
//! invariants of `docs/internals/invariants.md`.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

#[doc(hidden)]
#[macro_use]
#[path = "../../warlock-resp/src/mutants.rs"]
pub mod mutants;

mod acceptor;
mod base;
#[cfg(feature = "simulation")]
pub mod invariants;
mod leader;
mod membership;
mod node;
mod replica;
mod role;
mod wire;

pub use acceptor::{Acceptor, AcceptorState};
pub use base::limits::{self, MESSAGE_LENGTH_MAX};
pub use base::{
    Ballot, Fault, Incarnation, Instant, LogTime, NodeId, Origin, ReconfigurationSlot, RoundTrips,
    Run, Slot, SlotRange, Span, SplitMix64, Timing, TimingError, View,
};
pub use leader::{Leader, LeaderState, Support};
pub use membership::{
    Change, ChangeRequest, MalformedMembership, Member, Membership, MembershipRecord, Refusal,
    Seat, Tally, UsedIds, Verdict,
};
pub use node::{Node, NodeEffect, NodeState};
pub use replica::{Awake, Replica, ReplicaState};
pub use role::{
    Adopted, Commander, Event, Fate, Input, Loss, Mastership, Notice, Output, Reason, RoleName,
    Scout, Tell, addressee, route_message,
};
pub use wire::{
    Ack, Batch, Boot, BootReport, Boots, Claim, Confirm, Confirmed, Decision, Declined,
    DecodeError, Durable, FeatureVersion, HandOver, Heartbeat, Holder, Holding, Horizon, InForce,
    Learn, Learned, LeaseLengths, MESSAGE_VERSION, MESSAGE_VERSION_MIN, MalformedBatch, Memory,
    Message, Met, MetMember, Named, P1a, P1b, P2a, P2aView, P2b, P2bView, PValue, Poll, Polled,
    Proposal, Propose, ReadIndex, ReadIndexed, ReadLease, Reconfiguration, Record, Release, Remind,
    Reminded, Shortage, SnapshotChunk, SnapshotFetch, Stamp, Standing, decode, decode_membership,
    encode, encode_around, encode_membership,
};
