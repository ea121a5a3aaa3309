//! The cases of `docs/reference/performance.md`. Each measures only the rows that the page shows.

use std::time::Duration;

use super::{Case, Suite};
use crate::cases::contests::Contest;
use crate::cases::failover::{self, Departure};
use crate::cases::{applications, etcd, footprint, locks, security};
use crate::client::Client;
use crate::pairs::run_once;
use crate::report::{Bar, Floor, Rates, Runs, Spread, Unit, Verdict, with_range};
use crate::system::System;
use crate::system::etcd::Etcd;
use crate::system::redis::Redis;
use crate::system::rival::Rival;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::workload::Workload;
use crate::{Error, Result};

/// The numbers of clients in the plot.
const CLIENTS: [usize; 6] = [1, 4, 16, 64, 256, 1_000];

/// 50 clients with so many requests in flight on each, and this percentage of reads.
fn load(pipeline: usize, reads_percent: u8) -> Workload {
    Workload { pipeline, reads_percent, ..Workload::default() }
}

impl Suite {
    /// Each load gets empty systems: else it would pay for snapshots of what the others have left.
    pub(super) fn against_valkey(&mut self) -> Result<()> {
        let (case, plan) = (Case::AgainstValkey, self.settings.plan);
        for (name, workload, through_follower) in [
            ("`SET`, one client", Workload { connections: 1, ..load(1, 0) }, false),
            ("`SET`", load(1, 0), false),
            ("`SET`, 16 in flight", load(16, 0), false),
            ("`SET` of 4 KiB", Workload { value_length: 4096, keys: 10_000, ..load(1, 0) }, false),
            ("`SET` through a follower", load(1, 0), true),
            ("`GET`", load(1, 100), false),
            ("`GET`, 16 in flight", load(16, 100), false),
        ] {
            let (mut warlock, valkey) = self.fresh_beside_valkey()?;
            if through_follower {
                warlock.use_follower()?;
            }
            self.contest(case, name, workload, &mut warlock, &valkey)?;
        }
        let (mut warlock, valkey) = self.fresh_beside_valkey()?;
        let bar = locks::compare_rates(&mut warlock, Rival::Redis(&valkey), plan)?;
        self.show(case, "take and release a lock", bar);
        drop((warlock, valkey));
        let (mut warlock, valkey) = self.fresh_beside_valkey()?;
        let bar = applications::BULLMQ.compare("", &mut warlock, Rival::Redis(&valkey), plan)?;
        self.show(case, "BullMQ jobs, two workers", bar);
        Ok(())
    }

    pub(super) fn against_etcd(&mut self) -> Result<()> {
        self.stop_shared();
        let (mut bars, case) = (Vec::new(), Case::AgainstEtcd);
        for (ratios, runs) in etcd::calls(&self.settings)? {
            bars.extend(ratios.into_iter().next());
            self.runs.push(Runs { case: case.name().to_owned(), ..runs });
        }
        for bar in bars.into_iter().chain([etcd::locks(&self.settings)?]) {
            let name = bar.figure.split(" vs ").next().unwrap_or_default().to_owned();
            self.show(case, &name, bar);
        }
        Ok(())
    }

    pub(super) fn tls_cost(&mut self) -> Result<()> {
        for (name, workload) in [("`SET`", load(1, 0)), ("`GET`, 16 in flight", load(16, 100))] {
            let (mut secured, open) = (self.fresh()?, self.fresh()?);
            security::secure(&self.admin(), &mut secured)?;
            let name = format!("TLS and a user against neither: {name}");
            self.contest(Case::TlsCost, &name, workload, &mut secured, &open)?;
        }
        Ok(())
    }

    pub(super) fn clock_free_reads(&mut self) -> Result<()> {
        for (name, workload) in [
            ("`GET`, one client", Workload { connections: 1, ..load(1, 100) }),
            ("`GET`", load(1, 100)),
            ("`GET`, 16 in flight", load(16, 100)),
        ] {
            let (mut clock_free, leased) = (self.fresh()?, self.fresh()?);
            for (system, value) in [(clock_free.nodes(), "yes"), (leased.nodes(), "no")] {
                let mut client = Client::connect(system[0].client, Duration::from_secs(10))?;
                client.request(&[b"CONFIG", b"SET", b"clock-free-reads", value.as_bytes()])?;
            }
            self.contest(Case::ClockFreeReads, name, workload, &mut clock_free, &leased)?;
        }
        Ok(())
    }

    pub(super) fn release_cost(&mut self) -> Result<()> {
        let options = self.settings.release.clone().map(WarlockOptions::new);
        let options = options.ok_or_else(|| Error::new("name the other build with --release"))?;
        for (name, workload) in [
            ("`SET`", load(1, 0)),
            ("`SET`, 16 in flight", load(16, 0)),
            ("`GET`, 16 in flight", load(16, 100)),
        ] {
            let dist = self.fresh()?;
            let mut release = Warlock::start(&self.settings.data_root, &options)?;
            let name = format!("`cargo install` against `dist`: {name}");
            self.contest(Case::ReleaseCost, &name, workload, &mut release, &dist)?;
        }
        Ok(())
    }

    /// The three systems take turns. A point has half as many runs as a comparison has pairs.
    pub(super) fn latency(&mut self) -> Result<()> {
        let (warlock, valkey) = self.fresh_beside_valkey()?;
        let (etcd, plan) = (Etcd::start(&self.settings.data_root)?, self.settings.plan);
        let systems: [&dyn System; 3] = [&warlock, &valkey, &etcd];
        for connections in CLIENTS {
            let (workload, mut runs) =
                (Workload { connections, ..load(1, 0) }, vec![Vec::new(); 3]);
            for round in 0..(plan.pairs / 2).max(1) {
                for index in (round..round + 3).map(|turn| turn % 3) {
                    runs[index].push(run_once(systems[index], &workload, plan)?);
                }
            }
            for (system, runs) in systems.into_iter().zip(runs) {
                let rates = Rates::of(system.description(), runs.iter().copied())?;
                let figure = format!("{connections} writing at once");
                let spread = rates.operations_per_second;
                let bar = Bar::measured("latency", figure, Unit::Count, Floor::None, spread);
                let bar = bar.on(system.description()).remark(format!("{} runs", runs.len()));
                self.bars.push(Bar { rates: Some(vec![rates]), ..bar.detail() });
            }
        }
        Ok(())
    }

    /// Each system has as many rounds as a comparison has pairs. A lost write fails the case.
    pub(super) fn pauses(&mut self) -> Result<()> {
        for (departure, name) in [
            (Departure::Asked, "the master is shut down (`SIGTERM`)"),
            (Departure::Killed, "the master's process dies (`kill -9`)"),
            (Departure::Silent, "the master falls silent (`SIGSTOP`)"),
        ] {
            let rounds = self.settings.plan.pairs;
            let bars = failover::measure(&mut self.fresh()?, departure, rounds)?;
            let [pause, _, lost] = &bars[..] else { return Err(Error::new("no pause")) };
            if lost.measured != Some(Spread::single(0.0)) {
                return Err(Error::new(lost.summary()));
            }
            let mut remark = format!("{rounds} rounds");
            if departure != Departure::Asked {
                let etcd = |_| etcd::pause_of_etcd(&self.settings, departure.signal());
                let pauses: Vec<f64> = (0..rounds).map(etcd).collect::<Result<_>>()?;
                remark += &format!("; etcd: {}", with_range(Spread::of(pauses)?, pause.unit));
            }
            self.show(Case::Pauses, name, pause.clone().remark(remark));
            self.show(Case::Pauses, &format!("{name}: writes lost"), lost.clone().detail());
        }
        Ok(())
    }

    pub(super) fn key_size(&mut self) -> Result<()> {
        let ((warlock, valkey), keys) = (self.fresh_beside_valkey()?, self.settings.memory_keys);
        let bars = footprint::memory(&warlock, &valkey, keys)?;
        let [ours, Bar { measured: Some(theirs), .. }] = &bars[..] else {
            return Err(Error::new("no size"));
        };
        let keys = Unit::Count.format(keys as f64);
        let remark = format!("{keys} keys; Valkey: {}", with_range(*theirs, ours.unit));
        let name = "memory of a key beyond its name and value";
        self.show(Case::KeySize, name, ours.clone().remark(remark));
        Ok(())
    }

    fn fresh_beside_valkey(&mut self) -> Result<(Warlock, Redis)> {
        Ok((self.fresh()?, Redis::start_valkey(&self.settings.data_root)?))
    }

    /// Keeps only the ratio of throughputs: its rates have the other figures.
    pub(super) fn contest(
        &mut self,
        case: Case,
        name: &str,
        workload: Workload,
        ours: &mut Warlock,
        theirs: &dyn System,
    ) -> Result<()> {
        let contest = Contest { case: case.name(), name, workload, floor: Floor::None };
        let (mut bars, runs) = contest.run(ours, theirs, self.settings.plan)?;
        self.show(case, name, bars.swap_remove(0));
        self.runs.push(runs);
        Ok(())
    }

    /// Makes `bar` a row of `case`. Targets are a matter of the other cases.
    pub(super) fn show(&mut self, case: Case, figure: &str, bar: Bar) {
        let (case, figure) = (case.name().to_owned(), figure.to_owned());
        let (floor, verdict) = (Floor::None, Verdict::Informative);
        self.bars.push(Bar { case, figure, floor, verdict, ..bar });
    }
}
