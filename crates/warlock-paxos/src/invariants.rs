//! Checks the invariants that relate the roles of one node. See `docs/internals/invariants.md`.
//!
//! Tests and the simulator call [`check`] after each step. Each role also asserts the invariants of
//! its own state.

use alloc::format;
use alloc::string::String;

use crate::node::Node;

/// An invariant that a node breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {found}")]
pub struct Violation {
    /// The invariant's number in `docs/internals/invariants.md`.
    pub invariant: &'static str,
    /// What was found instead.
    pub found: String,
}

/// Checks everything that one node alone can break, and returns the first violation.
pub fn check(node: &Node) -> Result<(), Violation> {
    ballots_are_promised_before_use(node)?;
    applied_is_ahead_of_what_was_told_of_it(node)?;
    unknown_slots_are_not_held(node)?;
    the_window_is_kept(node)?;
    helpers_work_for_the_present_ballot(node)?;
    reads_are_served_only_by_a_recovered_master(node)?;
    submissions_are_in_order(node)?;
    only_the_next_membership_is_accepted(node)?;
    only_electors_lead_and_in_their_view(node)?;
    a_change_follows_what_is_secured(node)
}

/// P2: no pvalue is above the acceptor's ballot, and the leader leads only with a ballot that its
/// own acceptor has promised.
fn ballots_are_promised_before_use(node: &Node) -> Result<(), Violation> {
    let promised = node.acceptor.ballot();
    for (slot, ballot) in node.acceptor.accepted() {
        require(ballot <= promised, "P2", || {
            format!("{slot} accepted under {ballot}, but the acceptor is at {promised}")
        })?;
    }
    let Some(lead) = node.leader.leadership() else { return Ok(()) };
    require(lead.ballot() <= promised, "P2", || {
        format!("leads with {}, but its acceptor is at {promised}", lead.ballot())
    })
}

/// P5: the replica applies a slot before it notifies the other roles.
fn applied_is_ahead_of_what_was_told_of_it(node: &Node) -> Result<(), Violation> {
    let applied = node.replica.applied();
    let (acceptor, leader) = (node.acceptor.decided(), node.leader.applied());
    require(acceptor <= applied, "P5", || format!("acceptor at {acceptor}, applied {applied}"))?;
    require(leader <= applied, "P5", || format!("leader at {leader}, applied {applied}"))
}

/// P6: a slot is either readable or unknown.
fn unknown_slots_are_not_held(node: &Node) -> Result<(), Violation> {
    for (slot, _) in node.acceptor.accepted() {
        let unknown = node.acceptor.unknown().iter().any(|range| range.contains(slot));
        require(!unknown, "P6", || format!("{slot} is held and unknown"))?;
    }
    Ok(())
}

/// W1: a leader's own slots are less than a window beyond what its ballot decided.
fn the_window_is_kept(node: &Node) -> Result<(), Violation> {
    let Some(lead) = node.leader.leadership() else { return Ok(()) };
    require(lead.keeps_window(), "W1", || format!("{} proposes beyond its window", lead.ballot()))
}

/// P4: scouts and commanders work for the ballot of their leader, and for no other.
fn helpers_work_for_the_present_ballot(node: &Node) -> Result<(), Violation> {
    for ballot in node.scouting() {
        let present = node.leader.scouts_with() == Some(ballot);
        require(present, "P4", || format!("a scout for {ballot}, which nobody asked for"))?;
    }
    for (ballot, slot) in node.commanding() {
        let present = node.leader.leads() == Some(ballot);
        require(present, "P4", || format!("a commander of {ballot} for {slot} without leader"))?;
    }
    Ok(())
}

/// L3: a node that serves local reads leads, has applied the recovered slots, and is not leaving.
fn reads_are_served_only_by_a_recovered_master(node: &Node) -> Result<(), Violation> {
    if node.leader.serves_until().is_none() {
        return Ok(());
    }
    let lead = node.leader.leadership().filter(|lead| !lead.is_leaving());
    let applied = node.replica.applied();
    let barrier = lead.map(|lead| lead.barrier());
    require(barrier.is_some_and(|barrier| applied >= barrier), "L3", || {
        format!("serves reads at {applied} with barrier {barrier:?}")
    })
}

/// Fate: submissions are proposed in their order, under increasing sequences.
fn submissions_are_in_order(node: &Node) -> Result<(), Violation> {
    let in_order = node.replica.submissions_are_in_order();
    require(in_order, "Fate", || String::from("submissions were proposed out of order"))
}

/// M1: an acceptor accepts only the next membership, under a ballot of its own view.
fn only_the_next_membership_is_accepted(node: &Node) -> Result<(), Violation> {
    let Some(accepted) = node.acceptor.reconfiguration() else { return Ok(()) };
    let present = node.acceptor.membership();
    let (ballot, record) = (accepted.ballot, &accepted.record);
    let is_next = record.view == present.view().next() && ballot.view == present.view();
    require(is_next && ballot <= node.acceptor.ballot(), "M1", || {
        format!("{record} is accepted under {ballot} in {present}")
    })
}

/// M4: the acceptor learns each view first. The leader campaigns and leads only in its own view,
/// and only as an elector.
fn only_electors_lead_and_in_their_view(node: &Node) -> Result<(), Violation> {
    let (leader, acceptor) = (&node.leader, &node.acceptor);
    let (known, recorded) = (leader.membership(), acceptor.membership());
    require(known.view() <= recorded.view(), "M4", || {
        format!("the leader is in {known}, but the acceptor in {recorded}")
    })?;
    for ballot in [leader.leads(), leader.scouts_with()].into_iter().flatten() {
        let may = ballot.view == known.view() && known.is_elector(node.id());
        require(may, "M4", || format!("leads or stands with {ballot} in {known}"))?;
    }
    Ok(())
}

/// M1, M3, M5: a proposed membership follows the current one, comes after the recovered slots, and
/// excludes the leader only once it has no lease.
fn a_change_follows_what_is_secured(node: &Node) -> Result<(), Violation> {
    let leader = &node.leader;
    let Some(lead) = leader.leadership() else { return Ok(()) };
    let Some(next) = lead.reconfigurer().proposed() else { return Ok(()) };
    let present = leader.membership();
    let follows = present.may_be_followed_by(next) && !lead.reconfigurer().has_inherited();
    require(follows, "M1", || format!("{next} is proposed in {present}"))?;
    // That a majority holds the log is asserted only when proposing, because a node may be reset
    // later.
    let applied = leader.applied() >= lead.barrier();
    require(applied, "M3", || format!("{next} is proposed before {} is applied", lead.barrier()))?;
    let silent = next.is_elector(node.id()) || lead.lease_end().is_none();
    require(silent, "M5", || format!("{next} is proposed under the lease of {}", lead.ballot()))
}

fn require(
    holds: bool,
    invariant: &'static str,
    found: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, found: found() }) }
}
