//! One membership of this peer: the roles, and the state that they replicate.
//!
//! Nothing is written anywhere. A peer that forgets its promises is never the same member again, so
//! a record is as durable as it has to be once the acceptor has made it.

mod heartbeats;
mod seating;
mod transfer;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use warlock_paxos::{
    Acceptor, AcceptorState, Ballot, Batch, Durable, FeatureVersion, Horizon, InForce, Incarnation,
    Instant, Leader, LeaderState, LogTime, Membership, MembershipRecord, Message, Node, NodeEffect,
    NodeId, NodeState, Notice, Replica, ReplicaState, Slot, Span, Timing,
};

use self::heartbeats::Heartbeats;
use self::seating::Seating;
use self::transfer::Transfer;
use crate::event::{Event, PeerId};
use crate::ledger::Ledger;
use crate::limits::{
    LEASE_MAX, LEASE_MIN, LEASE_PER_MEMBER, LEASE_PER_PAIR, LOG_BYTES_MAX, PROPOSAL_BYTES_MAX,
};
use crate::outbox::Outbox;
use crate::presence::{Presence, SERVER};
use crate::wire::{self, Farewell, Frame, Post, Settings};

/// The parts of a peer that outlive a membership.
#[derive(Debug)]
pub(crate) struct Surroundings {
    pub(crate) presence: Presence,
    pub(crate) outbox: Outbox,
    pub(crate) post: Post,
    pub(crate) events: Vec<Event>,
}

#[derive(Debug)]
pub(crate) struct Member {
    node: Node,
    pub(crate) settings: Settings,
    ledger: Ledger,
    log_time: LogTime,
    horizon: Horizon,
    transfer: Transfer,
    seating: Seating,
    heartbeats: Heartbeats,
    /// The peers of nodes that this member does not know, which the roles may answer in this turn.
    strangers: Vec<(NodeId, PeerId)>,
    /// A proposal of this member is applied, so it has every entry from before it joined.
    pub(crate) has_caught_up: bool,
    pub(crate) is_removed: bool,
}

impl Member {
    /// Starts the member with this incarnation, if `membership` has it.
    pub(crate) fn start(
        now: Instant,
        incarnation: Incarnation,
        membership: &Membership,
        settings: Settings,
    ) -> Option<Self> {
        let id = membership.node_of(incarnation)?;
        let mut member = Self {
            node: Node::new(id, roles(now, id, incarnation, membership), now),
            settings,
            ledger: Ledger::new(settings.history_bytes()),
            log_time: LogTime::ZERO,
            horizon: Horizon::of(&Durable { ballot: Ballot::ZERO, slot: Slot::FIRST }),
            transfer: Transfer::default(),
            seating: Seating::default(),
            heartbeats: Heartbeats::new(now, id),
            strangers: Vec::new(),
            has_caught_up: false,
            is_removed: false,
        };
        // A peer that lags by more gets the state.
        member.node.replica.limit_log(settings.history_bytes() / 8, LOG_BYTES_MAX);
        // The oldest tab leads, so candidates do not collide. A server leads only if no tab can.
        let is_tab = membership.member(id)?.address != SERVER;
        member.node.leader.note_priority(if is_tab { 65_536 - u32::from(id.number()) } else { 0 });
        member.enter(now, membership);
        Some(member)
    }

    pub(crate) const fn id(&self) -> NodeId {
        self.node.id()
    }

    pub(crate) const fn membership(&self) -> &Membership {
        self.node.acceptor.membership()
    }

    pub(crate) fn master(&self, now: Instant) -> Option<Ballot> {
        self.node.leader.master(now)
    }

    pub(crate) fn has_asked_voters(&self, now: Instant) -> bool {
        self.heartbeats.has_asked_voters(now, self.membership())
    }

    pub(crate) fn farewell(&self) -> Farewell {
        Farewell { view: self.membership().view(), applied: self.node.replica.applied() }
    }

    pub(crate) fn welcome(&self) -> Frame {
        Frame::Welcome { record: self.membership().record().clone(), settings: self.settings }
    }

    /// Takes a message that the peer with this incarnation has sent as the node `from`.
    pub(crate) fn receive(&mut self, sender: Incarnation, from: NodeId, message: Message) {
        if from == self.id() || !self.horizon.admits(&message) || !self.horizon.reaches(&message) {
            return;
        }
        if self.membership().admits(from, sender) {
            self.node.receive(from, message);
        } else if !self.membership().is_member(from) && is_about_views(&message) {
            // It has been removed, or knows a later view.
            self.strangers.push((from, PeerId::of(sender)));
            self.node.receive(from, message);
        }
    }

    /// Takes a membership that is in force, and may be newer than the known one.
    pub(crate) fn learn(&mut self, record: MembershipRecord) {
        self.node.receive(self.id(), Message::InForce(InForce { record }));
    }

    /// Handles the end of a link. After a farewell the peer is certain to be gone (L6).
    pub(crate) fn lose(&mut self, now: Instant, peer: PeerId, is_gone: bool) {
        let members = self.membership().members().iter();
        let Some(id) =
            members.rev().find(|it| PeerId::of(it.incarnation) == peer).map(|it| it.node)
        else {
            return;
        };
        let ballot = self.node.acceptor.granted_to(now).filter(|it| is_gone && it.node == id);
        self.node.replica.handle_peer_down(id);
        self.node.with_leader(now, |leader, out| match ballot {
            Some(ballot) => leader.handle_death(now, ballot, out),
            None => leader.handle_peer_down(now, id, out),
        });
    }

    /// Does all that is due.
    pub(crate) fn advance(&mut self, now: Instant, around: &mut Surroundings) {
        self.settle(now, around);
        if self.node.next_timeout().is_some_and(|at| at <= now) {
            // Rooms have no dates, so the members need not agree on one.
            self.node.handle_timeout(now, LogTime::ZERO);
            self.settle(now, around);
        }
        if !self.is_removed {
            let (id, applied) = (self.id(), self.node.replica.applied());
            match around.presence.inheritance(id, applied, self.membership()) {
                Some(record) => self.inherit(record, &mut around.post),
                None => {
                    let predecessor = self.heartbeats.last_master;
                    self.seating.review(now, &mut self.node, self.settings, predecessor, around);
                }
            }
            self.settle(now, around);
            self.propose(now, around);
        }
        self.strangers.clear();
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.node.next_timeout().into_iter().chain(self.seating.next_timeout()).min()
    }

    /// The observers are told at once, because the next packet may be a farewell in the new view.
    fn inherit(&mut self, record: MembershipRecord, post: &mut Post) {
        for observer in record.members.iter().filter(|member| member.node != self.id()) {
            let welcome = Frame::Welcome { record: record.clone(), settings: self.settings };
            post.send(PeerId::of(observer.incarnation), welcome);
        }
        self.learn(record);
    }

    fn propose(&mut self, now: Instant, around: &mut Surroundings) {
        while let Some(command) = around.outbox.propose(now, !self.has_caught_up) {
            let (commands, never) =
                (wire::encode(&command).into(), now.after(Span::from_millis(1 << 40)));
            self.node
                .with_replica(|replica, out| replica.handle_submit(now, 0, commands, never, out));
            self.settle(now, around);
        }
    }

    /// Runs the roles until none has anything to do.
    fn settle(&mut self, now: Instant, around: &mut Surroundings) {
        loop {
            let is_busy = self.node.deliver(now, 0);
            let effects = self.node.take_effects();
            if !is_busy && effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    NodeEffect::Send { to, message } => {
                        self.send(now, to, &message, &mut around.post);
                    }
                    NodeEffect::Persist { then, .. } => self.node.persisted(now, then),
                    NodeEffect::Notify(notice) => self.handle(now, notice, around),
                }
            }
        }
    }

    fn send(&self, now: Instant, to: NodeId, message: &Message, post: &mut Post) {
        let (id, membership) = (self.id(), self.membership());
        let peer = membership.member(to).map(|member| PeerId::of(member.incarnation));
        let is_spare = matches!(message, Message::Heartbeat(heartbeat)
            if !self.heartbeats.is_needed(now, membership, to, heartbeat));
        let stranger = || self.strangers.iter().rfind(|(id, _)| *id == to).map(|(_, peer)| *peer);
        if let Some(peer) = peer.or_else(stranger).filter(|_| !is_spare) {
            post.send(peer, Frame::of_roles(id, to, message));
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a room has no reads, disk, clock or digest"
    )]
    fn handle(&mut self, now: Instant, notice: Notice, around: &mut Surroundings) {
        let (node, image) = (&mut self.node, || self.ledger.encode(self.log_time));
        match notice {
            Notice::Apply { slot, batch, tickets } => {
                self.transfer.note_applied(slot.next());
                self.apply(now, &batch, !tickets.is_empty(), around);
            }
            Notice::Failed { .. } => around.outbox.note_lost(now),
            Notice::InForce(membership) => {
                self.enter(now, &membership);
                around.presence.retain(membership.members());
                // Those that it admits have no roles yet, which could be told.
                for (joiner, _) in around.presence.joiners(now) {
                    if membership.node_of(joiner).is_some() {
                        around.post.send(PeerId::of(joiner), self.welcome());
                    }
                }
            }
            Notice::Master(it) => self.heartbeats.note_master(now, it.map(|ballot| ballot.node)),
            Notice::Retired => self.is_removed = true,
            Notice::RecordGrant(_) => node.acceptor.note_grant_recorded(),
            Notice::ReadLog { to, from, .. } => {
                node.with_replica(|replica, out| {
                    replica.handle_log_read(to, from, Vec::new(), out);
                });
            }
            Notice::SnapshotWanted => node.replica.note_snapshot(self.transfer.take(image)),
            Notice::ReadSnapshot { to, slot, offset } => {
                let chunk = Message::SnapshotChunk(self.transfer.read(slot, offset));
                self.send(now, to, &chunk, &mut around.post);
            }
            Notice::WriteSnapshot { slot, offset, bytes, .. } => {
                let end = self.transfer.write(offset, &bytes);
                node.with_replica(|replica, out| replica.handle_snapshot_written(slot, end, out));
            }
            Notice::InstallSnapshot { slot } => self.install(now, slot, around),
            _ => {}
        }
    }

    fn apply(&mut self, now: Instant, batch: &Batch, is_own: bool, around: &mut Surroundings) {
        self.log_time = self.log_time.then(batch.stamp().log_time);
        for proposal in batch.proposals() {
            self.ledger.apply(&proposal.commands);
            around.outbox.follow(&self.ledger, &mut around.events);
        }
        if is_own {
            self.has_caught_up = true;
            around.outbox.note_applied(now, &self.ledger, &mut around.events);
        }
    }

    fn install(&mut self, now: Instant, slot: Slot, around: &mut Surroundings) {
        let image = self.transfer.received();
        let Ok(log_time) = self.ledger.restore(&image) else {
            return self.node.replica.handle_snapshot_refused();
        };
        self.log_time = log_time;
        self.transfer.note_applied(slot);
        self.transfer.take(|| image);
        around.outbox.follow(&self.ledger, &mut around.events);
        self.node.with_replica(|it, out| it.handle_snapshot_installed(now, slot, log_time, out));
    }

    fn enter(&mut self, now: Instant, membership: &Membership) {
        self.node.leader.note_listeners(membership.others(self.id()).to_vec());
        self.node.with_leader(now, |leader, out| leader.wish_lease(now, lease(membership), out));
    }
}

/// Whether a message may tell of a later view, and is no vote.
pub(crate) const fn is_about_views(message: &Message) -> bool {
    matches!(message, Message::Heartbeat(_) | Message::InForce(_))
}

/// The lease for a room of this size.
pub(crate) fn lease(membership: &Membership) -> Span {
    let (voters, all) = (membership.voters().len() as u64, membership.members().len() as u64);
    let for_voters = LEASE_PER_PAIR.per_mille(500 * voters * (voters - 1));
    LEASE_PER_MEMBER.per_mille(1000 * all).max(for_voters).clamp(LEASE_MIN, LEASE_MAX)
}

/// The roles of a node that has never run.
fn roles(now: Instant, id: NodeId, incarnation: Incarnation, membership: &Membership) -> NodeState {
    let timing = Timing::new(LEASE_MAX, LEASE_MAX.per_mille(250), 50).expect("these fit together");
    let (ballot, first, log_time) = (Ballot::ZERO, Slot::FIRST, LogTime::ZERO);
    let state = AcceptorState {
        ballot,
        pvalues: Vec::new(),
        decided: first,
        unknown: Vec::new(),
        known: first,
        earlier_grant: None,
        incarnation,
        reconfiguration: None,
        state_lost: false,
    };
    let mut acceptor = Acceptor::new(id, membership.clone(), timing, state, now);
    acceptor.limit_accepted(LOG_BYTES_MAX);
    acceptor.limit_promise(PROPOSAL_BYTES_MAX);
    let state = LeaderState {
        ballot,
        applied: first,
        log_time,
        noted: None,
        seed: PeerId::of(incarnation).0 ^ u64::from(id.number()),
        feature_version: FeatureVersion::FIRST,
        state_lost: false,
    };
    let leader = Leader::new(id, membership.clone(), timing, state, now);
    let decided = BTreeMap::new();
    let state = ReplicaState { incarnation, first_sequence: 1, snapshot: first, log_time, decided };
    let replica = Replica::new(id, timing.with_lease(LEASE_MIN), state);
    NodeState { acceptor, leader, replica }
}
