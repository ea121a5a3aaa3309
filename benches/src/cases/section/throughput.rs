//! Sections per second and the client's CPU time, against a plain socket, Valkey and etcd.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::{LIBRARIES, Library, RUST};
use crate::client::Client;
use crate::driver::{Driver, Run, Tasks};
use crate::etcd_load::EtcdSection;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit, count};
use crate::system::System;
use crate::system::etcd::Etcd;
use crate::system::replicated::ReplicatedValkey;
use crate::system::warlock::{Node, Warlock, WarlockOptions};
use crate::{Context as _, Result};

const LOADS: [(&str, Tasks); 3] = [
    ("one task", Tasks::ONE),
    ("50 tasks on one lock", Tasks { count: 50, locks: 1 }),
    ("50 tasks with a lock each", Tasks { count: 50, locks: 50 }),
];

/// A driver on one system, and its runs.
struct Side<'a> {
    way: &'static str,
    system: &'a dyn System,
    driver: Driver,
    server: SocketAddr,
    runs: Vec<Run>,
}

impl Side<'_> {
    fn run(&mut self, length: Duration) -> Result<Run> {
        let keys = self.driver.counters();
        let total = || {
            if self.way == "etcd" {
                return EtcdSection::total(self.server);
            }
            let words = keys.iter().map(String::as_bytes);
            let reads: Vec<_> = words.map(|key| vec![&b"GET"[..], key]).collect();
            let values = Client::connect(self.server, Duration::from_secs(60))?.pipeline(&reads)?;
            values.iter().flatten().map(|it| it.parse::<u64>().context("counter")).sum()
        };
        self.driver.run(length, total).context(self.way)
    }

    fn rates(&self) -> Result<Spread> {
        Spread::of(self.runs.iter().map(|it| it.rate))
    }

    /// Microseconds of CPU time for a section. One run is too short for the clock's ticks of 10 ms.
    fn cpu(&self) -> f64 {
        let time: Duration = self.runs.iter().map(|it| it.cpu).sum();
        time.as_secs_f64() * 1e6 / self.runs.iter().map(|it| it.sections).sum::<f64>()
    }

    /// The ratio of the rates within each round.
    fn against(&self, other: &Self, figure: String) -> Result<Bar> {
        let ratios = self.runs.iter().zip(&other.runs).map(|(own, other)| own.rate / other.rate);
        let (ours, theirs) = (self.rates()?, other.rates()?);
        Ok(row(figure, Unit::Times, Spread::of(ratios)?)
            .between([(self.system.description(), ours), (other.system.description(), theirs)])
            .remark(format!("{:.0} and {:.0} per second", ours.median, theirs.median)))
    }
}

/// The rows of each table of the page.
#[derive(Default)]
struct Tables {
    valkey: Vec<Bar>,
    etcd: Vec<Bar>,
    reads: Vec<Bar>,
    cpu: Vec<Bar>,
    details: Vec<Bar>,
}

/// Measures each load on a new cluster, which keeps the slots for the leftovers of earlier loads
/// out of the count.
pub fn measure(root: &Path, options: &WarlockOptions, plan: Plan) -> Result<Vec<Bar>> {
    let (valkey, etcd) = (ReplicatedValkey::start(root, &[])?, Etcd::start(root)?);
    let mut tables = Tables::default();
    for library in &LIBRARIES {
        for (load, tasks) in LOADS {
            let title = format!("{}, {load}", library.name);
            let mut warlock = Warlock::start(root, options)?;
            let master = warlock.master()?;
            let master = &warlock.nodes()[master];
            let side = |library: &Library, way, system, server| {
                let driver = library.start(way, server, tasks)?;
                Ok::<_, crate::Error>(Side { way, system, driver, server, runs: Vec::new() })
            };
            let mut sides = vec![
                side(library, "warlock", &warlock as &dyn System, master.client)?,
                side(library, "warlock-reads", &warlock, master.client)?,
                side(library, "socket", &warlock, master.client)?,
            ];
            sides.push(match library.peer {
                Some(_) => side(library, "valkey", &valkey, valkey.primary().address())?,
                None => side(&RUST, "etcd", &etcd, etcd.leader()?)?,
            });
            let slots = take_turns(&mut sides, master, plan).context(&title)?;
            tables.add(&title, library, &sides, slots)?;
        }
    }
    let Tables { valkey, etcd, reads, cpu, details } = tables;
    Ok([valkey, etcd, reads, cpu, details].concat())
}

/// Every second round has the reverse order. Returns the slots of a section through the library.
fn take_turns(sides: &mut [Side<'_>], master: &Node, plan: Plan) -> Result<Spread> {
    let (decided, mut slots) = (|| master.metric("warlock_slots_decided_total"), Vec::new());
    for side in &mut *sides {
        side.run(2 * plan.warm_up)?;
    }
    for round in 0..plan.pairs {
        for turn in 0..sides.len() {
            let side = &mut sides[if round % 2 == 0 { turn } else { sides.len() - 1 - turn }];
            let (before, run) = (decided()?, side.run(plan.run)?);
            if side.way == "warlock" {
                slots.push((decided()? - before) / run.sections);
            }
            side.runs.push(run);
        }
    }
    Spread::of(slots)
}

impl Tables {
    /// `sides` are the library without and with `reads`, the plain socket, and the peer.
    fn add(
        &mut self,
        title: &str,
        library: &Library,
        sides: &[Side<'_>],
        slots: Spread,
    ) -> Result<()> {
        let [ours, reads, socket, peer] = sides.as_array().expect("a load has four sides");
        let mut times = format!("{} us; socket: {} us", count(ours.cpu()), count(socket.cpu()));
        let table = library.peer.map_or(&mut self.etcd, |name| {
            times = format!("{times}; {name}: {} us", count(peer.cpu()));
            &mut self.valkey
        });
        table.push(ours.against(peer, title.to_owned())?);
        self.reads.push(reads.against(ours, format!("with `reads`: {title}"))?);
        let system = ours.system.description();
        let ratio = Spread::single(ours.cpu() / socket.cpu());
        self.cpu.push(row(format!("CPU: {title}"), Unit::Times, ratio).on(system).remark(times));
        self.details.push(socket.against(peer, format!("plain socket: {title}"))?.detail());
        self.details.push(row(format!("slots: {title}"), Unit::Count, slots).on(system).detail());
        Ok(())
    }
}

fn row(figure: String, unit: Unit, spread: Spread) -> Bar {
    Bar::measured("section", figure, unit, Floor::None, spread)
}
