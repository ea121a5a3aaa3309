//! What operators and newcomers want of the cluster: asked of the leader, answered when it has
//! decided.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_paxos::{
    Change, ChangeRequest, Fault, Incarnation, Instant, Member, Membership, NodeId, Refusal, Seat,
    Slot, Span, Verdict, mutant,
};
use warlock_store::Directive;
use warlock_store::limits::RESETS_APART_MS;

use super::{Control, Effect, Fatal, Host, JoinReply, JoinRequest, submit};
use crate::api::operations::{MembershipRequest, Operation, Plan};
use crate::api::roles::ToLeader;
use crate::api::worker::{Answer, Chunk, ConnectionId};

/// How long a node serves nobody and waits before it computes its state anew, unless it knows that
/// this helps.
const FENCED_MAX: Span = Span::from_millis(30_000);

/// How long the log may take to say whether a node may forget its state: less than pass until it
/// allows that to another one.
const RESET_PATIENCE: Span = Span::from_millis(RESETS_APART_MS / 2);

/// How long after a start another node may take to be heard.
const HEARD_BY_THEN: Span = Span::from_millis(2000);

/// Who waits for the answer to an operation: a connection of a worker.
pub(super) type Client = (usize, ConnectionId);

/// Operations that the leader has to answer.
#[derive(Debug, Default)]
pub(super) struct Operations {
    next: u64,
    open: BTreeMap<u64, Asker>,
}

#[derive(Debug)]
enum Asker {
    Client {
        client: Client,
        before: Membership,
    },
    /// A data directory that wants to join, by the number that the owner gave its question.
    Newcomer(Incarnation, u64),
}

impl Operations {
    fn add(&mut self, asker: Asker) -> u64 {
        self.next += 1;
        self.open.insert(self.next, asker);
        self.next
    }

    /// Whatever comes of it is for nobody any more.
    pub(super) fn forget(&mut self, gone: Client) {
        self.open
            .retain(|_, asker| !matches!(asker, Asker::Client { client, .. } if *client == gone));
    }
}

impl Host {
    /// Does what an operator wants, or says why not: `client` is answered, now or later.
    pub fn operate(
        &mut self,
        now: Instant,
        client: Client,
        operation: Operation,
        out: &mut Vec<Effect>,
    ) {
        let outcome = match operation {
            Operation::Change(wish) => match self.ask_for_change(client, wish, out) {
                Ok(()) => return,
                Err(reason) => Err(format!("REFUSED {reason}")),
            },
            Operation::Transfer(to) => self.transfer(now, to, out),
            Operation::FinishUpgrade => self.finish_upgrade(now, out),
            Operation::Join { address, observer } => self.join(address, observer, out),
            Operation::Reset => match self.ask_for_reset(now, Some(client), out) {
                Ok(()) => return,
                Err(reason) => Err(reason),
            },
            Operation::Save => match self.begin_save(client) {
                Ok(()) => return,
                Err(reason) => Err(reason),
            },
            Operation::Backup => match self.begin_backup(client) {
                Ok(()) => return,
                Err(reason) => Err(reason),
            },
            Operation::BackupPart { slot, offset } => {
                match self.read_backup(now, client, slot, offset, out) {
                    Ok(()) => return,
                    Err(reason) => Err(reason),
                }
            }
        };
        answer(client, outcome.map(Bytes::from), out);
    }

    /// Takes what the leader said to [`ToLeader::Change`] with `dry_run`.
    pub fn handle_judged(
        &mut self,
        now: Instant,
        ticket: u64,
        judged: Result<Membership, Refusal>,
        out: &mut Vec<Effect>,
    ) {
        let Some(Asker::Client { client, before }) = self.operations.open.remove(&ticket) else {
            return;
        };
        let outcome = match judged {
            Ok(next) => self.plan(now, &before, &next, true),
            Err(refusal) => Err(self.refusal(now, &refusal)),
        };
        answer(client, outcome.map(Bytes::from), out);
    }

    /// Takes the wish of a node to belong to the cluster; answers with [`Control::Joined`], now or
    /// later. `question` is repeated there.
    pub fn handle_join(
        &mut self,
        now: Instant,
        question: u64,
        wish: JoinRequest,
        out: &mut Vec<Effect>,
    ) {
        let overview = &self.options.overview;
        let membership = overview.membership();
        let JoinRequest { node: wish, incarnation, address, observer } = wish;
        let known = membership.members().iter().find(|member| member.incarnation == incarnation);
        let namesake = membership.members().iter().find(|member| member.address == address);
        let change = match (known, namesake) {
            (Some(member), _) if member.seat == Seat::Observer && !observer => {
                Change::Promote { node: member.node }
            }
            (Some(_), _) => {
                let reply = JoinReply::Member(membership.clone());
                return out.push(Effect::Control(Control::Joined(question, reply)));
            }
            (None, None) => Change::AddObserver { wish, address, incarnation },
            // Nobody counts on an observer. One that is gone must not bar its successor.
            (None, Some(&Member { node, seat: Seat::Observer, .. }))
                if !overview.answers(now, node) =>
            {
                Change::Remove { node }
            }
            // A member that comes without its data would get a second vote beside its own.
            (None, Some(member)) => {
                let runs = overview.answers(now, member.node);
                let reply = JoinReply::Later(without_data(member, runs), None);
                return out.push(Effect::Control(Control::Joined(question, reply)));
            }
        };
        let request = ChangeRequest { view: membership.view(), change };
        let ticket = self.operations.add(Asker::Newcomer(incarnation, question));
        out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run: false }));
    }

    pub(super) fn handle_verdict(
        &mut self,
        now: Instant,
        ticket: u64,
        verdict: &Verdict,
        out: &mut Vec<Effect>,
    ) {
        // Newcomers that have to wait ask ten times a second.
        if !matches!(verdict, Verdict::Refused(_)) || self.refused.lasts(now) {
            tracing::info!(ticket, %verdict, "change of the membership");
        }
        match self.operations.open.remove(&ticket) {
            None => {}
            Some(Asker::Client { client, before }) => {
                let outcome = match verdict {
                    Verdict::Decided(next) => self.plan(now, &before, next, false),
                    Verdict::Refused(refusal) => Err(self.refusal(now, refusal)),
                    Verdict::Unknown => {
                        Err(format!("UNKNOWN {verdict}; look at WARLOCK MEMBERSHIP"))
                    }
                };
                answer(client, outcome.map(Bytes::from), out);
            }
            Some(Asker::Newcomer(incarnation, question)) => {
                out.push(Effect::Control(Control::Joined(
                    question,
                    self.join_reply(incarnation, verdict),
                )));
            }
        }
    }

    /// For workers, which show it.
    pub(super) fn publish_membership(&self, membership: &Membership) {
        *self.shared.membership.lock() = Arc::new(membership.clone());
    }

    fn ask_for_change(
        &mut self,
        client: Client,
        wish: MembershipRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let MembershipRequest { what, view, dry_run } = wish;
        let before = self.options.overview.membership().clone();
        let change = what.change(self.options.node, &before)?;
        let request = ChangeRequest { view: view.unwrap_or(before.view()), change };
        let ticket = self.operations.add(Asker::Client { client, before });
        out.push(Effect::Leader(ToLeader::Change { ticket, request, dry_run }));
        Ok(())
    }

    fn plan(
        &self,
        now: Instant,
        before: &Membership,
        next: &Membership,
        dry_run: bool,
    ) -> Result<String, String> {
        let up = |node| self.options.overview.answers(now, node);
        let plan = Plan::new(before, next, up, dry_run);
        serde_json::to_string(&plan).map_err(|error| format!("ERR cannot describe it: {error}"))
    }

    /// What to answer for something that others would have to be there for: right after a start
    /// they may just not have been heard yet.
    pub(super) fn absent(&self, now: Instant, text: &str) -> String {
        let is_early = self.recovered.is_none_or(|at| now.since(at) < HEARD_BY_THEN);
        format!("{} {text}", if is_early { "TRYAGAIN" } else { "REFUSED" })
    }

    /// What a client is told; `NOTMASTER` names the node and the address to ask instead.
    pub(super) fn refusal(&self, now: Instant, refusal: &Refusal) -> String {
        if let Refusal::NotMaster { master } = refusal {
            return match master {
                Some(node) => {
                    format!("NOTMASTER {node} {}", self.options.overview.client_addr(*node))
                }
                None => crate::api::replies::NO_MASTER.to_owned(),
            };
        }
        if matches!(refusal, Refusal::WouldLoseQuorum { .. } | Refusal::NotRunning { .. }) {
            return self.absent(now, &refusal.to_string());
        }
        let soon = matches!(
            refusal,
            Refusal::NotSettled | Refusal::ChangeInFlight | Refusal::NotCaughtUp { .. }
        );
        format!("{} {refusal}", if soon { "TRYAGAIN" } else { "REFUSED" })
    }

    fn join_reply(&self, newcomer: Incarnation, verdict: &Verdict) -> JoinReply {
        let membership = match verdict {
            Verdict::Decided(next) => next,
            Verdict::Refused(_) | Verdict::Unknown => self.options.overview.membership(),
        };
        let so_far = membership.node_of(newcomer).map(|_| membership.clone());
        match verdict {
            Verdict::Decided(_) => JoinReply::Later("it becomes a member".to_owned(), so_far),
            Verdict::Unknown => JoinReply::Later(verdict.to_string(), so_far),
            Verdict::Refused(Refusal::NotMaster { master: Some(node) }) => {
                JoinReply::Elsewhere(self.options.overview.peer_addr(*node).to_owned())
            }
            Verdict::Refused(refusal) if refusal.passes() => {
                JoinReply::Later(refusal.to_string(), so_far)
            }
            Verdict::Refused(refusal) => JoinReply::Refused(refusal.to_string()),
        }
    }

    fn transfer(
        &self,
        now: Instant,
        to: Option<NodeId>,
        out: &mut Vec<Effect>,
    ) -> Result<String, String> {
        let overview = &self.options.overview;
        let master = overview.master().map(|ballot| ballot.node);
        if master != Some(self.options.node) {
            return Err(self.refusal(now, &Refusal::NotMaster { master }));
        }
        match to {
            Some(node) if node == self.options.node => {
                return Err(format!("REFUSED {node} is the master already"));
            }
            Some(node) if !overview.membership().is_member(node) => {
                return Err(format!("REFUSED {node} is no member"));
            }
            Some(node) if !overview.membership().is_voter(node) => {
                return Err(format!("REFUSED {node} has no vote"));
            }
            Some(node) => {
                if let Some(trouble) = overview.trouble(now, node) {
                    return Err(self.absent(now, &format!("{node} cannot lead: {trouble}")));
                }
            }
            None if overview.voters() == 1 => {
                return Err("REFUSED there is no other voter".to_owned());
            }
            None => {
                let voters = overview.membership().voters().iter();
                let mut others = voters.filter(|&&node| node != self.options.node);
                if others.all(|&node| overview.trouble(now, node).is_some()) {
                    return Err(self.absent(now, "no other voter answers and is well"));
                }
            }
        }
        out.push(Effect::Leader(ToLeader::Transfer(to)));
        Ok(r#"{"transfer":"begun"}"#.to_owned())
    }

    /// So many voters other than this node as are a quorum have every slot below on record as
    /// decided; `None` if fewer answer.
    fn recorded_by_others(&self, now: Instant) -> Option<Slot> {
        let overview = &self.options.overview;
        let membership = overview.membership();
        let others = membership
            .voters()
            .iter()
            .filter(|&&other| other != self.options.node && overview.answers(now, other));
        let mut recorded: Vec<Slot> = others.map(|&node| overview.recorded(node)).collect();
        recorded.sort_unstable_by_key(|&slot| Reverse(slot));
        recorded.get(membership.quorum() - 1).copied()
    }

    /// Asks the log whether this node may forget its state now: several that did so at once would
    /// each count on the others. `client` is answered later.
    fn ask_for_reset(
        &mut self,
        now: Instant,
        client: Option<Client>,
        out: &mut Vec<Effect>,
    ) -> Result<(), String> {
        self.forgettable(now)?;
        if self.reset_asked.is_some() {
            return Err("TRYAGAIN it was asked already".to_owned());
        }
        self.reset_asked = Some((now, client));
        let chunk = Chunk::of(Directive::Reset(&self.options.node.number().to_le_bytes()));
        submit(&mut self.ledger, chunk, now.after(RESET_PATIENCE), out);
        Ok(())
    }

    /// The log has answered [`Self::ask_for_reset`]. An answer of long ago allows nothing any more.
    pub(super) fn handle_reset(&mut self, now: Instant, is_allowed: bool, out: &mut Vec<Effect>) {
        let Some((asked, client)) = self.reset_asked.take() else { return };
        let outcome = match is_allowed && now.since(asked) < RESET_PATIENCE {
            true => self.reset(now, out),
            false => Err("TRYAGAIN another node has just forgotten its state".to_owned()),
        };
        if let Some(client) = client {
            answer(client, outcome.map(Bytes::from), out);
        }
    }

    /// Waits no longer for an answer to [`Self::ask_for_reset`].
    pub(super) fn give_up_reset(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let is_late = |(asked, _): &mut (Instant, _)| now.since(*asked) >= RESET_PATIENCE;
        if let Some((_, Some(client))) = self.reset_asked.take_if(is_late) {
            answer(client, Err("TRYAGAIN the log did not take it in time".to_owned()), out);
        }
    }

    /// Has the node forget its state, as far as it may.
    fn reset(&mut self, now: Instant, out: &mut Vec<Effect>) -> Result<String, String> {
        let below = self.forgettable(now)?;
        let below = if mutant!(ResetForgetsAll) { self.applied } else { below.min(self.applied) };
        // The next start would keep a snapshot or an engine that covers more, and forget nothing.
        let snapshot = self.write_backs.snapshot.map_or(self.log.covered, |(slot, _)| slot);
        let covered = snapshot.max(self.write_backs.begun).max(self.log.start);
        if self.snapshots.running || below < covered {
            return Err("TRYAGAIN this node or the other voters have not caught up".to_owned());
        }
        self.is_resetting = true;
        out.push(Effect::Fatal(Fatal::Reset(below)));
        Ok(r#"{"reset":"begun"}"#.to_owned())
    }

    /// Below which slot the node may forget: what a quorum without it has on record as decided, and
    /// no more. From then on any minority of the voters may fail, as before. What others merely
    /// accepted would need this node's copy, as nobody else could tell that it was chosen.
    fn forgettable(&self, now: Instant) -> Result<Slot, String> {
        let overview = &self.options.overview;
        if overview.master().is_none() {
            return Err("REFUSED there is no master that could tell this node its state".to_owned());
        }
        let membership = overview.membership();
        if membership.is_transitional() {
            return Err("TRYAGAIN the membership is changing".to_owned());
        }
        let below = match membership.is_voter(self.options.node) {
            true => self.recorded_by_others(now).ok_or_else(|| {
                format!(
                    "REFUSED of the other voters fewer answer than are a quorum, which is {}: what \
                     only this node holds would be lost",
                    membership.quorum()
                )
            })?,
            false => self.applied,
        };
        if below < self.log.start || (below == Slot::FIRST && self.applied > Slot::FIRST) {
            return Err("TRYAGAIN the other voters have not caught up".to_owned());
        }
        Ok(below)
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

    fn join(
        &self,
        address: String,
        observer: bool,
        out: &mut Vec<Effect>,
    ) -> Result<String, String> {
        let membership = self.options.overview.membership();
        if !membership.members().is_empty() {
            return Err(format!(
                "REFUSED this node belongs to a cluster already: {membership}; a node of a new \
                 data directory can join"
            ));
        }
        out.push(Effect::Control(Control::Join { address, observer }));
        Ok(r#"{"join":"begun"}"#.to_owned())
    }
}

/// What to tell a newcomer at the address of `member`, which may run elsewhere.
fn without_data(member: &Member, runs: bool) -> String {
    let Member { node, address, .. } = member;
    if runs {
        return format!(
            "{node} of this cluster has the address {address}, and runs at another one: name that \
             with warlock-admin readdress {node} HOST:PORT, and this node joins"
        );
    }
    format!(
        "{node} of this cluster has the address {address}, and another data directory. If the \
         volume with its data is not mounted, mount it and start again. If the data is lost, \
         remove the old member, and this node joins: warlock-admin remove {node}"
    )
}

/// Answers an operation.
pub(super) fn answer(client: Client, outcome: Result<Bytes, String>, out: &mut Vec<Effect>) {
    let (worker, connection) = client;
    out.push(Effect::Answer { worker, answer: Answer::Operated { connection, outcome } });
}
