//! The members of a cluster, and its quorums (P4, M2).
//!
//! A membership is the immutable content of one reconfiguration slot. In a *transitional*
//! membership the voters differ from the previous voters, which it also lists. There an election
//! needs a majority of both, and everything else a majority of the new voters (M2).

mod change;
mod tally;
mod used_ids;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use wincode::{SchemaRead, SchemaWrite};

pub use self::change::*;
pub use self::tally::Tally;
pub use self::used_ids::UsedIds;
use crate::base::limits::{ADDRESS_BYTES_MAX, OBSERVERS_MAX, SEATS_MAX, VOTERS_MAX};
use crate::base::{Incarnation, NodeId, View};

/// The function of a node in a membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub enum Seat {
    /// The node votes.
    Voter,
    /// The node learns and applies everything, but never counts towards a quorum (M6).
    Observer,
    /// The node voted in the previous view and is being removed.
    Leaving,
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Observer => "observer",
            Self::Leaving => "leaving",
        })
    }
}

/// One node of a membership.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Member {
    /// The node's id, which is never reused (P7).
    pub node: NodeId,
    /// The node's function.
    pub seat: Seat,
    /// Whether the node voted in the previous view. Set only in transitional memberships (M2).
    pub voted: bool,
    /// The node's address for peers, as `host:port`.
    pub address: String,
    /// The node's data directory (P7).
    pub incarnation: Incarnation,
}

/// A membership as it is stored and sent, before validation.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct MembershipRecord {
    /// Number of the view, equal to the reconfiguration slot that decides it.
    pub view: View,
    /// The voters differ from those of the previous view, which [`Member::voted`] marks (M2).
    pub transitional: bool,
    /// Every id that a node has ever had. A joining node gets another one (P7).
    pub used: UsedIds,
    /// The members, sorted by id.
    pub members: Vec<Member>,
}

/// Why a [`MembershipRecord`] is not a valid membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("malformed membership: {0}")]
pub struct MalformedMembership(&'static str);

impl MembershipRecord {
    fn nodes(&self, belongs: impl Fn(&Member) -> bool) -> Arc<[NodeId]> {
        self.members.iter().filter(|member| belongs(member)).map(|member| member.node).collect()
    }

    fn check(&self) -> Result<(), MalformedMembership> {
        let members = &self.members;
        let require = |holds: bool, why| holds.then_some(()).ok_or(MalformedMembership(why));
        let count = |seat: Seat| members.iter().filter(|member| member.seat == seat).count();
        let voted = members.iter().filter(|member| member.voted).count();
        require(self.view > View::new(0), "it has no view")?;
        require(
            members.windows(2).all(|pair| pair[0].node < pair[1].node),
            "a node is named twice, or out of order",
        )?;
        require(
            self.used.is_sound() && members.iter().all(|member| self.used.contains(member.node)),
            "a node id is not recorded as used",
        )?;
        require(count(Seat::Voter) > 0, "it has no voter")?;
        require(count(Seat::Voter) <= SEATS_MAX && voted <= SEATS_MAX, "too many voters")?;
        require(count(Seat::Observer) <= OBSERVERS_MAX, "too many observers")?;
        require(
            members.iter().all(|member| member.address.len() <= ADDRESS_BYTES_MAX),
            "an address is too long",
        )?;
        let changed = members.iter().any(|member| member.voted != (member.seat == Seat::Voter));
        let left_voted = members.iter().all(|member| member.seat != Seat::Leaving || member.voted);
        let sound = match self.transitional {
            true => voted > 0 && changed && left_voted,
            false => voted == 0 && count(Seat::Leaving) == 0,
        };
        require(sound, "its previous voters are inconsistent")
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Body {
    record: MembershipRecord,
    voters: Arc<[NodeId]>,
    /// The voters of the previous view, in a transitional membership.
    previous: Option<Arc<[NodeId]>>,
    /// The nodes whose promises count: current and previous voters.
    electors: Arc<[NodeId]>,
    everyone: Arc<[NodeId]>,
}

/// The validated membership of one view. It is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Membership(Arc<Body>);

impl Membership {
    /// A stable membership for models and tests. Each voter has no address, and its id as its
    /// incarnation. Panics without a voter.
    #[must_use]
    pub fn new(view: View, voters: impl IntoIterator<Item = NodeId>) -> Self {
        let directory = |node: NodeId| Incarnation::new(u128::from(node.number()));
        Self::founded(view, voters.into_iter().map(|node| (node, String::new(), directory(node))))
            .expect("P4: a membership without voters has no quorum")
    }

    /// The stable membership on which the initial members of a cluster agree. `voters` gives their
    /// ids, addresses and data directories, in any order.
    ///
    /// Fails without a voter, with too many, or with one named twice.
    pub fn founded(
        view: View,
        voters: impl IntoIterator<Item = (NodeId, String, Incarnation)>,
    ) -> Result<Self, MalformedMembership> {
        let member = |(node, address, incarnation)| Member {
            node,
            seat: Seat::Voter,
            voted: false,
            address,
            incarnation,
        };
        let mut members: Vec<Member> = voters.into_iter().map(member).collect();
        if members.len() > VOTERS_MAX {
            return Err(MalformedMembership("too many voters"));
        }
        members.sort_unstable_by_key(|member| member.node);
        let used = UsedIds::of(members.iter().map(|member| member.node));
        Self::from_record(MembershipRecord { view, transitional: false, used, members })
    }

    /// The membership of a node that knows none yet. That node neither votes nor sends requests
    /// until a member sends it the one in force.
    #[must_use]
    pub fn unknown() -> Self {
        let (view, members) = (View::new(0), Vec::new());
        Self::indexed(MembershipRecord { view, transitional: false, used: UsedIds::NONE, members })
    }

    /// Validates `record`: it must be consistent and within the limits.
    pub fn from_record(record: MembershipRecord) -> Result<Self, MalformedMembership> {
        record.check()?;
        Ok(Self::indexed(record))
    }

    fn indexed(record: MembershipRecord) -> Self {
        let voters = record.nodes(|member| member.seat == Seat::Voter);
        let previous = record.transitional.then(|| record.nodes(|member| member.voted));
        let electors = record.nodes(|member| member.seat == Seat::Voter || member.voted);
        let everyone = record.nodes(|_| true);
        Self(Arc::new(Body { record, voters, previous, electors, everyone }))
    }

    /// Takes a record that the protocol itself has built, and that must therefore be valid.
    pub(crate) fn checked(record: MembershipRecord) -> Self {
        Self::from_record(record).unwrap_or_else(|error| panic!("M1: {error}"))
    }

    /// The form that is stored and sent.
    #[must_use]
    pub fn record(&self) -> &MembershipRecord {
        &self.0.record
    }

    /// Number of the view.
    #[must_use]
    pub fn view(&self) -> View {
        self.0.record.view
    }

    /// The voters, sorted by id.
    #[must_use]
    pub fn voters(&self) -> &Arc<[NodeId]> {
        &self.0.voters
    }

    /// The voters of the previous view, if this one is transitional (M2).
    #[must_use]
    pub fn previous(&self) -> Option<&Arc<[NodeId]>> {
        self.0.previous.as_ref()
    }

    /// Whether the voters have just changed, so that the stable membership must follow next (M3).
    #[must_use]
    pub fn is_transitional(&self) -> bool {
        self.0.record.transitional
    }

    /// The nodes whose promises count: the voters and, in a transition, the previous voters.
    #[must_use]
    pub fn electors(&self) -> &Arc<[NodeId]> {
        &self.0.electors
    }

    /// All members: voters, observers and leaving nodes.
    #[must_use]
    pub fn everyone(&self) -> &Arc<[NodeId]> {
        &self.0.everyone
    }

    /// All members except `node`.
    #[must_use]
    pub fn others(&self, node: NodeId) -> Arc<[NodeId]> {
        self.everyone().iter().copied().filter(|&other| other != node).collect()
    }

    /// The entries of all members, sorted by id.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.0.record.members
    }

    /// The entry of `node`, if it is a member.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        let members = self.members();
        let index = members.binary_search_by_key(&node, |member| member.node).ok()?;
        Some(&members[index])
    }

    /// Whether `node` is the only member that the cluster has ever had.
    #[must_use]
    pub fn has_only_had(&self, node: NodeId) -> bool {
        *self.used_ids() == UsedIds::of([node])
    }

    /// The ids that any node ever had (P7).
    #[must_use]
    pub fn used_ids(&self) -> &UsedIds {
        &self.0.record.used
    }

    /// The id of the node with this data directory, if that is part of the view.
    #[must_use]
    pub fn node_of(&self, incarnation: Incarnation) -> Option<NodeId> {
        let mut members = self.members().iter();
        members.find(|member| member.incarnation == incarnation).map(|member| member.node)
    }

    /// Whether `node` has a vote.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.0.voters.binary_search(&node).is_ok()
    }

    /// Whether the promise of `node` counts, and so whether it may campaign.
    #[must_use]
    pub fn is_elector(&self, node: NodeId) -> bool {
        self.0.electors.binary_search(&node).is_ok()
    }

    /// Whether `node` is part of the view, with a vote or without.
    #[must_use]
    pub fn is_member(&self, node: NodeId) -> bool {
        self.0.everyone.binary_search(&node).is_ok()
    }

    /// Whether `node` with this data directory is part of the view (P7). A node that returns with
    /// another directory is not the same member.
    #[must_use]
    pub fn admits(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.member(node).is_some_and(|member| member.incarnation == incarnation)
    }

    /// How many voters are a majority.
    #[must_use]
    pub fn quorum(&self) -> usize {
        majority_of(self.0.voters.len())
    }

    /// Whether the nodes in `belongs` are a majority of the voters, which can choose a value (P4).
    pub fn is_quorum(&self, belongs: impl Fn(NodeId) -> bool) -> bool {
        has_majority(&self.0.voters, belongs)
    }

    /// Whether the nodes that satisfy `belongs` can elect a master: a majority of the voters and,
    /// in a transition, of the previous voters (M2).
    pub fn is_election_quorum(&self, belongs: impl Fn(NodeId) -> bool) -> bool {
        let previous = self.0.previous.as_ref().filter(|_| !mutant!(NoOldMajority));
        self.is_quorum(&belongs) && previous.is_none_or(|nodes| has_majority(nodes, &belongs))
    }

    /// Whether the nodes that satisfy `belongs` could choose a value on their own, in this view or,
    /// in a transition, in the previous one.
    pub fn has_any_quorum(&self, belongs: impl Fn(NodeId) -> bool) -> bool {
        let previous = self.0.previous.as_ref();
        self.is_quorum(&belongs) || previous.is_some_and(|nodes| has_majority(nodes, &belongs))
    }

    /// The stable membership after this transitional one. Panics if this one is already stable.
    #[must_use]
    pub fn stabilised(&self) -> Self {
        assert!(self.is_transitional(), "M3: {self} is stable already");
        let members = self.members().iter().filter(|member| member.seat != Seat::Leaving);
        let members = members.map(|member| Member { voted: false, ..member.clone() }).collect();
        let record = MembershipRecord {
            view: self.view().next(),
            transitional: false,
            used: self.used_ids().clone(),
            members,
        };
        Self::checked(record)
    }

    /// Whether `next` may follow this membership: it has the next view, forgets no used id, and
    /// changes the voters only through a transition (M1, M2, M3, P7).
    #[must_use]
    pub fn may_be_followed_by(&self, next: &Self) -> bool {
        let named = match (self.is_transitional(), next.previous()) {
            (true, Some(_)) => false,
            (true, None) | (false, None) => next.voters() == self.voters(),
            (false, Some(previous)) => previous == self.voters(),
        };
        named && next.view() == self.view().next() && next.used_ids().includes(self.used_ids())
    }
}

fn majority_of(nodes: usize) -> usize {
    nodes / 2 + usize::from(!mutant!(QuorumIsHalf))
}

fn has_majority(nodes: &[NodeId], belongs: impl Fn(NodeId) -> bool) -> bool {
    nodes.iter().filter(|node| belongs(**node)).count() >= majority_of(nodes.len())
}

/// `v4[n1 n2 n3]`, `v5[n1 n2 n4 from n1 n2 n3]` while transitional, `v2[n1 n2 n3, n4 observes]`.
impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}[", self.view())?;
        write_nodes(f, self.voters())?;
        if let Some(previous) = self.previous() {
            f.write_str(" from ")?;
            write_nodes(f, previous)?;
        }
        let observers = self.record().nodes(|member| member.seat == Seat::Observer);
        if !observers.is_empty() {
            f.write_str(", ")?;
            write_nodes(f, &observers)?;
            f.write_str(if observers.len() == 1 { " observes" } else { " observe" })?;
        }
        f.write_str("]")
    }
}

fn write_nodes(f: &mut fmt::Formatter<'_>, nodes: &[NodeId]) -> fmt::Result {
    for (index, node) in nodes.iter().enumerate() {
        write!(f, "{}{node}", if index == 0 { "" } else { " " })?;
    }
    Ok(())
}

impl fmt::Display for MembershipRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Membership::from_record(self.clone()) {
            Ok(membership) => membership.fmt(f),
            Err(_) => write!(f, "{}[?]", self.view),
        }
    }
}
