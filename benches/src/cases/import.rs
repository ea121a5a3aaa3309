//! Moving in: `warlock-admin import` from a Redis that runs, while clients write to both sides.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_support::process::{OwnedProcess, tail};

use crate::client::Client;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::redis::Redis;
use crate::system::warlock::Warlock;
use crate::workload::{Stop, Workload};
use crate::{Error, Result};

/// Imports and follows `keys` keys with the program `admin`, and has it compare both sides.
pub fn imported(admin: &Path, warlock: &Warlock, redis: &Redis, keys: u64) -> Result<Vec<Bar>> {
    // The source is to be filled soon, and not to wait for further replicas.
    let mut client = Client::connect(redis.address(), PATIENCE)?;
    client.request(&[b"CONFIG", b"SET", b"appendonly", b"no"])?;
    client.request(&[b"CONFIG", b"SET", b"repl-diskless-sync-delay", b"0"])?;
    redis.preload(keys, Workload::default().value_length)?;
    let counting = |name: &str| {
        let words = vec!["INCR".to_owned(), format!("{name}:KEY")];
        Workload { connections: 4, words, ..Workload::default() }
    };
    let mut loads = [redis.connect(&counting("old"))?, warlock.connect(&counting("new"))?];
    let mut command = Command::new(admin);
    command.args(["--json", "--addr", &warlock.nodes()[0].client.to_string(), "import"]);
    command.arg(format!("redis://{}", redis.address())).args(["--follow", "--replace", "--verify"]);
    let (log, began) = (warlock.directory().join("import.log"), Instant::now());
    let mut import = OwnedProcess::spawn(&mut command, "warlock-admin", &log)?;
    let (mut writes, mut longest_us) = ([0; 2], 0.0_f64);
    while !fs::read_to_string(&log)?.contains("\"level\"") {
        if import.status()?.is_some() || began.elapsed() > PATIENCE {
            return Err(Error::new(format!("the import does not get level: {}", tail(&log))));
        }
        let outcomes = [loads[0].run(Stop::After(SLICE))?, loads[1].run(Stop::After(SLICE))?];
        writes = [0, 1].map(|side| writes[side] + outcomes[side].operations);
        longest_us = longest_us.max(outcomes[1].latency_us(100.0));
    }
    let seconds = began.elapsed().as_secs_f64();
    import.stop(Signal::INT, PATIENCE)?;
    let text = fs::read_to_string(&log)?;
    let summary: Json =
        serde_json::from_str(text.lines().last().unwrap_or_default()).unwrap_or_default();
    let Some(is_equal) = summary["verified"]["equal"].as_bool() else {
        return Err(Error::new(format!("the import has failed: {}", tail(&log))));
    };
    let bar = |figure: &str, unit, floor, value| {
        Bar::measured("import", figure, unit, floor, Spread::single(value))
            .on(warlock.description())
    };
    let figure = format!("import of {keys} keys from a running Redis, keys a second");
    Ok(vec![
        bar(&figure, Unit::Count, Floor::AtLeast(100_000.0), keys as f64 / seconds)
            .remark(format!("{seconds:.1} s from its start until it is level")),
        bar(
            "longest write to the cluster meanwhile",
            Unit::Milliseconds,
            Floor::None,
            longest_us / 1e3,
        )
        .remark(format!("{} writes to Redis, {} to the cluster", writes[0], writes[1])),
        bar(
            "comparisons that find a difference",
            Unit::Count,
            Floor::AtMost(0.0),
            f64::from(!is_equal),
        )
        .remark(format!("{} keys compared", summary["verified"]["keys"])),
    ])
}

/// So long one side is written to, and then the other.
const SLICE: Duration = Duration::from_millis(50);

const PATIENCE: Duration = Duration::from_secs(600);
