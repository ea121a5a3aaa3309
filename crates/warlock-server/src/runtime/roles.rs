//! One task for each role: takes from its mailbox, lets the state machine act, hands on what it
//! returned. No task decides anything itself.

use std::rc::Rc;

use warlock_paxos::{Acceptor, Commander, Leader, NodeId, P1b, P2b, Replica, Scout, Span};

use super::mailbox::Mailbox;
use super::router::{AcceptorItem, LeaderItem, ReplicaItem, Router};
use crate::process::clock;
use crate::process::systemd::Reporter;

pub(super) async fn run_acceptor(mut acceptor: Acceptor, router: Rc<Router>) {
    let mut out = Vec::new();
    while router.acceptor.wait(None).await {
        let now = clock::now();
        while let Some(item) = router.acceptor.pop() {
            match item {
                AcceptorItem::Input(input) => acceptor.handle(now, input, &mut out),
                AcceptorItem::Synced(records) => acceptor.handle_synced(now, records),
                AcceptorItem::Fault(fault) => acceptor.note_fault(fault),
            }
            router.carry_out(&mut out);
        }
    }
}

pub(super) async fn run_leader(mut leader: Leader, router: Rc<Router>) {
    let mut out = Vec::new();
    while router.leader.wait(leader.next_timeout()).await {
        while let Some(item) = router.leader.pop() {
            // What is proposed late with an early time would expire early.
            let now = clock::now();
            match item {
                LeaderItem::Input(input) => leader.handle(now, input, &mut out),
                LeaderItem::PeerDown(node) => leader.handle_peer_down(now, node, &mut out),
                LeaderItem::Died(ballot) => leader.handle_death(now, ballot, &mut out),
                LeaderItem::Leave(to) => leader.handle_leave(now, to, &mut out),
                LeaderItem::FinishUpgrade => leader.finish_upgrade(now),
                LeaderItem::Deadline(deadline) => leader.note_deadline(deadline),
                LeaderItem::Listeners(nodes) => leader.note_listeners(nodes),
                LeaderItem::Applying(is_applying) => leader.note_applying(now, is_applying),
                LeaderItem::ClocksNoted(are_noted) => leader.note_clocks_noted(are_noted),
                LeaderItem::Digest(slot, digest) => leader.note_digest(slot, digest),
                LeaderItem::Shortage(shortage) => leader.note_shortage(shortage),
                LeaderItem::Readdress { ticket, request, dry_run } => {
                    match leader.judge(now, &request) {
                        // Who is alone need not be reached by anybody.
                        Ok(next) if next.members().len() > 1 => {
                            let look = Rc::clone(&router).look_for(ticket, request, dry_run);
                            tokio::task::spawn_local(look);
                        }
                        Ok(_) | Err(_) => {
                            router.leader.push(LeaderItem::Change { ticket, request, dry_run });
                        }
                    }
                }
                LeaderItem::Change { ticket, request, dry_run: true } => {
                    let judged = leader.judge(now, &request);
                    router.with_host(|host, now, out| host.handle_judged(now, ticket, judged, out));
                }
                LeaderItem::Change { ticket, request, dry_run: false } => {
                    leader.handle_change(now, ticket, &request, &mut out);
                }
            }
            router.carry_out(&mut out);
        }
        let now = clock::now();
        if leader.next_timeout().is_some_and(|at| at <= now) {
            leader.handle_timeout(now, clock::wall(), &mut out);
            router.carry_out(&mut out);
        }
    }
}

pub(super) async fn run_replica(mut replica: Replica, router: Rc<Router>, mut reporter: Reporter) {
    let mut out = Vec::new();
    while replica.start(clock::now(), &mut out) {
        router.carry_out_in_turn(&mut out);
    }
    router.carry_out_in_turn(&mut out);
    router.with_host(|host, now, _| host.handle_replayed(now, replica.applied()));
    while router.replica.wait(replica.next_timeout()).await {
        let now = clock::now();
        while let Some(item) = router.replica.pop() {
            match item {
                ReplicaItem::Input(input) => replica.handle(now, input, &mut out),
                ReplicaItem::Submit { ticket, commands, deadline } => {
                    replica.handle_submit(now, ticket, commands, deadline, &mut out);
                }
                ReplicaItem::Read { ticket, deadline } => {
                    replica.handle_read(now, ticket, deadline, &mut out);
                }
                ReplicaItem::Installed { slot, log_time } => {
                    replica.handle_snapshot_installed(now, slot, log_time, &mut out);
                }
                ReplicaItem::Refused => replica.handle_snapshot_refused(),
                ReplicaItem::Snapshot(slot) => replica.note_snapshot(slot),
                ReplicaItem::Written(slot, end) => {
                    replica.handle_snapshot_written(slot, end, &mut out);
                }
                ReplicaItem::LogRead { to, from, batches } => {
                    replica.handle_log_read(to, from, batches, &mut out);
                }
                ReplicaItem::LogStart(slot) => replica.note_log_start(slot),
                ReplicaItem::PeerDown(node) => replica.handle_peer_down(node),
                ReplicaItem::Turn => reporter.turn(now),
            }
            router.carry_out_in_turn(&mut out);
        }
        if replica.next_timeout().is_some_and(|at| at <= now) {
            replica.handle_timeout(now, &mut out);
            router.carry_out_in_turn(&mut out);
        }
    }
}

pub(super) async fn run_scout(
    mut scout: Scout,
    mailbox: Rc<Mailbox<(NodeId, P1b)>>,
    router: Rc<Router>,
) {
    let mut out = Vec::new();
    scout.start(clock::now(), &mut out);
    router.carry_out(&mut out);
    while mailbox.wait(scout.next_timeout()).await {
        while let Some((from, p1b)) = mailbox.pop() {
            scout.handle_p1b(clock::now(), from, p1b, &mut out);
        }
        scout.handle_timeout(clock::now(), &mut out);
        router.carry_out(&mut out);
    }
}

pub(super) async fn run_commander(
    mut commander: Commander,
    mailbox: Rc<Mailbox<(NodeId, P2b)>>,
    router: Rc<Router>,
) {
    let (mut out, began) = (Vec::new(), clock::now());
    commander.start(began, &mut out);
    router.carry_out(&mut out);
    // Who has answered, and until when that is in good time.
    let (mut quorum, mut quick_until) = (Vec::new(), Some(began.after(QUICK_SLOT)));
    while mailbox.wait(quick_until.or_else(|| commander.next_timeout())).await {
        if quick_until.take_if(|until| *until <= clock::now()).is_some() {
            router.transport.hurry();
        }
        while let Some((from, p2b)) = mailbox.pop() {
            commander.handle_p2b(from, &p2b, &mut out);
            quorum.push(from);
            if commander.next_timeout().is_none() && quick_until.take().is_some() {
                router.transport.rely_on(std::mem::take(&mut quorum));
            }
        }
        commander.handle_timeout(clock::now(), &mut out);
        router.carry_out(&mut out);
    }
}

/// As long as slots are decided within this time, only those who decide them are asked at once.
const QUICK_SLOT: Span = Span::from_millis(2);
