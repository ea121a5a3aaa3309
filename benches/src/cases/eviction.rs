//! How often a full cache misses under a Zipf load, against a Redis that holds as many keys.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use crate::Context as _;
use crate::client::Client;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::redis::Redis;
use crate::system::warlock::Warlock;
use crate::workload::zipf;
use crate::{Error, Result};

/// Warlock's `backend.memory_max`: room for about a tenth of the keys.
pub const MEMORY_MAX: u64 = 11 << 20;

/// What one run has seen after its warm-up.
#[derive(Clone, Copy, Debug)]
struct Run {
    misses_percent: f64,
    /// The keys in the cache, on average.
    resident: usize,
}

/// Both systems must be fresh. Each run has so many requests, of which a third warms the cache.
pub fn measure(warlock: &mut Warlock, redis: &Redis, requests: usize) -> Result<Vec<Bar>> {
    let (keys, mut bars) = (zipf(KEYS, EXPONENT, requests), Vec::new());
    let master = warlock.master()?;
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        for (role, node) in [("master", master), ("follower", (master + 1) % 3)] {
            let own = run(warlock.nodes()[node].client, policy, &keys)?;
            make_room(redis.address(), own.resident)?;
            let other = run(redis.address(), policy, &keys)?;
            let figure = format!("misses of {policy} through a {role}, beyond those of Redis");
            let more = Spread::single(own.misses_percent - other.misses_percent);
            let bar = Bar::measured("eviction", figure, Unit::Percent, Floor::AtMost(2.0), more);
            let systems = format!("{} and {}", warlock.description(), redis.description());
            bars.push(bar.on(systems).remark(format!(
                "{:.1} % with {} keys, Redis {:.1} % with {} keys",
                own.misses_percent, own.resident, other.misses_percent, other.resident
            )));
        }
    }
    Ok(bars)
}

/// Reads these keys at a fixed rate, and writes those that are missing. The rate matters because
/// Redis keeps the time of a use in whole seconds.
fn run(address: SocketAddr, policy: &str, keys: &[usize]) -> Result<Run> {
    let mut client = Client::connect(address, PATIENCE)?;
    client.request(&[b"FLUSHALL"])?;
    client.request(&[b"CONFIG", b"SET", b"maxmemory-policy", policy.as_bytes()])?;
    let (began, warm_up) = (Instant::now(), keys.len() / GROUP / 3);
    let (mut misses, mut resident, mut groups) = (0, 0, 0);
    for (index, group) in keys.chunks(GROUP).enumerate() {
        thread::sleep(GROUP_INTERVAL.mul_f64(index as f64).saturating_sub(began.elapsed()));
        let names: Vec<String> = group.iter().copied().map(name).collect();
        let reads: Vec<_> = names.iter().map(|name| vec![&b"GET"[..], name.as_bytes()]).collect();
        let replies = client.pipeline(&reads)?;
        let missing = names.iter().zip(replies).filter(|(_, reply)| reply.is_none());
        let missing: Vec<String> = missing.map(|(name, _)| name.clone()).collect();
        let size = write(&mut client, &missing)?;
        if index >= warm_up {
            (misses, resident, groups) = (misses + missing.len(), resident + size, groups + 1);
        }
    }
    let misses_percent = misses as f64 * 100.0 / (groups * GROUP) as f64;
    Ok(Run { misses_percent, resident: resident / groups })
}

/// Sets `maxmemory` of a Redis to what it needs for so many keys.
fn make_room(address: SocketAddr, keys: usize) -> Result<()> {
    let mut client = Client::connect(address, PATIENCE)?;
    client.request(&[b"FLUSHALL"])?;
    client.request(&[b"CONFIG", b"SET", b"maxmemory", b"0"])?;
    for names in Vec::from_iter((0..keys).map(name)).chunks(GROUP) {
        write(&mut client, names)?;
    }
    let page = client.request(&[b"INFO", b"memory"])?.unwrap_or_default();
    let field = |name: &str| -> Result<u64> {
        let value = page.lines().find_map(|line| line.strip_prefix(name));
        let value = value.ok_or_else(|| Error::new(format!("INFO has no {name}")))?;
        value.parse().context(format_args!("{name}{value}"))
    };
    let bytes = (field("used_memory:")? - field("mem_not_counted_for_evict:")?).to_string();
    client.request(&[b"CONFIG", b"SET", b"maxmemory", bytes.as_bytes()]).map(drop)
}

/// Writes these keys, and returns how many there are then.
fn write(client: &mut Client, names: &[String]) -> Result<usize> {
    let writes = names.iter().map(|name| vec![&b"SET"[..], name.as_bytes(), VALUE]);
    let requests: Vec<_> = writes.chain([vec![&b"DBSIZE"[..]]]).collect();
    let size = client.pipeline(&requests)?.pop().flatten().unwrap_or_default();
    size.parse().context(format_args!("the reply {size:?} to DBSIZE"))
}

fn name(key: usize) -> String {
    format!("page:{key:06}")
}

const KEYS: usize = 100_000;
const EXPONENT: f64 = 0.99;
const VALUE: &[u8] = &[b'v'; 1000];

/// So many requests are sent together, this often: 10,000 in a second.
const GROUP: usize = 100;
const GROUP_INTERVAL: Duration = Duration::from_millis(10);

const PATIENCE: Duration = Duration::from_secs(30);
