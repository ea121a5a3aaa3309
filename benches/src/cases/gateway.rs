//! Reads over HTTP: keys against etcd, and look-ups in the domain registry.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::Result;
use crate::http_load::{Route, Template};
use crate::pairs::{Comparison, Pair, Plan, compare};
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::etcd::Etcd;
use crate::system::warlock::Warlock;
use crate::workload::{KeyOrder, Load, Stop, Workload};

/// `GET /v1/keys` on the master, against a range request of one key on the leader of etcd.
pub fn keys(warlock: &mut Warlock, etcd: &Etcd, plan: Plan) -> Result<Vec<Bar>> {
    let workload = Workload { reads_percent: 100, ..Workload::default() };
    warlock.preload(workload.keys, workload.value_length)?;
    etcd.preload(workload.keys, workload.value_length)?;
    let ours = on_master(warlock, |key| (format!("GET /v1/keys/{key}"), String::new()))?;
    let template: Template =
        |key| ("POST /v3/kv/range".to_owned(), format!(r#"{{"key":"{}"}}"#, STANDARD.encode(key)));
    let theirs = Route { system: etcd, address: etcd.leader()?, template };
    let comparison = compare(&ours, &theirs, &workload, plan)?;
    let systems = format!("{} / {}", ours.description(), theirs.description());
    let ratio = comparison.ratio(|side| side.operations_per_second)?;
    let figure = "GET /v1/keys vs etcd's JSON gateway: throughput";
    let rate = over(&comparison, |pair| pair.ours.operations_per_second)?;
    Ok(vec![
        Bar::measured("gateway", figure, Unit::Times, Floor::AtLeast(5.0), ratio).on(systems),
        Bar::measured("gateway", "GET /v1/keys per second", Unit::Count, Floor::None, rate),
    ])
}

/// Look-ups by user, with a tenth of `hyperties` on `small` and all of them on `large`.
pub fn registry(
    small: &mut Warlock,
    large: &mut Warlock,
    hyperties: u64,
    plan: Plan,
) -> Result<Vec<Bar>> {
    let (few, many) = (LookUps::new(small, hyperties / 10)?, LookUps::new(large, hyperties)?);
    let workload = Workload { connections: LOOKERS, reads_percent: 100, ..Workload::default() };
    let comparison = compare(&many, &few, &workload, plan)?;
    let bar = |figure: &str, unit, floor, spread| {
        let figure = format!("look-ups in {} hyperties: {figure}", few.users);
        Bar::measured("registry", figure, unit, floor, spread).on(few.description())
    };
    let rate = over(&comparison, |pair| pair.theirs.operations_per_second)?;
    let median = over(&comparison, |pair| pair.theirs.p50_us / 1e3)?;
    let kept = comparison.ratio(|side| side.operations_per_second)?;
    Ok(vec![
        bar("per second", Unit::Count, Floor::AtLeast(35_000.0), rate),
        bar("p50 latency", Unit::Milliseconds, Floor::AtMost(1.0), median),
        bar("throughput with ten times as many", Unit::Times, Floor::AtLeast(0.8), kept),
    ])
}

/// A registry in which each user has one hyperty.
struct LookUps<'a> {
    route: Route<'a>,
    users: u64,
}

impl<'a> LookUps<'a> {
    fn new(warlock: &'a mut Warlock, users: u64) -> Result<Self> {
        let register: Template = |key| {
            let id = format!("hyperty%3A%2F%2Fexample.org%2F{key}");
            (format!("PUT {USERS}{key}/{id}"), HYPERTY.to_owned())
        };
        let route = on_master(warlock, register)?;
        let (connections, order) = (200, KeyOrder::Sequential);
        let each = Workload { connections, keys: users, order, ..Workload::default() };
        route.connect(&each)?.run(Stop::Operations(users))?;
        let template: Template = |key| (format!("GET {USERS}{key}"), String::new());
        Ok(Self { route: Route { template, ..route }, users })
    }
}

impl System for LookUps<'_> {
    fn description(&self) -> &str {
        self.route.description()
    }

    fn pids(&self) -> Vec<u32> {
        self.route.pids()
    }

    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        self.route.connect(&Workload { keys: self.users, ..workload.clone() })
    }
}

fn on_master(warlock: &mut Warlock, template: Template) -> Result<Route<'_>> {
    let master = warlock.master()?;
    Ok(Route { address: warlock.nodes()[master].gateway(), system: warlock, template })
}

fn over(comparison: &Comparison, figure: fn(&Pair) -> f64) -> Result<Spread> {
    Spread::of(comparison.pairs.iter().map(figure))
}

/// Connections that look up. In a closed loop, 35,000 a second and 1 ms allow no more than 35.
const LOOKERS: usize = 32;

const USERS: &str = "/hyperty/user/user%3A%2F%2Fexample.org%2F";

const HYPERTY: &str = concat!(
    r#"{"resources":["chat","voice"],"dataSchemes":["comm"],"expires":3600,"status":"live","#,
    r#""descriptor":"hyperty-catalogue://example.org/chat","runtime":"runtime://example.org/1"}"#,
);
