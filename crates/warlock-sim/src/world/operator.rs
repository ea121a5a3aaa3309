//! Operators: they add nodes, remove, replace and promote them while everything else goes wrong.
//!
//! They know what nodes tell them. What they may not do is what no cluster survives: to have a
//! membership in which those that never come back are no minority. So directories are lost only
//! while every membership that may come into force tolerates it.

mod apps;
mod holders;
mod passes;
mod priorities;
mod quotas;

use std::collections::BTreeMap;

use warlock_checkers::random::Random;
use warlock_node::api::operations::Operation;
use warlock_node::api::worker::ConnectionId;
use warlock_node::assembly::Embedder;
use warlock_node::{Effect, ToLeader};
use warlock_paxos::{
    Change, ChangeRequest, Incarnation, Membership, MembershipRecord, NodeId, Refusal, Seat, Slot,
    Verdict, View,
};

use super::World;
use super::network::Cut;
use super::profile::MILLISECOND;
use super::queue::{Event, NodeIndex};
use crate::run::Options;

/// Machines that there are at most in one run, those that went included.
pub(super) const NODES_MAX: usize = 20;
/// Voters that operators want at most.
const VOTERS_WANTED_MAX: usize = 7;
/// What tells the choices about memberships from all others of a seed.
const SALT: u64 = 0x006d_656d_6265_7273;

/// How the membership changes in a run: how often operators look, in nanoseconds, 0 for never, and
/// what they do, each with its weight.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Changes {
    pub(super) every: u64,
    resize: u64,
    replace: u64,
    replace_two: u64,
    set_voters: u64,
    remove: u64,
    readdress: u64,
    transfer: u64,
    lose_directory: u64,
    reset: u64,
    island: u64,
    zombie: u64,
    reuse: u64,
    /// In parts of a thousand: a second operator at the same moment, a request that is too old,
    /// one that goes to any node instead of the master.
    rival: u64,
    late: u64,
    astray: u64,
    /// In parts of a thousand: how often the process of a removed node ends.
    exits: u64,
    /// In parts of a thousand: how often a node is killed before it is removed.
    mortal: u64,
}

/// What an operator wants to be told of.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    ticket: u64,
    change: Change,
    /// Something else was asked for at the same moment, before.
    is_rival: bool,
}

/// What operators remember.
#[derive(Clone, Debug, Default)]
pub(super) struct Operators {
    /// When each node last became the master.
    masters_since: BTreeMap<NodeIndex, u64>,
    asked: Vec<Asked>,
    tickets: u64,
    /// How many voters they want.
    wanted: usize,
    /// How many voters they are about to replace at once, when there are as many observers.
    replacing: usize,
}

impl Changes {
    /// Draws what becomes of the membership, from a source of its own: in runs without changes
    /// everything else is as if there were none at all.
    pub(super) fn drawn(seed: u64, options: &Options) -> Self {
        let mut random = Random::new(seed ^ SALT);
        let drawn = random.chance(600);
        if !options.changes.unwrap_or(drawn) {
            return Self::default();
        }
        let every = random.pick(&[60, 150, 150, 400, 1_000]) * MILLISECOND;
        let mut weight = |often: u64| match random.chance(550) {
            true => random.between(1, often),
            false => 0,
        };
        let mut changes = Self {
            every,
            resize: 6 + weight(12),
            replace: weight(10),
            replace_two: weight(10),
            set_voters: weight(6),
            remove: weight(6),
            readdress: weight(2),
            transfer: weight(6),
            lose_directory: weight(4),
            reset: weight(20),
            island: weight(5),
            zombie: weight(6),
            reuse: weight(5),
            ..Self::default()
        };
        changes.rival = random.pick(&[0, 100, 400]);
        changes.late = random.pick(&[0, 20, 200]);
        changes.astray = random.pick(&[0, 50, 300]);
        changes.exits = random.pick(&[0, 500, 1000]);
        changes.mortal = random.pick(&[0, 200, 600]);
        changes
    }
}

/// What an operator does when it looks.
type Deed = fn(&mut World, NodeIndex, &Membership) -> Option<Change>;

impl World {
    /// Has operators look after a while.
    pub(super) fn operate_later(&mut self) {
        let every = self.profile.changes.every;
        if every > 0 {
            let at = self.time + self.random.around(every) + 1;
            self.queue.push(at, Event::Operate);
        }
    }

    /// An operator looks, and does something.
    pub(super) fn operate(&mut self) {
        if self.is_calm {
            return;
        }
        self.operate_later();
        let Some((index, membership)) = self.node_to_ask() else { return };
        if self.is_far_out(&membership) {
            return;
        }
        let Some(change) = self.wish(index, &membership) else { return };
        let view = match self.random.chance(self.profile.changes.late) {
            true => View::new(self.random.between(1, membership.view().number())),
            false => membership.view(),
        };
        self.ask_change(index, view, change, false);
        if self.random.chance(self.profile.changes.rival)
            && let Some(change) = self.wish(index, &membership)
        {
            self.ask_change(index, view, change, true);
        }
    }

    /// The node that an operator asks, and the membership that it shows: the master, if one can be
    /// found.
    fn node_to_ask(&mut self) -> Option<(NodeIndex, Membership)> {
        let serving = self.nodes.iter().position(|node| {
            node.is_awake(self.time)
                && node.process.as_ref().is_some_and(|process| process.serves.is_some())
        });
        let astray = self.random.chance(self.profile.changes.astray);
        let index = match serving {
            Some(index) if !astray => index,
            None if !self.random.chance(100) => return None,
            Some(_) | None => self.random.index(self.nodes.len()),
        };
        let node = &self.nodes[index];
        let process = node.process.as_ref().filter(|_| node.is_awake(self.time))?;
        let membership = process.node.leader.membership();
        (!membership.members().is_empty()).then(|| (index, membership.clone()))
    }

    /// There is no room for further machines, and too few are left to do anything with.
    fn is_far_out(&self, membership: &Membership) -> bool {
        self.nodes.len() >= NODES_MAX && membership.members().len() < 2
    }

    fn wish(&mut self, index: NodeIndex, membership: &Membership) -> Option<Change> {
        let changes = self.profile.changes;
        if self.operators.replacing > 0 && self.random.chance(700) {
            return self.replace(membership, self.operators.replacing);
        }
        let deeds: [(u64, Deed); 12] = [
            (changes.resize, Self::resize),
            (changes.replace, |world, _, membership| world.replace(membership, 1)),
            (changes.replace_two, |world, _, membership| world.replace(membership, 2)),
            (changes.set_voters, |world, _, membership| Some(world.any_voters(membership))),
            (changes.remove, |world, _, membership| world.remove(membership)),
            (changes.readdress, |world, _, membership| Some(world.readdress(membership))),
            (changes.transfer, |world, index, membership| world.transfer(index, membership)),
            (changes.lose_directory, |world, _, membership| world.lose_directory(membership)),
            (changes.reset, |world, _, membership| world.ask_reset(membership)),
            (changes.island, |world, index, membership| world.maroon(index, membership)),
            (changes.zombie, |world, _, _| world.raise_zombie()),
            (changes.reuse, |world, _, membership| world.reuse_id(membership)),
        ];
        let mut choice = self.random.below(deeds.iter().map(|(weight, _)| weight).sum());
        for (weight, deed) in deeds {
            if choice < weight {
                return deed(self, index, membership);
            }
            choice -= weight;
        }
        None
    }

    /// Goes one step towards as many voters as are wanted; then others are wanted.
    fn resize(&mut self, _index: NodeIndex, membership: &Membership) -> Option<Change> {
        let voters = membership.voters().len();
        if self.operators.wanted == 0 || self.operators.wanted == voters {
            self.operators.wanted = 1 + self.random.index(VOTERS_WANTED_MAX);
        }
        if voters < self.operators.wanted {
            if let Some(node) = self.observer_of(membership) {
                return Some(Change::Promote { node });
            }
            return self.add(membership);
        }
        self.remove(membership)
    }

    fn observer_of(&mut self, membership: &Membership) -> Option<NodeId> {
        let members = membership.members().iter();
        let observers: Vec<NodeId> =
            members.filter(|it| it.seat == Seat::Observer).map(|it| it.node).collect();
        (!observers.is_empty()).then(|| self.random.pick(&observers))
    }

    /// Adds a node that runs and is no member, or has a new one start for later.
    fn add(&mut self, membership: &Membership) -> Option<Change> {
        let ready = self.nodes.iter().find(|node| {
            !membership.used_ids().contains(node.id) && node.process.is_some() && !node.is_replaced
        });
        if let Some(node) = ready {
            return Some(Change::AddObserver {
                wish: Some(node.id),
                address: node.name.clone(),
                incarnation: node.incarnation,
            });
        }
        let is_coming = self.nodes.iter().any(|node| !membership.used_ids().contains(node.id));
        let count = if is_coming { 0 } else { 1 + self.random.index(2) };
        for _ in 0..count.min(NODES_MAX - self.nodes.len()) {
            self.new_machine();
        }
        None
    }

    /// A new machine with an empty disk.
    fn new_machine(&mut self) {
        let index = self.nodes.len();
        let node = self.new_node(index, false);
        self.nodes.push(node);
        self.network.grow();
        for other in 0..index {
            let (link, start) = (self.network.link(other, index), self.nodes[other].start);
            self.queue.push(self.time, Event::Dial { link, start });
        }
        self.start_later(index, 300 * MILLISECOND);
    }

    /// Removes any node, rather one that is down or lost.
    fn remove(&mut self, membership: &Membership) -> Option<Change> {
        let node = self.expendable(membership);
        let index = Self::index_of(node);
        if self.random.chance(self.profile.changes.mortal) {
            self.kill(index, false);
            self.start_later(index, 3000 * MILLISECOND);
        }
        Some(Change::Remove { node })
    }

    fn expendable(&mut self, membership: &Membership) -> NodeId {
        let nodes = membership.everyone();
        let lost: Vec<NodeId> =
            nodes.iter().copied().filter(|&node| self.is_lost_for_ever(node)).collect();
        let down = nodes
            .iter()
            .copied()
            .filter(|&node| self.nodes[Self::index_of(node)].process.is_none());
        let down: Vec<NodeId> = down.collect();
        if !lost.is_empty() {
            self.random.pick(&lost)
        } else if !down.is_empty() && self.random.chance(500) {
            self.random.pick(&down)
        } else {
            self.random.pick(nodes)
        }
    }

    /// Lets observers vote in the place of so many voters, all at once.
    fn replace(&mut self, membership: &Membership, count: usize) -> Option<Change> {
        let members = membership.members().iter();
        let observers: Vec<NodeId> =
            members.filter(|it| it.seat == Seat::Observer).map(|it| it.node).collect();
        let count = count.min(membership.voters().len());
        self.operators.replacing = count;
        if observers.len() < count {
            return self.add(membership);
        }
        // They are not caught up at once.
        if self.random.chance(200) {
            self.operators.replacing = 0;
        }
        let mut voters = membership.voters().to_vec();
        self.random.shuffle(&mut voters);
        // Whoever never comes back goes first.
        voters.sort_by_key(|&node| self.is_lost_for_ever(node));
        voters.truncate(voters.len() - count);
        voters.extend(&observers[..count]);
        Some(Change::SetVoters { voters })
    }

    /// Any members shall vote.
    fn any_voters(&mut self, membership: &Membership) -> Change {
        let mut voters = membership.everyone().to_vec();
        self.random.shuffle(&mut voters);
        voters.truncate(1 + self.random.index(voters.len().min(VOTERS_WANTED_MAX)));
        Change::SetVoters { voters }
    }

    /// A machine gets another address. Where the network leads does not depend on it here.
    fn readdress(&mut self, membership: &Membership) -> Change {
        let node = self.random.pick(membership.everyone());
        Change::Readdress { node, address: format!("{node}:{}", self.random.index(9)) }
    }

    /// Asks the master to hand over to another voter.
    fn transfer(&mut self, index: NodeIndex, membership: &Membership) -> Option<Change> {
        let to = self.random.pick(membership.voters());
        self.counters.transfer += 1;
        self.ask_leader(index, ToLeader::Transfer(Some(to)));
        None
    }

    /// A node loses its directory for good. Operators will find it down, and replace it; or it is
    /// started as if it were the old one.
    fn lose_directory(&mut self, membership: &Membership) -> Option<Change> {
        let node = self.random.pick(membership.everyone());
        if !self.may_be_lost(node) {
            return None;
        }
        self.counters.directory_lost += 1;
        let index = Self::index_of(node);
        if self.random.chance(500) && self.would_be_found_wiped(index) {
            self.wipe(index);
        } else {
            self.kill(index, false);
            self.lose(index, "its data directory is gone");
        }
        Some(Change::Remove { node })
    }

    /// Has a node forget its state, if it thinks that the others hold it.
    fn ask_reset(&mut self, membership: &Membership) -> Option<Change> {
        let node = self.random.pick(membership.everyone());
        let index = Self::index_of(node);
        if !self.nodes[index].is_awake(self.time) {
            return None;
        }
        self.embedded(index).with_host(|host, now, out| {
            host.operate(now, (0, ConnectionId(u64::MAX)), Operation::Reset, out);
            out.retain(|effect| !matches!(effect, Effect::Answer { .. }));
        });
        None
    }

    /// A process ends, and the next one forgets what was decided below a slot.
    pub(super) fn reset_node(&mut self, index: NodeIndex, below: Slot) {
        self.counters.reset += 1;
        let votes = self.checks.views.newest().is_voter(self.nodes[index].id);
        self.counters.reset_voter += u64::from(votes);
        self.trace_node(index, || format!("is reset below {below}"));
        self.kill(index, false);
        self.nodes[index].forgets = Some(below);
        self.start_later(index, 50 * MILLISECOND);
        // A reset that was asked for earlier may come when all faults have ended.
        if self.random.chance(200) && !self.is_calm {
            self.lose_master_after_reset();
        }
    }

    /// The next machine breaks before the node that was reset has its data again, and all others
    /// restart: what is left must be enough.
    fn lose_master_after_reset(&mut self) {
        let Some(master) = self.serving() else { return };
        self.break_for_good(master);
        for index in 0..self.nodes.len() {
            if self.nodes[index].process.is_some() {
                self.kill(index, false);
                self.start_later(index, 500 * MILLISECOND);
            }
        }
    }

    /// Cuts the master off, and asks it to remove everybody else.
    fn maroon(&mut self, index: NodeIndex, membership: &Membership) -> Option<Change> {
        let alone = self.nodes[index].id;
        if membership.voters().len() < 2 || !membership.is_voter(alone) {
            return None;
        }
        self.counters.island += 1;
        let cut = self.random.pick(&[Cut::Drop, Cut::Hold]);
        self.isolate(index, cut);
        Some(Change::SetVoters { voters: vec![alone] })
    }

    /// Starts a removed node with the disk that it had.
    fn raise_zombie(&mut self) -> Option<Change> {
        let gone: Vec<NodeIndex> = (0..self.nodes.len())
            .filter(|&index| self.checks.views.is_gone(self.nodes[index].id))
            .collect();
        let &index = gone.get(self.random.index(gone.len()))?;
        self.start_later(index, 100 * MILLISECOND);
        None
    }

    /// A new machine wishes for a name that was used before, and gets the lowest that never was.
    fn reuse_id(&mut self, membership: &Membership) -> Option<Change> {
        let mut change = self.add(membership)?;
        let used = membership.used_ids();
        let old: Vec<NodeId> =
            self.nodes.iter().map(|node| node.id).filter(|&id| used.contains(id)).collect();
        let again = self.random.pick(&old);
        if let Change::AddObserver { wish, .. } = &mut change
            && *wish == used.free(None)
        {
            self.counters.id_reuse_refused += 1;
            *wish = Some(again);
        }
        Some(change)
    }

    fn ask_change(&mut self, index: NodeIndex, view: View, change: Change, is_rival: bool) {
        let Some(process) = &self.nodes[index].process else { return };
        let present = process.node.leader.membership().clone();
        if present.changed(&change).is_ok_and(|next| !self.is_tolerable(next.record(), None)) {
            return;
        }
        self.counters.changes_asked += 1;
        self.operators.tickets += 1;
        let ticket = self.operators.tickets;
        self.operators.asked.push(Asked { ticket, change: change.clone(), is_rival });
        self.trace_node(index, || format!("is asked in {view} to {change}"));
        let request = ChangeRequest { view, change };
        self.ask_leader(index, ToLeader::Change { ticket, request, dry_run: false });
    }

    /// An operator is told what became of what it asked for.
    pub(super) fn change_answered(&mut self, index: NodeIndex, ticket: u64, verdict: &Verdict) {
        self.trace_node(index, || format!("change {ticket}: {verdict}"));
        let asked = self.operators.asked.iter().position(|asked| asked.ticket == ticket);
        let Some(asked) = asked.map(|position| self.operators.asked.swap_remove(position)) else {
            let id = self.nodes[index].id;
            let sentence = format!("{id} answers change {ticket}, which nobody waits for");
            return self.violate("one answer", &[id], sentence);
        };
        match verdict {
            Verdict::Decided(next) => self.change_decided(index, next.view(), &asked.change),
            Verdict::Unknown => self.counters.changes_unknown += 1,
            Verdict::Refused(refusal) => {
                self.counters.changes_refused += 1;
                let in_flight = matches!(refusal, Refusal::ChangeInFlight);
                self.counters.rival_refused += u64::from(asked.is_rival && in_flight);
                let faulty = matches!(
                    refusal,
                    Refusal::WouldLoseQuorum { faulty: Some(_), .. } | Refusal::Faulty { .. }
                );
                self.counters.faulty_refused += u64::from(faulty);
            }
        }
    }

    fn change_decided(&mut self, index: NodeIndex, _view: View, change: &Change) {
        let membership = self.checks.views.newest().clone();
        let asked = self.nodes[index].id;
        match change {
            Change::AddObserver { .. } => self.counters.node_added += 1,
            Change::Promote { .. } => self.counters.node_promoted += 1,
            Change::Readdress { .. } => self.counters.readdressed += 1,
            Change::Seat { .. } => unreachable!("only rooms ask for it"),
            Change::Remove { node } => {
                let is_down = self.nodes[Self::index_of(*node)].process.is_none();
                self.counters.node_removed += 1;
                self.counters.removed_dead += u64::from(is_down);
                self.counters.removed_master += u64::from(*node == asked);
            }
            Change::SetVoters { voters } => {
                let new = voters.iter().filter(|&&node| !membership.is_voter(node)).count();
                self.operators.replacing = 0;
                self.counters.replaced_one += u64::from(new == 1);
                self.counters.replaced_two += u64::from(new > 1);
            }
        }
    }

    /// A new membership came into force.
    pub(super) fn entered(&mut self, membership: &Membership) {
        self.counters.membership_steps += 1;
        if !membership.is_transitional() {
            let voters = membership.voters().len();
            self.counters.grown_to_seven += u64::from(voters == VOTERS_WANTED_MAX);
            self.counters.shrunk_to_one += u64::from(voters == 1);
        }
    }

    /// A node is told that it was removed. It goes on answering peers, who may know of it only from
    /// there; once they do its machine may go.
    pub(super) fn retired(&mut self, index: NodeIndex) {
        self.counters.retired += 1;
        self.trace_node(index, || String::from("is retired"));
        if !self.random.chance(self.profile.changes.exits) {
            return;
        }
        self.kill(index, false);
        if self.may_be_lost(self.nodes[index].id) {
            self.lose(index, "it was removed");
        } else {
            self.start_later(index, 1000 * MILLISECOND);
        }
    }

    /// Whether a node never comes back, or only as somebody else.
    fn is_lost_for_ever(&self, node: NodeId) -> bool {
        let sim_node = &self.nodes[Self::index_of(node)];
        sim_node.lost.is_some() || sim_node.is_replaced
    }

    /// Whether everybody may go on without this node: in each membership that the others have yet
    /// to get past those that never come back stay a minority.
    pub(super) fn may_be_lost(&self, node: NodeId) -> bool {
        let views = &self.checks.views;
        let Some(since) = self.view_known_without(node) else { return false };
        let ahead = views.since(since).map(Membership::record).chain(views.open());
        !self.is_lost_for_ever(node)
            && self.nodes.iter().all(|sim_node| sim_node.memory_error.slot.is_none())
            && ahead.into_iter().all(|record| self.is_tolerable(record, Some(node)))
    }

    /// The newest view that a node knows which is part of it and comes back, other than this one.
    /// The others have to get from there to the membership in force by themselves.
    pub(super) fn view_known_without(&self, gone: NodeId) -> Option<View> {
        let remaining = self.nodes.iter().map(|sim_node| sim_node.id).filter(|&node| node != gone);
        let known = remaining.filter(|&node| !self.is_lost_for_ever(node)).filter_map(|node| {
            let view = self.checks.lower_views.view_of(node)?;
            self.checks.views.of(view).filter(|it| it.is_member(node)).map(Membership::view)
        });
        known.max()
    }

    fn is_tolerable(&self, record: &MembershipRecord, besides: Option<NodeId>) -> bool {
        let tolerates = |nodes: Vec<NodeId>| {
            // A disk that may have lost something must find the others there.
            let is_unreliable = |node: NodeId| self.nodes[Self::index_of(node)].is_unreliable;
            let lost = |node: &NodeId| {
                Some(*node) == besides || self.is_lost_for_ever(*node) || is_unreliable(*node)
            };
            2 * nodes.iter().filter(|node| lost(node)).count() < nodes.len()
        };
        let members = record.members.iter();
        let voters = members.clone().filter(|it| it.seat == Seat::Voter).map(|it| it.node);
        let before: Vec<NodeId> = members.filter(|it| it.voted).map(|it| it.node).collect();
        tolerates(voters.collect()) && (before.is_empty() || tolerates(before))
    }

    /// Whether a node is part of the membership in force.
    pub(super) fn is_member(&self, index: NodeIndex) -> bool {
        self.checks.views.newest().is_member(self.nodes[index].id)
    }

    /// The incarnation under which the members know a node, if one is on record.
    pub(super) fn recorded_incarnation(&self, index: NodeIndex, of: NodeId) -> Option<Incarnation> {
        let process = self.nodes[index].process.as_ref()?;
        Some(process.node.acceptor.membership().member(of)?.incarnation)
    }
}
