//! Membership changes that operators and joining nodes have requested and the leader has yet to
//! decide.

use std::collections::BTreeMap;

use warlock_paxos::{
    Change, ChangeRequest, Incarnation, Instant, Member, Membership, NodeId, Refusal, Seat, Verdict,
};

use super::admission::Credential;
use super::checks::Checks;
use super::plan::Plan;
use super::relay::Asker;
use crate::api::operations::{Client, OperatorError};
use crate::util::throttle::LogThrottle;

/// A node's request to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// Its preferred id, if any.
    pub node: Option<NodeId>,
    /// Its data directory (P7).
    pub incarnation: Incarnation,
    /// Its peer address.
    pub address: String,
    /// Whether it joins without a vote.
    pub observer: bool,
    /// What it has shown.
    pub credential: Credential,
}

/// The reply to a [`JoinRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinReply {
    /// The node is part of this membership. If it wants a vote and has none, it must ask again.
    Member(Membership),
    /// Only the master can decide; this is its peer address.
    Elsewhere(String),
    /// Ask again later. Has the reason, and the membership if the node is already part of it.
    Later(String, Option<Membership>),
    /// A permanent refusal.
    Refused(String),
}

/// The requests that wait for the leader's verdict, by ticket.
#[derive(Debug, Default)]
pub(crate) struct PendingChanges {
    last_ticket: u64,
    requesters: BTreeMap<u64, Requester>,
    refusals: LogThrottle,
}

#[derive(Debug)]
enum Requester {
    /// An operator, with the membership at the time of the request.
    Operator(Asker, Membership),
    /// A joining node, with the number that identifies its request.
    Joiner(Incarnation, u64),
}

/// The reply to a request that has ended.
pub(crate) enum ChangeReply {
    /// The plan as JSON, or the refusal.
    Operator(Asker, Result<String, OperatorError>),
    /// The reply to the join request with this number.
    Joiner(u64, JoinReply),
}

impl PendingChanges {
    /// Records an operator's request to change `before`, and returns its ticket.
    pub(crate) fn request(&mut self, client: Asker, before: Membership) -> u64 {
        self.add(Requester::Operator(client, before))
    }

    /// Returns the next change that a joining node needs, with its ticket, or else the reply.
    pub(crate) fn join(
        &mut self,
        checks: &Checks<'_>,
        question: u64,
        request: JoinRequest,
    ) -> Result<(u64, ChangeRequest), JoinReply> {
        let JoinRequest { node: wish, incarnation, address, observer, .. } = request;
        let membership = checks.membership();
        let known = membership.members().iter().find(|member| member.incarnation == incarnation);
        let at_address = membership.members().iter().find(|member| member.address == address);
        let change = match (known, at_address) {
            (Some(member), _) if member.seat == Seat::Observer && !observer => {
                Change::Promote { node: member.node }
            }
            (Some(_), _) => return Err(JoinReply::Member(membership.clone())),
            (None, None) => Change::AddObserver { wish, address, incarnation },
            // No quorum depends on an observer, so one that is down must not block its successor.
            (None, Some(&Member { node, seat: Seat::Observer, .. })) if !checks.answers(node) => {
                Change::Remove { node }
            }
            // A member that returns without its data would get a second vote.
            (None, Some(member)) => {
                let reason = address_taken(member, checks.answers(member.node));
                return Err(JoinReply::Later(reason, None));
            }
        };
        let ticket = self.add(Requester::Joiner(incarnation, question));
        Ok((ticket, ChangeRequest { view: membership.view(), change }))
    }

    /// Takes the result of a dry run.
    pub(crate) fn judged(
        &mut self,
        checks: &Checks<'_>,
        ticket: u64,
        judged: Result<Membership, Refusal>,
    ) -> Option<ChangeReply> {
        let Requester::Operator(client, before) = self.requesters.remove(&ticket)? else {
            return None;
        };
        let outcome = judged.map(|next| plan(checks, &before, &next, true));
        Some(ChangeReply::Operator(client, outcome.map_err(|refusal| checks.refusal(&refusal))))
    }

    /// Takes the leader's verdict on a change.
    pub(crate) fn decided(
        &mut self,
        checks: &Checks<'_>,
        now: Instant,
        ticket: u64,
        verdict: &Verdict,
    ) -> Option<ChangeReply> {
        // Joining nodes that have to wait ask ten times a second.
        if !matches!(verdict, Verdict::Refused(_)) || self.refusals.lasts(now) {
            tracing::info!(ticket, %verdict, "membership change");
        }
        Some(match self.requesters.remove(&ticket)? {
            Requester::Operator(client, before) => {
                let outcome = match verdict {
                    Verdict::Decided(next) => Ok(plan(checks, &before, next, false)),
                    Verdict::Refused(refusal) => Err(checks.refusal(refusal)),
                    Verdict::Unknown => Err(OperatorError::Unknown),
                };
                ChangeReply::Operator(client, outcome)
            }
            Requester::Joiner(incarnation, question) => {
                ChangeReply::Joiner(question, join_reply(checks, incarnation, verdict))
            }
        })
    }

    /// Drops the requests of a client that has disconnected.
    pub(crate) fn forget(&mut self, gone: Client) {
        self.requesters.retain(
            |_, it| !matches!(it, Requester::Operator(from, _) if *from == Asker::Client(gone)),
        );
    }

    fn add(&mut self, requester: Requester) -> u64 {
        self.last_ticket += 1;
        self.requesters.insert(self.last_ticket, requester);
        self.last_ticket
    }
}

fn plan(checks: &Checks<'_>, before: &Membership, next: &Membership, dry_run: bool) -> String {
    let plan = Plan::new(before, next, |node| checks.answers(node), dry_run);
    serde_json::to_string(&plan).expect("a plan has only string keys")
}

fn join_reply(checks: &Checks<'_>, joiner: Incarnation, verdict: &Verdict) -> JoinReply {
    let membership = match verdict {
        Verdict::Decided(next) => next,
        Verdict::Refused(_) | Verdict::Unknown => checks.membership(),
    };
    let so_far = membership.node_of(joiner).map(|_| membership.clone());
    match verdict {
        Verdict::Decided(_) => JoinReply::Later("the node is being added".to_owned(), so_far),
        Verdict::Unknown => JoinReply::Later(verdict.to_string(), so_far),
        Verdict::Refused(Refusal::NotMaster { master: Some(node) }) => {
            JoinReply::Elsewhere(checks.peer_address(*node))
        }
        Verdict::Refused(refusal) if refusal.passes() => {
            JoinReply::Later(refusal.to_string(), so_far)
        }
        Verdict::Refused(refusal) => JoinReply::Refused(refusal.to_string()),
    }
}

/// Why a node cannot join at the address of `member`, which may be running elsewhere.
fn address_taken(member: &Member, is_running: bool) -> String {
    let Member { node, address, .. } = member;
    if is_running {
        return format!(
            "{node} of this cluster has the address {address}, but runs at another one. This node \
             joins after: warlock-admin readdress {node} HOST:PORT"
        );
    }
    format!(
        "{node} of this cluster has the address {address}, and another data directory. If the \
         volume with its data is not mounted, mount it and restart. If the data is lost, this node \
         joins after: warlock-admin remove {node}"
    )
}
