//! A node among peers that say anything, for tests and the fuzzer `peer_roles`.

use std::collections::BTreeMap;

use bytes::Bytes;
use warlock_paxos::{
    Acceptor, AcceptorState, Ack, Ballot, Batch, Claim, Confirm, Confirmed, Decision, Declined,
    Fault, FeatureVersion, HandOver, Heartbeat, Holder, Holding, InForce, Incarnation, Instant,
    Leader, LeaderState, Learn, Learned, LeaseLengths, LogTime, Membership, MembershipRecord,
    Memory, Message, Named, Node, NodeEffect, NodeId, NodeState, Notice, Origin, P1a, P1b, P2a,
    P2aView, P2b, P2bView, PValue, Poll, Polled, Proposal, Propose, ReadIndex, ReadIndexed,
    ReadLease, Reconfiguration, Release, Remind, Reminded, Replica, ReplicaState, Shortage, Slot,
    SlotRange, SnapshotChunk, SnapshotFetch, Span, Stamp, Standing, Timing, View, decode, encode,
};

use super::random::Random;
use super::{WALL_START, node};

/// What somebody may say who knows the words and nothing else: numbers are small, so that they
/// meet those that are true.
struct Liar<'a> {
    random: &'a mut Random,
    /// The highest ballot that the victim has shown.
    heard: Ballot,
    /// The number in the victim's last request for a read lease.
    asked: u64,
}

impl Liar<'_> {
    fn flag(&mut self) -> bool {
        self.random.chance(500)
    }

    fn number(&mut self) -> u64 {
        match self.random.index(20) {
            0 => u64::MAX,
            1 => u64::MAX - self.random.below(9),
            2 => 0,
            _ => self.random.below(12),
        }
    }

    fn slot(&mut self) -> Slot {
        Slot::new(self.number())
    }

    fn node(&mut self) -> NodeId {
        [0, 1, 2, 3, 65535].map(NodeId::new)[self.random.index(5)]
    }

    fn view(&mut self) -> View {
        View::new(if self.random.chance(700) { self.heard.view.number() } else { self.number() })
    }

    fn ballot(&mut self) -> Ballot {
        if self.flag() {
            return self.heard;
        }
        let view = self.view();
        Ballot { view, round: self.number(), node: self.node() }
    }

    fn heartbeat(&mut self) -> Heartbeat {
        Heartbeat {
            round: self.number(),
            view: self.view(),
            ballot: self.ballot(),
            lease: self.flag(),
            standing: self.standing(),
            applied: self.slot(),
            decided: self.slot(),
            held: vec![(self.node(), self.slot())],
            log_time: self.log_time(),
            wall: Some(LogTime::from_micros(self.number()).dated(self.number())),
            digest: None,
            feature_version: FeatureVersion::new(self.node().number().into()),
            shortage: self.flag().then_some(Shortage::Disk),
            is_upgrade_manual: false,
            priority: 0,
            lengths: self.random.chance(20).then(|| LeaseLengths {
                wished: Span::from_nanos(self.number()),
                in_force: Span::from_nanos(self.number()),
            }),
            holders: (0..self.random.index(3))
                .map(|_| Named { holder: self.holder(), is_leased: self.flag() })
                .collect(),
        }
    }

    fn holder(&mut self) -> Holder {
        Holder { node: self.node(), boot: self.boot() }
    }

    fn boot(&mut self) -> u64 {
        if self.random.chance(800) { 1 } else { self.number() }
    }

    fn span(&mut self) -> Span {
        Span::from_millis(self.number().saturating_mul(50))
    }

    fn lease_message(&mut self) -> Message {
        let (ballot, boot) = (self.ballot(), self.boot());
        let asked = if self.flag() { self.asked } else { self.number() };
        if self.flag() {
            let (span, floor) = (self.span(), self.slot());
            return Message::ReadLease(ReadLease { ballot, boot, asked, span, floor });
        }
        let claims = [None, Some(Claim::Ask(self.random.bits())), Some(Claim::Return(asked))];
        let claim = claims[self.random.index(3)];
        Message::Holding(Holding { ballot, boot, held: self.slot(), claim })
    }

    fn batch(&mut self) -> Batch {
        let log_time = LogTime::from_micros(self.number());
        let stamp = Stamp { log_time, seed: 0, feature_version: FeatureVersion::FIRST };
        let proposals: Vec<_> = (0..self.random.index(3))
            .map(|_| Proposal { origin: self.origin(), commands: Bytes::from_static(b"x") })
            .collect();
        Batch::new(stamp, &proposals)
    }

    fn origin(&mut self) -> Origin {
        let incarnation = Incarnation::new(self.random.below(4).into());
        Origin { node: self.node(), incarnation, sequence: self.number() }
    }

    fn record(&mut self) -> MembershipRecord {
        let voters: Vec<_> = (1..=3).filter(|_| self.random.chance(800)).map(node).collect();
        let voters = if voters.is_empty() { vec![node(2)] } else { voters };
        let view = View::new(self.number().max(1));
        let mut record = Membership::new(view, voters).record().clone();
        record.transitional = self.random.chance(200);
        for member in &mut record.members {
            member.voted = record.transitional && self.random.chance(600);
        }
        record
    }

    fn standing(&mut self) -> Standing {
        match self.random.index(3) {
            0 => Standing::Master { ballot: self.ballot(), barrier: self.slot() },
            1 => {
                let barrier = self.flag().then(|| self.slot());
                Standing::Follower { ballot: self.ballot(), barrier }
            }
            _ => Standing::NoMaster,
        }
    }

    fn about_reads(&mut self) -> Message {
        let ask = self.read_index();
        let index = self.flag().then(|| Decision { ballot: self.ballot(), decided: self.slot() });
        let answer = ReadIndexed { ask, index, applied: self.slot() };
        match self.random.index(6) {
            0 => Message::ReadIndex(ask),
            1 => Message::ReadIndexed(answer),
            2 => Message::Confirm(Confirm { ask, needs_quorum: self.flag() }),
            3 => Message::Confirmed(Confirmed { answer, witnesses: vec![self.node()] }.into()),
            4 => Message::Poll(Poll { id: ask.id }),
            _ => Message::Polled(Polled { id: ask.id, promised: self.ballot() }),
        }
    }

    fn read_index(&mut self) -> ReadIndex {
        ReadIndex { asker: self.node(), id: self.number() }
    }

    fn pvalues(&mut self) -> Vec<PValue> {
        let pvalue = |liar: &mut Self| PValue {
            ballot: liar.ballot(),
            slot: liar.slot(),
            batch: liar.batch(),
        };
        (0..self.random.index(4)).map(|_| pvalue(self)).collect()
    }

    fn ranges(&mut self) -> Vec<SlotRange> {
        let range = |liar: &mut Self| SlotRange { first: liar.slot(), last: liar.slot() };
        (0..self.random.index(3)).map(|_| range(self)).collect()
    }

    fn log_time(&mut self) -> Option<LogTime> {
        self.flag().then(|| LogTime::from_micros(self.number()))
    }

    fn message(&mut self) -> Message {
        let kind = self.random.index(24);
        match kind {
            0 => Message::P1a(P1a {
                ballot: self.ballot(),
                decided: self.slot(),
                rest: self.flag().then(|| self.slot()),
            }),
            1 | 2 => Message::P1b(Box::new(P1b {
                asked: self.heard,
                promised: if self.flag() { self.heard } else { self.ballot() },
                decided: self.slot(),
                pvalues: self.pvalues(),
                unknown: self.ranges(),
                log_time: self.log_time(),
                view: self.view(),
                known: self.slot(),
                reconfiguration: self
                    .flag()
                    .then(|| Reconfiguration { ballot: self.ballot(), record: self.record() }),
                first: self.slot(),
                rest: self.flag().then(|| self.slot()),
                holders: self.flag().then(|| (self.holder(), self.span())).into_iter().collect(),
            })),
            3 => Message::P2a(P2a {
                ballot: self.ballot(),
                slot: self.slot(),
                batch: self.batch(),
                decided: self.slot(),
            }),
            4 | 5 => Message::P2b(P2b {
                asked: self.heard,
                promised: if self.flag() { self.heard } else { self.ballot() },
                slot: self.slot(),
                held: self.slot(),
            }),
            6 => Message::P2aView(P2aView { ballot: self.ballot(), record: self.record() }),
            7 => Message::P2bView(P2bView {
                asked: self.heard,
                promised: self.ballot(),
                view: self.view(),
            }),
            8 if self.random.chance(100) => Message::InForce(InForce { record: self.record() }),
            8 | 9 => Message::Decision(Decision { ballot: self.ballot(), decided: self.slot() }),
            10 => Message::Propose(Propose {
                ballot: self.heard,
                origin: self.origin(),
                previous: self.flag().then(|| self.number()),
                commands: Bytes::from_static(b"y"),
            }),
            21.. => self.lease_message(),
            _ => self.other_message(kind),
        }
    }

    fn other_message(&mut self, kind: usize) -> Message {
        match kind {
            11 => {
                Message::Declined(Declined { ballot: self.ballot(), from_sequence: self.number() })
            }
            12 => Message::Heartbeat(Box::new(self.heartbeat())),
            13 => Message::Ack(Ack {
                round: self.number(),
                view: self.view(),
                promised: self.ballot(),
                held: self.slot(),
                recorded: self.slot(),
                granted: self.flag(),
                fault: self.random.chance(100).then_some((Fault::Disk, Span::from_millis(600))),
                silent: self.flag(),
                length: self.flag().then(|| Span::from_nanos(self.number())),
            }),
            14 => Message::Learn(Learn { from: self.slot(), wait: self.flag() }),
            15 => Message::Learned(Learned {
                from: self.slot(),
                batches: (0..self.random.index(4)).map(|_| self.batch()).collect(),
                decided: self.slot(),
                snapshot: self.flag().then(|| self.slot()),
            }),
            16 | 17 => self.about_reads(),
            18 if self.flag() => Message::Release(Release { ballot: self.ballot() }),
            18 => Message::HandOver(HandOver { ballot: self.ballot() }),
            19 if self.flag() => {
                Message::Remind(Remind { view: self.view(), question: self.number() })
            }
            19 => {
                let (ballot, end) = (self.ballot(), self.slot());
                let memory = Memory { ballot, end, reconfiguration: None };
                let (view, question, state_lost) = (self.view(), self.number(), self.flag());
                Message::Reminded(Reminded { view, question, memory, state_lost }.into())
            }
            _ if self.flag() => Message::SnapshotFetch(SnapshotFetch {
                slot: self.flag().then(|| self.slot()),
                offset: self.number(),
            }),
            _ => Message::SnapshotChunk(SnapshotChunk {
                slot: self.slot(),
                offset: self.number(),
                total: self.number(),
                bytes: Bytes::from(vec![7; self.random.index(9)]),
            }),
        }
    }
}

/// One node among peers of whom none can be trusted.
struct Victim {
    node: Node,
    now: Instant,
    heard: Ballot,
    asked: u64,
    rounds: Vec<u64>,
}

impl Victim {
    fn new(now: Instant) -> Self {
        let membership = Membership::new(View::new(1), (1..=3).map(node));
        let incarnation = Incarnation::new(1);
        let acceptor = AcceptorState {
            ballot: Ballot::ZERO,
            pvalues: Vec::new(),
            decided: Slot::FIRST,
            unknown: Vec::new(),
            known: Slot::FIRST,
            earlier_grant: None,
            incarnation,
            reconfiguration: None,
            state_lost: false,
        };
        let leader = LeaderState {
            ballot: Ballot::ZERO,
            applied: Slot::FIRST,
            log_time: LogTime::ZERO,
            noted: None,
            seed: 1,
            feature_version: FeatureVersion::FIRST,
            state_lost: false,
        };
        let replica = ReplicaState {
            incarnation,
            first_sequence: 1,
            snapshot: Slot::FIRST,
            log_time: LogTime::ZERO,
            decided: BTreeMap::new(),
        };
        let timing = Timing::DEFAULT;
        let state = NodeState {
            acceptor: Acceptor::new(node(1), membership.clone(), timing, acceptor, now),
            leader: Leader::new(node(1), membership, timing, leader, now),
            replica: Replica::new(node(1), timing, replica),
        };
        let node = Node::new(node(1), state, now);
        Self { node, now, heard: Ballot::ZERO, asked: 0, rounds: Vec::new() }
    }

    /// Hears what the codec lets through.
    fn hear(&mut self, from: NodeId, message: &Message) {
        let mut bytes = Vec::new();
        encode(message, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        if let Ok(message) = decode(&bytes) {
            self.node.receive(from, message);
        }
    }

    /// Does everything that the node asks of its host.
    fn settle(&mut self) {
        while self.node.has_waiting() || self.carry_out() {
            while self.node.deliver(self.now, 0) {}
        }
    }

    fn carry_out(&mut self) -> bool {
        let effects = self.node.take_effects();
        let any = !effects.is_empty();
        for effect in effects {
            match effect {
                NodeEffect::Send { message, .. } => self.overhear(&message),
                NodeEffect::Persist { then, .. } => self.node.persisted(self.now, then),
                NodeEffect::Notify(notice) => self.serve(notice),
            }
        }
        any
    }

    fn overhear(&mut self, message: &Message) {
        if let Message::Heartbeat(heartbeat) = message {
            self.heard = heartbeat.ballot.max(self.heard);
            self.rounds.push(heartbeat.round);
        }
        if let Message::Holding(Holding { claim: Some(Claim::Ask(asked)), .. }) = message {
            self.asked = *asked;
        }
        if let Message::P1a(p1a) = message {
            self.heard = p1a.ballot;
        }
    }

    fn serve(&mut self, notice: Notice) {
        if let Notice::ReadLog { to, from, .. } = notice {
            self.node.with_replica(|replica, out| {
                replica.handle_log_read(to, from, Vec::new(), out);
            });
        } else if let Notice::InstallSnapshot { .. } = notice {
            self.node.with_replica(|replica, _| replica.handle_snapshot_refused());
        }
    }

    /// An honest answer to what was asked, now and then: else nobody would ever lead.
    fn answer(&mut self, from: NodeId) {
        let Some(round) = self.rounds.pop() else { return };
        let ack = Ack {
            round,
            view: view_of(self.heard),
            promised: self.heard,
            held: Slot::FIRST,
            recorded: Slot::FIRST,
            granted: true,
            fault: None,
            silent: false,
            length: None,
        };
        self.node.receive(from, Message::Ack(ack));
        let unhappy = Heartbeat {
            round: 1,
            ballot: self.heard,
            wall: Some(WALL_START),
            ..Heartbeat::first(view_of(self.heard))
        };
        self.node.receive(from, Message::Heartbeat(Box::new(unhappy)));
    }
}

fn view_of(heard: Ballot) -> View {
    heard.view.max(View::new(1))
}

/// One life of so many steps. Says whether the node ever led.
pub(crate) fn live(random: &mut Random, steps: u64) -> bool {
    let mut victim = Victim::new(Instant::from_nanos(1_000_000_000));
    let mut led = false;
    for ticket in 0..steps {
        let from = node(if random.chance(500) { 2 } else { 3 });
        if random.chance(300) {
            victim.answer(from);
        } else {
            let message = Liar { random, heard: victim.heard, asked: victim.asked }.message();
            victim.hear(from, &message);
        }
        if random.chance(100) {
            let deadline = victim.now.after(Span::from_millis(100));
            victim.node.with_replica(|replica, out| {
                let commands = Bytes::from_static(b"z");
                replica.handle_submit(victim.now, ticket, commands, deadline, out);
            });
        }
        if random.chance(30) {
            let is_wanted = random.chance(800);
            victim.node.with_replica(|replica, out| replica.handle_local_reads(is_wanted, out));
        }
        victim.settle();
        victim.now = victim.now.after(Span::from_millis(random.below(40)));
        victim.node.handle_timeout(victim.now, WALL_START);
        victim.settle();
        led |= victim.node.leader.leads().is_some();
    }
    led
}
