//! Clients that wait for elements, listen for messages, or keep a cache of their own.

use std::collections::VecDeque;
use std::iter::repeat_n;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::crowd::Crowd;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::redis::Redis;
use crate::system::warlock::Warlock;
use crate::{Error, Result};

/// Connections that write; they are the first of a crowd.
const WRITERS: usize = 50;
const WAITERS: usize = 1000;
const SUBSCRIBERS: usize = 200;
const TRACKERS: usize = 1000;
/// Keys that each of them has read; no two have read the same.
const TRACKED: usize = 100;
const WRITES_PER_SECOND: u128 = 20_000;
const HAND_OVERS: usize = 2000;
const VALUE: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// The figures of those who wait for elements, and of those who listen for messages.
pub fn measure(warlock: &mut Warlock, redis: &Redis, plan: Plan) -> Result<Vec<Bar>> {
    let master = warlock.master()?;
    let nodes: Vec<SocketAddr> = warlock.nodes().iter().map(|node| node.client).collect();
    let (own, follower, other) =
        (nodes[master], nodes[(master + 1) % nodes.len()], redis.address());
    let (alone, both) = (warlock.description(), [warlock.description(), redis.description()]);
    let bar = |figure, floor, systems, spreads, unit| {
        ratio("listeners", figure, floor, spreads, unit).on(systems)
    };
    let mut bars = Vec::new();
    for (figure, floor, waiter) in [
        ("LPUSH to a client in BLPOP, p50, against a lone SET", Floor::AtMost(1.2), own),
        ("the same with that client on a follower", Floor::AtMost(2.0), follower),
    ] {
        let pairs = (0..plan.pairs).map(|_| hand_over(own, waiter));
        bars.push(bar(figure, floor, alone, spreads(pairs)?, "us"));
    }
    let (most, both) = (Floor::AtLeast(0.7), &both.join(" / "));
    let fed = in_turns(plan, || feed(own, plan.run), || feed(other, plan.run))?;
    bars.push(bar("elements to 1,000 in BLPOP from 50, vs Redis", most, both, fed, "a second"));
    let published = || publish(own, &nodes, plan.run);
    let told = in_turns(plan, published, || publish(other, &[other], plan.run))?;
    let figure = "messages from 50 to 200 on all nodes, in one order, vs Redis";
    bars.push(bar(figure, most, both, told, "a second"));
    Ok(bars)
}

/// What writers notice of clients that track the keys.
pub fn measure_caches(warlock: &mut Warlock, redis: &Redis, plan: Plan) -> Result<Vec<Bar>> {
    let master = warlock.master()?;
    let (own, other, mut bars) = (warlock.nodes()[master].client, redis.address(), Vec::new());
    let alone = warlock.description();
    let both = &format!("{alone} / {}", redis.description());
    let p99 = |address, tracks| move || write_beside_caches(address, tracks, plan.run);
    for (against, floor, systems, theirs) in [
        ("against none", Floor::AtMost(1.5), alone, p99(own, false)),
        ("vs Redis", Floor::None, both, p99(other, true)),
    ] {
        let figure = format!("p99 of 20 k writes/s to keys that 1,000 clients track, {against}");
        let spreads = in_turns(plan, p99(own, true), theirs)?;
        bars.push(ratio("caches", &figure, floor, spreads, "us").on(systems));
    }
    Ok(bars)
}

pub(super) fn ratio(
    case: &'static str,
    figure: &str,
    floor: Floor,
    spreads: [Spread; 3],
    unit: &str,
) -> Bar {
    let [ratios, ours, theirs] = spreads;
    let remark = format!("{:.0} and {:.0} {unit}", ours.median, theirs.median);
    Bar::measured(case, figure, Unit::Times, floor, ratios).remark(remark)
}

/// Measures both in the order A B B A, so that a drift of the machine hits both.
pub(super) fn in_turns(
    plan: Plan,
    ours: impl Fn() -> Result<f64>,
    theirs: impl Fn() -> Result<f64>,
) -> Result<[Spread; 3]> {
    spreads((0..plan.pairs).map(|pair| match pair % 2 {
        0 => Ok([ours()?, theirs()?]),
        _ => theirs().and_then(|theirs| Ok([ours()?, theirs])),
    }))
}

/// Of the ratios of pairs, and of each side.
fn spreads(pairs: impl Iterator<Item = Result<[f64; 2]>>) -> Result<[Spread; 3]> {
    let pairs: Vec<[f64; 2]> = pairs.collect::<Result<_>>()?;
    let of = |figure: fn(&[f64; 2]) -> f64| Spread::of(pairs.iter().map(figure));
    Ok([of(|[ours, theirs]| ours / theirs)?, of(|pair| pair[0])?, of(|pair| pair[1])?])
}

/// Microseconds from `LPUSH` to the reply of a client that waits, and those of a `SET`: medians.
fn hand_over(writer: SocketAddr, waiter: SocketAddr) -> Result<[f64; 2]> {
    let mut crowd = Crowd::connect([writer, waiter].into_iter())?;
    let (mut handed, mut set) = (Vec::new(), Vec::new());
    for _ in 0..HAND_OVERS {
        crowd.send(1, "BLPOP handed 0")?;
        // Time enough to be parked.
        (0..2).try_for_each(|_| crowd.ask(0..1, |_| "INCR rounds".to_owned()))?;
        let began = Instant::now();
        crowd.ask(0..1, |_| format!("SET lone {VALUE}"))?;
        set.push(microseconds(began));
        let began = Instant::now();
        crowd.send(0, &format!("LPUSH handed {VALUE}"))?;
        crowd.receive(2, |_, connection, _| {
            handed.extend((connection == 1).then(|| microseconds(began)));
            Ok(())
        })?;
    }
    Ok([Spread::of(handed)?.median, Spread::of(set)?.median])
}

/// Elements a second that reach those who wait for one list.
fn feed(address: SocketAddr, run: Duration) -> Result<f64> {
    let mut crowd = Crowd::connect(repeat_n(address, WRITERS + WAITERS))?;
    crowd.ask(0..1, |_| "DEL fed".to_owned())?;
    let push = format!("LPUSH fed {VALUE}");
    let command = |connection| if connection < WRITERS { &push } else { "BLPOP fed 0" };
    (0..WRITERS + WAITERS).rev().try_for_each(|number| crowd.send(number, command(number)))?;
    let (began, mut served) = (Instant::now(), 0_u32);
    while began.elapsed() < run {
        crowd.turn(run, |lines, connection, _| {
            served += u32::from(connection >= WRITERS);
            lines.send(connection, command(connection))
        })?;
    }
    Ok(f64::from(served) / began.elapsed().as_secs_f64())
}

/// Messages a second that reach the subscribers of one channel, who are spread over `nodes`.
fn publish(address: SocketAddr, nodes: &[SocketAddr], run: Duration) -> Result<f64> {
    let subscribers = nodes.iter().copied().cycle().take(SUBSCRIBERS);
    let mut crowd = Crowd::connect(repeat_n(address, WRITERS).chain(subscribers))?;
    crowd.ask(WRITERS..WRITERS + SUBSCRIBERS, |_| "SUBSCRIBE news".to_owned())?;
    let command = |number: usize| format!("PUBLISH news {}{number:08}", &VALUE[8..]);
    (0..WRITERS).try_for_each(|number| crowd.send(number, &command(number)))?;
    let (began, mut sent, mut received) = (Instant::now(), WRITERS, 0);
    // For each subscriber a number that depends on all its messages and their order.
    let mut orders = vec![0_u64; SUBSCRIBERS];
    while received < sent * (SUBSCRIBERS + 1) {
        let goes_on = began.elapsed() < run;
        crowd.receive(1, |lines, connection, reply| {
            received += 1;
            if let Some(order) = connection.checked_sub(WRITERS).map(|number| &mut orders[number]) {
                let digits = reply[..reply.len() - 2].last_chunk().copied().unwrap_or_default();
                *order = order.wrapping_mul(1_000_003) ^ u64::from_le_bytes(digits);
            } else if goes_on {
                lines.send(connection, &command(sent))?;
                sent += 1;
            }
            Ok(())
        })?;
    }
    if orders.iter().any(|order| *order != orders[0]) {
        return Err(Error::new("subscribers got other messages, or in another order"));
    }
    Ok((sent * SUBSCRIBERS) as f64 / began.elapsed().as_secs_f64())
}

/// The 99th percentile, in microseconds, of writes at a fixed rate to keys that clients have read.
/// If these track them, each write is told to one of them.
fn write_beside_caches(address: SocketAddr, tracks: bool, run: Duration) -> Result<f64> {
    let mut crowd = Crowd::connect(repeat_n(address, WRITERS + TRACKERS))?;
    let caches = WRITERS..WRITERS + TRACKERS;
    crowd.ask(caches.clone(), |_| "HELLO 3".to_owned())?;
    crowd.ask(caches.clone(), |_| {
        format!("CLIENT TRACKING {}", if tracks { "ON" } else { "OFF" })
    })?;
    let key = |number: usize| format!("cached:{:06}", number % (TRACKERS * TRACKED));
    let keys = |first: usize| (0..TRACKED).map(|it| key(first * TRACKED + it)).collect::<Vec<_>>();
    crowd.ask(caches, |connection| format!("MGET {}", keys(connection - WRITERS).join(" ")))?;
    let (mut asked, mut latencies) = (vec![VecDeque::new(); WRITERS], Vec::new());
    let (began, mut sent, mut told) = (Instant::now(), 0, 0);
    while began.elapsed() < run && sent < TRACKERS * TRACKED {
        while (sent as u128) < began.elapsed().as_micros() * WRITES_PER_SECOND / 1_000_000 {
            asked[sent % WRITERS].push_back(Instant::now());
            crowd.send(sent % WRITERS, &format!("SET {} {VALUE}", key(sent * STRIDE)))?;
            sent += 1;
        }
        crowd.turn(Duration::from_millis(1), |_, connection, _| {
            match asked.get_mut(connection) {
                Some(asked) => latencies.extend(asked.pop_front().map(microseconds)),
                None => told += 1,
            }
            Ok(())
        })?;
    }
    if tracks && told < sent / 2 {
        return Err(Error::new(format!("only {told} of {sent} writes were told")));
    }
    latencies.sort_by(f64::total_cmp);
    latencies.get(latencies.len() * 99 / 100).copied().ok_or(Error::new("no write was answered"))
}

/// A prime: writes go to all keys, each to another client than the one before.
const STRIDE: usize = 7919;

pub(super) fn microseconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e6
}
