//! Messages between nodes, and the connections that carry them.

use bytes::Bytes;
use warlock_node::apply::backlog::vote_delay;
use warlock_node::assembly::{self, Screening};
use warlock_node::status::{NodeStatus, State};
use warlock_node::{StartRegister, outdated};
use warlock_paxos::{Instant, Membership, Message, NodeId, decode, encode};

use super::super::World;
use super::super::network::{BACKLOG_MAX, Cut, Frame, UNACKNOWLEDGED_MAX};
use super::super::profile::{MICROSECOND, MILLISECOND, SECOND};
use super::super::queue::{Event, NodeIndex};
use super::start::peer_facts;

/// A byte that waits to be written or applied counts for so many: values here are short.
pub(super) const BACKLOG_SCALE: usize = 4096;

impl World {
    /// Sends a message, if the connection stands.
    pub(super) fn send(&mut self, from: NodeIndex, to: NodeId, message: &Message) {
        self.observe_sent(from, to, message);
        self.dispatch(from, to, message);
    }

    /// Puts a message on its way that its sender has made before.
    pub(in super::super) fn dispatch(&mut self, from: NodeIndex, to: NodeId, message: &Message) {
        let to = Self::index_of(to);
        let link = self.network.link(from, to);
        if !self.network.links[link].is_open {
            return;
        }
        let mut bytes = Vec::with_capacity(64);
        encode(message, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        self.trace.mix_bytes(&bytes);
        self.trace_message(from, to, message);
        self.transmit(link, Frame { bytes: bytes.into(), is_content: message.is_content() });
    }

    /// Gives a frame to the network.
    pub(in super::super) fn transmit(&mut self, link: usize, frame: Frame) {
        let time = self.time;
        let state = &mut self.network.links[link];
        let epoch = state.epoch;
        if state.is_held() {
            self.counters.clog += 1;
            if state.hold(frame) {
                let at = time + UNACKNOWLEDGED_MAX;
                self.queue.push(at, Event::Unacknowledged { link, epoch });
            }
            return;
        }
        if state.cut == Some(Cut::Drop) || self.random.rarely(self.now_loss()) {
            self.counters.loss += 1;
            return;
        }
        let Frame { bytes: frame, is_content } = frame;
        if self.random.rarely(self.rough(self.profile.corruption)) {
            self.corrupt(link, &frame);
            return;
        }
        let Some(wait) = self.carry(link, frame.len(), is_content) else { return };
        if self.random.rarely(self.rough(self.profile.duplication)) {
            self.counters.duplication += 1;
            let at = time + wait + self.latency(link) * 3;
            self.queue.push(at, Event::Frame { link, epoch, frame: frame.clone() });
        }
        let mut at = time + wait + self.latency(link);
        if self.random.rarely(self.rough(self.profile.spikes)) {
            self.counters.delay_spike += 1;
            at += self.random.between(1, 1500) * MILLISECOND;
        }
        if self.random.rarely(self.rough(self.profile.reordering)) {
            self.counters.reordering += 1;
            at += self.random.around(5 * MILLISECOND);
        } else {
            let last = &mut self.network.links[link].last_arrivals[usize::from(!is_content)];
            at = at.max(*last);
            *last = at;
        }
        self.queue.push(at, Event::Frame { link, epoch, frame });
    }

    /// How long a slow link is at a frame, and at the content before it, if that is content; `None`
    /// if so much waits that there is no room for it.
    fn carry(&mut self, link: usize, length: usize, is_content: bool) -> Option<u64> {
        let rate = self.profile.slow.rate;
        if rate == 0 || self.is_calm || !is_content || !self.profile.slow.is_slow(link) {
            return Some(0);
        }
        let state = &mut self.network.links[link];
        let wait = state.busy_until.saturating_sub(self.time);
        if wait > BACKLOG_MAX {
            self.counters.loss += 1;
            return None;
        }
        let wait = wait + length as u64 * SECOND / rate;
        state.busy_until = self.time + wait;
        self.counters.slow_content += u64::from(wait > Self::TIMING.lease().nanos());
        Some(wait)
    }

    /// A frame arrives with a bit turned over: its checksum does not match, and the receiver closes
    /// the connection. The decoder must bear such bytes all the same.
    fn corrupt(&mut self, link: usize, frame: &Bytes) {
        self.counters.corrupt_frame += 1;
        let mut damaged = frame.to_vec();
        let bit = self.random.index(damaged.len() * 8);
        damaged[bit / 8] ^= 1 << (bit % 8);
        let _ = decode(&damaged);
        self.reset(link);
    }

    /// The addressee closes a connection; frames on their way are lost.
    pub(in super::super) fn reset(&mut self, link: usize) {
        let at = self.time + self.latency(link);
        self.break_at(link, at);
    }

    /// Ends a connection now, which the dialler notices at `at`.
    pub(in super::super) fn break_at(&mut self, link: usize, at: u64) {
        let (dialler, _) = self.network.ends(link);
        let state = &mut self.network.links[link];
        if !state.is_open {
            return;
        }
        // Until it notices, the dialler goes on sending into the void.
        state.abandon();
        let (epoch, start) = (state.epoch, self.nodes[dialler].start);
        self.queue.push(at, Event::Broken { link, epoch, start });
    }

    /// The dialler notices that its connection is gone.
    pub(in super::super) fn broken(&mut self, link: usize, epoch: u32, start: u32) {
        let (dialler, other) = self.network.ends(link);
        let state = &mut self.network.links[link];
        if state.epoch != epoch || !state.is_open || self.nodes[dialler].start != start {
            return;
        }
        state.close();
        self.dial_later(link);
        let peer = self.nodes[other].id;
        assembly::handle_peer_down(&mut self.embedded(dialler), peer);
        self.settle_if_running(dialler);
    }

    /// Nothing was acknowledged for long: the system gives the connection up.
    pub(in super::super) fn unacknowledged(&mut self, link: usize, epoch: u32) {
        let state = &self.network.links[link];
        if state.epoch == epoch && state.is_open && state.is_held() {
            self.break_at(link, self.time);
        }
    }

    /// Lets frames through that a link held back, in their order.
    pub(in super::super) fn release(&mut self, link: usize) {
        if self.network.links[link].is_held() {
            return;
        }
        for frame in std::mem::take(&mut self.network.links[link].held) {
            self.transmit(link, frame);
        }
    }

    /// A frame arrives.
    pub(in super::super) fn frame(&mut self, link: usize, epoch: u32, frame: &Bytes) {
        let (dialler, to) = self.network.ends(link);
        let own = self.nodes[to].id;
        let state = &self.network.links[link];
        if state.epoch != epoch || state.accepted_by != self.nodes[to].start {
            return;
        }
        let message = decode(frame).expect("frames arrive as they were sent");
        let speaker = state.speaker;
        let from = self.nodes[dialler].id;
        let (now, feature_version) = (self.now(to), self.nodes[to].feature_version);
        let Some(process) = &mut self.nodes[to].process else { return };
        let Some(speaker) = speaker else { return };
        if let Message::Met(met) = &message {
            process.starts.handle_met(now.boot, from, speaker, met);
            return self.record_met(to);
        }
        if !process.starts.takes(from, speaker) || !process.starts.believes(from, &message) {
            self.counters.not_taken += 1;
            return;
        }
        process.starts.note(now.boot, from, &message);
        let is_voter = process.node.leader.membership().is_elector(own);
        // A receiver that is a copy itself has forgotten the later start.
        if is_voter && self.nodes[dialler].is_copy && !self.nodes[to].is_copy {
            let sentence = format!("{own} takes {message} of a copy of {from}");
            self.violate("copies take part in nothing", &[from], sentence);
            return;
        }
        assembly::observe_message(&mut self.embedded(to), from, &message);
        let Some(process) = &mut self.nodes[to].process else { return };
        // Dropping a message for a scaled backlog is a fault, and ends with the other faults.
        let scale = if self.is_calm { 1 } else { BACKLOG_SCALE };
        let backlog = match message.is_content() {
            true => (process.unwritten() + process.node.unapplied_bytes()) * scale,
            false => 0,
        };
        match assembly::screen_message(&message, feature_version, backlog) {
            Screening::Deliver => {
                process.node.receive(from, message);
                self.settle(to);
            }
            Screening::Overloaded => self.counters.content_left_out += 1,
            Screening::TooNew => {
                self.left_behind(to, &outdated(message.feature_version(), feature_version));
            }
        }
    }

    /// Sends a message when the backlog of its sender allows.
    pub(super) fn send_in_time(&mut self, node: NodeIndex, to: NodeId, message: Message) {
        let sim_node = &self.nodes[node];
        let backlog = sim_node.process.as_ref().map_or(0, |process| process.node.unapplied_bytes());
        let Some(delay) = vote_delay(&message, backlog * BACKLOG_SCALE) else {
            return self.send(node, to, &message);
        };
        let start = sim_node.start;
        self.observe_sent(node, to, &message);
        let vote = Event::Vote { node, start, to, message: Box::new(message) };
        self.queue.push(self.time + delay.nanos(), vote);
    }

    /// Has a node try to connect again after a while.
    pub(in super::super) fn dial_later(&mut self, link: usize) {
        let (dialler, _) = self.network.ends(link);
        let wait = self.network.links[link].next_retry();
        let at = self.time + wait / 2 + self.random.below(wait / 2);
        let start = self.nodes[dialler].start;
        self.queue.push(at, Event::Dial { link, start });
    }

    /// A node tries to connect with a peer: packets must pass both ways, and both must know each
    /// other's data directory (P7).
    pub(in super::super) fn dial(&mut self, link: usize, start: u32) {
        let (dialler, accepter) = self.network.ends(link);
        // Nobody dials for ever where nodes come and go.
        let is_in_vain = self.profile.changes.every > 0 && self.nodes[accepter].lost.is_some();
        if self.nodes[dialler].start != start || self.network.links[link].is_open || is_in_vain {
            return;
        }
        if !self.may_talk(dialler, accepter) || !self.shake_hands(dialler, accepter) {
            self.dial_later(link);
            return;
        }
        let accepted_by = self.nodes[accepter].start;
        let process = self.nodes[dialler].process.as_ref();
        let speaker = process.and_then(|process| process.starts.life().starts.newest());
        let state = &mut self.network.links[link];
        state.speaker = speaker;
        state.epoch += 1;
        state.is_open = true;
        state.accepted_by = accepted_by;
        state.retry = 0;
        state.last_arrivals = [self.time; 2];
        state.busy_until = self.time;
        let (now, peer) = (self.now(dialler).boot, self.nodes[accepter].id);
        if let Some(process) = &mut self.nodes[dialler].process {
            process.host.note_peer(now, peer, peer_facts());
        }
        self.tell_met(dialler);
    }

    /// A real node dials a member once it knows of it, and is told of the connection then. Here
    /// that may be open before.
    pub(super) fn enter_membership(&mut self, index: NodeIndex, membership: &Membership) {
        let now = self.now(index).boot;
        self.nodes[index].process.iter_mut().for_each(|it| it.starts.enter(now, membership));
        for peer in (0..self.nodes.len()).filter(|peer| *peer != index) {
            let (id, link) = (self.nodes[peer].id, self.network.link(index, peer));
            let Some(process) = &mut self.nodes[index].process else { return };
            let is_new = |it: &NodeStatus| it.id == id.number() && it.state == State::Down;
            if self.network.links[link].is_open
                && process.shared.status.lock().nodes.iter().any(is_new)
            {
                process.host.note_peer(now, id, peer_facts());
            }
        }
    }

    /// The handshake: both must know that they belong to one cluster, and neither may have the name
    /// of a member without its data directory (P7).
    fn shake_hands(&mut self, dialler: NodeIndex, accepter: NodeIndex) -> bool {
        let known = self.belong_together(dialler, accepter)
            && self.knows(accepter, dialler)
            && self.knows(dialler, accepter);
        self.counters.refused_peer += u64::from(!known);
        known && self.compare_starts(dialler, accepter)
    }

    /// Both look at the starts of the other's directory, and the dialler writes down whom it met.
    fn compare_starts(&mut self, dialler: NodeIndex, accepter: NodeIndex) -> bool {
        let (here, there) = (self.now(dialler).boot, self.now(accepter).boot);
        let address = self.nodes[accepter].name.clone();
        let [Some(from), Some(to)] = self
            .nodes
            .get_disjoint_mut([dialler, accepter])
            .expect("nobody dials itself")
            .map(|node| node.process.as_mut().map(|process| (node.id, &mut process.starts)))
        else {
            return false;
        };
        let from = Party { id: from.0, now: here, starts: from.1 };
        let to = Party { id: to.0, now: there, starts: to.1 };
        let fits = introduce(from, to, &address);
        self.counters.refused_copy += u64::from(!fits);
        let process = self.nodes[dialler].process.as_ref();
        let has_news = process.is_some_and(|process| process.starts.has_news(here));
        if has_news && self.nodes[dialler].disk_latency.stall(self.time).is_some() {
            // Nothing is said before it is written whom it is said to.
            return false;
        }
        self.record_met(dialler);
        fits
    }

    /// Writes down which starts a node has met, if there is anything new, and tells all others.
    pub(in super::super) fn record_met(&mut self, index: NodeIndex) {
        let now = self.now(index).boot;
        let hangs = self.nodes[index].disk_latency.stall(self.time).is_some();
        let Some(process) = &mut self.nodes[index].process else { return };
        if hangs || !process.starts.has_news(now) {
            return;
        }
        let notes = process.starts.notes();
        // A disk that fails for a moment is asked again.
        if process.identity.remember(notes.clone()).is_ok() {
            process.starts.recorded(now, &notes);
            self.tell_met(index);
        }
    }

    /// Tells everybody whom a node has met.
    pub(super) fn tell_met(&mut self, index: NodeIndex) {
        for other in 0..self.nodes.len() {
            let to = self.nodes[other].id;
            let Some(process) = self.nodes[index].process.as_ref().filter(|_| other != index)
            else {
                continue;
            };
            let met = Message::Met(process.starts.met(to));
            self.send(index, to, &met);
        }
    }

    fn knows(&self, index: NodeIndex, peer: NodeIndex) -> bool {
        let (id, incarnation) = (self.nodes[peer].id, self.nodes[peer].incarnation);
        self.recorded_incarnation(index, id).is_none_or(|recorded| recorded == incarnation)
    }

    /// Whether packets pass between two nodes that run.
    pub(super) fn may_talk(&self, one: NodeIndex, other: NodeIndex) -> bool {
        let passes = |from, to| self.network.links[self.network.link(from, to)].passes();
        let awake = |index: NodeIndex| self.nodes[index].is_awake(self.time);
        passes(one, other) && passes(other, one) && awake(one) && awake(other)
    }

    /// A time that one frame takes.
    fn latency(&mut self, link: usize) -> u64 {
        let (latency, jitter) = match self.is_calm {
            true => (200 * MICROSECOND, 100 * MICROSECOND),
            false => (self.profile.latency, self.profile.jitter),
        };
        let (from, to) = self.network.ends(link);
        let distance = if self.is_far() { self.profile.regions.between(from, to) } else { 0 };
        distance + latency + self.random.around(jitter) + 1
    }

    /// Whether the nodes are in regions now. After the faults all are close to each other.
    pub(in super::super) const fn is_far(&self) -> bool {
        self.profile.regions.one_way > 0 && !self.is_calm
    }

    /// A probability from the fault profile, or zero once the faults have ended.
    const fn rough(&self, chance: u64) -> u64 {
        if self.is_calm { 0 } else { chance }
    }

    const fn now_loss(&self) -> u64 {
        self.rough(self.profile.loss)
    }
}

/// One side of a handshake.
pub(in super::super) struct Party<'a> {
    pub(in super::super) id: NodeId,
    pub(in super::super) now: Instant,
    pub(in super::super) starts: &'a mut StartRegister,
}

/// A node dials another one at `address`: both look at the starts of the other's directory. Says
/// whether both are content.
pub(in super::super) fn introduce(from: Party<'_>, to: Party<'_>, address: &str) -> bool {
    if from.starts.is_barred() || to.starts.is_barred() {
        return false;
    }
    let rejection = to.starts.judge(to.now, from.id, &from.starts.life()).err();
    let is_rejected = rejection.is_some();
    from.starts.note_rejection(from.now, to.id, rejection);
    let before = from.starts.memory(to.id);
    !is_rejected && from.starts.meet(from.now, to.id, &to.starts.life(), address, &before).is_ok()
}
