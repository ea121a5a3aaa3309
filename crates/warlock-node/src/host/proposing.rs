//! The commands of this node on their way into the log, and the clients that wait for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Fate, Instant, NodeId, Slot};
use warlock_store::Directive;

use super::{Effect, HostOptions, answer_all, count};
use crate::api::read_proof::ReadProof;
use crate::api::replies::{NOT_EXECUTED, UNKNOWN};
use crate::api::roles::ToReplica;
use crate::api::shared::Shared;
use crate::api::worker::{Answer, Chunk, ConnectionId};
use crate::apply::liveness::ClientLiveness;
use crate::apply::machine::refusal;
use crate::apply::proposer::Proposer;
use crate::apply::resumer::Resumer;
use crate::apply::uploads::Uploads;
use crate::apply::waits::{OpenRead, ReadTickets, Replication};
use crate::health::overview::Overview;
use crate::scheduler::Permit;

/// A long command may take this many times the request timeout.
const LONG_PATIENCE: u64 = 3;

#[derive(Debug)]
pub(super) struct Proposing {
    node: NodeId,
    shared: Arc<Shared>,
    pub(super) proposer: Proposer,
    pub(super) uploads: Uploads,
    pub(super) reads: ReadTickets,
    pub(super) replication: Replication,
    pub(super) liveness: ClientLiveness,
    pub(super) resumer: Resumer,
}

impl Proposing {
    pub(super) fn new(options: &HostOptions, shared: Arc<Shared>) -> Self {
        Self {
            node: options.node,
            shared,
            proposer: Proposer::new(options.request_timeout),
            uploads: Uploads::new(options.long_command),
            reads: ReadTickets::default(),
            replication: Replication::default(),
            liveness: ClientLiveness::default(),
            resumer: Resumer::default(),
        }
    }

    /// Submits a chunk of the host itself, ahead of those that are queued.
    pub(super) fn submit(&mut self, now: Instant, chunk: Chunk, out: &mut Vec<Effect>) {
        let deadline = now.after(self.proposer.timeout());
        out.push(Effect::Replica(self.proposer.submit(chunk, deadline)));
    }

    /// Gets the proof for a worker's reads. Under a read lease, only the pending slots below
    /// `needs` can change their answers.
    pub(super) fn request_read(
        &mut self,
        now: Instant,
        (worker, ticket): (usize, u64),
        needs: Option<Slot>,
        out: &mut Vec<Effect>,
    ) {
        let is_leased =
            self.shared.allows_trust_in_clocks() && self.shared.read_lease.held(|| now).is_some();
        count(&self.shared.counters.reads_confirmed, (!is_leased).into());
        let (proof, deadline) =
            (ReadProof::of_request(&self.shared.store), now.after(self.proposer.timeout()));
        let is_confirmed = proof == ReadProof::Quorum && !is_leased;
        let ticket = self.reads.open(OpenRead { worker, ticket, is_leased, is_confirmed });
        out.push(Effect::Replica(match is_confirmed {
            true => ToReplica::ConfirmRead { ticket, deadline },
            false => ToReplica::Read { ticket, deadline, needs },
        }));
    }

    /// Passes on the replica's verdict on reads.
    pub(super) fn handle_read_ready(
        &mut self,
        now: Instant,
        read: u64,
        allowed: bool,
        out: &mut Vec<Effect>,
    ) {
        let Some(read @ OpenRead { worker, ticket, .. }) = self.reads.close(read) else { return };
        // A node that was behind may have learned meanwhile that a lease is not enough.
        let is_enough = read.is_confirmed
            || (read.is_leased && self.shared.allows_trust_in_clocks())
            || ReadProof::of_request(&self.shared.store) == ReadProof::Lease;
        if allowed && !is_enough {
            return self.request_read(now, (worker, ticket), None, out);
        }
        out.push(Effect::Answer { worker, answer: Answer::Indexed { ticket, allowed } });
    }

    /// Answers the clients whose commands were not applied on this node. Returns the permits of
    /// those that may still be.
    pub(super) fn handle_failed(
        &mut self,
        ticket: u64,
        fate: Fate,
        out: &mut Vec<Effect>,
    ) -> Vec<Permit> {
        let not_executed = self.not_executed();
        let error = match fate {
            Fate::NotExecuted => &not_executed,
            Fate::Unknown => {
                count(&self.shared.counters.proposals_unknown, 1);
                UNKNOWN
            }
        };
        let chunk = self.proposer.resolve(ticket);
        self.liveness.note_failure(&chunk);
        answer_all(refusal(&chunk, error), out);
        self.resumer.note_resolved(ticket);
        self.uploads.failed(ticket);
        match fate {
            Fate::NotExecuted => Vec::new(),
            Fate::Unknown => chunk.permits,
        }
    }

    /// Continues with the postponed commands of this node. Without a master, their workers hear
    /// nothing, and time them out.
    pub(super) fn resume(
        &mut self,
        now: Instant,
        overview: &Overview,
        is_tick: bool,
        out: &mut Vec<Effect>,
    ) {
        if self.resumer.is_idle() || overview.master().is_none() {
            return;
        }
        answer_all(self.resumer.questions(is_tick), out);
        if let Some(chunk) = self.resumer.next_directive(self.proposer.next_ticket()) {
            self.submit(now, chunk, out);
        }
    }

    /// Submits the administrative acts of this node itself.
    pub(super) fn propose_acts(
        &mut self,
        now: Instant,
        overview: &Overview,
        out: &mut Vec<Effect>,
    ) {
        if self.proposer.has_long_act() {
            return;
        }
        let acts = std::mem::take(&mut *self.shared.acts.lock());
        if !self.shared.is_below_floor() && overview.master().is_some() {
            for act in acts {
                let chunk = Chunk::of(Directive::Admin(&act.encode()));
                out.push(Effect::Replica(self.proposer.submit_act(now, chunk)));
            }
        }
    }

    /// The error for a command that was not executed, with the cause if that is known.
    fn not_executed(&self) -> String {
        let unready = self.shared.status.lock().unready.clone();
        let explain = |reason| format!("CLUSTERDOWN {reason}; the command was not executed");
        unready.map_or_else(|| NOT_EXECUTED.to_owned(), explain)
    }

    /// Has the windows of this node follow the round trips that its writes need.
    pub(super) fn follow_distance(&mut self, now: Instant, overview: &Overview) {
        let (membership, is_loaded) = (overview.membership(), self.proposer.is_loaded());
        let peers = membership.everyone().iter().copied();
        let measured = peers.filter_map(|it| Some((it, overview.round_trip(now, it)?)));
        self.proposer.distance.note(measured, is_loaded);
        if let Some(master) = overview.master() {
            let distance = self.proposer.distance.of_write(self.node, master.node, membership);
            self.uploads.set_distance(now, distance);
            self.shared.pace.publish(distance, self.uploads.bytes_ahead());
        }
    }

    /// Submits the long commands, and parts of them, that may go now.
    pub(super) fn upload(&mut self, now: Instant, out: &mut Vec<Effect>) {
        while let Some((chunk, error)) = self.uploads.next_lost(now) {
            answer_all(refusal(&chunk, &error.unwrap_or_else(|| self.not_executed())), out);
        }
        let deadline = now.after(self.proposer.timeout());
        self.uploads.go_on(now, |chunk| {
            let ticket = self.proposer.next_ticket();
            out.push(Effect::Replica(self.proposer.submit(chunk, deadline)));
            ticket
        });
    }

    /// Continues long commands at the pace of the reachable voters.
    pub(super) fn pace_uploads(
        &mut self,
        now: Instant,
        overview: &Overview,
        out: &mut Vec<Effect>,
    ) {
        if !self.uploads.is_idle() || self.uploads.has_trail() {
            self.uploads.note_held(now, self.replication.voters(now, overview));
            self.shared.pace.publish_lag(self.uploads.has_lagging_voter(now));
            self.upload(now, out);
        }
    }

    /// Refuses the long commands of a connection whose client is gone.
    pub(super) fn cancel_upload(
        &mut self,
        now: Instant,
        overview: &Overview,
        worker: usize,
        connection: ConnectionId,
        out: &mut Vec<Effect>,
    ) {
        self.uploads.forget(worker, connection);
        self.pace_uploads(now, overview, out);
    }

    /// Refuses the long commands that would take too long.
    pub(super) fn refuse_slow_uploads(
        &mut self,
        now: Instant,
        is_applying: bool,
        out: &mut Vec<Effect>,
    ) {
        let patience = self.proposer.timeout().per_mille(1000 * LONG_PATIENCE);
        // While a long batch is applied, the speed of the links cannot be measured.
        while !is_applying && let Some(hopeless) = self.uploads.hopeless(now, patience) {
            answer_all(refusal(&hopeless.chunk, &hopeless.reply(patience)), out);
            self.upload(now, out);
        }
    }

    /// Whether this node has just lost touch with the log. One that `is_working` on a slow batch
    /// may be so far behind that it refuses commands, but its clients miss nothing.
    pub(super) fn is_cut_off(
        &mut self,
        now: Instant,
        overview: &Overview,
        is_working: bool,
    ) -> bool {
        let is_in_touch = overview.master().is_some()
            && (is_working || self.shared.recovered.load(Ordering::Relaxed));
        // An election takes three round trips.
        let round_trip = overview.round_trips().longest();
        let timeout = self.proposer.timeout().with_round_trips(2, round_trip);
        self.liveness.is_cut_off(now, is_in_touch, timeout)
    }
}
