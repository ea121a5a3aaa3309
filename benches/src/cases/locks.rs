//! Locks: taken and released by one client and by many, handed over, and kept by sessions.

use std::cell::RefCell;
use std::iter::repeat_n;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use warlock_support::process::cpu_time;

use super::contests::Contest;
use super::listeners::{in_turns, microseconds, ratio};
use crate::client::Client;
use crate::crowd::Crowd;
use crate::pairs::Plan;
use crate::reply::reply_text;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::etcd::Etcd;
use crate::system::redis::Redis;
use crate::system::replicated::ReplicatedValkey;
use crate::system::rival::Rival;
use crate::system::warlock::Warlock;
use crate::system::zookeeper::ZooKeeper;
use crate::workload::{Load as _, Stop, Workload};
use crate::zookeeper_load::Operation;
use crate::{Error, Result, etcd_load};

/// How libraries release a lock, and the name by which servers know that.
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";
const RELEASE_SHA: &str = "2e47b373b4dbd63ee966d2eb9fe24ed6a138ad4e";

pub(super) const CLIENTS: usize = 50;
const NAMES: usize = 1000;
const WAITERS: usize = 100;
const HAND_OVERS: usize = 2000;

const SESSIONS: usize = 100_000;
const SESSION_CONNECTIONS: usize = 1000;
const RENEWED_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Way {
    Native,
    /// `SET NX` and [`RELEASE`].
    Script,
    /// The same with `WAIT 1` behind each.
    AwaitedScript,
}

/// What one client waits for a lock that is free, and for one that others stand in line for.
pub fn measure(warlock: &mut Warlock, redis: &Redis, plan: Plan) -> Result<Vec<Bar>> {
    let (own, other) = (prepare(warlock, redis)?, redis.address());
    let both = format!("{} / {}", warlock.description(), redis.description());
    let p50 = |address, way| move || Ok(cycle(address, way, 1, plan.run)?.1);
    let mut bars = Vec::new();
    for (way, name) in [(Way::Native, "native"), (Way::Script, "by script")] {
        let figure = format!("take and release by one client, {name}, p50, vs Redis by script");
        let spreads = in_turns(plan, p50(own, way), p50(other, Way::Script))?;
        bars.push(ratio("locks", &figure, Floor::AtMost(1.8), spreads, "us").on(&both));
    }
    let handed: Vec<f64> =
        (0..plan.pairs).map(|round| hand_over(own, round)).collect::<Result<_>>()?;
    let figure = "release to the grant of the next of 100, in order, p50";
    let bar =
        Bar::measured("locks", figure, Unit::Milliseconds, Floor::AtMost(1.5), Spread::of(handed)?);
    bars.push(bar.on(warlock.description()));
    Ok(bars)
}

/// Throughput of the script that releases a lock which is held.
pub fn measure_scripts(warlock: &mut Warlock, redis: &Redis, plan: Plan) -> Result<Vec<Bar>> {
    prepare(warlock, redis)?;
    let (mut bars, owned) = (Vec::new(), |text: &str| text.split(' ').map(str::to_owned).collect());
    for (name, pipeline, floor) in
        [("release script vs Redis", 1, 0.8), ("release script, 16 in flight, vs Redis", 16, 0.9)]
    {
        let (words, refill) =
            (owned(&format!("EVALSHA {RELEASE_SHA} 1 KEY me")), owned("SET KEY me"));
        let workload = Workload { pipeline, words, refill, keys: 1 << 39, ..Workload::default() };
        let contest = Contest { case: "scripts", name, workload, floor: Floor::AtLeast(floor) };
        bars.extend(contest.run(warlock, redis, plan)?.0);
    }
    Ok(bars)
}

/// Native locks a second, against `SET NX` and the release script, or against a baseline's own.
pub fn compare_rates(warlock: &mut Warlock, rival: Rival<'_>, plan: Plan) -> Result<Bar> {
    let (own, way, how) = match rival {
        Rival::Redis(redis) => (prepare(warlock, redis)?, Way::Script, " by script"),
        Rival::Baseline(_) => (master_of(warlock)?, Way::Native, ""),
    };
    let rate = |address, way| {
        move || {
            cycle(address, way, CLIENTS, plan.warm_up)?;
            Ok(cycle(address, way, CLIENTS, plan.run)?.0)
        }
    };
    let spreads = in_turns(plan, rate(own, Way::Native), rate(rival.address()?, way))?;
    let figure = format!("native lock and release, 50 clients, vs {}{how}", rival.name());
    let bar = ratio("lock-rate", &figure, rival.target(Floor::AtLeast(1.0)), spreads, "a second");
    let [_, ours, theirs] = spreads;
    Ok(bar.between([(warlock.description(), ours), (rival.system().description(), theirs)]))
}

/// Native locks a second, against `SET NX` and the release script, each with `WAIT 1`.
pub fn against_replicated(
    warlock: &mut Warlock,
    valkey: &ReplicatedValkey,
    clients: usize,
    plan: Plan,
) -> Result<Bar> {
    prepare(warlock, valkey.primary())?;
    let theirs = |run| Ok(cycle(valkey.primary().address(), Way::AwaitedScript, clients, run)?.0);
    against(warlock, valkey, theirs, clients, plan)
}

/// Native locks a second, against ephemeral nodes that are created and deleted.
pub fn against_zookeeper(
    warlock: &mut Warlock,
    zookeeper: &ZooKeeper,
    clients: usize,
    plan: Plan,
) -> Result<Bar> {
    let workload = Workload { connections: clients, ..Workload::default() };
    let load = RefCell::new(zookeeper.load(&workload, Operation::Lock)?);
    let theirs = |run| Ok(load.borrow_mut().run(Stop::After(run))?.throughput() / 2.0);
    against(warlock, zookeeper, theirs, clients, plan)
}

/// `theirs` takes locks on `other` for so long, and returns how many a second.
fn against(
    warlock: &mut Warlock,
    other: &dyn System,
    theirs: impl Fn(Duration) -> Result<f64>,
    clients: usize,
    plan: Plan,
) -> Result<Bar> {
    let master = master_of(warlock)?;
    let ours = |run| Ok(cycle(master, Way::Native, clients, run)?.0);
    let warm =
        |rate: &dyn Fn(Duration) -> Result<f64>| rate(plan.warm_up).and_then(|_| rate(plan.run));
    let spreads = in_turns(plan, || warm(&ours), || warm(&theirs))?;
    let bar = ratio("lock-rate", "native lock and release", Floor::None, spreads, "a second");
    Ok(bar.between([(warlock.description(), spreads[1]), (other.description(), spreads[2])]))
}

/// Locks a second, against those of etcd.
pub fn against_etcd(warlock: &mut Warlock, etcd: &Etcd, plan: Plan) -> Result<Bar> {
    let (own, other) = (master_of(warlock)?, etcd.leader()?);
    let ours = || Ok(cycle(own, Way::Native, CLIENTS, plan.run)?.0);
    let spreads =
        in_turns(plan, ours, || etcd_load::locks_per_second(other, CLIENTS, name, plan.run))?;
    let figure = "locks taken and released, 1,000 names, 50 clients, vs etcd";
    let both = format!("{} / {}", warlock.description(), etcd.description());
    Ok(ratio("etcd-native", figure, Floor::AtLeast(10.0), spreads, "a second").on(both))
}

/// What it costs to keep sessions alive, each of which is renewed at a moment of its own.
pub fn keep_sessions(warlock: &mut Warlock) -> Result<Bar> {
    let master = master_of(warlock)?;
    let (mut crowd, mut ids) = (Crowd::connect(repeat_n(master, SESSION_CONNECTIONS))?, Vec::new());
    (0..SESSIONS)
        .try_for_each(|number| crowd.send(number % SESSION_CONNECTIONS, "SESSION.OPEN 30000"))?;
    crowd.receive(SESSIONS, |_, _, reply| {
        ids.push(reply_text(reply));
        Ok(())
    })?;
    let (began, before, mut sent) = (Instant::now(), cpu_time(&warlock.pids())?, 0);
    // Long enough for any session to end that is not renewed; that would be an error reply.
    while began.elapsed() < 4 * RENEWED_EVERY {
        while (sent as f64) < began.elapsed().div_duration_f64(RENEWED_EVERY) * SESSIONS as f64 {
            crowd.send(
                sent % SESSION_CONNECTIONS,
                &format!("SESSION.RENEW {}", ids[sent % SESSIONS]),
            )?;
            sent += 1;
        }
        crowd.turn(Duration::from_millis(1), |_, _, _| Ok(()))?;
    }
    let share = cpu_time(&warlock.pids())?.saturating_sub(before).div_duration_f64(began.elapsed());
    let figure = "CPU of all nodes for 100,000 sessions, renewed every 10 s";
    let bar = Bar::measured(
        "sessions",
        figure,
        Unit::Percent,
        Floor::AtMost(50.0),
        Spread::single(100.0 * share),
    );
    Ok(bar.on(warlock.description()).remark("of one processor; 1,000 connections"))
}

fn master_of(warlock: &mut Warlock) -> Result<SocketAddr> {
    warlock.master().map(|master| warlock.nodes()[master].client)
}

/// Has both know the script; gives the address of the master.
fn prepare(warlock: &mut Warlock, redis: &Redis) -> Result<SocketAddr> {
    let master = master_of(warlock)?;
    for address in [master, redis.address()] {
        Client::connect(address, RENEWED_EVERY)?.request(&[
            b"SCRIPT",
            b"LOAD",
            RELEASE.as_bytes(),
        ])?;
    }
    Ok(master)
}

/// The lock that a client takes in a round. No two clients have the same.
pub(super) fn name(client: usize, round: usize) -> String {
    format!("lock:{}", (client + round * CLIENTS) % NAMES)
}

/// Has clients take and release locks; gives how many a second, and the median of the microseconds
/// that both take together.
fn cycle(address: SocketAddr, way: Way, clients: usize, run: Duration) -> Result<(f64, f64)> {
    let (wait, replies_per_step) =
        if matches!(way, Way::AwaitedScript) { ("\r\nWAIT 1 0", 2) } else { ("", 1) };
    let take = |name: String| match way {
        Way::Native => format!("LOCK.ACQUIRE {name} me PX 30000"),
        Way::Script | Way::AwaitedScript => format!("SET {name} me NX PX 30000{wait}"),
    };
    let (mut crowd, began) = (Crowd::connect(repeat_n(address, clients))?, Instant::now());
    // For each client how many replies it has had, and when it asked for its lock.
    let (mut states, mut latencies, mut busy) = (vec![(0, began); clients], Vec::new(), clients);
    (0..clients).try_for_each(|client| crowd.send(client, &take(name(client, 0))))?;
    while busy > 0 {
        crowd.receive(1, |lines, client, reply| {
            if matches!(reply, b"$-1\r\n" | b":0\r\n") {
                return Err(Error::new("a lock was not granted, or not released"));
            }
            let (replies, asked) = &mut states[client];
            *replies += 1;
            if *replies % replies_per_step != 0 {
                return Ok(());
            }
            let steps = *replies / replies_per_step;
            let name = name(client, steps / 2);
            if steps % 2 == 1 {
                return lines.send(
                    client,
                    &match way {
                        Way::Native => format!("LOCK.RELEASE {name} {}", reply_text(reply)),
                        Way::Script | Way::AwaitedScript => {
                            format!("EVALSHA {RELEASE_SHA} 1 {name} me{wait}")
                        }
                    },
                );
            }
            latencies.push(microseconds(std::mem::replace(asked, Instant::now())));
            let goes_on = began.elapsed() < run;
            busy -= usize::from(!goes_on);
            if goes_on { lines.send(client, &take(name)) } else { Ok(()) }
        })?;
    }
    Ok((latencies.len() as f64 / began.elapsed().as_secs_f64(), Spread::of(latencies)?.median))
}

/// Milliseconds from a release to the reply of the next in line: the median.
fn hand_over(address: SocketAddr, round: usize) -> Result<f64> {
    let (contenders, bystander) = (WAITERS + 1, WAITERS + 1);
    let mut crowd = Crowd::connect(repeat_n(address, contenders + 1))?;
    let acquire = |who: usize| format!("LOCK.ACQUIRE handed:{round} {who} PX 5000 BLOCK 0");
    let stand_in_line = |crowd: &mut Crowd, who: usize| {
        crowd.send(who, &acquire(who))?;
        // Time enough to have its place.
        (0..2).try_for_each(|_| crowd.ask(bystander..bystander + 1, |_| "INCR rounds".to_owned()))
    };
    let (mut token, mut latencies) = (String::new(), Vec::new());
    crowd.send(0, &acquire(0))?;
    crowd.receive(1, |_, _, reply| {
        token = reply_text(reply);
        Ok(())
    })?;
    (1..contenders).try_for_each(|who| stand_in_line(&mut crowd, who))?;
    for holder in (0..contenders).cycle().take(HAND_OVERS) {
        let began = Instant::now();
        crowd.send(holder, &format!("LOCK.RELEASE handed:{round} {token}"))?;
        crowd.receive(2, |_, who, reply| {
            if who == (holder + 1) % contenders {
                latencies.push(microseconds(began) / 1000.0);
                token = reply_text(reply);
            } else if who != holder {
                return Err(Error::new(format!("{who} is granted the lock of {holder}")));
            }
            Ok(())
        })?;
        stand_in_line(&mut crowd, holder)?;
    }
    Ok(Spread::of(latencies)?.median)
}
