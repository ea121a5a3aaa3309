//! All cases in one run: starts what each needs, and goes on when one fails.

mod case;
mod manual;
mod replicated;
mod rivals;
mod settings;

use std::io::Write;
use std::path::PathBuf;

pub use self::case::Case;
pub use self::settings::Settings;
use crate::cases::contests::Contest;
use crate::cases::counts::{allocations, counters, sweep};
use crate::cases::failover::Departure;
use crate::cases::import::imported;
use crate::cases::standard::Standard;
use crate::cases::{
    applications, archive, backends, counts, distance, etcd, eviction, failover, feeds, footprint,
    gateway, growth, large, listeners, locks, membership, python, security, snapshots,
};
use crate::environment::Environment;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Report, Runs};
use crate::system::System as _;
use crate::system::etcd::Etcd;
use crate::system::redis::Redis;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::workload::Workload;
use crate::{Error, Result};

/// A run of the suite.
#[derive(Debug)]
pub struct Suite {
    settings: Settings,
    bars: Vec<Bar>,
    runs: Vec<Runs>,
    /// Shared by the cases that leave a cluster as it was.
    warlock: Option<Warlock>,
    redis: Option<Redis>,
    valkey: Option<Redis>,
    baseline: Option<Warlock>,
}

impl Suite {
    /// A suite with these settings.
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            bars: Vec::new(),
            runs: Vec::new(),
            warlock: None,
            redis: None,
            valkey: None,
            baseline: None,
        }
    }

    /// Goes on from an earlier run with the same method: its cases that have a result stay.
    pub fn resume(&mut self, earlier: &Report) -> Result<()> {
        if earlier.method != self.settings.method() {
            return Err(Error::new(format!("in the report to resume, {}", earlier.method)));
        }
        self.bars.extend(earlier.bars.iter().filter(|it| earlier.has_result(&it.case)).cloned());
        self.runs.extend(earlier.runs.iter().filter(|it| earlier.has_result(&it.case)).cloned());
        Ok(())
    }

    /// Runs `case`. If it fails, it becomes a row that says why.
    pub fn run(&mut self, case: Case, progress: &mut dyn Write) -> Result<()> {
        std::fs::create_dir_all(&self.settings.data_root)?;
        writeln!(progress, "measuring {}", case.name())?;
        let bars_before = self.bars.len();
        if let Err(error) = self.run_case(case) {
            self.bars.push(Bar::failed(case.name(), &error));
            // What failed may have left them in any state.
            self.stop_shared();
        }
        for bar in &self.bars[bars_before..] {
            writeln!(progress, "  {}", bar.summary())?;
        }
        Ok(())
    }

    /// The results so far.
    pub fn report(&self) -> Report {
        let environment = Environment::look(&self.settings.data_root);
        let (bars, runs) = (self.bars.clone(), self.runs.clone());
        Report { environment, method: self.settings.method(), bars, runs }
    }

    fn run_case(&mut self, case: Case) -> Result<()> {
        let of = |name, shape, least| Standard::strings(name, shape, Floor::AtLeast(least));
        let mixed = Standard::strings("half GET, half SET", (50, 1, 50), Floor::None);
        let large = of("SET of 4 KiB", (50, 1, 0), 0.7).with_values(4096);
        match case {
            Case::Set => self.compete(case, &of("SET", (50, 1, 0), 0.9).with_master_cpu(0.85)),
            Case::SetPipelined => self.compete(case, &of("SET, 16 in flight", (50, 16, 0), 1.35)),
            Case::SetLarge => self.compete(case, &large),
            Case::Get => self.compete(case, &of("GET", (50, 1, 100), 0.8)),
            Case::GetPipelined => self.compete(case, &of("GET, 16 in flight", (50, 16, 100), 1.6)),
            Case::Mixed => self.compete(case, &mixed),
            Case::SetAlone => self.compete(case, &of("SET of one connection", (1, 1, 0), 0.55)),
            Case::Follower => self.compete_through_follower(),
            Case::Types => self.compete_with_types(),
            Case::Bullmq => self.compare_applications(case, &[applications::BULLMQ]),
            Case::Applications => self.compare_applications(case, &applications::APPLICATIONS),
            Case::Counts => self.count_instructions(),
            Case::Sweep => self.compare_commands(),
            Case::EtcdNative => self.contest_etcd(),
            Case::Etcd => self.measure_etcd_api(),
            Case::Locks => self.measure_clients(locks::measure),
            Case::LockRate => self.compare_lock_rates(),
            Case::Python => self.compare_python(),
            Case::Scripts => self.measure_clients(locks::measure_scripts),
            Case::ReadScripts => self.measure_read_scripts(),
            Case::Sessions => self.keep_sessions(),
            Case::Fsyncs => self.count_syncs(),
            Case::SystemCalls => self.count_system_calls(),
            Case::Allocations => self.count_allocations(),
            Case::Failover => self.take_away_master(Departure::Killed),
            Case::Handover => self.take_away_master(Departure::Asked),
            Case::Membership => self.change_membership(),
            Case::Memory => self.measure_memory(),
            Case::ManyKeys => self.measure_many_keys(),
            Case::Large => self.measure_large(),
            Case::Sweeps => self.sweep(),
            Case::MemoryTypes => self.measure_types(),
            Case::Idle => self.measure_idle(),
            Case::Snapshot => self.take_snapshots(),
            Case::CatchUp => self.catch_up(),
            Case::Join => self.join(),
            Case::Restart => self.restart(),
            Case::Growth => self.measure_growth(),
            Case::Listeners => self.measure_clients(listeners::measure),
            Case::Caches => self.measure_clients(listeners::measure_caches),
            Case::Eviction => self.count_misses(),
            Case::Import | Case::Archive | Case::ArchiveMemory => self.measure_tool(case),
            Case::Ordered => self.measure_ordered(),
            Case::Disk => self.measure_disk(),
            Case::Redis => self.measure_side(),
            Case::Users => self.measure_users(),
            Case::Tls => self.measure_tls(),
            Case::FailoverTls => self.take_away_master_with_tls(),
            Case::Feeds => self.measure_feeds(),
            Case::Gateway => self.measure_gateway(),
            Case::Registry => self.measure_registry(),
            Case::Distance => self.measure_distance(),
            Case::Section | Case::SectionCold | Case::SectionCalls => self.section(case),
            Case::AgainstReplicatedValkey => self.against_replicated_valkey(),
            Case::AgainstZookeeper => self.against_zookeeper(),
            Case::AgainstValkey => self.against_valkey(),
            Case::AgainstEtcd => self.against_etcd(),
            Case::TlsCost => self.tls_cost(),
            Case::ClockFreeReads => self.clock_free_reads(),
            Case::ReleaseCost => self.release_cost(),
            Case::Latency => self.latency(),
            Case::Pauses => self.pauses(),
            Case::KeySize => self.key_size(),
        }
    }

    fn record(&mut self, (bars, runs): (Vec<Bar>, Runs)) {
        self.bars.extend(bars);
        self.runs.push(runs);
    }

    fn contest_etcd(&mut self) -> Result<()> {
        let (case, workload) = (Case::EtcdNative.name(), Workload::default());
        let contest =
            Contest { case, name: "SET vs etcd put", workload, floor: Floor::AtLeast(8.0) };
        let plan = self.settings.plan;
        let etcd = Etcd::start(&self.settings.data_root)?;
        let (warlock, _) = self.shared()?;
        let (bars, runs) = contest.run(warlock, &etcd, plan)?;
        let locks = locks::against_etcd(warlock, &etcd, plan)?;
        self.bars.extend(bars.into_iter().chain([locks]));
        self.runs.push(runs);
        Ok(())
    }

    fn measure_etcd_api(&mut self) -> Result<()> {
        self.stop_shared();
        etcd::calls(&self.settings)?.into_iter().for_each(|result| self.record(result));
        self.bars.extend(etcd::times(&self.settings)?);
        Ok(())
    }

    fn compare_python(&mut self) -> Result<()> {
        let bars = python::compare(self.fresh()?, &self.settings.data_root, self.settings.plan)?;
        self.bars.extend(bars);
        Ok(())
    }

    fn count_instructions(&mut self) -> Result<()> {
        self.stop_shared();
        self.bars.extend(counts::measure(&self.settings.data_root, &self.settings.warlockd)?);
        Ok(())
    }

    fn compare_commands(&mut self) -> Result<()> {
        self.stop_shared();
        let Settings { data_root, warlockd, plan, .. } = &self.settings;
        self.bars.extend(sweep::measure(data_root, warlockd, plan.pairs)?);
        Ok(())
    }

    fn keep_sessions(&mut self) -> Result<()> {
        let bar = locks::keep_sessions(&mut self.fresh()?)?;
        self.bars.push(bar);
        Ok(())
    }

    fn count_syncs(&mut self) -> Result<()> {
        let rounds = self.settings.plan.pairs;
        let operations = self.settings.counted_operations;
        let (warlock, _) = self.shared()?;
        let bar = counters::syncs(warlock, rounds, operations)?;
        self.bars.push(bar);
        Ok(())
    }

    fn count_system_calls(&mut self) -> Result<()> {
        let operations = self.settings.counted_operations;
        let (warlock, redis) = self.shared()?;
        let bars = counters::system_calls(warlock, redis, operations)?;
        self.bars.extend(bars);
        Ok(())
    }

    fn count_allocations(&mut self) -> Result<()> {
        self.stop_shared();
        let program = self.settings.warlockd.clone();
        let operations = self.settings.allocating_operations;
        let root = &self.settings.data_root;
        self.bars.extend(allocations::measure(root, &program, operations)?);
        Ok(())
    }

    fn take_away_master(&mut self, departure: Departure) -> Result<()> {
        let mut warlock = self.fresh()?;
        let rounds = self.settings.failovers;
        self.bars.extend(failover::measure(&mut warlock, departure, rounds)?);
        Ok(())
    }

    fn change_membership(&mut self) -> Result<()> {
        let mut warlock = self.fresh()?;
        let rounds = self.settings.failovers.div_ceil(4);
        self.bars.extend(membership::measure(&mut warlock, rounds)?);
        Ok(())
    }

    fn measure_memory(&mut self) -> Result<()> {
        let warlock = self.fresh()?;
        let redis = Redis::start(&self.settings.data_root)?;
        self.bars.extend(footprint::memory(&warlock, &redis, self.settings.memory_keys)?);
        Ok(())
    }

    fn measure_many_keys(&mut self) -> Result<()> {
        let (warlock, valkey) = (self.fresh()?, Redis::start_valkey(&self.settings.data_root)?);
        self.bars.extend(footprint::many_keys(&warlock, &valkey, self.settings.plan)?);
        Ok(())
    }

    fn measure_large(&mut self) -> Result<()> {
        let mut warlock = self.fresh()?;
        let redis = Redis::start(&self.settings.data_root)?;
        let (elements, plan) = (self.settings.memory_keys, self.settings.plan);
        self.bars.extend(large::measure(&mut warlock, &redis, elements, plan)?);
        Ok(())
    }

    fn sweep(&mut self) -> Result<()> {
        let mut warlock = self.fresh()?;
        let (keys, elements) = (self.settings.snapshot_keys, self.settings.memory_keys);
        self.bars.extend(large::sweep(&mut warlock, keys, elements)?);
        Ok(())
    }

    fn measure_types(&mut self) -> Result<()> {
        let warlock = self.fresh()?;
        let redis = Redis::start(&self.settings.data_root)?;
        self.bars.extend(large::memory(&warlock, &redis, self.settings.memory_keys)?);
        Ok(())
    }

    fn measure_idle(&mut self) -> Result<()> {
        let warlock = self.fresh()?;
        self.bars.extend(footprint::idle(&warlock, self.settings.idle)?);
        Ok(())
    }

    fn take_snapshots(&mut self) -> Result<()> {
        let warlock = self.fresh()?;
        let (keys, run) = (self.settings.snapshot_keys, self.settings.plan.run);
        self.bars.extend(snapshots::taken(&warlock, keys, run)?);
        Ok(())
    }

    fn catch_up(&mut self) -> Result<()> {
        let mut warlock = self.fresh()?;
        let (keys, run) = (self.settings.catch_up_keys, self.settings.plan.run);
        self.bars.extend(snapshots::caught_up(&mut warlock, keys, run)?);
        Ok(())
    }

    fn join(&mut self) -> Result<()> {
        let mut warlock = self.fresh()?;
        let (keys, run) = (self.settings.catch_up_keys, self.settings.plan.run);
        self.bars.extend(snapshots::joined(&mut warlock, keys, run)?);
        Ok(())
    }

    fn restart(&mut self) -> Result<()> {
        let mut warlock = self.fresh()?;
        let mut redis = Redis::start(&self.settings.data_root)?;
        let keys = self.settings.restart_keys;
        self.bars.extend(snapshots::restarted(&mut warlock, &mut redis, keys)?);
        Ok(())
    }

    fn measure_clients(
        &mut self,
        measure: fn(&mut Warlock, &Redis, Plan) -> Result<Vec<Bar>>,
    ) -> Result<()> {
        let plan = self.settings.plan;
        let (warlock, redis) = self.shared()?;
        let bars = measure(warlock, redis, plan)?;
        self.bars.extend(bars);
        Ok(())
    }

    fn count_misses(&mut self) -> Result<()> {
        let mut warlock =
            self.fresh_with(&[("BACKEND_MEMORY_MAX", &eviction::MEMORY_MAX.to_string())])?;
        let redis = Redis::start(&self.settings.data_root)?;
        self.bars.extend(eviction::measure(&mut warlock, &redis, self.settings.cache_requests)?);
        Ok(())
    }

    fn measure_growth(&mut self) -> Result<()> {
        self.stop_shared();
        let options = WarlockOptions::new(self.settings.warlockd.clone());
        self.bars.extend(growth::measure(&self.settings.data_root, &options)?);
        Ok(())
    }

    fn measure_tool(&mut self, case: Case) -> Result<()> {
        self.stop_shared();
        let bars = if case == Case::Import {
            let (warlock, redis) = (self.fresh()?, Redis::start(&self.settings.data_root)?);
            imported(&self.admin(), &warlock, &redis, self.settings.snapshot_keys)?
        } else if case == Case::Archive {
            archive::measure(&self.settings)?
        } else {
            archive::memory(&self.settings)?
        };
        self.bars.extend(bars);
        Ok(())
    }

    fn measure_ordered(&mut self) -> Result<()> {
        let (memory, mut ordered) =
            (self.fresh()?, self.fresh_with(&[("BACKEND_KIND", "ordered")])?);
        let (keys, plan) = (self.settings.memory_keys, self.settings.plan);
        self.bars.extend(backends::ordered(&mut ordered, &memory, keys, plan)?);
        Ok(())
    }

    fn measure_disk(&mut self) -> Result<()> {
        let (keys, plan) = (self.settings.disk_keys, self.settings.plan);
        let memory = keys * 1024 / 8;
        let warlock = self
            .fresh_with(&[("BACKEND_KIND", "disk"), ("BACKEND_CACHE_MAX", &memory.to_string())])?;
        self.bars.extend(backends::disk(&warlock, keys, memory, plan)?);
        Ok(())
    }

    fn measure_side(&mut self) -> Result<()> {
        let mut warlock = self.fresh_with(&[("BACKEND_KIND", "redis")])?;
        let redis = Redis::start(&self.settings.data_root)?;
        self.bars.extend(backends::redis(&mut warlock, &redis, self.settings.plan)?);
        Ok(())
    }

    fn measure_users(&mut self) -> Result<()> {
        let (mut secured, open) = (self.fresh()?, self.fresh()?);
        self.bars.extend(security::users(&mut secured, &open, self.settings.plan)?);
        Ok(())
    }

    fn measure_tls(&mut self) -> Result<()> {
        let (mut warlock, plan) = (self.fresh()?, self.settings.plan);
        let mut valkey = Redis::start_valkey(&self.settings.data_root)?;
        self.bars.extend(security::against_valkey(&self.admin(), &mut warlock, &mut valkey, plan)?);
        drop(valkey);
        let open = self.fresh()?;
        self.bars.extend(security::against_plain(&mut warlock, &open, plan)?);
        Ok(())
    }

    fn take_away_master_with_tls(&mut self) -> Result<()> {
        let (mut warlock, rounds) = (self.fresh()?, self.settings.failovers);
        self.bars.extend(security::failover(&self.admin(), &mut warlock, rounds)?);
        Ok(())
    }

    fn measure_read_scripts(&mut self) -> Result<()> {
        let (mut warlock, valkey) = (self.fresh()?, Redis::start_valkey(&self.settings.data_root)?);
        let keys = Workload { reads_percent: 100, ..Workload::default() };
        warlock.preload(keys.keys, keys.value_length)?;
        valkey.preload(keys.keys, keys.value_length)?;
        let words = ["EVAL_RO", "return redis.call('GET', KEYS[1])", "1", "KEY"].map(str::to_owned);
        for (name, pipeline) in [("EVAL_RO vs Valkey", 1), ("EVAL_RO, 16 in flight, vs Valkey", 16)]
        {
            let workload = Workload { pipeline, words: words.to_vec(), ..keys.clone() };
            let (case, floor) = (Case::ReadScripts.name(), Floor::AtLeast(1.0));
            let contest = Contest { case, name, workload, floor };
            self.record(contest.run(&mut warlock, &valkey, self.settings.plan)?);
        }
        Ok(())
    }

    fn measure_feeds(&mut self) -> Result<()> {
        let (mut fed, plain) = (self.fresh()?, self.fresh()?);
        self.bars.extend(feeds::writes(&mut fed, &plain, self.settings.plan)?);
        drop((fed, plain));
        let mut warlock = self.fresh()?;
        self.bars.extend(feeds::followers(&mut warlock, self.settings.plan)?);
        Ok(())
    }

    fn measure_gateway(&mut self) -> Result<()> {
        let (mut warlock, etcd) = (self.fresh()?, Etcd::start(&self.settings.data_root)?);
        self.bars.extend(gateway::keys(&mut warlock, &etcd, self.settings.plan)?);
        Ok(())
    }

    fn measure_registry(&mut self) -> Result<()> {
        let enabled = [("REGISTRY_ENABLED", "true")];
        let (mut small, mut large) = (self.fresh_with(&enabled)?, self.fresh_with(&enabled)?);
        let (hyperties, plan) = (self.settings.memory_keys, self.settings.plan);
        self.bars.extend(gateway::registry(&mut small, &mut large, hyperties, plan)?);
        Ok(())
    }

    fn admin(&self) -> PathBuf {
        self.settings.warlockd.with_file_name("warlock-admin")
    }

    fn shared(&mut self) -> Result<(&mut Warlock, &Redis)> {
        let root = &self.settings.data_root;
        let warlock = match &mut self.warlock {
            Some(warlock) => warlock,
            empty @ None => {
                let options = WarlockOptions::new(self.settings.warlockd.clone());
                empty.insert(Warlock::start(root, &options)?)
            }
        };
        let redis = match &mut self.redis {
            Some(redis) => redis,
            empty @ None => empty.insert(Redis::start(root)?),
        };
        Ok((warlock, redis))
    }

    fn measure_distance(&mut self) -> Result<()> {
        self.stop_shared();
        let Settings { warlockd, data_root, bulk_seconds, .. } = &self.settings;
        self.bars.extend(distance::measure(warlockd, data_root, *bulk_seconds)?);
        Ok(())
    }

    fn stop_shared(&mut self) {
        (self.warlock, self.redis, self.valkey, self.baseline) = (None, None, None, None);
    }

    /// A new cluster, with the machine to itself.
    fn fresh(&mut self) -> Result<Warlock> {
        self.fresh_with(&[])
    }

    /// The same with these settings, named as in the environment.
    fn fresh_with(&mut self, settings: &[(&str, &str)]) -> Result<Warlock> {
        self.stop_shared();
        let mut options = WarlockOptions::new(self.settings.warlockd.clone());
        for (name, value) in settings {
            options.environment.push((format!("WARLOCK_{name}"), (*value).to_owned()));
        }
        Warlock::start(&self.settings.data_root, &options)
    }
}
