//! The preconditions of operator commands.

use std::cmp::Reverse;

use warlock_errors::ErrorCode;
use warlock_paxos::{FeatureVersion, Instant, Membership, NodeId, Refusal, Slot, Span};

use crate::api::operations::OperatorError;
use crate::health::overview::Overview;

/// For this long after recovery, a silent peer may only not have been heard yet.
const STARTUP_GRACE: Span = Span::from_millis(2000);

/// Checks operator commands against the cluster as this node sees it at one instant.
pub(crate) struct Checks<'a> {
    overview: &'a Overview,
    local: NodeId,
    now: Instant,
    is_starting: bool,
}

impl<'a> Checks<'a> {
    /// `recovered` is when the node `local` finished applying its log, if it has.
    pub(crate) fn new(
        overview: &'a Overview,
        local: NodeId,
        now: Instant,
        recovered: Option<Instant>,
    ) -> Self {
        let is_starting = recovered.is_none_or(|at| now.since(at) < STARTUP_GRACE);
        Self { overview, local, now, is_starting }
    }

    /// Whether this node can transfer the leadership to `to`, or to any other voter.
    pub(crate) fn transfer(&self, to: Option<NodeId>) -> Result<(), OperatorError> {
        self.require_master()?;
        let membership = self.membership();
        let trouble = |node| self.overview.trouble(self.now, node);
        let Some(node) = to else {
            let mut others = membership.voters().iter().filter(|&&node| node != self.local);
            return if membership.voters().len() == 1 {
                Err(OperatorError::refused(ErrorCode::NoSuccessor, "there is no other voter"))
            } else if others.all(|&node| trouble(node).is_some()) {
                Err(self.absent(ErrorCode::NoSuccessor, "no other voter is up and healthy"))
            } else {
                Ok(())
            };
        };
        Err(if node == self.local {
            OperatorError::refused(ErrorCode::NoChange, format!("{node} is already the master"))
        } else if !membership.is_member(node) {
            self.refusal(&Refusal::UnknownNode { node })
        } else if !membership.is_voter(node) {
            OperatorError::refused(ErrorCode::NotAVoter, format!("{node} is not a voter"))
        } else if let Some(trouble) = trouble(node) {
            let code = match self.answers(node) {
                true => ErrorCode::NodeUnhealthy,
                false => ErrorCode::NodeUnreachable,
            };
            self.absent(code, format!("{node} cannot lead: {trouble}"))
        } else {
            return Ok(());
        })
    }

    /// Whether this node can put the feature version `newest` into force.
    pub(crate) fn upgrade(&self, newest: FeatureVersion) -> Result<(), OperatorError> {
        self.require_master()?;
        for node in self.membership().members().iter().map(|member| member.node) {
            let Some(support) = self.overview.support(node).filter(|_| self.answers(node)) else {
                let message = format!("{node} does not answer: start or remove it");
                return Err(self.absent(ErrorCode::UpgradeBlocked, message));
            };
            if support.newest < newest {
                let message = format!("{node} supports only {}: upgrade it first", support.newest);
                return Err(OperatorError::refused(ErrorCode::UpgradeBlocked, message));
            }
        }
        Ok(())
    }

    /// Whether this node can join a cluster.
    pub(crate) fn join(&self) -> Result<(), OperatorError> {
        let membership = self.membership();
        if membership.members().is_empty() {
            return Ok(());
        }
        let message = format!(
            "this node belongs to a cluster already: {membership}; only a node with an empty data \
             directory can join"
        );
        Err(OperatorError::refused(ErrorCode::AlreadyInCluster, message))
    }

    /// The slot below which this node may discard its state: what a quorum without it has recorded
    /// as decided. Any minority of the voters may then fail, as before. A slot that the others only
    /// accepted needs this node's copy, because no other node could tell that it was chosen.
    pub(crate) fn reset(&self, log_start: Slot, applied: Slot) -> Result<Slot, OperatorError> {
        if self.overview.master().is_none() {
            let message = "there is no master from which this node could get its data";
            return Err(OperatorError::refused(ErrorCode::NoMaster, message));
        }
        let membership = self.membership();
        if membership.is_transitional() {
            return Err(self.refusal(&Refusal::ChangeInFlight));
        }
        let below = match membership.is_voter(self.local) {
            true => self.recorded_by_others().ok_or_else(|| {
                let message = format!(
                    "fewer other voters respond than the quorum of {}: data that only this node \
                     has would be lost",
                    membership.quorum()
                );
                OperatorError::refused(ErrorCode::ResetUnsafe, message)
            })?,
            false => applied,
        };
        if below < log_start || (below == Slot::FIRST && applied > Slot::FIRST) {
            let message = "the other voters have not caught up";
            return Err(OperatorError::try_again(ErrorCode::NodeLagging, message));
        }
        Ok(below)
    }

    /// The reply for a refusal of the leader.
    pub(super) fn refusal(&self, refusal: &Refusal) -> OperatorError {
        let refused = |code| OperatorError::refused(code, refusal);
        let try_again = |code| OperatorError::try_again(code, refusal);
        match *refusal {
            Refusal::NotMaster { master: None } => OperatorError::NoMaster,
            Refusal::NotMaster { master: Some(node) } => {
                OperatorError::NotMaster(node, self.overview.client_addr(node).to_owned())
            }
            Refusal::NotSettled => try_again(ErrorCode::MasterNotReady),
            Refusal::ChangeInFlight => try_again(ErrorCode::ChangeInProgress),
            Refusal::NotCaughtUp { .. } => try_again(ErrorCode::NodeLagging),
            Refusal::WouldLoseQuorum { .. } => self.absent(ErrorCode::WouldLoseQuorum, refusal),
            Refusal::NotRunning { .. } => self.absent(ErrorCode::NodeUnreachable, refusal),
            Refusal::WrongView { .. } => refused(ErrorCode::ViewChanged),
            Refusal::UnknownNode { .. } => refused(ErrorCode::NotAMember),
            Refusal::NoChange => refused(ErrorCode::NoChange),
            Refusal::Faulty { .. } => refused(ErrorCode::NodeUnhealthy),
            Refusal::NotThere { node, .. } if node == self.local => {
                refused(ErrorCode::MasterReaddress)
            }
            Refusal::NotThere { .. } => refused(ErrorCode::NotAtAddress),
            Refusal::NoVoters => refused(ErrorCode::LastVoter),
            Refusal::NoIdLeft
            | Refusal::TooManyVoters
            | Refusal::TooManyObservers
            | Refusal::AddressTooLong => refused(ErrorCode::MembershipLimit),
        }
    }

    pub(super) fn membership(&self) -> &'a Membership {
        self.overview.membership()
    }

    pub(super) fn answers(&self, node: NodeId) -> bool {
        self.overview.answers(self.now, node)
    }

    pub(super) fn peer_address(&self, node: NodeId) -> String {
        self.overview.peer_addr(node).to_owned()
    }

    fn require_master(&self) -> Result<(), OperatorError> {
        match self.overview.master().map(|ballot| ballot.node) {
            Some(master) if master == self.local => Ok(()),
            master => Err(self.refusal(&Refusal::NotMaster { master })),
        }
    }

    /// A refusal because of absent nodes, which is temporary right after this node has started.
    fn absent(&self, code: ErrorCode, message: impl ToString) -> OperatorError {
        match self.is_starting {
            true => OperatorError::try_again(code, message),
            false => OperatorError::refused(code, message),
        }
    }

    /// The slot below which a quorum of other voters has recorded everything as decided; `None` if
    /// fewer respond.
    fn recorded_by_others(&self) -> Option<Slot> {
        let voters = self.membership().voters().iter();
        let others = voters.filter(|&&other| other != self.local && self.answers(other));
        let mut recorded: Vec<Slot> = others.map(|&node| self.overview.recorded(node)).collect();
        recorded.sort_unstable_by_key(|&slot| Reverse(slot));
        recorded.get(self.membership().quorum() - 1).copied()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use warlock_paxos::{Ballot, Fault, View};

    use super::*;
    use crate::api::operations::MembershipEdit;
    use crate::health::overview::PeerFacts;

    const NOW: Instant = Instant::from_nanos(1_000_000_000_000);

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    /// Three voters as n1 sees them, which has not heard the other two.
    fn overview(master: Option<u16>) -> Overview {
        let three = Membership::new(View::new(1), (1..=3).map(node));
        let (own, patience) = (PeerFacts::default(), Span::from_millis(1000));
        let mut overview =
            Overview::new(node(1), "test".into(), &three, BTreeMap::new(), own, patience);
        let ballot = |number| Ballot { view: View::new(1), round: 1, node: node(number) };
        overview.note_master(master.map(ballot));
        overview
    }

    fn checks(overview: &Overview) -> Checks<'_> {
        Checks::new(overview, node(1), NOW, Some(Instant::from_nanos(0)))
    }

    #[test]
    fn a_refusal_names_its_cause_and_ends_with_its_code() {
        let (led, leaderless) = (overview(Some(1)), overview(None));
        let of = |refusal| checks(&led).refusal(&refusal);
        let not_there = |number, found: &str| {
            of(Refusal::NotThere { node: node(number), address: "a:1".into(), found: found.into() })
        };
        let replace = |old, new| {
            let edit = MembershipEdit::Replace(node(old), node(new));
            edit.change(node(1), led.membership()).unwrap_err()
        };
        let reset = |overview| checks(overview).reset(Slot::FIRST, Slot::FIRST).unwrap_err();
        let quorum = Refusal::WouldLoseQuorum { present: 1, quorum: 2, faulty: None };
        for (error, phrase) in [
            (of(quorum), "of the new voters only"),
            (of(Refusal::WrongView { in_force: View::new(1) }), "is in force, look again"),
            (reset(&led), "would be lost"),
            (not_there(1, "the master cannot see itself"), "cannot see itself"),
            (not_there(2, "connection refused"), "is not at"),
            (of(Refusal::NotRunning { node: node(2) }), "does not answer"),
            (of(Refusal::Faulty { node: node(2), fault: Fault::Disk }), "answers, but"),
            (replace(9, 4), "has no vote that"),
            (replace(2, 3), "has a vote already"),
            (reset(&leaderless), "there is no master"),
            (of(Refusal::UnknownNode { node: node(9) }), "is no member"),
            (of(Refusal::NoVoters), "no voter left"),
            (of(Refusal::NoChange), "nothing would change"),
            (checks(&led).join().unwrap_err(), "belongs to a cluster already"),
        ] {
            let OperatorError::Refused(code, message) = &error else { panic!("{error}") };
            assert!(message.contains(phrase), "{error}");
            assert_eq!(error.to_string(), format!("REFUSED {message} [{code}]"));
            assert_eq!(ErrorCode::of_reply(&error.to_string()), Some(*code), "{error}");
        }
        let transfer = checks(&led).transfer(Some(node(2))).unwrap_err().to_string();
        assert!(transfer.starts_with("REFUSED n2 cannot lead: "), "{transfer}");
        let unknown = OperatorError::Unknown.to_string();
        assert!(unknown.starts_with("UNKNOWN ") && unknown.ends_with("look at WARLOCK MEMBERSHIP"));
    }

    /// Released tools read the address as the third word, even if it is empty.
    #[test]
    fn a_redirect_ends_with_the_address() {
        let error = checks(&overview(Some(2))).transfer(None).unwrap_err();
        assert_eq!(error.to_string(), "NOTMASTER n2 ");
    }

    #[test]
    fn absent_nodes_are_a_temporary_refusal_right_after_the_start() {
        let overview = overview(Some(1));
        let reply = |recovered| {
            Checks::new(&overview, node(1), NOW, recovered).transfer(None).unwrap_err().to_string()
        };
        let rest = "no other voter is up and healthy [no-successor]";
        assert_eq!(reply(Some(NOW)), format!("TRYAGAIN {rest}"));
        assert_eq!(reply(Some(Instant::from_nanos(0))), format!("REFUSED {rest}"));
    }
}
