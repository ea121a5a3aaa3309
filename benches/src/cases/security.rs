//! What users and TLS cost.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use warlock_support::wait::wait_for;

use super::contests::Contest;
use super::failover::{self, Departure};
use crate::client::Client;
use crate::link::{Access, trusting};
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System;
use crate::system::redis::Redis;
use crate::system::warlock::Warlock;
use crate::workload::Workload;
use crate::{Context as _, Error, Result};

/// A user with key patterns on `secured`, against no login on `open`.
pub fn users(secured: &mut Warlock, open: &Warlock, plan: Plan) -> Result<Vec<Bar>> {
    add_user(secured)?;
    contests("users", "user vs no login", secured, open, Floor::AtLeast(0.95), plan)
}

/// The ratios to Valkey without TLS and with it, and what TLS leaves of each. `warlock` ends with
/// TLS on all links.
pub fn against_valkey(
    admin: &Path,
    warlock: &mut Warlock,
    valkey: &mut Redis,
    plan: Plan,
) -> Result<Vec<Bar>> {
    let plain = contests("tls", "no TLS, vs Valkey", warlock, valkey, Floor::None, plan)?;
    encrypt(admin, warlock)?;
    valkey.use_tls()?;
    let tls = contests("tls", "TLS, vs Valkey with TLS", warlock, valkey, Floor::None, plan)?;
    let throughputs = |bars: &[Bar]| -> Vec<Spread> {
        let bars = bars.iter().filter(|bar| bar.figure.ends_with(": throughput"));
        bars.filter_map(|bar| bar.measured).collect()
    };
    let pairs = throughputs(&tls).into_iter().zip(throughputs(&plain));
    let kept = workloads().into_iter().zip(pairs).map(|((name, _), (tls, plain))| {
        let figure = format!("{name}: ratio to Valkey with TLS, of that without");
        let share = Spread::single(tls.median / plain.median);
        Bar::measured("tls", figure, Unit::Times, Floor::AtLeast(0.9), share).detail()
    });
    Ok(plain.iter().chain(&tls).cloned().chain(kept).collect())
}

/// A user and TLS on `encrypted`, which has TLS already, against neither on `open`.
pub fn against_plain(encrypted: &mut Warlock, open: &Warlock, plan: Plan) -> Result<Vec<Bar>> {
    add_user(encrypted)?;
    contests("tls", "TLS and a user vs neither", encrypted, open, Floor::AtLeast(0.8), plan)
}

/// Turns TLS on for all links, and has all further load log in.
pub fn secure(admin: &Path, warlock: &mut Warlock) -> Result<()> {
    encrypt(admin, warlock)?;
    add_user(warlock)
}

/// The case `failover` with a user, and with TLS on all links.
pub fn failover(admin: &Path, warlock: &mut Warlock, rounds: usize) -> Result<Vec<Bar>> {
    secure(admin, warlock)?;
    let bars = failover::measure(warlock, Departure::Killed, rounds)?;
    let renamed = |bar: Bar| Bar {
        case: "failover-tls".to_owned(),
        figure: format!("TLS: {}", bar.figure),
        ..bar
    };
    Ok(bars.into_iter().map(renamed).collect())
}

fn workloads() -> [(&'static str, Workload); 4] {
    let of = |pipeline, reads_percent| Workload { pipeline, reads_percent, ..Workload::default() };
    [
        ("SET", of(1, 0)),
        ("SET, 16 in flight", of(16, 0)),
        ("GET", of(1, 100)),
        ("GET, 16 in flight", of(16, 100)),
    ]
}

fn contests(
    case: &'static str,
    title: &str,
    warlock: &mut Warlock,
    other: &dyn System,
    floor: Floor,
    plan: Plan,
) -> Result<Vec<Bar>> {
    let mut all = Vec::new();
    for (name, workload) in workloads() {
        let (bars, _) = Contest { case, name, workload, floor }.run(warlock, other, plan)?;
        let titled = |bar: Bar| Bar { figure: format!("{title}, {}", bar.figure), ..bar };
        all.extend(bars.into_iter().map(titled));
    }
    Ok(all)
}

/// Has all further load log in. The keys of the load match only the user's later patterns.
fn add_user(warlock: &mut Warlock) -> Result<()> {
    let rules =
        "ACL SETUSER load on >secret +@read +@write ~cache:* %R~shared:* ~key:* ~failover:*";
    let words: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
    // A new cluster takes a moment to reach the feature version that has users.
    wait_for("a new user", PATIENCE, || Ok(ask(warlock, &words).ok()))?;
    let login = Some(("load".to_owned(), "secret".to_owned()));
    warlock.use_access(Access { login, ..warlock.access().clone() }, "a user");
    Ok(())
}

/// Encrypts the links between the nodes, and those of all further load.
fn encrypt(admin: &Path, warlock: &mut Warlock) -> Result<()> {
    let mut init = Command::new(admin);
    init.args(["--addr", &warlock.nodes()[0].client.to_string(), "secure", "init", "--out"]);
    let done = init.arg(warlock.directory().join("credentials")).output();
    let done = done.context(admin.display())?;
    if !done.status.success() {
        return Err(Error::new(format!("secure init: {}", String::from_utf8_lossy(&done.stderr))));
    }
    ask(warlock, &[b"CONFIG", b"SET", b"tls-peers", b"required"])?;
    let tls = Some(trusting(ask(warlock, &[b"WARLOCK", b"CERT", b"CA"])?.as_bytes())?);
    warlock.use_access(Access { tls, ..warlock.access().clone() }, "TLS");
    warlock.wait_healthy(PATIENCE)
}

fn ask(warlock: &Warlock, words: &[&[u8]]) -> Result<String> {
    let reply = Client::connect(warlock.nodes()[0].client, PATIENCE)?.request(words)?;
    Ok(reply.unwrap_or_default())
}

const PATIENCE: Duration = Duration::from_secs(30);
