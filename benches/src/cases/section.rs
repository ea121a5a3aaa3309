//! Lock, read, write and release through each library, against Valkey with replicas and etcd.

use std::env;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::client::Client;
use crate::driver::{Driver, Run};
use crate::etcd_load::EtcdSection;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit, count};
use crate::system::System;
use crate::system::etcd::Etcd;
use crate::system::replicated::ReplicatedValkey;
use crate::system::warlock::{Node, Warlock, WarlockOptions};
use crate::{Context as _, Result};

/// One of Warlock's libraries, and its driver.
#[derive(Debug)]
struct Library {
    name: &'static str,
    driver: fn() -> Result<Command>,
    /// Where it reaches a node.
    address: fn(&Node) -> SocketAddr,
    /// The lock library with which the same driver uses Valkey, if it has one.
    rival: Option<&'static str>,
}

const LIBRARIES: [Library; 5] = [
    Library { name: "Python", driver: python, address: |it| it.client, rival: Some("redis-py") },
    Library { name: "Node", driver: node, address: |it| it.client, rival: Some("redlock") },
    Library { name: "Rust", driver: rust, address: |it| it.client, rival: None },
    Library { name: "Go", driver: go, address: |it| it.client, rival: None },
    Library { name: "Java", driver: java, address: |it| it.client, rival: None },
];

fn python() -> Result<Command> {
    Ok(interpreted(variable("WARLOCK_PYTHON")?.into(), "section.py"))
}

fn node() -> Result<Command> {
    let mut command = interpreted("node".into(), "section.cjs");
    command.env("NODE_PATH", variable("WARLOCK_LIBRARIES")? + "/node_modules");
    Ok(command)
}

fn rust() -> Result<Command> {
    Ok(Command::new(env::current_exe()?.with_file_name("warlock-section")))
}

fn go() -> Result<Command> {
    Ok(Command::new(variable("WARLOCK_BUILT")? + "/go/programs/section"))
}

fn java() -> Result<Command> {
    let mut command = Command::new("java");
    command.args(["-cp", &(variable("WARLOCK_BUILT")? + "/java"), "warlock.SectionDriver"]);
    Ok(command)
}

fn interpreted(interpreter: OsString, file: &str) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("applications").join(file));
    command
}

fn variable(name: &str) -> Result<String> {
    env::var(name).context(format_args!("run this case by scripts/bench, which sets {name}"))
}

/// A driver on one system, and its runs.
struct Side<'a> {
    way: &'static str,
    system: &'a dyn System,
    driver: Driver,
    /// Where the counter is read.
    server: SocketAddr,
    runs: Vec<Run>,
}

impl Side<'_> {
    fn run(&mut self, length: Duration) -> Result<Run> {
        let counter = || {
            if self.way == "etcd" {
                return EtcdSection::counter(self.server);
            }
            let mut client = Client::connect(self.server, Duration::from_secs(60))?;
            let reply = client.request(&[b"GET", b"counter"])?;
            reply.map_or(Ok(0), |it| it.parse::<u64>().context("counter"))
        };
        self.driver.run(length, counter).context(self.way)
    }

    fn spread(&self, figure: fn(&Run) -> f64) -> Result<Spread> {
        Spread::of(self.runs.iter().map(figure))
    }

    /// The ratio of the rates within each round.
    fn against(&self, other: &Self, figure: String) -> Result<Bar> {
        let ratios = self.runs.iter().zip(&other.runs).map(|(own, other)| own.rate / other.rate);
        let (ours, theirs) = (self.spread(|it| it.rate)?, other.spread(|it| it.rate)?);
        Ok(row(figure, Unit::Times, Spread::of(ratios)?)
            .between([(self.system.description(), ours), (other.system.description(), theirs)])
            .remark(format!("{:.0} and {:.0} per second", ours.median, theirs.median)))
    }
}

/// The rows of each table of the page.
#[derive(Default)]
struct Tables {
    valkey: Vec<Bar>,
    script: Vec<Bar>,
    etcd: Vec<Bar>,
    slots: Vec<Bar>,
}

/// Each load gets a new cluster: else it would count the slots of what the others have left.
pub fn measure(root: &Path, options: &WarlockOptions, plan: Plan) -> Result<Vec<Bar>> {
    let (valkey, etcd) = (ReplicatedValkey::start(root, &[])?, Etcd::start(root)?);
    let mut tables = Tables::default();
    for (clients, crowd) in [(1, "one client"), (50, "50 clients")] {
        for library in &LIBRARIES {
            let title = format!("{}, {crowd}", library.name);
            let mut warlock = Warlock::start(root, options)?;
            let master = warlock.master()?;
            let master = &warlock.nodes()[master];
            let side = |way, system, program: fn() -> Result<Command>, address, server| {
                let driver = Driver::start(program()?, way, address, clients);
                let driver = driver.context(format_args!("{title}: {way}"))?;
                Ok::<_, crate::Error>(Side { way, system, driver, server, runs: Vec::new() })
            };
            let (own, primary) = ((library.address)(master), valkey.primary().address());
            let mut sides = vec![
                side("etcd", &etcd as &dyn System, rust, etcd.leader()?, etcd.leader()?)?,
                side("warlock", &warlock, library.driver, own, master.client)?,
            ];
            for way in ["valkey", "valkey-script"].into_iter().filter(|_| library.rival.is_some()) {
                sides.push(side(way, &valkey, library.driver, primary, primary)?);
            }
            let slots = take_turns(&mut sides, master, plan).context(&title)?;
            tables.add(&title, library, &sides, slots)?;
        }
    }
    let Tables { valkey, script, etcd, slots } = tables;
    Ok([valkey, script, etcd, slots].concat())
}

/// Every second round has the reverse order. Returns the slots of a section on Warlock.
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
    /// `sides` are etcd, Warlock, and any on Valkey.
    fn add(
        &mut self,
        title: &str,
        library: &Library,
        sides: &[Side<'_>],
        slots: Spread,
    ) -> Result<()> {
        let cpu = |side: &Side<'_>| side.spread(|it| it.client_us).map(|it| count(it.median));
        let ours = &sides[1];
        let mut remark = format!("client's CPU: {} us", cpu(ours)?);
        self.etcd.push(ours.against(&sides[0], title.to_owned())?);
        if let (Some(rival), [_, _, plain, script]) = (library.rival, sides) {
            self.valkey.push(ours.against(plain, format!("{title}, against {rival}"))?);
            self.script.push(ours.against(script, format!("{title}, against {rival} and script"))?);
            remark = format!("{remark}; {rival}: {} us", cpu(plain)?);
        }
        let slots = row(format!("slots: {title}"), Unit::Count, slots);
        self.slots.push(slots.on(ours.system.description()).remark(remark).detail());
        Ok(())
    }
}

fn row(figure: String, unit: Unit, spread: Spread) -> Bar {
    Bar::measured("section", figure, unit, Floor::None, spread)
}
