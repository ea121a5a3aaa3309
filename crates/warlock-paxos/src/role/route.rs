//! Maps each input to the role that handles it. Every host routes with these functions.

use alloc::sync::Arc;

use crate::base::{Ballot, NodeId, Slot};
use crate::role::Tell;
use crate::wire::{Decision, Message};

/// Identifies a role of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RoleName {
    /// The acceptor.
    Acceptor,
    /// The leader.
    Leader,
    /// The replica.
    Replica,
    /// The scout of a ballot. Inputs for a retired scout are dropped.
    Scout(Ballot),
    /// The commander of a slot. Inputs for a retired commander go to the leader.
    Commander(Ballot, Slot),
}

/// An input in the mailbox of a role.
#[derive(Clone, Debug, Hash)]
pub enum Input {
    /// A message from a node, possibly this one.
    Peer {
        /// The sender.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A message from another role of this node.
    Tell(Tell),
}

/// Delivers a message to every role that handles it.
pub fn route_message(from: NodeId, message: Message, mut deliver: impl FnMut(RoleName, Input)) {
    let role = match &message {
        Message::P1a(_)
        | Message::P2a(_)
        | Message::P2aView(_)
        | Message::InForce(_)
        | Message::Release(_)
        | Message::Poll(_)
        | Message::Reminded(_) => RoleName::Acceptor,
        Message::P1b(p1b) => RoleName::Scout(p1b.asked),
        Message::P2b(p2b) => RoleName::Commander(p2b.asked, p2b.slot),
        Message::Propose(_)
        | Message::Ack(_)
        | Message::ReadIndex(_)
        | Message::HandOver(_)
        | Message::P2bView(_)
        | Message::Holding(_)
        | Message::Remind(_) => RoleName::Leader,
        Message::Learn(_)
        | Message::Learned(_)
        | Message::ReadIndexed(_)
        | Message::Confirm(_)
        | Message::Confirmed(_)
        | Message::Polled(_)
        | Message::ReadLease(_)
        | Message::Declined(_)
        | Message::SnapshotFetch(_)
        | Message::SnapshotChunk(_) => RoleName::Replica,
        Message::Decision(Decision { ballot, decided }) => {
            let watermark = Tell::Watermark { ballot: *ballot, decided: *decided };
            deliver(RoleName::Replica, Input::Tell(watermark));
            return;
        }
        Message::Heartbeat(heartbeat) => {
            let heard = Tell::Heard { from, heartbeat: Arc::new((**heartbeat).clone()) };
            deliver(RoleName::Acceptor, Input::Peer { from, message });
            deliver(RoleName::Leader, Input::Tell(heard.clone()));
            deliver(RoleName::Replica, Input::Tell(heard));
            return;
        }
        // The host has already handled it.
        Message::Met(_) | Message::Note(_) => return,
    };
    deliver(role, Input::Peer { from, message });
}

/// The role that handles `tell`.
#[must_use]
pub const fn addressee(tell: &Tell) -> RoleName {
    match tell {
        Tell::Decided { .. } | Tell::Installed(_) | Tell::Remind { .. } | Tell::Reminded(_) => {
            RoleName::Acceptor
        }
        Tell::Accepted(_)
        | Tell::Members { .. }
        | Tell::Entered(_)
        | Tell::Watermark { .. }
        | Tell::Chosen(_)
        | Tell::Vouched { .. }
        | Tell::Ahead { .. }
        | Tell::RoundTrips(_)
        | Tell::Mastership(_) => RoleName::Replica,
        Tell::Applied { .. }
        | Tell::Restored
        | Tell::Promised(_)
        | Tell::Collecting(_)
        | Tell::Adopted(_)
        | Tell::Preempted { .. }
        | Tell::Accomplished { .. }
        | Tell::Held { .. }
        | Tell::InForce { .. }
        | Tell::Heard { .. } => RoleName::Leader,
    }
}

/// Panics because a message or a tell has reached a role that does not handle it. It is named by
/// its number, because their `Debug` would add kilobytes to the module of rooms.
#[track_caller]
pub(crate) fn misrouted<T>(input: &T, role: &str) -> ! {
    let (kind, variant) = (core::any::type_name::<T>(), core::mem::discriminant(input));
    panic!("routing brought {variant:?} of {kind} to the {role}")
}
