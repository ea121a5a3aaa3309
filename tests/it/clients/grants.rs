//! Locks taken as fast as they can be, while nodes are killed, paused and cut off.

use std::env;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use warlock_resp::Value;
use warlock_support::{Root, needs};
use warlock_tests::{Client, Cluster, Fate, eventually, text};

/// Grants of a run, unless `WARLOCK_GRANTS` says how many.
const GRANTS: u64 = 12_000;

/// Grants between two faults, at most.
const BETWEEN_FAULTS: u64 = 50_000;

const CONTENDERS: usize = 6;
const NAMES: u64 = 2048;
const AT_ONCE: u64 = 128;

#[derive(Default)]
struct Score {
    grants: AtomicU64,
    /// The highest token that anybody has been given.
    highest: AtomicU64,
    is_over: AtomicBool,
}

/// Ends the run, also if a thread panics.
struct Ending<'a>(&'a Score);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

#[test]
fn no_token_goes_back_and_no_lock_has_two_holders() {
    needs!(Root, "ip");
    let wanted = env::var("WARLOCK_GRANTS").map_or(GRANTS, |it| it.parse().unwrap());
    let mut cluster = Cluster::builder().with_network().start();
    let (nodes, score) = (&cluster.addresses(), &Score::default());
    let grants = || score.grants.load(Ordering::Relaxed);
    let await_work = || {
        let enough = grants() + BETWEEN_FAULTS.min(wanted / 8);
        eventually("locks are granted", || {
            let is_done = grants() >= enough || score.is_over.load(Ordering::Relaxed);
            is_done.then_some(()).ok_or_else(|| format!("{} of {enough}", grants()))
        });
    };
    let mut faults = 0;
    thread::scope(|scope| {
        let _ending = Ending(score);
        (0..CONTENDERS).for_each(|number| _ = scope.spawn(move || contend(number, nodes, score)));
        while (grants() < wanted || faults < 3) && !score.is_over.load(Ordering::Relaxed) {
            let victim = if faults % 4 == 3 { cluster.follower() } else { cluster.master() };
            suffer(&mut cluster, victim, faults, await_work);
            await_work();
            cluster.await_ready();
            await_work();
            faults += 1;
        }
    });
    println!("{} grants, {faults} faults", grants());
    cluster.await_agreement();
}

fn suffer(cluster: &mut Cluster, victim: u16, number: u64, meanwhile: impl Fn()) {
    match number % 3 {
        0 => {
            cluster.node_mut(victim).kill();
            meanwhile();
            cluster.node_mut(victim).start();
        }
        1 => {
            cluster.node_mut(victim).pause();
            meanwhile();
            cluster.node_mut(victim).resume();
        }
        _ => {
            cluster.network().cut(victim);
            meanwhile();
            cluster.network().heal(victim);
        }
    }
}

/// Goes to the next node whenever one fails.
fn contend(number: usize, nodes: &[SocketAddr], score: &Score) {
    let (_ending, mut rounds) = (Ending(score), 0..);
    for node in nodes.iter().cycle().skip(number) {
        let Ok(mut client) = Client::connect(*node) else { continue };
        client.set_timeout(Duration::from_secs(1));
        for round in &mut rounds {
            if score.is_over.load(Ordering::Relaxed) {
                return;
            }
            if hold(&mut client, &format!("c{number}.{round}"), round, score).is_none() {
                break;
            }
        }
    }
}

/// Takes locks, signs the key of each with its token, looks whether that has stayed, and releases
/// them. Gives nothing if an outcome is unknown.
fn hold(client: &mut Client, owner: &str, round: u64, score: &Score) -> Option<()> {
    let known = score.highest.load(Ordering::SeqCst);
    let names: Vec<u64> =
        (0..AT_ONCE).map(|place| (round * 97 + place * 13 + known) % NAMES).collect();
    let replies =
        ask(client, names.iter().map(|name| format!("LOCK.ACQUIRE n{name} {owner} PX 300")))?;
    let granted = names.iter().zip(&replies).filter_map(|(name, it)| Some((name, number(it)?)));
    let granted: Vec<(&u64, u64)> = granted.collect();
    for (name, token) in &granted {
        assert!(*token > known, "n{name} is granted with {token} after {known}");
        score.highest.fetch_max(*token, Ordering::SeqCst);
    }
    score.grants.fetch_add(granted.len() as u64, Ordering::Relaxed);
    let sign =
        |(name, token): &(&u64, u64)| format!("LOCK.GUARD n{name} {token} SET n{name} {token} GET");
    for ((name, token), before) in granted.iter().zip(ask(client, granted.iter().map(sign))?) {
        assert!(
            number(&before).is_none_or(|it| it < *token),
            "{token} holds n{name} after {before:?}"
        );
    }
    let leave = |(name, token): &(&u64, u64)| {
        [format!("LOCK.GUARD n{name} {token} GET n{name}"), format!("LOCK.RELEASE n{name} {token}")]
    };
    for ((name, token), found) in
        granted.iter().zip(ask(client, granted.iter().flat_map(leave))?.chunks(2))
    {
        assert!(
            number(&found[0]).is_none_or(|it| it == *token),
            "{token} holds n{name} beside {found:?}"
        );
    }
    Some(())
}

/// The replies, with nil for a token that is refused; nothing if any other command fails.
fn ask(client: &mut Client, lines: impl Iterator<Item = String>) -> Option<Vec<Value>> {
    let commands: Vec<Vec<String>> =
        lines.map(|line| line.split(' ').map(str::to_owned).collect()).collect();
    let reply = |(fate, _)| match fate {
        Fate::Done(value) => Some(value),
        Fate::NotExecuted(text) => text.starts_with("FENCED").then_some(Value::Null),
        Fate::Unknown(_) => None,
    };
    client.fates(&commands, || 0).into_iter().map(reply).collect()
}

fn number(reply: &Value) -> Option<u64> {
    text(reply).parse().ok()
}
