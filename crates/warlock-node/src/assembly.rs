//! The wiring between the host and the consensus roles, shared by the daemon, the simulator and the
//! test rig.
//!
//! ```text
//!              notices                         effects
//!   roles ---> handle_notice ---> Host ---> route_effect ---> I/O of the embedder
//!     ^                                          |
//!     +---- ToAcceptor, ToLeader, ToReplica -----+
//! ```
//!
//! An [`Embedder`] owns the parts, schedules the roles and does the I/O. The functions here decide
//! which part hears of an event, and in which order. They call the embedder instead of returning a
//! list because the daemon queues a request for a role's task, while the simulator delivers it at
//! once.

use std::sync::Arc;

use warlock_paxos::{
    Acceptor, Ballot, Boot, FeatureVersion, Instant, Leader, Message, NodeId, NodeState, Notice,
    PValue, Record, Replica, Slot, SnapshotChunk, Timing,
};
use warlock_store::FEATURE_FLOOR;

use crate::api::notes::Note;
use crate::api::roles::{DryRun, ToAcceptor, ToLeader, ToReplica};
use crate::api::shared::Shared;
use crate::api::worker::Answer;
use crate::apply::backlog::takes_in;
use crate::apply::machine::{Machine, Work};
use crate::cluster::recovery::RoleStates;
use crate::cluster::starts::StartRegister;
use crate::host::{Control, Effect, Fatal, Host, HostOptions};
use crate::snapshot::job::SnapshotJob;

/// The program that runs a node. Requests to one role must be delivered in order.
pub trait Embedder {
    /// Calls the host with the current time, then passes its effects to [`route_effect`] in order.
    fn with_host(&mut self, act: impl FnOnce(&mut Host, Instant, &mut Vec<Effect>));

    /// Calls the register of starts; `None` if this embedder has none.
    fn with_starts<T>(&mut self, act: impl FnOnce(&mut StartRegister) -> T) -> Option<T>;

    /// Delivers a request to the acceptor, now or later.
    fn tell_acceptor(&mut self, request: ToAcceptor);

    /// Delivers a request to the leader, now or later. A result goes to [`handle_dry_run`].
    fn tell_leader(&mut self, request: ToLeader);

    /// Delivers a request to the replica, now or later.
    fn tell_replica(&mut self, request: ToReplica);

    /// Passes an answer to a worker. Answers to one worker stay in order.
    fn answer(&mut self, worker: usize, answer: Answer);

    /// Runs a long batch in the background and passes it to [`handle_applied`]. The replica's later
    /// outputs must wait until then.
    fn apply(&mut self, work: Box<Work>);

    /// Gives a job to the [`SnapshotWorker`](crate::SnapshotWorker), whose events go to
    /// [`Host::handle_snapshot_event`].
    fn run_snapshot_job(&mut self, job: SnapshotJob);

    /// Removes the log files that hold only slots below this one.
    fn truncate_log(&mut self, below: Slot);

    /// Sends a chunk of a snapshot to a peer.
    fn send_chunk(&mut self, to: NodeId, chunk: SnapshotChunk);

    /// Sends a [`Message::Note`] to a peer, or drops it.
    fn send_note(&mut self, to: NodeId, note: &Message);

    /// Acts on a change in this node's relation to its cluster.
    fn control(&mut self, control: Control);

    /// Stops the node.
    fn stop(&mut self, fatal: Fatal);
}

/// Builds the host and the roles from what recovery found. The replica is not started yet.
#[must_use]
pub fn assemble(
    mut options: HostOptions,
    shared: Arc<Shared>,
    machine: Machine,
    states: RoleStates,
    timing: Timing,
    now: Instant,
) -> (Host, NodeState) {
    options.overview.note_settings(timing);
    shared.lease.length.publish(timing.lease());
    let (node, membership) = (options.node, options.overview.membership());
    let (applied, log_bytes) = (states.leader.applied, states.log_bytes);
    let acceptor = Acceptor::new(node, membership.clone(), timing, states.acceptor, now);
    let mut leader = Leader::new(node, membership.clone(), timing, states.leader, now);
    leader.set_feature_floor(FeatureVersion::new(FEATURE_FLOOR));
    // Older data gives no outage back to its locks, not even in the batch that raises its version.
    if shared.store.feature_version() >= FEATURE_FLOOR {
        leader.count_unconfirmed_outages();
    }
    if options.support.is_manual {
        leader.upgrade_manually();
    }
    let mut replica = Replica::new(node, timing, states.replica);
    replica.handle_entered(membership.clone(), &mut Vec::new());
    replica.note_log_start(options.log_start);
    let mut host = Host::new(options, shared, machine, applied, log_bytes);
    host.after_gap = states.after_gap;
    (host, NodeState { acceptor, leader, replica })
}

/// Carries out one effect of the host.
pub fn route_effect(node: &mut impl Embedder, effect: Effect) {
    match effect {
        Effect::Acceptor(request) => node.tell_acceptor(request),
        Effect::Leader(request) => node.tell_leader(request),
        Effect::Replica(request) => node.tell_replica(request),
        Effect::Answer { worker, answer } => node.answer(worker, answer),
        Effect::Apply(work) => {
            node.tell_leader(ToLeader::Applying(true));
            node.apply(work);
        }
        Effect::Snapshot(job) => node.run_snapshot_job(job),
        Effect::Truncate(slot) => {
            node.truncate_log(slot);
            node.tell_replica(ToReplica::LogStart(slot));
        }
        Effect::Installed { slot, log_time } => {
            node.with_starts(|starts| starts.own_memory().note_below(slot));
            node.tell_replica(ToReplica::SnapshotInstalled(slot, log_time));
        }
        Effect::SendChunk { to, chunk } => node.send_chunk(to, chunk),
        Effect::SendNote { to, note } => node.send_note(to, &Message::Note(note.encode())),
        Effect::Control(control) => node.control(control),
        Effect::Fatal(fatal) => node.stop(fatal),
    }
}

/// Handles a notice from a role.
pub fn handle_notice(node: &mut impl Embedder, notice: Notice) {
    if let Notice::Clocks { log, wall_micros, at } = notice
        && let Some(are_noted) = node.with_starts(|starts| starts.note_clocks(at, log, wall_micros))
    {
        node.tell_leader(ToLeader::ClocksNoted(are_noted));
    }
    if let Notice::Timing(timing) = notice {
        node.with_starts(|starts| starts.set_patience(timing.patience()));
    }
    node.with_host(|host, now, out| host.handle_notice(now, notice, out));
}

/// Handles the end of a batch that [`Embedder::apply`] ran.
pub fn handle_applied(node: &mut impl Embedder, work: Work) {
    node.tell_leader(ToLeader::Applying(false));
    node.with_host(|host, now, out| host.handle_applied(now, work, out));
}

/// Handles the result of [`ToLeader::deliver`].
pub fn handle_dry_run(node: &mut impl Embedder, DryRun { ticket, outcome }: DryRun) {
    node.with_host(|host, now, out| host.handle_judged(now, ticket, outcome, out));
}

/// Handles a closed connection to a peer.
pub fn handle_peer_down(node: &mut impl Embedder, peer: NodeId) {
    node.with_starts(|starts| starts.handle_down(peer));
    node.with_host(|host, now, out| host.handle_peer_down(now, peer, out));
    node.tell_leader(ToLeader::PeerDown(peer));
    node.tell_replica(ToReplica::PeerDown(peer));
}

/// Handles a death notice for one start of a peer. Returns whether it ends a master's lease.
pub fn handle_death(node: &mut impl Embedder, peer: NodeId, start: Boot) -> bool {
    let ballot = node.with_starts(|starts| starts.handle_death(peer, start)).flatten();
    ballot.inspect(|ballot| node.tell_leader(ToLeader::Died(*ballot))).is_some()
}

/// Shows the host a note, or what a peer's message says about that peer. Call it before
/// [`screen_message`].
#[expect(clippy::wildcard_enum_match_arm, reason = "only these messages concern the host")]
pub fn observe_message(node: &mut impl Embedder, from: NodeId, message: &Message) {
    match message {
        Message::Heartbeat(beat) => node.with_host(|host, now, _| {
            host.note_heartbeat(now, from, beat);
        }),
        Message::Remind(_) => node.with_host(|host, now, _| host.note_state_lost(now, from)),
        Message::HandOver(_) => node.with_host(|host, now, _| host.note_invitation(now)),
        Message::Ack(ack) => node.with_host(|host, _, _| host.note_ack(from, ack)),
        Message::Note(bytes) => {
            if let Some(note) = Note::decode(bytes) {
                node.with_host(|host, now, out| host.handle_note(now, from, &note, out));
            }
        }
        _ => {}
    }
}

/// Whether a message may go to the roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Screening {
    /// Deliver it.
    Deliver,
    /// Drop it: this node is too far behind. The sender repeats it.
    Overloaded,
    /// Drop it: it needs a newer feature version than this program has.
    TooNew,
}

/// Screens a message for a node whose newest feature version is `supported`, while `backlog` bytes
/// wait to be written or applied.
#[must_use]
pub fn screen_message(message: &Message, supported: FeatureVersion, backlog: usize) -> Screening {
    if message.feature_version() > supported {
        Screening::TooNew
    } else if takes_in(message, backlog) {
        Screening::Deliver
    } else {
        Screening::Overloaded
    }
}

/// The highest ballot in the log once `record` is appended, for [`Host::handle_tick`].
#[must_use]
pub fn highest_ballot(before: Ballot, record: &Record) -> Ballot {
    let (Record::Promise { ballot } | Record::Accept(PValue { ballot, .. })) = record else {
        return before;
    };
    before.max(*ballot)
}
