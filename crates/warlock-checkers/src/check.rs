//! What must hold, whatever the network, the disks, the clocks and the processes do: one checker a
//! file.
//!
//! The checkers in `protocol/` observe each event inside the simulator, at little cost:
//!
//! | checker | property | `docs/internals/invariants.md` |
//! |---|---|---|
//! | [`Agreement`] | every node decides the same batch for a slot | P3, P4 |
//! | [`Immutability`] | a node applies in order and never decides anew | P5, P6 |
//! | [`Ballots`] | ballots never fall, also across restarts | P1, P2, P3 |
//! | [`Accepts`] | what was accepted is there after a restart, or missed | P1, P6 |
//! | [`Readers`] | a quorum could read every slot for a new leader | P4, P6 |
//! | [`Watermarks`] | a leader calls decided only what its own ballot chose | P4, W1, Fate |
//! | [`Declines`] | a leader proposes nothing that it declined | Fate |
//! | [`LeaseExclusion`] | at most one node may serve at a time | L1, L2, L3, L5 |
//! | [`lease_cover`] | a quorum refuses others for as long as a master may serve | L1, L2 |
//! | [`ReadLeases`] | nothing is revealed that a holder lacks | R1, R2, R4 to R6 |
//! | [`read_lease_cover`] | a quorum remembers a holder while it may read | R3 |
//! | [`write_waits_once`] | a dead holder delays writes by one lease | R8 |
//! | [`Digests`] | equal slots, equal states | P5 |
//! | [`AcknowledgedSlots`] | readers and survivors hold every acknowledged write | L3, L4, P1 |
//! | [`SingleApplication`] | a proposal is executed at most once, a refused one never | W1 |
//! | [`Views`] | one membership a view, chosen by the one before; ids are never reused | M1, P7 |
//! | [`Held`] | a view ends when its voters hold all before it; newcomers caught up | M3, M6 |
//! | [`LowerViews`] | nobody acts in a view that it knows to be over, or is no part of | M4 |
//! | [`leaver_is_silent`], [`grants_outlast_views`] | leases and views | M5, L1 |
//! | [`Dates`] | no minority of wall clocks sets the date | `docs/concepts/guarantees.md` |
//! | [`Liveness`] | after the faults the cluster serves and converges | election |
//!
//! The checkers in `history/` read only a [`History`](crate::history::History) of client
//! operations, so they also judge real processes:
//!
//! | checker | property |
//! |---|---|
//! | [`durability()`] | what every node holds in the end is the last acknowledged write or later |
//! | [`single_application`] | counters and lists hold each acknowledged write once |
//! | [`reply_class()`] | what was refused never appears |
//! | [`time_to_live`] | no key vanishes early, none comes back |
//! | [`strict_serializability`] | all keys together do, judged by versions in O(n log n) |
//! | [`linearizability`] | each key behaves as if one operation came after the other |
//!
//! [`judge_history`] asks them all. [`judge_journal`] does the same for clients that wait, listen
//! and cache, and `judge_ledger` for those that log in while their users change.

mod actors;
mod history;
mod progress;
mod protocol;
mod users;
mod violation;

pub use actors::judge_journal;
pub use actors::{judge_etcd, no_oddity};
pub use history::*;
pub use progress::claimed_in_time;
pub use protocol::*;
pub use users::judge_ledger;
pub use violation::{Severity, Violation};
