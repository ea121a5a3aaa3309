//! Dispatches operator commands and join requests to [`crate::cluster::operator`], and turns its
//! verdicts into effects and replies.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_paxos::{ChangeRequest, Fault, Instant, Membership, Refusal, Slot, Span, Verdict};
use warlock_store::Directive;

use super::{Control, Effect, Fatal, Host, HostOptions, submit};
use crate::api::operations::{Client, MembershipRequest, Operation, OperatorError};
use crate::api::roles::ToLeader;
use crate::api::worker::{Answer, Chunk};
use crate::cluster::operator::changes::{ChangeReply, JoinRequest};
use crate::cluster::operator::checks::Checks;

/// How long a node serves nobody and waits before it computes its state anew, unless it knows that
/// this helps.
const FENCED_MAX: Span = Span::from_millis(30_000);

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

    /// Takes the leader's result of a dry run of a membership change.
    pub fn handle_judged(
        &mut self,
        now: Instant,
        ticket: u64,
        judged: Result<Membership, Refusal>,
        out: &mut Vec<Effect>,
    ) {
        let checks = checks(&self.options, now, self.recovered);
        deliver(self.changes.judged(&checks, ticket, judged), out);
    }

    /// Handles a node's request to join. The reply is an [`Control::Joined`] that repeats
    /// `question`, now or later.
    pub fn handle_join(
        &mut self,
        now: Instant,
        question: u64,
        request: JoinRequest,
        out: &mut Vec<Effect>,
    ) {
        let checks = checks(&self.options, now, self.recovered);
        match self.changes.join(&checks, question, request) {
            Ok((ticket, request)) => {
                out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run: false }))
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
        let checks = checks(&self.options, now, self.recovered);
        deliver(self.changes.decided(&checks, now, ticket, verdict), out);
    }

    /// Takes the log's answer to [`Self::ask_for_reset`].
    pub(super) fn handle_reset(&mut self, now: Instant, is_granted: bool, out: &mut Vec<Effect>) {
        let Some((client, permitted)) = self.reset.answered(now, is_granted) else { return };
        let outcome = permitted.and_then(|()| self.begin_reset(now, out));
        if let Some(client) = client {
            answer(client, outcome.map(|()| r#"{"reset":"begun"}"#.into()), out);
        }
    }

    pub(super) fn give_up_reset(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some((client, error)) = self.reset.expire(now) {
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
        let checks = checks(&self.options, now, self.recovered);
        match operation {
            Operation::Transfer(to) => {
                checks.transfer(to)?;
                out.push(Effect::Leader(ToLeader::Transfer(to)));
                return Ok(Some(r#"{"transfer":"begun"}"#));
            }
            Operation::FinishUpgrade => {
                let newest = self.options.support.newest;
                if self.shared.store.feature_version() >= newest.number() {
                    return Ok(Some(r#"{"upgrade":"finished"}"#));
                }
                checks.upgrade(newest)?;
                out.push(Effect::Leader(ToLeader::FinishUpgrade));
                return Ok(Some(r#"{"upgrade":"begun"}"#));
            }
            Operation::Join { address, observer } => {
                checks.join()?;
                out.push(Effect::Control(Control::Join { address, observer }));
                return Ok(Some(r#"{"join":"begun"}"#));
            }
            Operation::Change(MembershipRequest { edit, view, dry_run }) => {
                let before = self.options.overview.membership().clone();
                let change = edit.change(self.options.node, &before)?;
                let request = ChangeRequest { view: view.unwrap_or(before.view()), change };
                let ticket = self.changes.request(client, before);
                out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run }));
            }
            Operation::Reset => self.ask_for_reset(now, Some(client), out)?,
            Operation::Save => self.begin_save(client)?,
            Operation::Backup => self.begin_backup(client)?,
            Operation::BackupPart { slot, offset } => {
                self.read_backup(now, client, slot, offset, out)?;
            }
        }
        Ok(None)
    }

    /// Asks the log for permission to reset this node.
    pub(super) fn ask_for_reset(
        &mut self,
        now: Instant,
        client: Option<Client>,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        checks(&self.options, now, self.recovered).reset(self.log.start, self.applied)?;
        let deadline = self.reset.ask(now, client)?;
        let chunk = Chunk::of(Directive::Reset(&self.options.node.number().to_le_bytes()));
        submit(&mut self.ledger, chunk, deadline, out);
        Ok(())
    }

    fn begin_reset(&mut self, now: Instant, out: &mut Vec<Effect>) -> Result<(), OperatorError> {
        let safe =
            checks(&self.options, now, self.recovered).reset(self.log.start, self.applied)?;
        let snapshot = self.write_backs.snapshot.map_or(self.log.covered, |(slot, _)| slot);
        let covered = snapshot.max(self.write_backs.begun).max(self.log.start);
        let covered = Some(covered).filter(|_| !self.snapshots.running);
        let below = self.reset.begin(safe, self.applied, covered)?;
        out.push(Effect::Fatal(Fatal::Reset(below)));
        Ok(())
    }

    /// For workers, which show it.
    pub(super) fn publish_membership(&self, membership: &Membership) {
        *self.shared.membership.lock() = Arc::new(membership.clone());
    }

    /// Serves a state that is wrong to nobody, and has the node get the right one.
    ///
    /// If it was right at some time since the start, it was damaged in memory: computed anew from
    /// snapshot and log it is right, unless the snapshot was taken since. Otherwise what is on the
    /// disk is wrong, and others must tell; but only if it is known who is right. A node that gets
    /// no further starts again after a while even so: it may have been damaged right after its
    /// start.
    pub(super) fn handle_diverged(
        &mut self,
        now: Instant,
        fault: Fault,
        right: Option<Slot>,
        out: &mut Vec<Effect>,
    ) {
        let is_first = self.comparison.fenced.is_none();
        let since = *self.comparison.fenced.get_or_insert(now);
        self.shared.recovered.store(false, Ordering::Release);
        let was_right = right.is_some_and(|right| self.log.covered <= right);
        if was_right || now.since(since) > FENCED_MAX {
            return self.recompute(&fault.to_string(), out);
        }
        let way_out = if fault == Fault::Contradicted {
            match self.ask_for_reset(now, None, out) {
                Ok(()) => String::from("this node forgets it, and gets it from the others"),
                Err(reason) => format!("this node serves nobody until it can get it: {reason}"),
            }
        } else {
            String::from(
                "this node serves nobody. Start members that are down, so that a majority can \
                 tell; or choose: remove the node that is wrong, and let it join with a new data \
                 directory",
            )
        };
        if is_first {
            tracing::error!("{fault}: {way_out}");
        }
    }

    /// Has the node start again and compute its state from what is on the disk.
    pub(super) fn recompute(&mut self, why: &str, out: &mut Vec<Effect>) {
        self.shared.recovered.store(false, Ordering::Release);
        if !std::mem::replace(&mut self.comparison.is_ended, true) {
            tracing::error!("{why}: this node starts again and computes its state anew");
            out.push(Effect::Fatal(Fatal::Recompute));
        }
    }
}

fn checks(options: &HostOptions, now: Instant, recovered: Option<Instant>) -> Checks<'_> {
    Checks::new(&options.overview, options.node, now, recovered)
}

fn deliver(reply: Option<ChangeReply>, out: &mut Vec<Effect>) {
    match reply {
        Some(ChangeReply::Operator(client, plan)) => answer(client, plan.map(Bytes::from), out),
        Some(ChangeReply::Joiner(question, reply)) => {
            out.push(Effect::Control(Control::Joined(question, reply)))
        }
        None => {}
    }
}

/// Replies to an operator command.
pub(super) fn answer(client: Client, outcome: Result<Bytes, OperatorError>, out: &mut Vec<Effect>) {
    let (worker, connection) = client;
    let outcome = outcome.map_err(|error| error.to_string());
    out.push(Effect::Answer { worker, answer: Answer::Operated { connection, outcome } });
}
