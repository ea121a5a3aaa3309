//! The reply to a membership change: the members before and after, and the risk to the quorum.

use serde::Serialize;
use warlock_paxos::{Membership, NodeId, Seat};

/// The effect of a change. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
pub(super) struct Plan {
    dry_run: bool,
    before: Members,
    /// The stable membership at the end.
    after: Members,
    /// The voters change, which takes two views.
    transitional: bool,
    /// The majorities that decide, one after the other.
    must_answer: Vec<Majority>,
    /// Afterwards every voter that is up is needed for a quorum, which was not so before.
    quorum_at_risk: bool,
}

#[derive(Debug, Serialize)]
struct Members {
    view: u64,
    voters: Vec<u16>,
    observers: Vec<u16>,
    /// How many voter failures the cluster tolerates.
    survives: usize,
}

#[derive(Debug, Serialize)]
struct Majority {
    of: Vec<u16>,
    quorum: usize,
}

impl Plan {
    /// The plan of a change from `before` to `next`; `up` tells which nodes respond.
    pub(super) fn new(
        before: &Membership,
        next: &Membership,
        up: impl Fn(NodeId) -> bool,
        dry_run: bool,
    ) -> Self {
        let transitional = next.is_transitional();
        let after = if transitional { next.stabilised() } else { next.clone() };
        let majority = |membership: &Membership| Majority {
            of: numbers(membership.voters()),
            quorum: membership.quorum(),
        };
        let must_answer = match transitional {
            true => vec![majority(before), majority(&after)],
            false => vec![majority(before)],
        };
        let spare = |membership: &Membership| {
            let answering = membership.voters().iter().filter(|&&node| up(node)).count();
            answering.saturating_sub(membership.quorum())
        };
        let quorum_at_risk = transitional && spare(&after) == 0 && spare(&after) < spare(before);
        Self {
            dry_run,
            before: members(before),
            after: members(&after),
            transitional,
            must_answer,
            quorum_at_risk,
        }
    }
}

fn members(membership: &Membership) -> Members {
    let voters = membership.voters();
    let observers = membership.members().iter().filter(|member| member.seat == Seat::Observer);
    Members {
        view: membership.view().number(),
        voters: numbers(voters),
        observers: observers.map(|member| member.node.number()).collect(),
        survives: voters.len().saturating_sub(membership.quorum()),
    }
}

fn numbers(nodes: &[NodeId]) -> Vec<u16> {
    nodes.iter().map(|node| node.number()).collect()
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{Change, View};

    use super::*;

    #[test]
    fn a_plan_says_who_must_answer_and_what_is_at_risk() {
        let three = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let next = three.changed(&Change::Remove { node: NodeId::new(3) }).unwrap();
        let json = |up: fn(NodeId) -> bool| {
            serde_json::to_value(Plan::new(&three, &next, up, true)).unwrap()
        };
        let plan = json(|_| true);
        assert_eq!(plan["before"]["voters"], serde_json::json!([1, 2, 3]));
        assert_eq!(plan["after"]["view"], 3);
        assert_eq!(plan["after"]["survives"], 0);
        assert_eq!(plan["must_answer"][1], serde_json::json!({ "of": [1, 2], "quorum": 2 }));
        assert_eq!(plan["quorum_at_risk"], true, "none may fail any more");
        let dead = json(|node| node.number() != 3);
        assert_eq!(dead["quorum_at_risk"], false, "without the dead one it is no worse");
    }
}
