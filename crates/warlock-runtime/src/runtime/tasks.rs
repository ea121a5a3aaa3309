//! The tasks that feed the router: worker requests, peer events, disk events, applied batches and
//! the periodic tick.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use warlock_node::api::worker::WorkerRequest;
use warlock_node::assembly::{self, Embedder};
use warlock_node::{BootstrapReply, Fatal, LogUse, Statement, TICK, ToAcceptor, ToReplica, Work};
use warlock_paxos::{Input, Message, NodeId, Tell};

use super::disk::DiskEvent;
use super::items::{AcceptorItem, ReplicaItem};
use super::router::Router;
use crate::metrics::SharedMetrics;
use crate::peer::PeerEvent;

/// What reaches the core thread from other threads and from peers.
pub struct Inboxes {
    pub applied: UnboundedReceiver<Box<Work>>,
    pub requests: UnboundedReceiver<WorkerRequest>,
    pub peer_events: UnboundedReceiver<PeerEvent>,
    pub disk_events: UnboundedReceiver<DiskEvent>,
}

/// Starts the tasks. A future is compiled in the crate that spawns it, and at that crate's level of
/// optimisation, so the caller must not do that.
pub fn spawn(
    router: &Rc<Router>,
    inboxes: Inboxes,
    bootstrap: UnboundedSender<(Statement, oneshot::Sender<BootstrapReply>)>,
    metrics: SharedMetrics,
    reports: bool,
) {
    spawn_local(run_applied(Rc::clone(router), inboxes.applied));
    spawn_local(run_requests(Rc::clone(router), inboxes.requests));
    spawn_local(run_peers(Rc::clone(router), inboxes.peer_events, bootstrap));
    spawn_local(run_grants(Rc::clone(router)));
    spawn_local(run_disk(Rc::clone(router), inboxes.disk_events));
    spawn_local(run_ticks(Rc::clone(router), metrics, reports));
}

async fn run_requests(router: Rc<Router>, mut queue: UnboundedReceiver<WorkerRequest>) {
    while let Some(request) = queue.recv().await {
        router.handle_ask(request);
    }
}

async fn run_applied(router: Rc<Router>, mut applied: UnboundedReceiver<Box<Work>>) {
    while let Some(work) = applied.recv().await {
        router.handle_applied(*work);
    }
}

/// Handles the events of peer connections. Bootstrap statements go on to `bootstrap`.
async fn run_peers(
    router: Rc<Router>,
    mut events: UnboundedReceiver<PeerEvent>,
    bootstrap: UnboundedSender<(Statement, oneshot::Sender<BootstrapReply>)>,
) {
    while let Some(event) = events.recv().await {
        match event {
            PeerEvent::Messages { from, start, mut messages } => {
                if let Some(met) = router.boots.admit(from, start, &mut messages) {
                    router.boots.handle_met(from, start, &met);
                    write_starts(&router);
                }
                messages.into_iter().for_each(|message| receive(&router, from, message));
            }
            PeerEvent::InForce { from, told } => receive(&router, from, Message::InForce(told)),
            PeerEvent::Met => router.transport.tell_met(),
            PeerEvent::Vet { request, reply } => {
                // A node that gets no answer asks again.
                let _ =
                    reply.send(router.with_host(|it, now, out| it.vet_join(now, &request, out)));
            }
            PeerEvent::Join { request, reply } => router.handle_join(request, reply),
            PeerEvent::Bootstrap { statement, reply } => {
                // A peer that gets no answer repeats its statement.
                let _ = bootstrap.send((statement, reply));
            }
            PeerEvent::Up { node, facts } => {
                router.transport.send(node, &router.boots.met(node));
                // Requests sent before the connection was up were dropped: do not wait for them.
                (&*router).tell_replica(ToReplica::PeerDown(node));
                router.with_host(|host, now, _| host.note_peer(now, node, facts));
                router.with_host(|host, now, out| host.handle_peer_up(now, node, out));
            }
            PeerEvent::Encrypted { node } => {
                router.with_host(|host, now, _| host.note_encrypted(now, node));
            }
            PeerEvent::Refused { node, reason } => {
                router.with_host(|host, now, _| host.note_refusal(now, node, reason));
            }
            // A secret is replaced only when all members hold it, so for a removed node this means
            // that the peer is in a view without it.
            PeerEvent::SecretReplaced { node } => router.note_view(node, None),
            PeerEvent::Moved { node, address } => router.note_move(node, address),
            PeerEvent::Died { node, start } => {
                if assembly::handle_death(&mut &*router, node, start) {
                    tracing::info!(%node, "the master's process has ended, so its lease is void");
                }
            }
            PeerEvent::Down { node } => assembly::handle_peer_down(&mut &*router, node),
        }
    }
}

fn receive(mut router: &Router, from: NodeId, message: Message) {
    if let Message::Heartbeat(heartbeat) = &message {
        router.note_view(from, Some(heartbeat.view));
    } else if let Message::InForce(told) = &message {
        router.note_view(from, Some(told.record.view));
    }
    assembly::observe_message(&mut router, from, &message);
    router.receive(from, message);
}

/// Writes the register of starts to disk in the background.
fn write_starts(router: &Router) {
    let boots = Arc::clone(&router.boots);
    spawn_local(async move {
        if let Err(error) = boots.write().await {
            tracing::error!(%error, "cannot record the boots of peers in the identity file");
        }
    });
}

/// Records the longest grant of the lease whenever the acceptor asks for it (L2).
async fn run_grants(router: Rc<Router>) {
    while router.grants.wait().await {
        while let Some(grant) = router.grants.pop() {
            router.boots.record_grant(grant).await;
            (&*router).tell_acceptor(ToAcceptor::GrantRecorded);
        }
    }
}

async fn run_disk(router: Rc<Router>, mut events: UnboundedReceiver<DiskEvent>) {
    while let Some(event) = events.recv().await {
        match event {
            DiskEvent::Synced => {
                if let Some(entries) = router.release_synced() {
                    router.acceptor.push_quietly(AcceptorItem::Synced(entries));
                }
            }
            DiskEvent::Full => router.with_host(|host, now, out| host.handle_full(now, out)),
            DiskEvent::Failed(error) => {
                tracing::error!(%error, "the log cannot be written: this node stops");
                router.fail(Fatal::Disk(error));
            }
            DiskEvent::Snapshot(event) => {
                router.with_host(|host, now, out| host.handle_snapshot_event(now, event, out));
            }
            DiskEvent::Sent(to, chunk) => router.with_host(|host, _, _| host.note_sent(to, &chunk)),
        }
    }
}

/// Runs the periodic work of the node. With `reports`, that includes the service manager's
/// watchdog.
async fn run_ticks(router: Rc<Router>, metrics: SharedMetrics, reports: bool) {
    let mut interval = tokio::time::interval(Duration::from_nanos(TICK.nanos()));
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut rejection = None;
    loop {
        interval.tick().await;
        let held = u64::try_from(metrics.wal_bytes.get()).unwrap_or(0);
        let (log, ballot) =
            (LogUse { written: metrics.wal_written_bytes.get(), held }, router.ballot());
        router.with_host(|host, now, out| host.handle_tick(now, log, ballot, out));
        router.transport.disconnect_removed();
        router.transport.keep_watcher();
        tick_starts(&router, &mut rejection);
        if router.boots.wants_write() {
            write_starts(&router);
        }
        if reports {
            router.replica.push(ReplicaItem::Report);
        }
    }
}

/// Ticks the register of starts. While the peers reject this node's start, it answers its clients
/// at once with the reason. `known` is the rejection that the previous tick found.
fn tick_starts(router: &Router, known: &mut Option<String>) {
    router.boots.note_work(router.with_host(|host, now, _| host.working_date(now)));
    let (tells, rejection) = router.boots.handle_tick();
    if tells {
        router.transport.tell_met();
    }
    if *known == rejection {
        return;
    }
    match &rejection {
        Some(reason) => tracing::error!("{reason}"),
        None => tracing::info!("this node participates in the cluster again"),
    }
    router.with_host(|host, now, _| host.note_misfit(now, rejection.clone()));
    let (others, admitted) = (router.transport.peers().into(), rejection.is_none());
    router.replica.push(ReplicaItem::Input(Input::Tell(Tell::Members { others, admitted })));
    *known = rejection;
}
