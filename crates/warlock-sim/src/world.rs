//! A whole cluster in virtual time: machines with clocks and disks, the network between them,
//! clients, and everything that goes wrong with them.
//!
//! One event after the other is taken from a queue; whatever follows at the same moment is done at
//! once. Every choice is drawn from one generator, so that a seed is a run.

mod actors;
mod clients;
mod clock;
mod counters;
mod etcd;
mod faults;
mod healing;
mod local_limits;
mod network;
mod node;
mod observe;
mod observe_views;
mod operator;
mod players;
mod profile;
mod queue;
mod second_copies;
mod stopwatch;
mod strangers;
mod trace;
mod upgrade;

use std::collections::BTreeMap;

use actors::ClientActors;
use clients::Client;
use clock::{Clock, TRUE_RATE};
use warlock_checkers::check::{
    Accepts, AcknowledgedSlots, Agreement, Ballots, Dates, Declines, Digests, Held, Immutability,
    LeaseExclusion, LowerViews, ReadLeases, Readers, SingleApplication, Views, Violation,
    Watermarks,
};
use warlock_checkers::history::History;
use warlock_checkers::random::Random;
use warlock_node::incarnation_of;
use warlock_paxos::{Batch, FeatureVersion, Membership, NodeId, Slot};
use warlock_wal::FaultyDisk;

use crate::run::Options;
pub use counters::Counters;
use network::Network;
use node::clock_record::ClockRecord;
use node::timing::{DiskLatency, Scheduler};
use node::{SimNode, Trust};
use operator::{NODES_MAX, Operators};
use profile::{FaultProfile, MILLISECOND};
use queue::{Event, NodeIndex, Queue};
use trace::Trace;

/// More events than any run takes whose time moves on.
const EVENTS_MAX: u64 = 20_000_000;

/// Everything of one run.
pub(crate) struct World {
    time: u64,
    queue: Queue,
    random: Random,
    profile: FaultProfile,
    network: Network,
    nodes: Vec<SimNode>,
    operators: Operators,
    clients: Vec<Client>,
    actors: ClientActors,
    history: History,
    /// By kind of key, how often commands have named one.
    keys_drawn: [u64; 5],
    trace: Trace,
    counters: Counters,
    checks: Checks,
    violation: Option<Violation>,
    /// The faults are over.
    is_calm: bool,
    /// Clients ask nothing new.
    is_closing: bool,
    /// The last questions are being asked.
    is_auditing: bool,
    /// Successful answers to them.
    audited: u64,
    /// The node that answered an operation most lately.
    served: Option<NodeId>,
    /// When so few nodes knew the log time that it may have been set anew.
    time_losses: Vec<(u64, u64)>,
    /// Some clock stood still without seeing it.
    has_frozen: bool,
    /// When the last node tries again that could not write a snapshot of its engine.
    rest_end: u64,
    reports: healing::Reports,
}

/// What watches every event.
struct Checks {
    agreement: Agreement,
    /// The decided batches, from which a wrong state can be repaired.
    log: BTreeMap<Slot, Batch>,
    immutability: Immutability,
    ballots: Ballots,
    accepts: Accepts,
    readers: Readers,
    watermarks: Watermarks,
    declines: Declines,
    single: SingleApplication,
    views: Views,
    lower_views: LowerViews,
    held: Held,
    acknowledged: AcknowledgedSlots,
    exclusion: LeaseExclusion,
    read_leases: ReadLeases,
    digests: Digests,
    dates: Dates,
    settled: u64,
}

impl Checks {
    fn new(first: Membership) -> Self {
        Self {
            views: Views::new(first),
            lower_views: LowerViews::default(),
            held: Held::default(),
            agreement: Agreement::default(),
            log: BTreeMap::new(),
            immutability: Immutability::default(),
            ballots: Ballots::default(),
            accepts: Accepts::default(),
            readers: Readers::default(),
            watermarks: Watermarks::default(),
            declines: Declines::default(),
            single: SingleApplication::default(),
            acknowledged: AcknowledgedSlots::default(),
            exclusion: LeaseExclusion::default(),
            read_leases: ReadLeases::default(),
            digests: Digests::default(),
            dates: Dates::default(),
            settled: 0,
        }
    }
}

impl World {
    /// The declared bound of the rate error of clocks, in parts of a thousand.
    const RHO_PER_MILLE: u64 = 50;

    /// The world that `seed` and `options` describe, before anything has happened.
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        stopwatch::single_out(false);
        let mut random = Random::new(seed);
        let profile = FaultProfile::drawn(seed, &mut random, options);
        let nodes_max = if profile.changes.every > 0 { NODES_MAX } else { profile.nodes };
        let mut world = Self {
            time: 0,
            queue: Queue::default(),
            network: Network::new(profile.nodes, nodes_max),
            nodes: Vec::new(),
            operators: Operators::default(),
            clients: (0..).take(profile.clients).map(Client::new).collect(),
            actors: ClientActors::new(seed, &profile),
            history: History::new(),
            keys_drawn: [0; 5],
            trace: Trace::new(options.trace_lines),
            counters: Counters::default(),
            checks: Checks::new(Membership::unknown()),
            violation: None,
            is_calm: false,
            is_closing: false,
            is_auditing: false,
            audited: 0,
            served: None,
            time_losses: vec![(0, u64::MAX)],
            has_frozen: false,
            rest_end: 0,
            reports: healing::Reports::default(),
            random,
            profile,
        };
        world.populate();
        world
    }

    fn populate(&mut self) {
        let mut unreliable: Vec<bool> =
            (0..self.profile.nodes).map(|index| index < self.profile.unreliable).collect();
        self.random.shuffle(&mut unreliable);
        for (index, is_unreliable) in unreliable.into_iter().enumerate() {
            let node = self.new_node(index, is_unreliable);
            self.nodes.push(node);
            self.start_later(index, 300 * MILLISECOND);
        }
        let listed = self.founders();
        self.nodes.iter_mut().for_each(|node| node.listed.clone_from(&listed));
        for client in 0..self.clients.len() {
            let at = self.random.below(500 * MILLISECOND);
            self.queue.push(at, Event::Client { client, serial: 0 });
        }
        self.seat_actors();
        self.fault_later();
        self.operate_later();
        self.place_later();
    }

    /// How fast a clock runs at first. Where clocks may be wrong, many are as wrong as they may be:
    /// only opposite errors use up what a lease allows for. Frozen machines need all of that.
    fn first_rate(&mut self) -> u64 {
        let weights = &self.profile.weights;
        if weights.clock_rate == 0 || weights.freeze > 0 {
            return TRUE_RATE;
        }
        let rho = Self::RHO_PER_MILLE * TRUE_RATE / 1000;
        self.random.pick(&[TRUE_RATE, TRUE_RATE - rho, TRUE_RATE + rho])
    }

    /// In a run with upgrades the first members have the old program.
    const fn first_rules(&self, index: usize) -> FeatureVersion {
        match self.profile.weights.upgrade > 0 && index < self.profile.nodes {
            true => self.profile.old_version,
            false => upgrade::NEWEST,
        }
    }

    fn new_node(&mut self, index: usize, is_unreliable: bool) -> SimNode {
        let id = NodeId::new(u16::try_from(index + 1).expect("few nodes"));
        let rate = self.first_rate();
        SimNode {
            id,
            name: id.to_string(),
            clock: Clock::new(&mut self.random, rate),
            disk: FaultyDisk::new(self.random.bits()),
            start: 0,
            process: None,
            memory_error: node::MemoryError::default(),
            scheduler: Scheduler::default(),
            is_starting: false,
            lost: None,
            is_unreliable,
            disk_latency: DiskLatency::new(self.profile.sync),
            trust: Trust { syncs_since_damage: u64::MAX / 2, ..Trust::default() },
            incarnation: incarnation_of(&self.new_seed()),
            clock_record: ClockRecord::default(),
            lease: Self::TIMING.lease(),
            listed: BTreeMap::new(),
            image: None,
            is_replaced: false,
            is_copy: false,
            second_copy: None,
            forgets: None,
            frozen_at: None,
            feature_version: self.first_rules(index),
        }
    }

    /// Runs both phases, and judges what clients saw.
    ///
    /// # Errors
    /// The first property that did not hold.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        let storm = self.profile.storm;
        self.run_until(storm, |_| false)?;
        self.heal()?;
        self.judge_history()
    }

    /// Lets events happen until `end`, in nanoseconds of virtual time, or until `done`.
    fn run_until(
        &mut self,
        end: u64,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<(), Violation> {
        while !done(self) {
            let Some((at, event)) = self.queue.pop() else { break };
            if at > end {
                self.queue.push(at, event);
                self.time = end;
                break;
            }
            self.time = at;
            self.counters.events += 1;
            assert!(self.counters.events < EVENTS_MAX, "endless work at {at} ns");
            self.handle(event);
            if let Some(violation) = self.violation.take() {
                return Err(violation);
            }
        }
        Ok(())
    }

    fn handle(&mut self, event: Event) {
        if let Some((index, start)) = self.addressee(&event) {
            let sim_node = &self.nodes[index];
            if start.is_some_and(|start| start != sim_node.start) {
                return;
            }
            if sim_node.scheduler.is_paused(self.time) {
                self.nodes[index].scheduler.defer(event);
                return;
            }
        }
        self.trace.mix(self.time);
        match event {
            Event::Frame { link, epoch, frame } => self.frame(link, epoch, &frame),
            Event::Dial { link, start } => self.dial(link, start),
            Event::Broken { link, epoch, start } => self.broken(link, epoch, start),
            Event::Obituary { node, dead, start } => self.hear_obituary(node, dead, start),
            Event::Unacknowledged { link, epoch } => self.unacknowledged(link, epoch),
            Event::Timer { node } => self.timer(node),
            Event::Work { node, .. } => self.work(node),
            Event::LogDone { node, .. } => self.log_done(node),
            Event::JobDone { node, .. } => self.job_done(node),
            Event::Applied { node, .. } => self.applied(node),
            Event::Vote { node, to, message, .. } => self.dispatch(node, to, &message),
            Event::Tick { node, .. } => self.tick(node),
            Event::Turn { node, worker, .. } => self.turn(node, worker),
            Event::Start { node } => self.start(node),
            Event::Client { client, serial } => self.client(client, serial),
            Event::ToNode { client, connection, bytes } => {
                self.reach_node(client, connection, bytes);
            }
            Event::Actor { actor } => self.wake_actor(actor),
            Event::ToClient { client, connection, bytes } => match self.actor_of(client) {
                Some(actor) => self.reach_actor(actor, connection, &bytes),
                None => self.reach_client(client, connection, &bytes),
            },
            Event::ClientClosed { client, connection } => match self.actor_of(client) {
                Some(actor) => self.actor_closed(actor, connection),
                None => self.client_closed(client, connection),
            },
            Event::NodeClosed { client, connection } => self.node_closed(client, connection),
            Event::Fault => self.fault(),
            Event::Operate => self.operate(),
            Event::Place => self.place(),
            Event::Aim { master, holder } => self.aim(master, holder),
            Event::SecondCopy { node } => self.second_copy_speaks(node),
            Event::Mend(mend) => self.mend(mend),
        }
    }

    /// The node that an event happens on, and the start of the process that it is for. Nothing
    /// happens on a paused node.
    fn addressee(&self, event: &Event) -> Option<(NodeIndex, Option<u32>)> {
        match event {
            Event::Frame { link, .. } => Some((self.network.ends(*link).1, None)),
            Event::Timer { node } | Event::Obituary { node, .. } => Some((*node, None)),
            Event::Work { node, start }
            | Event::LogDone { node, start }
            | Event::JobDone { node, start }
            | Event::Applied { node, start }
            | Event::Vote { node, start, .. }
            | Event::Tick { node, start }
            | Event::Turn { node, start, .. } => Some((*node, Some(*start))),
            Event::ToNode { client, connection, .. } | Event::NodeClosed { client, connection } => {
                Some((self.connected_node(*client, *connection)?, None))
            }
            Event::Broken { link, start, .. } => Some((self.network.ends(*link).0, Some(*start))),
            Event::Dial { .. }
            | Event::Unacknowledged { .. }
            | Event::Start { .. }
            | Event::Client { .. }
            | Event::Actor { .. }
            | Event::ToClient { .. }
            | Event::ClientClosed { .. }
            | Event::Fault
            | Event::Operate
            | Event::Place
            | Event::Aim { .. }
            | Event::SecondCopy { .. }
            | Event::Mend(_) => None,
        }
    }

    /// The index of a node in the world.
    fn index_of(node: NodeId) -> NodeIndex {
        usize::from(node.number()) - 1
    }

    /// Takes note of a property that does not hold; the run ends.
    fn violate(&mut self, property: &'static str, nodes: &[NodeId], sentence: String) {
        self.note(Err(Violation::safety(property, nodes, sentence)));
    }

    fn note(&mut self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            self.violation.get_or_insert(violation);
        }
    }

    /// Hash of everything that happened.
    pub(crate) const fn trace_hash(&self) -> u64 {
        self.trace.hash()
    }

    /// Virtual time in nanoseconds.
    pub(crate) const fn time(&self) -> u64 {
        self.time
    }

    /// What happened how often.
    pub(crate) const fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The options drawn, the newest lines of the log if it was kept, and the state of each node.
    pub(crate) fn describe(self) -> (String, Vec<String>, Vec<String>) {
        let states = self.nodes.iter().map(|node| self.describe_node(node)).collect();
        (self.profile.to_string(), self.trace.into_lines(), states)
    }

    /// One past the newest slot that any node has decided.
    fn decided(&self) -> Slot {
        self.checks.agreement.end()
    }
}
