//! One task for each role. A task takes items from its mailbox, calls the role and passes the
//! outputs to the router. It makes no decision of its own.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::spawn_local;
use warlock_node::{DryRun, Fatal, ToLeader, assembly};
use warlock_paxos::{
    Acceptor, Change, ChangeRequest, Leader, NodeId, NodeState, P1b, Refusal, Replica, Scout, Slot,
};
use warlock_wal::{FsDisk, Replay};

use super::alarm::Alarm;
use super::commanders;
use super::items::{AcceptorItem, LeaderItem, ReplicaItem};
use super::mailbox::Mailbox;
use super::router::Router;
use crate::process::clock;
use crate::process::systemd::Reporter;

/// The replay waits while a backing Redis has so many bytes left to apply.
const REPLAYED_AHEAD_MAX: usize = 16 * 1024 * 1024;

/// The pause before it looks again.
const REPLAY_PAUSE: Duration = Duration::from_millis(5);

/// The decided batches on disk, and the slot after them.
type Log = (Replay<FsDisk>, Slot);

pub fn spawn(router: &Rc<Router>, roles: NodeState, log: Log, reporter: Reporter) {
    spawn_local(run_replica(roles.replica, log, Rc::clone(router), reporter));
    spawn_local(run_acceptor(roles.acceptor, Rc::clone(router)));
    spawn_local(run_leader(roles.leader, Rc::clone(router)));
    spawn_local(commanders::run(Rc::clone(router)));
}

async fn run_acceptor(mut acceptor: Acceptor, router: Rc<Router>) {
    let mut out = Vec::new();
    while router.acceptor.wait().await {
        let now = clock::now();
        // A sync for which only votes waited has woken nobody.
        if let Some(entries) = router.release_synced() {
            acceptor.handle_synced(now, entries);
        }
        while let Some(item) = router.acceptor.pop() {
            match item {
                AcceptorItem::Input(input) => acceptor.handle(now, input, &mut out),
                AcceptorItem::Request(request) => request.deliver(&mut acceptor),
                AcceptorItem::Synced(records) => acceptor.handle_synced(now, records),
            }
            router.carry_out(&mut out);
        }
        router.flush_log();
    }
}

async fn run_leader(mut leader: Leader, router: Rc<Router>) {
    let (mut out, mut alarm, mut timeout) = (Vec::new(), Alarm::new(), leader.next_timeout());
    while router.leader.wait_until(timeout, &mut alarm).await {
        while let Some(item) = router.leader.pop() {
            // Keys in a batch that is proposed with a stale time would expire early.
            let now = clock::now();
            match item {
                LeaderItem::Input(input) => leader.handle(now, input, &mut out),
                LeaderItem::Request(request) => {
                    if let Some(dry_run) = request.deliver(&mut leader, now, &mut out) {
                        assembly::handle_dry_run(&mut &*router, dry_run);
                    }
                }
                LeaderItem::Readdress { ticket, request, dry_run } => {
                    // The only member of a cluster need not be reachable.
                    if leader.judge(now, &request).is_ok_and(|next| next.members().len() > 1) {
                        spawn_local(verify_address(Rc::clone(&router), ticket, request, dry_run));
                    } else {
                        let change = ToLeader::Change { ticket, request, dry_run };
                        router.leader.push(LeaderItem::Request(change));
                    }
                }
            }
            router.carry_out(&mut out);
        }
        let now = clock::now();
        timeout = leader.next_timeout();
        if timeout.is_some_and(|at| at <= now) {
            leader.handle_timeout(now, clock::wall(), &mut out);
            router.carry_out(&mut out);
            timeout = leader.next_timeout();
        }
    }
}

/// Continues a change of address only if the node answers there: a wrong address would cost the
/// cluster a member.
async fn verify_address(router: Rc<Router>, ticket: u64, request: ChangeRequest, dry_run: bool) {
    let Change::Readdress { node, address } = request.change.clone() else { return };
    let obstacle = match node == router.node {
        // No other node could become master to check it.
        true if router.transport.is_only_voter() => None,
        true => Some(
            "the master cannot see itself as others do: transfer the mastership first".to_owned(),
        ),
        false => router.transport.look_for(node, &address).await.err().map(|it| it.to_string()),
    };
    if let Some(found) = obstacle {
        let outcome = Err(Refusal::NotThere { node, address, found });
        assembly::handle_dry_run(&mut &*router, DryRun { ticket, outcome });
    } else {
        router.leader.push(LeaderItem::Request(ToLeader::Change { ticket, request, dry_run }));
    }
}

async fn run_replica(mut replica: Replica, log: Log, router: Rc<Router>, mut reporter: Reporter) {
    let ((replay, end), mut out) = (log, Vec::new());
    router.with_host(|host, now, _| host.handle_replayed(now, end));
    for part in replay {
        match part {
            Ok(part) => replica.start(clock::now(), part, &mut out),
            Err(error) => return router.fail(Fatal::Replay(error.into())),
        }
        router.carry_out_in_turn(&mut out);
        while router.unapplied_bytes() > REPLAYED_AHEAD_MAX {
            reporter.turn(clock::now());
            tokio::time::sleep(REPLAY_PAUSE).await;
        }
    }
    assert!(replica.applied() == end, "P5: the replay ends at {}", replica.applied());
    let (mut alarm, mut timeout) = (Alarm::new(), replica.next_timeout());
    while router.replica.wait_until(timeout, &mut alarm).await {
        let now = clock::now();
        while let Some(item) = router.replica.pop() {
            match item {
                ReplicaItem::Input(input) => replica.handle(now, input, &mut out),
                ReplicaItem::Request(request) => request.deliver(&mut replica, now, &mut out),
                ReplicaItem::Report => reporter.turn(now),
            }
            router.carry_out_in_turn(&mut out);
        }
        timeout = replica.next_timeout();
        if timeout.is_some_and(|at| at <= now) {
            replica.handle_timeout(now, &mut out);
            router.carry_out_in_turn(&mut out);
            timeout = replica.next_timeout();
        }
    }
}

pub(super) async fn run_scout(
    mut scout: Scout,
    mailbox: Rc<Mailbox<(NodeId, P1b)>>,
    router: Rc<Router>,
) {
    let (mut out, mut alarm) = (Vec::new(), Alarm::new());
    scout.start(clock::now(), &mut out);
    router.carry_out(&mut out);
    while mailbox.wait_until(scout.next_timeout(), &mut alarm).await {
        while let Some((from, p1b)) = mailbox.pop() {
            scout.handle_p1b(clock::now(), from, p1b, &mut out);
        }
        scout.handle_timeout(clock::now(), &mut out);
        router.carry_out(&mut out);
    }
}
