//! What a page shows of a room, and which links it needs.

use alloc::vec::Vec;

use warlock_paxos::{Ballot, Instant, NodeId};

use crate::event::{End, PeerId};
use crate::limits::SILENCE_PER_MILLE;
use crate::member::{Member, lease};
use crate::presence::{Presence, SERVER};

/// Whether a peer can append, and why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It is no member yet, or has not caught up.
    Joining,
    /// It has a master.
    Ready,
    /// It has none, but hears a majority of the voters.
    Electing,
    /// It hears only this many voters, which are no majority.
    NoMajority(usize),
    /// It was refused, and no longer asks.
    Ended(End),
}

/// A room as one peer sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Whether it can append.
    pub phase: Phase,
    /// The author of its entries.
    pub author: Option<NodeId>,
    /// The ballot of its master.
    pub master: Option<Ballot>,
    /// The members, by id. It is empty while this peer is none of them.
    pub members: Vec<Participant>,
}

/// One member of a room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participant {
    /// Its peer.
    pub peer: PeerId,
    /// Its id, which no other member has ever had.
    pub node: NodeId,
    /// The author of its entries: the first id that its peer had.
    pub author: NodeId,
    /// Whether it counts in elections. Two members need a link if either does.
    pub votes: bool,
    /// Whether it is a `warlockd`.
    pub is_server: bool,
}

impl Status {
    pub(crate) fn of(now: Instant, member: &Member, presence: &Presence) -> Self {
        let membership = member.membership();
        // A peer that has slept may hear of the master of a view whose members it does not know.
        let master = member.master(now).filter(|ballot| ballot.view <= membership.view());
        let silence = lease(membership).per_mille(SILENCE_PER_MILLE);
        let is_heard =
            |id| membership.member(id).is_some_and(|it| presence.is_heard(now, it, silence));
        let phase = match master {
            Some(_) if member.has_caught_up => Phase::Ready,
            _ if !member.has_caught_up => Phase::Joining,
            _ if !member.has_asked_voters(now) => Phase::Electing,
            _ if membership.is_election_quorum(is_heard) => Phase::Electing,
            _ => {
                Phase::NoMajority(membership.electors().iter().filter(|id| is_heard(**id)).count())
            }
        };
        let members = membership.members().iter().map(|it| Participant {
            peer: PeerId::of(it.incarnation),
            node: it.node,
            author: it.address.parse().map_or(it.node, NodeId::new),
            votes: membership.is_elector(it.node),
            is_server: it.address == SERVER,
        });
        Self { phase, author: None, master, members: members.collect() }
    }
}
