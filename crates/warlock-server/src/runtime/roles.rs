//! One task for each role. A task takes items from its mailbox, calls the role and passes the
//! outputs to the router. It makes no decision of its own.

use std::rc::Rc;

use tokio::task::spawn_local;
use warlock_node::{DryRun, ToAcceptor, ToLeader, ToReplica, assembly};
use warlock_paxos::{
    Acceptor, Change, ChangeRequest, Commander, Input, Leader, NodeId, NodeState, P1b, P2b,
    Refusal, Replica, Scout, Span,
};

use super::mailbox::Mailbox;
use super::router::Router;
use crate::process::clock;
use crate::process::systemd::Reporter;

/// While slots are decided within this time, only the quorum that decides them is asked at once.
const QUICK_SLOT: Span = Span::from_millis(4);

#[expect(clippy::large_enum_variant, reason = "nearly all are inputs; a box would cost each")]
pub(super) enum AcceptorItem {
    Input(Input),
    Request(ToAcceptor),
    /// This many more records are durable.
    Synced(u64),
}

#[expect(clippy::large_enum_variant, reason = "nearly all are inputs; a box would cost each")]
pub(super) enum LeaderItem {
    Input(Input),
    Request(ToLeader),
    /// A [`ToLeader::Change`] of a node's address, where the new address is not verified yet.
    Readdress {
        ticket: u64,
        request: ChangeRequest,
        dry_run: bool,
    },
}

#[expect(clippy::large_enum_variant, reason = "nearly all are inputs; a box would cost each")]
pub(super) enum ReplicaItem {
    Input(Input),
    Request(ToReplica),
    /// Tell the service manager that this task still runs.
    Report,
}

pub(crate) fn spawn(router: &Rc<Router>, roles: NodeState, reporter: Reporter) {
    spawn_local(run_replica(roles.replica, Rc::clone(router), reporter));
    spawn_local(run_acceptor(roles.acceptor, Rc::clone(router)));
    spawn_local(run_leader(roles.leader, Rc::clone(router)));
}

async fn run_acceptor(mut acceptor: Acceptor, router: Rc<Router>) {
    let mut out = Vec::new();
    while router.acceptor.wait(None).await {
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
    let mut out = Vec::new();
    while router.leader.wait(leader.next_timeout()).await {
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
        if leader.next_timeout().is_some_and(|at| at <= now) {
            leader.handle_timeout(now, clock::wall(), &mut out);
            router.carry_out(&mut out);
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

async fn run_replica(mut replica: Replica, router: Rc<Router>, mut reporter: Reporter) {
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
                ReplicaItem::Request(request) => request.deliver(&mut replica, now, &mut out),
                ReplicaItem::Report => reporter.turn(now),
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
    // The nodes that the slot relies on, and the time until which it counts as quick.
    let (mut quorum, mut quick_until) =
        (commander.holders().to_vec(), Some(began.after(QUICK_SLOT)));
    // No timer watches that time, which would cost each slot two system calls. Proposals that
    // were held back leave by themselves.
    while mailbox.wait(commander.next_timeout()).await {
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
