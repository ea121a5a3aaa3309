//! What a node that is reset forgets: no more than the others hold.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use warlock_node::ToReplica;
use warlock_node::api::operations::Operation;
use warlock_node::api::worker::{Answer, ConnectionId};
use warlock_node::{
    Effect, Fatal, Host, HostOptions, Machine, Overview, PeerFacts, Recovery, Shared,
};
use warlock_paxos::{
    Ack, Ballot, Batch, FeatureVersion, Heartbeat, Incarnation, Instant, LogTime, Membership,
    NodeId, Notice, Origin, Proposal, Slot, Span, Stamp, Timing, View,
};
use warlock_store::Directive;
use warlock_wal::{FaultyDisk, Outcome};

use crate::rig::{Rig, options};

const LAGGING: &str = "TRYAGAIN the other voters have not caught up [node-lagging]";
const NOW: Instant = Instant::from_nanos(1_000_000_000);
const MASTER: u16 = 2;

/// The host of n1, which has applied all below slot 900, in a cluster of which n2 is the master.
struct Follower {
    host: Host,
    applied: Slot,
}

impl Follower {
    fn new(nodes: u16, log_start: u64) -> Self {
        let recovery = Recovery::run(FaultyDisk::new(1), &options(7)).expect("the disk works");
        let facts = PeerFacts::default;
        let node = NodeId::new(1);
        let membership = Membership::new(View::new(1), (1..=nodes).map(NodeId::new));
        let patience = Timing::DEFAULT.patience();
        let overview = || {
            let name = "test".to_owned();
            Overview::new(node, name, &membership, BTreeMap::new(), facts(), patience)
        };
        // It starts from a snapshot, and applies the log up to slot 900.
        let applied = Slot::new(log_start);
        let shared = Arc::new(Shared::new(recovery.reader, overview().status(NOW, applied)));
        let options = HostOptions {
            node,
            support: warlock_paxos::Support::default(),
            request_timeout: Span::from_millis(10_000),
            long_command: 300,
            long_batch: usize::MAX,
            memory_max: u64::MAX,
            machine_memory: None,
            log_reserve_bytes: 0,
            undo: crate::rig::UNDO,
            snapshot_after_bytes: u64::MAX,
            log_start: Slot::new(log_start),
            fallback: None,
            kept: recovery.kept,
            follows_reset: false,
            incarnation: recovery.incarnation,
            overview: overview(),
        };
        let mut applier = recovery.applier;
        for slot in 1..applied.position() {
            applier.begin_batch(slot, 0, slot);
            applier.end_batch();
        }
        let machine = Machine::new(applier, recovery.log_time, 1);
        let mut follower = Self { host: Host::new(options, shared, machine, applied, 0), applied };
        let node = NodeId::new(MASTER);
        let ballot = Ballot { view: View::new(1), round: 1, node };
        follower.notice(Notice::Master(Some(ballot)));
        while follower.applied < Slot::new(900) {
            follower.decide(MASTER, Bytes::new(), Vec::new());
        }
        for id in 2..=nodes {
            follower.host.note_peer(NOW, NodeId::new(id), facts());
        }
        follower
    }

    fn notice(&mut self, notice: Notice) -> Vec<Effect> {
        let mut out = Vec::new();
        self.host.handle_notice(NOW, notice, &mut out);
        out
    }

    /// What a node asks of the log is decided.
    fn decide(&mut self, node: u16, commands: Bytes, tickets: Vec<(usize, u64)>) -> Vec<Effect> {
        let node = NodeId::new(node);
        let origin = Origin { node, incarnation: Incarnation::new(1), sequence: 1 };
        let stamp =
            Stamp { log_time: LogTime::ZERO, seed: 1, feature_version: FeatureVersion::FIRST };
        let batch = Batch::new(stamp, &[Proposal { origin, commands }]);
        let slot = self.applied;
        self.applied = slot.next();
        self.notice(Notice::Apply { slot, batch, tickets })
    }

    /// A node answers, and says how far the log is on record as decided there.
    fn hear(&mut self, from: u16, recorded: u64) {
        let from = NodeId::new(from);
        let heartbeat = Heartbeat {
            round: 1,
            applied: Slot::new(900),
            decided: Slot::new(900),
            ..Heartbeat::first(View::new(1))
        };
        self.host.note_heartbeat(NOW, from, &heartbeat);
        let ack = Ack {
            round: 1,
            view: View::new(1),
            promised: Ballot::ZERO,
            held: Slot::new(900),
            recorded: Slot::new(recorded),
            granted: false,
            fault: None,
            silent: false,
            length: None,
        };
        self.host.note_ack(from, &ack);
    }

    /// The slot below which it is to forget, or why it refuses.
    fn reset(&mut self) -> Result<u64, String> {
        let mut out = Vec::new();
        self.host.operate(NOW, (0, ConnectionId(1)), Operation::Reset, &mut out);
        if let [Effect::Replica(ToReplica::Submit { ticket, commands, .. })] = &out[..] {
            out = self.decide(1, commands.clone(), vec![(0, *ticket)]);
        }
        let (mut below, mut answer) = (None, None);
        for effect in out {
            if let Effect::Fatal(Fatal::Reset(slot)) = effect {
                below = Some(slot.position());
            } else if let Effect::Answer { answer: Answer::Operated { outcome, .. }, .. } = effect {
                answer = Some(outcome);
            }
        }
        answer.expect("an answer")?;
        Ok(below.expect("a reset"))
    }
}

#[test]
fn no_more_is_forgotten_than_a_quorum_of_others_has_on_record_as_decided() {
    let mut three = Follower::new(3, 1);
    three.hear(2, 900);
    three.hear(3, 500);
    assert_eq!(three.reset(), Ok(500));
    three.hear(2, 2000);
    three.hear(3, 890);
    assert_eq!(three.reset(), Ok(890));

    let mut five = Follower::new(5, 1);
    for (id, recorded) in [(2, 900), (3, 100), (4, 700), (5, 800)] {
        five.hear(id, recorded);
    }
    assert_eq!(five.reset(), Ok(700), "n2, n4 and n5 are a quorum");
    (2..=5).for_each(|id| five.hear(id, 2000));
    assert_eq!(five.reset(), Ok(902), "what it has not applied stays in its log");
}

#[test]
fn two_nodes_do_not_forget_at_the_same_time() {
    let mut node = Follower::new(3, 1);
    node.hear(2, 900);
    node.hear(3, 900);
    let mut commands = Vec::new();
    Directive::Reset(&3_u16.to_le_bytes()).encode(&mut commands);
    node.decide(3, commands.into(), Vec::new());
    let refused = node.reset().expect_err("n3 has just forgotten what it said to have");
    assert!(refused.ends_with("[reset-not-granted]"), "{refused}");
}

#[test]
fn a_node_whose_snapshot_covers_what_others_lack_is_not_reset() {
    let mut node = Follower::new(3, 600);
    node.hear(2, 900);
    node.hear(3, 599);
    assert_eq!(node.reset(), Err(LAGGING.to_owned()));
    node.hear(3, 600);
    assert_eq!(node.reset(), Ok(600));
}

#[test]
fn a_node_that_was_just_reset_has_nothing_on_record_whatever_it_said_before() {
    let mut node = Follower::new(3, 1);
    node.hear(2, 900);
    node.hear(3, 900);
    node.host.handle_peer_down(NOW, NodeId::new(3), &mut Vec::new());
    let refused = node.reset().expect_err("n2 alone is no quorum");
    assert!(refused.ends_with("[reset-unsafe]"), "{refused}");
    let facts = PeerFacts::default();
    node.host.note_peer(NOW, NodeId::new(3), facts);
    node.hear(3, 1);
    assert_eq!(node.reset(), Err(LAGGING.to_owned()));
}

/// A directory with a snapshot and a log behind it, and what a node starts from with it.
fn written() -> (FaultyDisk, Recovery<FaultyDisk>) {
    let mut rig = Rig::start(FaultyDisk::new(1), 7, 1);
    for number in 0..30 {
        rig.expect(&format!("SET key{number} {number}\r\n"), "+OK\r\n");
    }
    rig.tick();
    for number in 0..10 {
        rig.expect(&format!("SET key{number} {number}\r\n"), "+OK\r\n");
    }
    let disk = rig.disk.restart(Outcome::Lost);
    let found = Recovery::run(disk.clone(), &options(7)).expect("nothing is damaged");
    (disk, found)
}

#[test]
fn whatever_interrupts_it_nothing_is_taken_for_empty_and_no_promise_is_forgotten() {
    for step in 1.. {
        let (disk, found) = written();
        let (before, floor) = (found.roles.acceptor, found.roles.replica.snapshot);
        assert!(floor > Slot::FIRST && before.known.distance_from(floor) > 4, "there are both");
        let below = Slot::new(floor.position() + 3);
        disk.crash_at(disk.steps() + step);
        let forgot = Recovery::forget(disk.clone(), &options(7), below);
        let is_complete = !disk.is_crashed();
        let disk = disk.restart(Outcome::Lost);
        let after = Recovery::run(disk, &options(7)).expect("nothing is damaged").roles.acceptor;
        assert_eq!((after.ballot, after.known), (before.ballot, before.known), "step {step}");
        let mut slot = after.decided;
        while slot < before.known {
            let is_unknown = after.unknown.iter().any(|range| range.contains(slot));
            let is_held = after.pvalues.iter().any(|pvalue| pvalue.slot == slot);
            assert!(is_unknown != is_held, "{slot} at step {step}");
            assert!(is_unknown || slot >= below, "{slot} at step {step}");
            slot = slot.next();
        }
        if is_complete {
            assert_eq!((forgot.ok(), after.decided), (Some(true), Slot::FIRST));
            return;
        }
    }
}

#[test]
fn a_snapshot_taken_meanwhile_stays() {
    let (disk, found) = written();
    let below = Slot::new(found.roles.replica.snapshot.position() - 1);
    assert_eq!(Recovery::forget(disk.clone(), &options(7), below).ok(), Some(false));
    let again = Recovery::run(disk, &options(7)).expect("nothing is damaged");
    assert_eq!(again.roles.acceptor.decided, found.roles.acceptor.decided);
}
