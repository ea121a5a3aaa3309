//! Dispatches operator commands and join requests to [`crate::cluster::operator`], and turns its
//! verdicts into effects and replies.

use bytes::Bytes;
use warlock_errors::ErrorCode;
use warlock_paxos::{Ballot, Instant, Membership, NodeId, Refusal, Slot};
use warlock_store::Directive;
use warlock_wal::ClusterId;

use super::operating::{answer, deliver, transfer};
use super::{Control, Effect, Fatal, Host};
use crate::api::notes::{Note, NoteKind};
use crate::api::operations::{Client, Operation, OperatorError};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::worker::Chunk;
use crate::cluster::operator::admission::{judge_token, needs_no_token};
use crate::cluster::operator::changes::{JoinReply, JoinRequest};
use crate::cluster::operator::relay::Asker;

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
        let checks = self.health.checks(now, &self.runner);
        deliver(self.operating.operations.changes.judged(&checks, ticket, judged), out);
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
        let is_member = self.health.overview.membership().node_of(request.incarnation).is_some();
        if !is_open {
            return Err(later("the node there is starting"));
        } else if needs_no_token(&access, request.credential, is_member) {
            return Ok(());
        }
        let Some(date_us) = self.working_date(now).filter(|_| is_current) else {
            let master = self
                .health
                .overview
                .master()
                .map(|ballot| self.health.overview.peer_addr(ballot.node));
            return Err(JoinReply::Elsewhere(master.unwrap_or_default().to_owned()));
        };
        let due = judge_token(&access, request, is_member, date_us).map_err(JoinReply::Refused)?;
        let Some(act) = due else { return Ok(()) };
        self.shared.propose(act);
        self.proposing.propose_acts(now, &self.health.overview, out);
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
        let checks = self.health.checks(now, &self.runner);
        match vetted
            .and_then(|()| self.operating.operations.changes.join(&checks, question, request))
        {
            Ok((ticket, request)) => {
                out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run: false }));
            }
            Err(reply) => out.push(Effect::Control(Control::Joined(question, reply))),
        }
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
            if is_granted && !self.shared.store.backend().is_deterministic() {
                out.push(Effect::Replica(ToReplica::WithholdLog(node, self.applied())));
            }
            return;
        }
        let Some((client, permitted)) = self.operating.operations.reset.answered(now, is_granted)
        else {
            return;
        };
        let outcome = permitted.and_then(|()| self.begin_reset(now, out));
        if let Some(client) = client {
            answer(client, outcome.map(|()| r#"{"reset":"begun"}"#.into()), out);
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
        let checks = self.health.checks(now, &self.runner);
        match operation {
            Operation::Transfer(to) => return transfer(&checks, to, out).map(Some),
            Operation::Relayed(words) => {
                let Some(master) = self.health.overview.master().filter(|it| it.node != self.node)
                else {
                    let operation = Operation::of_relayed(&words).ok_or(OperatorError::NoMaster)?;
                    return self.start_operation(now, client, operation, out);
                };
                self.relay(now, Some(client), master, words, out);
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
            Operation::Change(change) => {
                self.operating.change(&self.health.overview, Asker::Client(client), change, out)?;
            }
            Operation::Reset => self.ask_for_reset(now, Some(client), out)?,
            Operation::Save => {
                self.check_saving()?;
                self.snapshots.backups.begin_save(client, self.applied());
                self.snapshots.policy.want();
            }
            Operation::Backup => self.begin_backup(client)?,
            Operation::Archive(request) => self.serve_archiver(now, client, request, out)?,
            Operation::BackupPart { slot, offset } => {
                // The difference may have been found after the snapshot was taken.
                self.health.check_state()?;
                out.push(Effect::Snapshot(
                    self.snapshots.backups.read_part(now, client, slot, offset)?,
                ));
            }
            Operation::ConfirmBackup => {
                let activity = &self.shared.counters.activity;
                let sent_us = self.snapshots.backups.confirm(&activity.last_backup_us)?;
                let age_ms = self.shared.date_us(now).saturating_sub(sent_us) / 1000;
                activity.archives.lock().note_backup(now, age_ms);
                self.share_archives(now, true, out);
                return Ok(Some(r#"{"backup":"confirmed"}"#));
            }
        }
        Ok(None)
    }

    /// Asks for the leadership if the master keeps the cluster below the floor.
    pub(super) fn pursue_floor(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let overview = &self.health.overview;
        let master = overview.master().filter(|master| {
            self.shared.is_below_floor()
                && master.node != self.node
                && overview.membership().is_voter(self.node)
                && self.shared.status.lock().is_level()
        });
        if self.operating.floor.is_due(now, master.is_some())
            && let Some(master) = master
        {
            self.relay(now, None, master, vec!["TRANSFER".into(), self.node.to_string()], out);
        }
    }

    /// Passes the arguments of a `WARLOCK` command to the master.
    fn relay(
        &mut self,
        now: Instant,
        client: Option<Client>,
        master: Ballot,
        words: Vec<String>,
        out: &mut Vec<Effect>,
    ) {
        let view = self.health.overview.membership().view();
        let body = self.operating.operations.relay.ask(now, client, (master, view), words);
        let note = Note { kind: NoteKind::Operation, body };
        out.push(Effect::SendNote { to: master.node, note });
    }

    /// Asks the log for permission to reset this node.
    pub(super) fn ask_for_reset(
        &mut self,
        now: Instant,
        client: Option<Client>,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        self.health.checks(now, &self.runner).reset(self.snapshots.log.start(), self.applied())?;
        let deadline = self.operating.operations.reset.ask(now, client)?;
        let chunk = Chunk::of(Directive::Reset(&self.node.number().to_le_bytes()));
        out.push(Effect::Replica(self.proposing.proposer.submit(chunk, deadline)));
        Ok(())
    }

    fn begin_reset(&mut self, now: Instant, out: &mut Vec<Effect>) -> Result<(), OperatorError> {
        let safe = self
            .health
            .checks(now, &self.runner)
            .reset(self.snapshots.log.start(), self.applied())?;
        let covered = self
            .snapshots
            .write_backs
            .newest(self.snapshots.log.covered())
            .max(self.snapshots.log.start());
        let covered = (!self.snapshots.policy.is_running()).then_some(covered);
        let below = self.operating.operations.reset.begin(safe, self.applied(), covered)?;
        out.push(Effect::Fatal(Fatal::Reset(below)));
        Ok(())
    }

    pub(super) fn begin_backup(&mut self, client: Client) -> Result<(), OperatorError> {
        self.check_saving()?;
        self.snapshots.backups.begin_backup(client, self.applied())?;
        self.snapshots.policy.want();
        Ok(())
    }

    /// Checks that a snapshot can be taken for a client.
    pub(super) fn check_saving(&self) -> Result<(), OperatorError> {
        if self.applied() == Slot::FIRST {
            let message = "there is nothing to back up: this node has no data";
            return Err(OperatorError::refused(ErrorCode::NothingToBackUp, message));
        }
        self.health.check_state()
    }
}
