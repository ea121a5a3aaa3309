//! Dispatches operator commands and join requests to [`crate::cluster::operator`], and turns its
//! verdicts into effects and replies.

use bytes::Bytes;
use warlock_errors::ErrorCode;
use warlock_paxos::{ChangeRequest, Instant, Membership, NodeId, Refusal, Slot, Verdict};
use warlock_store::Directive;
use warlock_wal::ClusterId;

use super::{Control, Effect, Fatal, Host};
use crate::api::notes::{Note, NoteKind};
use crate::api::operations::{Client, MembershipRequest, Operation, OperatorError};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::worker::{Answer, Chunk};
use crate::cluster::operator::admission::{judge_token, needs_no_token};
use crate::cluster::operator::changes::{ChangeReply, JoinReply, JoinRequest};
use crate::cluster::operator::checks::Checks;
use crate::cluster::operator::relay::{self, Asker, Relay};

impl Host {
    /// Handles an operator command. `client` gets its reply now or later.
    pub fn operate(
        &mut self,
        now: Instant,
        client: Client,
        operation: Operation,
        out: &mut Vec<Effect>,
    ) {
        if let Some(outcome) = self.start_operation(now, client, operation, out).transpose() {
            answer(client, outcome.map(Bytes::from), out);
        }
    }

    /// Carries out a command that another member has passed on.
    pub(super) fn serve_relayed(
        &mut self,
        now: Instant,
        from: NodeId,
        body: &[u8],
        out: &mut Vec<Effect>,
    ) {
        let request = self.operations.relay.take_request(from, self.overview.master(), body);
        let Some((asker, operation)) = request else { return };
        let outcome = match operation {
            Some(Operation::Transfer(to)) => self.transfer(now, to, out).map(Some),
            Some(Operation::Change(change)) => self.change(asker, change, out).map(|()| None),
            _ => Err(OperatorError::try_again(ErrorCode::MasterNotReady, "the master has changed")),
        };
        if let Some(outcome) = outcome.transpose() {
            reply(asker, outcome.map(String::from), out);
        }
    }

    /// Tells clients from now on which cluster this node has entered.
    pub fn note_cluster(&self, id: ClusterId) {
        self.shared.cluster.get_or_init(|| id);
    }

    /// Takes the leader's result of a dry run of a membership change.
    pub fn handle_judged(
        &mut self,
        now: Instant,
        ticket: u64,
        judged: Result<Membership, Refusal>,
        out: &mut Vec<Effect>,
    ) {
        let checks = Checks::new(&self.overview, self.node, now, self.runner.recovered());
        deliver(self.operations.changes.judged(&checks, ticket, judged), out);
    }

    /// Checks that a node may join (A11). Only the master judges a token, and only under its lease,
    /// because another node may not have the newest ones.
    ///
    /// # Errors
    /// The reply, if the node is refused or has to ask again.
    pub fn vet_join(
        &mut self,
        now: Instant,
        request: &JoinRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), JoinReply> {
        let later = |why: &str| JoinReply::Later(why.to_owned(), None);
        let is_open = self.shared.closure().is_none() && self.runner.recovered().is_some();
        let is_current = self.shared.lease.held(|| now).is_some();
        let access = self.shared.store.access();
        let is_member = self.overview.membership().node_of(request.incarnation).is_some();
        if !is_open {
            return Err(later("the node there is starting"));
        } else if needs_no_token(&access, request.credential, is_member) {
            return Ok(());
        }
        let Some(date_us) = self.working_date(now).filter(|_| is_current) else {
            let master = self.overview.master().map(|ballot| self.overview.peer_addr(ballot.node));
            return Err(JoinReply::Elsewhere(master.unwrap_or_default().to_owned()));
        };
        let due = judge_token(&access, request, is_member, date_us).map_err(JoinReply::Refused)?;
        let Some(act) = due else { return Ok(()) };
        self.shared.propose(act);
        self.propose_acts(now, out);
        Err(later("the use of the token is being recorded"))
    }

    /// Handles a node's request to join. The reply is a [`Control::Joined`] that repeats
    /// `question`, now or later.
    pub fn handle_join(
        &mut self,
        now: Instant,
        question: u64,
        request: JoinRequest,
        out: &mut Vec<Effect>,
    ) {
        let vetted = self.vet_join(now, &request, out);
        let checks = Checks::new(&self.overview, self.node, now, self.runner.recovered());
        match vetted.and_then(|()| self.operations.changes.join(&checks, question, request)) {
            Ok((ticket, request)) => {
                out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run: false }));
            }
            Err(reply) => out.push(Effect::Control(Control::Joined(question, reply))),
        }
    }

    pub(super) fn handle_verdict(
        &mut self,
        now: Instant,
        ticket: u64,
        verdict: &Verdict,
        out: &mut Vec<Effect>,
    ) {
        let checks = Checks::new(&self.overview, self.node, now, self.runner.recovered());
        deliver(self.operations.changes.decided(&checks, now, ticket, verdict), out);
    }

    /// Takes the log's answer to [`Self::ask_for_reset`] of any node.
    pub(super) fn handle_reset(
        &mut self,
        now: Instant,
        node: NodeId,
        is_granted: bool,
        out: &mut Vec<Effect>,
    ) {
        if node != self.node {
            // Its backing Redis may come to yet another result if it executes the log again.
            if is_granted && self.shared.store.has_redis() {
                out.push(Effect::Replica(ToReplica::WithholdLog(node, self.applied())));
            }
            return;
        }
        let Some((client, permitted)) = self.operations.reset.answered(now, is_granted) else {
            return;
        };
        let outcome = permitted.and_then(|()| self.begin_reset(now, out));
        if let Some(client) = client {
            answer(client, outcome.map(|()| r#"{"reset":"begun"}"#.into()), out);
        }
    }

    pub(super) fn give_up_reset(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some((client, error)) = self.operations.reset.expire(now) {
            answer(client, Err(error), out);
        }
    }

    /// Returns the reply, or `None` if it follows later.
    fn start_operation(
        &mut self,
        now: Instant,
        client: Client,
        operation: Operation,
        out: &mut Vec<Effect>,
    ) -> Result<Option<&'static str>, OperatorError> {
        let checks = Checks::new(&self.overview, self.node, now, self.runner.recovered());
        match operation {
            Operation::Transfer(to) => return self.transfer(now, to, out).map(Some),
            Operation::Relayed(words) => {
                let can_relay = self.shared.store.feature_version() >= relay::FEATURE_VERSION;
                let Some(master) =
                    self.overview.master().filter(|it| it.node != self.node && can_relay)
                else {
                    let operation = Operation::of_relayed(&words).ok_or(OperatorError::NoMaster)?;
                    return self.start_operation(now, client, operation, out);
                };
                let view = self.overview.membership().view();
                let body = self.operations.relay.ask(now, client, (master, view), words);
                let note = Note { kind: NoteKind::Operation, body };
                out.push(Effect::SendNote { to: master.node, note });
            }
            Operation::FinishUpgrade => {
                let newest = self.runner.supported();
                if self.shared.store.feature_version() >= newest.number() {
                    return Ok(Some(r#"{"upgrade":"finished"}"#));
                }
                checks.upgrade(newest)?;
                out.push(Effect::Leader(ToLeader::FinishUpgrade));
                return Ok(Some(r#"{"upgrade":"begun"}"#));
            }
            Operation::Join { address, observer } => {
                checks.join()?;
                // The caller must not take the refusal of an earlier request for its own.
                self.note_obstacle(now, None);
                out.push(Effect::Control(Control::Join { address, observer }));
                return Ok(Some(r#"{"join":"begun"}"#));
            }
            Operation::Change(change) => self.change(Asker::Client(client), change, out)?,
            Operation::Reset => self.ask_for_reset(now, Some(client), out)?,
            Operation::Save => {
                self.check_saving()?;
                self.backups.begin_save(client, self.applied());
                self.snapshots.want();
            }
            Operation::Backup => {
                self.check_saving()?;
                self.backups.begin_backup(client, self.applied())?;
                self.snapshots.want();
            }
            Operation::BackupPart { slot, offset } => {
                // The difference may have been found after the snapshot was taken.
                self.check_state()?;
                out.push(Effect::Snapshot(self.backups.read_part(now, client, slot, offset)?));
            }
        }
        Ok(None)
    }

    fn transfer(
        &self,
        now: Instant,
        to: Option<NodeId>,
        out: &mut Vec<Effect>,
    ) -> Result<&'static str, OperatorError> {
        Checks::new(&self.overview, self.node, now, self.runner.recovered()).transfer(to)?;
        out.push(Effect::Leader(ToLeader::Transfer(to)));
        Ok(r#"{"transfer":"begun"}"#)
    }

    fn change(
        &mut self,
        asker: Asker,
        MembershipRequest { edit, view, dry_run }: MembershipRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        let before = self.overview.membership().clone();
        let change = edit.change(self.node, &before)?;
        let request = ChangeRequest { view: view.unwrap_or(before.view()), change };
        let ticket = self.operations.changes.request(asker, before);
        out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run }));
        Ok(())
    }

    /// Asks the log for permission to reset this node.
    pub(super) fn ask_for_reset(
        &mut self,
        now: Instant,
        client: Option<Client>,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        Checks::new(&self.overview, self.node, now, self.runner.recovered())
            .reset(self.log.start(), self.applied())?;
        let deadline = self.operations.reset.ask(now, client)?;
        let chunk = Chunk::of(Directive::Reset(&self.node.number().to_le_bytes()));
        out.push(Effect::Replica(self.proposer.submit(chunk, deadline)));
        Ok(())
    }

    fn begin_reset(&mut self, now: Instant, out: &mut Vec<Effect>) -> Result<(), OperatorError> {
        let safe = Checks::new(&self.overview, self.node, now, self.runner.recovered())
            .reset(self.log.start(), self.applied())?;
        let covered = self.write_backs.newest(self.log.covered()).max(self.log.start());
        let covered = Some(covered).filter(|_| !self.snapshots.is_running());
        let below = self.operations.reset.begin(safe, self.applied(), covered)?;
        out.push(Effect::Fatal(Fatal::Reset(below)));
        Ok(())
    }

    /// Checks that a snapshot can be taken for a client.
    fn check_saving(&self) -> Result<(), OperatorError> {
        if self.applied() == Slot::FIRST {
            let message = "there is nothing to back up: this node has no data";
            return Err(OperatorError::refused(ErrorCode::NothingToBackUp, message));
        }
        self.check_state()
    }

    pub(super) fn check_state(&self) -> Result<(), OperatorError> {
        if self.divergence.is_fenced() {
            let message = "the data of this node differs from that of other nodes";
            return Err(OperatorError::refused(ErrorCode::StateDiverged, message));
        }
        Ok(())
    }
}

fn deliver(due: Option<ChangeReply>, out: &mut Vec<Effect>) {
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
