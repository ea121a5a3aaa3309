//! The operator commands and cluster-wide queries that are under way, and their replies.

use bytes::Bytes;
use warlock_errors::ErrorCode;
use warlock_paxos::{ChangeRequest, Instant, NodeId};

use super::{Control, Effect};
use crate::api::notes::{Note, NoteKind};
use crate::api::operations::{Client, MembershipRequest, Operation, OperatorError};
use crate::api::roles::ToLeader;
use crate::api::worker::Answer;
use crate::cluster::floor::Floor;
use crate::cluster::operator::Operations;
use crate::cluster::operator::changes::ChangeReply;
use crate::cluster::operator::checks::Checks;
use crate::cluster::operator::relay::{Asker, Relay};
use crate::cluster::queries::Queries;
use crate::cluster::succession::Succession;
use crate::health::overview::Overview;

#[derive(Debug)]
pub(super) struct Operating {
    node: NodeId,
    pub(super) operations: Operations,
    pub(super) queries: Queries,
    pub(super) succession: Succession,
    pub(super) floor: Floor,
}

impl Operating {
    pub(super) fn new(node: NodeId, workers: usize) -> Self {
        let (operations, succession, floor) = Default::default();
        Self { node, operations, queries: Queries::new(workers), succession, floor }
    }

    /// Drops what a client that has left has asked for.
    pub(super) fn forget(&mut self, client: Client) {
        self.queries.forget(client);
        self.operations.changes.forget(client);
        self.operations.relay.forget(client);
    }

    /// Carries out a command that another member has passed on.
    pub(super) fn serve_relayed(
        &mut self,
        overview: &Overview,
        checks: &Checks<'_>,
        from: NodeId,
        body: &[u8],
        out: &mut Vec<Effect>,
    ) {
        let request = self.operations.relay.take_request(from, overview.master(), body);
        let Some((asker, operation)) = request else { return };
        let outcome = match operation {
            Some(Operation::Transfer(to)) => transfer(checks, to, out).map(Some),
            Some(Operation::Change(change)) => {
                self.change(overview, asker, change, out).map(|()| None)
            }
            _ => Err(OperatorError::try_again(ErrorCode::MasterNotReady, "the master has changed")),
        };
        if let Some(outcome) = outcome.transpose() {
            reply(asker, outcome.map(String::from), out);
        }
    }

    /// Answers the reset and the relayed commands whose time is up.
    pub(super) fn expire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some((client, error)) = self.operations.reset.expire(now) {
            answer(client, Err(error), out);
        }
        answer_relayed(self.operations.relay.expire(now), out);
    }

    pub(super) fn change(
        &mut self,
        overview: &Overview,
        asker: Asker,
        MembershipRequest { edit, view, dry_run }: MembershipRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        let before = overview.membership().clone();
        let change = edit.change(self.node, &before)?;
        let request = ChangeRequest { view: view.unwrap_or(before.view()), change };
        let ticket = self.operations.changes.request(asker, before);
        out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run }));
        Ok(())
    }
}

pub(super) fn transfer(
    checks: &Checks<'_>,
    to: Option<NodeId>,
    out: &mut Vec<Effect>,
) -> Result<&'static str, OperatorError> {
    checks.transfer(to)?;
    out.push(Effect::Leader(ToLeader::Transfer(to)));
    Ok(r#"{"transfer":"begun"}"#)
}

pub(super) fn deliver(due: Option<ChangeReply>, out: &mut Vec<Effect>) {
    match due {
        Some(ChangeReply::Operator(asker, plan)) => reply(asker, plan, out),
        Some(ChangeReply::Joiner(question, reply)) => {
            out.push(Effect::Control(Control::Joined(question, reply)));
        }
        None => {}
    }
}

fn reply(asker: Asker, outcome: Result<String, OperatorError>, out: &mut Vec<Effect>) {
    match asker {
        Asker::Client(client) => answer(client, outcome.map(Bytes::from), out),
        Asker::Member(to, id) => {
            let body = Relay::reply(id, outcome.map_err(|error| error.to_string()));
            out.push(Effect::SendNote { to, note: Note { kind: NoteKind::Outcome, body } });
        }
    }
}

/// Gives clients the replies to the commands that were passed to the master.
pub(super) fn answer_relayed(
    replies: impl IntoIterator<Item = (Client, Result<String, String>)>,
    out: &mut Vec<Effect>,
) {
    for ((worker, connection), outcome) in replies {
        let answer = Answer::Operated { connection, outcome: outcome.map(Bytes::from) };
        out.push(Effect::Answer { worker, answer });
    }
}

/// Replies to an operator command.
pub(super) fn answer(client: Client, outcome: Result<Bytes, OperatorError>, out: &mut Vec<Effect>) {
    let (worker, connection) = client;
    let outcome = outcome.map_err(|error| error.to_string());
    out.push(Effect::Answer { worker, answer: Answer::Operated { connection, outcome } });
}
