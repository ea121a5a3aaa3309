//! The membership changes that a host can request, and their outcomes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::base::limits::{ADDRESS_BYTES_MAX, OBSERVERS_MAX, SEATS_MAX, VOTERS_MAX};
use crate::base::{Fault, Incarnation, NodeId, Slot, View};
use crate::membership::{Member, Membership, MembershipRecord, Seat, UsedIds};

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// Adds a node that learns and applies everything, but has no vote (M6).
    AddObserver {
        /// The requested id. If that was ever used, the node gets another one (P7).
        wish: Option<NodeId>,
        /// The node's address for peers.
        address: String,
        /// The node's data directory.
        incarnation: Incarnation,
    },
    /// Gives a vote to an observer that is running and caught up (M6).
    Promote {
        /// The observer.
        node: NodeId,
    },
    /// Removes a voter or an observer permanently. A master can remove itself.
    Remove {
        /// The node.
        node: NodeId,
    },
    /// Replaces the voters in one transition: listed observers are promoted, and unlisted voters
    /// are removed.
    SetVoters {
        /// The new voters, in any order.
        voters: Vec<NodeId>,
    },
    /// Like [`SetVoters`](Self::SetVoters), with up to [`SEATS_MAX`] voters. It also removes the
    /// observers that are in neither list, and starts a new view even if nothing changes.
    Seat {
        /// The new voters, in any order.
        voters: Vec<NodeId>,
        /// The observers that stay.
        observers: Vec<NodeId>,
    },
    /// Changes the address of a node.
    Readdress {
        /// The node.
        node: NodeId,
        /// The node's new address for peers.
        address: String,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddObserver { wish: Some(node), .. } => write!(f, "add {node} as observer"),
            Self::AddObserver { wish: None, .. } => f.write_str("add an observer"),
            Self::Promote { node } => write!(f, "promote {node}"),
            Self::Remove { node } => write!(f, "remove {node}"),
            Self::SetVoters { voters } | Self::Seat { voters, .. } => {
                f.write_str("let")?;
                voters.iter().try_for_each(|node| write!(f, " {node}"))?;
                f.write_str(" vote")
            }
            Self::Readdress { node, address } => write!(f, "reach {node} at {address}"),
        }
    }
}

/// A change with the view that the requester saw. It is refused unless that view is in force (M1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ChangeRequest {
    /// The view that the requester takes to be in force.
    pub view: View,
    /// The requested change.
    pub change: Change,
}

/// The outcome of a [`ChangeRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The change is decided, and this membership is in force. If it is transitional, the master
    /// proposes the stable one by itself.
    Decided(Membership),
    /// The change was not proposed and never will be.
    Refused(Refusal),
    /// The change was proposed, but the master stepped down. It may or may not come into force.
    Unknown,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decided(next) => write!(f, "decided in {}", next.view()),
            Self::Refused(refusal) => write!(f, "refused: {refusal}"),
            Self::Unknown => f.write_str("unknown: the master changed meanwhile"),
        }
    }
}

/// Why a change was refused. Released tools match some of the texts, which `warlock-errors` lists.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Refusal {
    /// This node is not the master.
    #[error("{}", .master.map_or("no master is known".into(), |it| format!("{it} is the master")))]
    NotMaster {
        /// The master, as far as this node sees one.
        master: Option<NodeId>,
    },
    /// The master has not yet secured what earlier masters decided (M3). Retry at once.
    #[error("the master was just elected")]
    NotSettled,
    /// Another change is in flight (M1), or the membership is still transitional. Retry soon.
    #[error("another change is in progress")]
    ChangeInFlight,
    /// The membership has changed since the requester read it (M1).
    #[error("{in_force} is in force, look again")]
    WrongView {
        /// The view in force.
        in_force: View,
    },
    /// Fewer than a quorum of the new voters are reachable and healthy.
    #[error(
        "of the new voters only {present} can be counted on, {quorum} are needed{}",
        .faulty.map(advice).unwrap_or_default()
    )]
    WouldLoseQuorum {
        /// How many new voters count now.
        present: usize,
        /// How many a quorum needs.
        quorum: usize,
        /// A voter that responds but does not count, and its fault.
        faulty: Option<(NodeId, Fault)>,
    },
    /// Every id was used before (P7).
    #[error("all node ids are used up")]
    NoIdLeft,
    /// The node is not a member.
    #[error("{node} is no member")]
    UnknownNode {
        /// The node.
        node: NodeId,
    },
    /// The membership is already as requested.
    #[error("nothing would change")]
    NoChange,
    /// The node has not caught up (M6). Retry once it has.
    #[error("{node} has not caught up: it is at {held}, the log at {decided}")]
    NotCaughtUp {
        /// The node.
        node: NodeId,
        /// Every slot below is durable on the node, as far as the master knows.
        held: Slot,
        /// Every slot below is decided.
        decided: Slot,
    },
    /// The node is unreachable (M6).
    #[error("{node} does not answer")]
    NotRunning {
        /// The node.
        node: NodeId,
    },
    /// The node responds, but has a fault.
    #[error("{node} answers, but {fault}")]
    Faulty {
        /// The node.
        node: NodeId,
        /// The node's fault.
        fault: Fault,
    },
    /// The node was not found at its new address.
    #[error("{node} is not at {address}: {found}")]
    NotThere {
        /// The node.
        node: NodeId,
        /// The address that was probed.
        address: String,
        /// What was found instead.
        found: String,
    },
    /// The change removes the last voter.
    #[error("there would be no voter left")]
    NoVoters,
    /// There would be more voters than [`VOTERS_MAX`].
    #[error("more than {VOTERS_MAX} voters")]
    TooManyVoters,
    /// There would be more observers than [`OBSERVERS_MAX`].
    #[error("more than {OBSERVERS_MAX} observers: remove unused ones")]
    TooManyObservers,
    /// The address is longer than [`ADDRESS_BYTES_MAX`].
    #[error("the address has more than {ADDRESS_BYTES_MAX} bytes")]
    AddressTooLong,
}

impl Refusal {
    /// Whether the refusal is temporary, so that a retry with the current view may succeed.
    #[must_use]
    pub const fn passes(&self) -> bool {
        match self {
            Self::NotMaster { .. }
            | Self::NotSettled
            | Self::ChangeInFlight
            | Self::WrongView { .. }
            | Self::WouldLoseQuorum { .. }
            | Self::NotCaughtUp { .. }
            | Self::NotRunning { .. }
            | Self::NotThere { .. }
            | Self::Faulty { .. } => true,
            Self::NoIdLeft
            | Self::UnknownNode { .. }
            | Self::NoChange
            | Self::NoVoters
            | Self::TooManyVoters
            | Self::TooManyObservers
            | Self::AddressTooLong => false,
        }
    }
}

fn advice((node, fault): (NodeId, Fault)) -> String {
    format!(": {node} answers, but {fault}; fix it first, or remove {node}")
}

impl Membership {
    /// The membership that results from `change`. This checks only the membership itself, for a
    /// `--dry-run` and as the master's first step.
    pub fn changed(&self, change: &Change) -> Result<Self, Refusal> {
        if self.is_transitional() {
            return Err(Refusal::ChangeInFlight);
        }
        let mut members = self.members().to_vec();
        let mut used = self.used_ids().clone();
        match change {
            Change::AddObserver { wish, address, incarnation } => {
                if self.node_of(*incarnation).is_some() {
                    return Err(Refusal::NoChange);
                }
                let reused = wish.filter(|_| mutant!(NodeIdReused));
                let free = reused.or_else(|| used.free(*wish));
                let node = free.ok_or(Refusal::NoIdLeft)?;
                used.add(node);
                members.retain(|member| member.node != node);
                members.push(Member {
                    node,
                    seat: Seat::Observer,
                    voted: false,
                    address: address.clone(),
                    incarnation: *incarnation,
                });
                members.sort_unstable_by_key(|member| member.node);
            }
            Change::Promote { node } => find(&mut members, *node)?.seat = Seat::Voter,
            Change::Remove { node } => find(&mut members, *node)?.seat = Seat::Leaving,
            Change::SetVoters { voters } => set_voters(&mut members, voters)?,
            Change::Seat { voters, observers } => {
                set_voters(&mut members, voters)?;
                members.retain(|it| it.seat != Seat::Observer || observers.contains(&it.node));
            }
            Change::Readdress { node, address } => {
                find(&mut members, *node)?.address.clone_from(address);
            }
        }
        let voters = members.iter().filter(|member| member.seat == Seat::Voter).count();
        let is_seating = matches!(change, Change::Seat { .. });
        let most = if is_seating { SEATS_MAX } else { VOTERS_MAX };
        if voters > most.max(self.voters().len()) {
            return Err(Refusal::TooManyVoters);
        } else if members == *self.members() && !is_seating {
            return Err(Refusal::NoChange);
        }
        self.followed_by(members, used)
    }

    /// Builds the next membership, which is transitional if the voters differ.
    fn followed_by(&self, mut members: Vec<Member>, used: UsedIds) -> Result<Self, Refusal> {
        let count = |seat| members.iter().filter(|member| member.seat == seat).count();
        if count(Seat::Voter) == 0 {
            return Err(Refusal::NoVoters);
        } else if count(Seat::Observer) > OBSERVERS_MAX {
            return Err(Refusal::TooManyObservers);
        } else if members.iter().any(|member| member.address.len() > ADDRESS_BYTES_MAX) {
            return Err(Refusal::AddressTooLong);
        }
        let votes = |member: &Member| member.seat == Seat::Voter;
        let transitional = members.iter().any(|member| votes(member) != self.is_voter(member.node));
        // A removed observer is dropped at once, because it had no vote.
        members.retain(|member| member.seat != Seat::Leaving || self.is_voter(member.node));
        for member in &mut members {
            member.voted = transitional && self.is_voter(member.node);
        }
        let view = self.view().next();
        let record = MembershipRecord { view, transitional, used, members };
        Ok(Self::checked(record))
    }
}

fn find(members: &mut [Member], node: NodeId) -> Result<&mut Member, Refusal> {
    let found = members.iter_mut().find(|member| member.node == node);
    found.ok_or(Refusal::UnknownNode { node })
}

fn set_voters(members: &mut [Member], voters: &[NodeId]) -> Result<(), Refusal> {
    for member in members.iter_mut().filter(|member| member.seat == Seat::Voter) {
        member.seat = Seat::Leaving;
    }
    for &node in voters {
        find(members, node)?.seat = Seat::Voter;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec;

    use super::*;

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn three() -> Membership {
        Membership::new(View::new(1), (1..=3).map(node))
    }

    fn add(number: u16) -> Change {
        let incarnation = Incarnation::new(u128::from(number));
        Change::AddObserver { wish: Some(node(number)), address: "a:1".into(), incarnation }
    }

    fn after(changes: &[Change]) -> Result<Membership, Refusal> {
        let mut membership = three();
        for change in changes {
            membership = membership.changed(change)?;
            if membership.is_transitional() {
                membership = membership.stabilised();
            }
        }
        Ok(membership)
    }

    #[test]
    fn one_change_can_seat_more_voters_and_drop_observers() {
        let full = (4..20).fold(three(), |all, id| all.changed(&add(id)).unwrap());
        let (voters, observers) = ((2..=11).map(node).collect(), Vec::from([node(19)]));
        let next = full.changed(&Change::Seat { voters, observers }).unwrap();
        assert!(full.may_be_followed_by(&next));
        let stable = next.stabilised();
        assert_eq!((stable.voters().len(), stable.members().len()), (10, 11));
        assert_eq!(
            stable.changed(&Change::Promote { node: node(19) }),
            Err(Refusal::TooManyVoters)
        );
    }

    #[test]
    fn the_same_seats_are_a_new_view() {
        let same = Change::Seat { voters: three().voters().to_vec(), observers: Vec::new() };
        assert_eq!(three().changed(&same).unwrap().to_string(), "v2[n1 n2 n3]");
    }

    #[test]
    fn a_newcomer_observes_votes_in_a_transition_and_then_for_good() {
        let observed = three().changed(&add(4)).unwrap();
        assert_eq!(observed.to_string(), "v2[n1 n2 n3, n4 observes]");
        let promoted = observed.changed(&Change::Promote { node: node(4) }).unwrap();
        assert_eq!(promoted.to_string(), "v3[n1 n2 n3 n4 from n1 n2 n3]");
        assert_eq!(promoted.changed(&add(5)), Err(Refusal::ChangeInFlight));
        assert_eq!(promoted.stabilised().to_string(), "v4[n1 n2 n3 n4]");
        assert!(observed.may_be_followed_by(&promoted));
        assert!(promoted.may_be_followed_by(&promoted.stabilised()));
        assert!(!three().may_be_followed_by(&promoted));
    }

    #[test]
    fn voters_that_go_count_until_the_transition_ends() {
        let next = three().changed(&Change::Remove { node: node(1) }).unwrap();
        assert_eq!(next.to_string(), "v2[n2 n3 from n1 n2 n3]");
        assert!(next.is_elector(node(1)) && !next.is_voter(node(1)));
        let of = |nodes: &'static [u16]| move |id: NodeId| nodes.contains(&id.number());
        assert!(!next.is_election_quorum(of(&[2])));
        assert!(!next.is_quorum(of(&[1, 2])), "a majority of the old voters chooses nothing");
        assert!(next.is_election_quorum(of(&[2, 3])));
        let stable = next.stabilised();
        assert!(!stable.is_member(node(1)));
        assert_eq!(stable.changed(&Change::Promote { node: node(1) }).ok(), None);
    }

    #[test]
    fn an_election_in_a_transition_needs_both_majorities() {
        let changes = [add(4), add(5), add(6)];
        let swap = Change::SetVoters { voters: vec![node(4), node(5), node(6)] };
        let next = after(&changes).unwrap().changed(&swap).unwrap();
        let of = |nodes: &'static [u16]| move |id: NodeId| nodes.contains(&id.number());
        assert!(next.is_quorum(of(&[4, 5])));
        assert!(!next.is_election_quorum(of(&[4, 5, 6])));
        assert!(!next.is_election_quorum(of(&[1, 2, 4])));
        assert!(next.is_election_quorum(of(&[1, 3, 5, 6])));
    }

    #[test]
    fn an_id_is_never_used_again() {
        let gone = after(&[add(4), Change::Remove { node: node(4) }]).unwrap();
        assert_eq!(gone.to_string(), "v3[n1 n2 n3]");
        for number in 1..=4 {
            let incarnation = Incarnation::new(99);
            let wish = Some(node(number));
            let add = Change::AddObserver { wish, address: "a:1".into(), incarnation };
            let next = gone.changed(&add).unwrap();
            assert_eq!(next.node_of(incarnation), Some(node(5)), "n{number} was used");
        }
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let refusal = |change| three().changed(&change).unwrap_err();
        let unknown = Refusal::UnknownNode { node: node(9) };
        assert_eq!(refusal(Change::Promote { node: node(9) }), unknown);
        assert_eq!(refusal(Change::Remove { node: node(9) }), unknown);
        assert_eq!(refusal(Change::SetVoters { voters: vec![node(1), node(9)] }), unknown);
        assert_eq!(refusal(Change::SetVoters { voters: vec![] }), Refusal::NoVoters);
        assert_eq!(refusal(Change::Promote { node: node(1) }), Refusal::NoChange);
        let same = Change::SetVoters { voters: vec![node(3), node(2), node(1)] };
        assert_eq!(refusal(same), Refusal::NoChange);
    }

    #[test]
    fn there_are_bounds_for_voters_observers_and_addresses() {
        let observers = u16::try_from(OBSERVERS_MAX).unwrap();
        let adds: Vec<Change> = (4..4 + observers).map(add).collect();
        let full = after(&adds).unwrap();
        assert_eq!(full.changed(&add(99)), Err(Refusal::TooManyObservers));
        let voters = u16::try_from(VOTERS_MAX).unwrap();
        let most = Change::SetVoters { voters: (1..=voters).map(node).collect() };
        assert!(full.changed(&most).is_ok());
        let more = Change::SetVoters { voters: (1..=voters + 1).map(node).collect() };
        assert_eq!(full.changed(&more), Err(Refusal::TooManyVoters));
        let readdress = |length| Change::Readdress { node: node(1), address: "a".repeat(length) };
        assert!(three().changed(&readdress(ADDRESS_BYTES_MAX)).is_ok());
        let long = three().changed(&readdress(ADDRESS_BYTES_MAX + 1));
        assert_eq!(long, Err(Refusal::AddressTooLong));
    }
}
