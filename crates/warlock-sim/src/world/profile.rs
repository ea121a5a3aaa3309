//! The fault profile of a run, drawn from its seed (swarm testing). Most faults are off in most
//! runs, so that one fault does not mask another.

use std::fmt;

use warlock_checkers::random::Random;
use warlock_paxos::FeatureVersion;
use warlock_paxos::limits::PROMISE_BYTES_MAX;

use super::actors::Cast;
use super::operator::Changes;
use crate::run::Options;

/// Tells the source that memory faults are drawn from apart.
const FLIPS: u64 = 0xf11b;
/// Tells the source that copies of directories are drawn from apart.
const COPIES: u64 = 0xc0b1e5;
/// The same of addresses that are given away.
const ADDRESSES: u64 = 0xadd4;
/// The same of changes of the lease.
const LEASES: u64 = 0x1ea5e;
/// The same of runs in which the power fails while a disk hangs.
const BLACKOUTS: u64 = 0xb1ac;

/// The same of batches that take long to apply.
const APPLYING: u64 = 0xa991;
/// The same of the settings of nodes.
const LOCAL: u64 = 0x10ca1;
/// The same of read leases.
const HOLDERS: u64 = 0x401d_e125;
/// The same of distances.
const REGIONS: u64 = 0x4e61_0a25;
/// The same of priorities.
const RANKS: u64 = 0x4a9c5;
const QUOTAS: u64 = 0x7175_6f74_6173;
/// The same of clients of etcd keys.
const ETCD: u64 = 0xe7cd;

/// Clients that only read, in runs with read leases.
pub(super) const READERS: usize = 2;

/// Length from which on a command is long for nodes as they ship.
pub(super) const LONG_COMMAND: usize = 64 * 1024;

/// Nanoseconds.
pub(super) const MICROSECOND: u64 = 1_000;
/// Nanoseconds.
pub(super) const MILLISECOND: u64 = 1_000_000;
/// Nanoseconds.
pub(super) const SECOND: u64 = 1_000_000_000;

/// Kinds of faults that happen one by one, each with its weight in this run; 0 for never.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weights {
    pub(super) kill: u64,
    pub(super) power_loss: u64,
    pub(super) power_loss_of_all: u64,
    pub(super) pause: u64,
    pub(super) freeze: u64,
    pub(super) suspend: u64,
    pub(super) leave: u64,
    pub(super) wipe: u64,
    pub(super) set_back: u64,
    pub(super) partition: u64,
    pub(super) clog: u64,
    pub(super) swizzle: u64,
    pub(super) one_way: u64,
    pub(super) reset: u64,
    pub(super) disk_error: u64,
    pub(super) disk_full: u64,
    pub(super) disk_stall: u64,
    pub(super) disk_lie: u64,
    pub(super) misdirect: u64,
    pub(super) rot: u64,
    pub(super) lose_log: u64,
    pub(super) wall_step: u64,
    pub(super) clock_rate: u64,
    pub(super) client_reset: u64,
    pub(super) memory_flip: u64,
    pub(super) spoil: u64,
    pub(super) upgrade: u64,
    pub(super) second_copy: u64,
    pub(super) blackout: u64,
    pub(super) address: u64,
    pub(super) lease: u64,
}

/// What clients do, each with its weight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mix {
    pub(super) registers: u64,
    pub(super) counters: u64,
    pub(super) locks: u64,
    pub(super) texts: u64,
    pub(super) pairs: u64,
    pub(super) expiring: u64,
    pub(super) waits: u64,
}

/// The options of one run. Spans are in nanoseconds, chances in parts of a million.
#[derive(Clone, Copy, Debug)]
pub(super) struct FaultProfile {
    pub(super) nodes: usize,
    pub(super) clients: usize,
    pub(super) storm: u64,
    pub(super) latency: u64,
    pub(super) jitter: u64,
    pub(super) sync: u64,
    pub(super) step: u64,
    pub(super) loss: u64,
    pub(super) duplication: u64,
    pub(super) reordering: u64,
    pub(super) corruption: u64,
    pub(super) spikes: u64,
    pub(super) fault_every: u64,
    pub(super) think: u64,
    pub(super) pipeline: u64,
    pub(super) keys: u64,
    pub(super) value_bytes: u64,
    pub(super) request_timeout: u64,
    pub(super) segment_bytes: u64,
    pub(super) snapshot_after: u64,
    /// Nodes have other back ends than `memory` too.
    pub(super) has_backends: bool,
    /// Bytes of the log that a node keeps in memory for others.
    pub(super) log_kept: usize,
    pub(super) unreliable: usize,
    pub(super) crash_in_recovery: u64,
    /// Faults strike already while the cluster is founded.
    pub(super) rough_founding: bool,
    /// In parts of a thousand: how often the list of founders was edited when a node starts.
    pub(super) edits: u64,
    /// In parts of a thousand: how often another client looks while one writes, and after it.
    pub(super) gossip: u64,
    pub(super) weights: Weights,
    pub(super) mix: Mix,
    /// Who waits, listens and caches.
    pub(super) cast: Cast,
    /// What becomes of the membership.
    pub(super) changes: Changes,
    /// How slow links are.
    pub(super) slow: Slow,
    /// Length of a batch from which on it is applied beside the roles.
    pub(super) long_batch: usize,
    /// How long that takes at most.
    pub(super) applying: u64,
    /// Each process draws its own limits on replies, and clients make random choices behind reads.
    pub(super) has_local_limits: bool,
    /// The feature version of the program from which nodes are upgraded.
    pub(super) old_version: FeatureVersion,
    /// The new program waits for an operator before the feature version rises.
    pub(super) is_upgrade_manual: bool,
    /// Operators give the voters priorities, and log in to gateways.
    pub(super) has_priorities: bool,
    /// Operators set and delete quotas.
    pub(super) has_quotas: bool,
    /// An app is deployed, visited and removed.
    pub(super) has_app: bool,
    /// Until the faults end, clients reach those quotas, or the limit of the memory.
    pub(super) lacks_room: bool,
    /// The I/O workers of each node.
    pub(super) workers: usize,
    /// In the end, one user sends slow commands beside another.
    pub(super) has_neighbours: bool,
    /// Reads rely on no lease, so any clock may stop for any time.
    pub(super) stops_clocks: bool,
    /// Whether the first machine, and every second one after it, reports a hypervisor.
    pub(super) is_first_virtual: bool,
    /// A larger promise is sent in parts.
    pub(super) promise_bytes_max: usize,
    /// Who holds read leases.
    pub(super) holders: Holders,
    /// How far apart the nodes are.
    pub(super) regions: Regions,
}

/// The read leases of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Holders {
    /// In parts of a thousand: the nodes that operators want to hold one; 0 in a run without.
    pub(super) share: u64,
    /// How often operators add or remove a holder.
    pub(super) every: u64,
    /// In parts of a thousand: the grants that faults follow at once.
    pub(super) aim: u64,
    /// A holder is taken from the healthy cluster at the end.
    pub(super) loses_one: bool,
}

/// Places that are far apart. The nodes are dealt to them in turn.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Regions {
    count: usize,
    /// What a frame takes from one to another; 0 if there is only one.
    pub(super) one_way: u64,
}

impl Regions {
    /// What distance adds to the time of a frame between two nodes.
    pub(super) const fn between(&self, one: usize, other: usize) -> u64 {
        if one.abs_diff(other).is_multiple_of(self.count) { 0 } else { self.one_way }
    }
}

/// Links that content takes long on, and commands that are long for them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slow {
    /// Bytes a second; 0 for links on which nothing takes any time.
    pub(super) rate: u64,
    /// The links that are slow, by the lowest bits of their number.
    pub(super) links: u64,
    /// Length of a command from which on it goes into the log in parts.
    pub(super) long_command: usize,
}

impl Slow {
    /// Drawn from a source of its own: in runs without slow links everything else is as if there
    /// were none at all.
    fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed ^ SLOW_SALT);
        Self {
            rate: random.pick(&[0, 0, 0, 0, 10_000, 50_000, 200_000]),
            links: if random.chance(500) { u64::MAX } else { random.bits() },
            long_command: random.pick(&[40, 200, 1_000, LONG_COMMAND]),
        }
    }

    pub(super) const fn is_slow(&self, link: usize) -> bool {
        self.links >> (link % 64) & 1 == 1
    }
}

/// Keeps what is drawn for slow links apart from all else of the seed.
const SLOW_SALT: u64 = 0x510e_527f_ade6_82d1;

impl FaultProfile {
    /// Draws the options of a run.
    pub(super) fn drawn(seed: u64, random: &mut Random, options: &Options) -> Self {
        let mut profile = Self::drawn_without_changes(random, options);
        profile.changes = Changes::drawn(seed, options);
        profile.slow = Slow::drawn(seed);
        profile.cast = Cast::drawn(seed);
        profile.draw_etcd(seed, options);
        if profile.cast.has_queues && profile.slow.long_command > 200 {
            // Only then does it show who came first.
            profile.slow.long_command = LONG_COMMAND;
        }
        if profile.cast.has_short_log {
            (profile.segment_bytes, profile.snapshot_after) = (12 * 1024, 8 * 1024);
            (profile.log_kept, profile.request_timeout) = (0, 3 * SECOND);
            (profile.value_bytes, profile.mix.registers) = (2_000, 30);
            profile.weights.pause += 6;
        }
        if profile.cast.has_eviction {
            // What the other clients write must fit, and must not be taken from them.
            (profile.value_bytes, profile.mix.expiring) = (0, 0);
        }
        // From a source of its own: all else is as if there were no such fault.
        let mut flips = Random::new(seed ^ FLIPS);
        let often = flips.between(1, 6);
        profile.weights.memory_flip =
            if flips.chance(200) && profile.unreliable == 0 { often } else { 0 };
        let mut copies = Random::new(seed ^ COPIES);
        let often = copies.between(1, 6);
        profile.weights.second_copy = if copies.chance(250) { often } else { 0 };
        let mut addresses = Random::new(seed ^ ADDRESSES);
        let often = addresses.between(10, 30);
        profile.weights.address = if addresses.chance(250) { often } else { 0 };
        let mut leases = Random::new(seed ^ LEASES);
        if leases.chance(200) {
            // How long a master may freeze follows from one length of the lease.
            (profile.weights.lease, profile.weights.freeze) = (leases.between(5, 25), 0);
        }
        let mut applying = Random::new(seed ^ APPLYING);
        profile.long_batch = applying.pick(&[0, 100, 200, 1_000, usize::MAX, usize::MAX]);
        profile.applying = applying.pick(&[1, 20, 300, 4_000]) * MILLISECOND;
        let mut local = Random::new(seed ^ LOCAL);
        (profile.has_local_limits, profile.is_upgrade_manual) =
            (local.chance(300), local.chance(400));
        profile.promise_bytes_max = local.pick(&[0, 0, 2_000, PROMISE_BYTES_MAX]);
        let released = Vec::from_iter(warlock_store::FEATURE_FLOOR..warlock_store::FEATURE_VERSION);
        profile.old_version = FeatureVersion::new(local.pick(&released));
        profile.is_first_virtual = local.chance(500);
        profile.draw_holders(seed, options);
        profile.draw_regions(seed);
        if Random::new(seed ^ BLACKOUTS).chance(30) {
            profile.holders.aim = 0;
            // Among other faults hardly any outage can be measured.
            profile.unreliable = 0;
            profile.weights = Weights { blackout: 1, ..Weights::default() };
            profile.fault_every = 5 * SECOND;
        }
        if profile.changes.every > 0 {
            // Whoever is a minority of one membership may be all of another: no disk breaks its
            // promises where nodes come and go, but for directories that are lost whole.
            profile.unreliable = 0;
            profile.weights = profile.weights.without_broken_promises();
        }
        if profile.stops_clocks {
            (profile.weights.freeze, profile.weights.upgrade) = (12, 0);
        }
        profile.draw_tenants(Random::new(seed ^ QUOTAS));
        profile.with_priorities(Random::new(seed ^ RANKS))
    }

    fn draw_tenants(&mut self, mut random: Random) {
        self.has_quotas = random.chance(150);
        self.lacks_room =
            self.has_quotas && random.chance(600) && !self.cast.has_history_or_cache();
        self.workers = random.pick(&[1, 1, 2, 3]);
        self.has_neighbours = random.chance(60);
        self.has_app = self.cast.has_users && random.chance(400);
    }

    /// A priority takes effect only after ten quiet seconds, which an ordinary storm lacks.
    fn with_priorities(mut self, mut random: Random) -> Self {
        self.has_priorities = random.chance(80);
        // A transfer would delay the writes that are to wait only for the holder.
        self.holders.loses_one &= !self.has_priorities;
        if self.has_priorities && random.chance(500) {
            self.storm += 12 * SECOND;
            self.fault_every = self.fault_every.max(2 * SECOND);
            self.think *= 3;
        }
        self
    }

    /// The longest usual round trip between two nodes.
    pub(super) const fn round_trip(&self) -> u64 {
        2 * (self.latency + self.regions.one_way)
    }

    fn draw_etcd(&mut self, seed: u64, options: &Options) {
        let mut random = Random::new(seed ^ ETCD);
        if !(random.chance(83) || options.etcd) {
            return;
        }
        // Long values would hardly get through slow links, or in many parts.
        let has_room = self.slow.rate == 0 && self.slow.long_command >= 1_000;
        self.cast = self.cast.of_etcd(has_room && random.chance(700));
        if random.chance(600) {
            // Else most of the run is over before the commands exist.
            self.weights.upgrade = 0;
        }
    }

    fn draw_holders(&mut self, seed: u64, options: &Options) {
        let mut random = Random::new(seed ^ HOLDERS);
        if self.stops_clocks || !(random.chance(350) || options.read_leases) {
            return;
        }
        // A long command that was held up makes the next one rest as long, so none may be long.
        let is_measurable = self.weights.lease == 0 && self.slow.long_command >= 200;
        self.holders = Holders {
            share: random.pick(&[500, 800, 1000]),
            every: random.pick(&[200, 1_000, 5_000]) * MILLISECOND,
            aim: random.pick(&[0, 20, 50, 100]),
            loses_one: random.chance(400) && is_measurable,
        };
        self.clients += READERS;
        // A holder needs a true clock from its first request on, as a master does.
        self.weights.freeze = 0;
        if random.chance(800) {
            // Else most of the run is over before there can be a holder.
            self.weights.upgrade = 0;
        }
        if random.chance(600) {
            // A lease is granted only to a node that keeps up with a master.
            self.fault_every = self.fault_every.max(SECOND);
            (self.loss, self.spikes) = (self.loss.min(20_000), self.spikes.min(2_000));
        }
        if self.holders.loses_one {
            self.request_timeout = self.request_timeout.max(SECOND);
        }
    }

    fn draw_regions(&mut self, seed: u64) {
        let mut random = Random::new(seed ^ REGIONS);
        if random.chance(if self.holders.share > 0 { 250 } else { 60 }) {
            let round_trip = random.pick(&[80, 80, 120, 160, 220, 300]) * MILLISECOND;
            self.regions = Regions { count: random.pick(&[2, 3, 3]), one_way: round_trip / 2 };
            self.latency = self.latency.min(2 * MILLISECOND);
            self.request_timeout = self.request_timeout.max(SECOND);
        }
    }

    fn drawn_without_changes(random: &mut Random, options: &Options) -> Self {
        let drawn = random.pick(&[3, 3, 3, 3, 3, 3, 5, 5, 5, 7, 4, 2, 1]);
        let nodes = options.nodes.map_or(drawn, usize::from);
        let minority = (nodes - 1) / 2;
        let unreliable = match random.chance(400) && minority > 0 {
            true => 1 + random.index(minority),
            false => 0,
        };
        let rough = random.chance(600);
        let rate = |random: &mut Random, choices: &[u64]| {
            if rough { random.pick(choices) } else { 0 }
        };
        let (clients, pipeline) = (random.index(5) + 2, random.pick(&[1, 1, 2, 4, 10]));
        // So many operations per second, all clients together: enough to see what happens, few
        // enough that their order can be found again.
        let rate_of_all = random.pick(&[8, 20, 40, 80]);
        Self {
            nodes,
            clients,
            storm: random.between(3, 16) * SECOND,
            latency: random.pick(&[50, 200, 500, 2_000, 10_000, 30_000]) * MICROSECOND,
            jitter: random.pick(&[10, 100, 1_000, 10_000]) * MICROSECOND,
            sync: random.pick(&[50, 500, 500, 2_000, 10_000, 40_000]) * MICROSECOND,
            step: random.pick(&[0, 0, 20, 200]) * MICROSECOND,
            loss: rate(random, &[0, 0, 1_000, 20_000, 200_000, 400_000]),
            duplication: rate(random, &[0, 0, 10_000, 300_000, 500_000]),
            reordering: rate(random, &[0, 0, 5_000, 200_000]),
            corruption: rate(random, &[0, 0, 300, 3_000]),
            spikes: rate(random, &[0, 0, 2_000, 20_000]),
            fault_every: random.pick(&[60, 150, 400, 400, 1_000]) * MILLISECOND,
            think: clients as u64 * (pipeline + 1) / 2 * SECOND / rate_of_all,
            pipeline,
            keys: random.between(1, 6),
            value_bytes: random.pick(&[0, 0, 20, 300, 2_000]),
            request_timeout: random.pick(&[300, 1_000, 3_000]) * MILLISECOND,
            segment_bytes: random.pick(&[12, 16, 32, 64]) * 1024,
            has_backends: options.backends,
            snapshot_after: random.pick(&[8, 40, 200, 1_000]) * 1024,
            log_kept: random.pick(&[0, 1, 64]) * 1024,
            unreliable,
            crash_in_recovery: random.pick(&[0, 0, 100_000, 400_000]),
            weights: Weights::drawn(random, unreliable > 0),
            mix: Mix::drawn(random),
            gossip: random.pick(&[0, 0, 0, 300, 1000]),
            rough_founding: random.chance(250),
            edits: random.pick(&[0, 0, 100, 500]),
            cast: Cast::default(),
            changes: Changes::default(),
            slow: Slow { rate: 0, links: 0, long_command: usize::MAX },
            long_batch: usize::MAX,
            applying: MILLISECOND,
            has_local_limits: false,
            old_version: FeatureVersion::new(warlock_store::FEATURE_FLOOR),
            is_upgrade_manual: false,
            has_priorities: false,
            has_quotas: false,
            has_app: false,
            lacks_room: false,
            workers: 1,
            has_neighbours: false,
            stops_clocks: options.stopped_clocks,
            is_first_virtual: false,
            promise_bytes_max: PROMISE_BYTES_MAX,
            holders: Holders::default(),
            regions: Regions::default(),
        }
    }
}

impl Weights {
    /// `unreliable`: some disk may break its promises.
    fn drawn(random: &mut Random, unreliable: bool) -> Self {
        // Each kind is there in about half of the runs, and none at all in a few.
        let all = if random.chance(40) { 0 } else { 500 };
        // Nothing is promised of times to live where clocks freeze: not in every second run.
        let freezes = random.chance(500);
        let mut weight = |often: u64| match random.chance(all) {
            true => random.between(1, often),
            false => 0,
        };
        let mut drawn = Self {
            kill: weight(12),
            power_loss: weight(8),
            power_loss_of_all: weight(3),
            pause: weight(12),
            freeze: if freezes { weight(6) } else { 0 },
            suspend: weight(4),
            leave: weight(8),
            partition: weight(14),
            clog: weight(8),
            swizzle: weight(4),
            one_way: weight(8),
            reset: weight(8),
            disk_error: weight(4),
            disk_full: weight(3),
            disk_stall: weight(5),
            wall_step: weight(6),
            clock_rate: weight(6),
            client_reset: weight(8),
            spoil: weight(5),
            upgrade: weight(12),
            ..Self::default()
        };
        if unreliable {
            drawn.wipe = weight(3);
            drawn.set_back = weight(3);
            drawn.disk_lie = weight(5);
            drawn.misdirect = weight(5);
            drawn.rot = weight(8);
            drawn.lose_log = weight(8);
        }
        drawn
    }
}

impl Weights {
    const fn without_broken_promises(self) -> Self {
        Self { wipe: 0, set_back: 0, disk_lie: 0, misdirect: 0, rot: 0, lose_log: 0, ..self }
    }
}

impl Mix {
    fn drawn(random: &mut Random) -> Self {
        let mut weight = || random.pick(&[0, 1, 3, 10]);
        Self {
            registers: 2 + weight(),
            counters: weight(),
            locks: weight(),
            texts: weight(),
            pairs: weight(),
            expiring: weight(),
            waits: random.pick(&[0, 0, 1]),
        }
    }
}

/// The options as a failure reports them: one fact a line.
impl fmt::Display for FaultProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{self:?}");
        let inner = text.trim_start_matches("FaultProfile { ").trim_end_matches(" }");
        for part in inner.split(", ") {
            writeln!(f, "  {part}")?;
        }
        Ok(())
    }
}
