//! `CONFIG`: what clients and tools ask for, under the names of redis.conf, with true values.

use std::sync::atomic::Ordering;

use warlock_paxos::Span;
use warlock_resp::{ReplyWriter, Request};
use warlock_store::Settings;

use crate::client::Front;
use crate::client::commands::slow_log::SlowLog;
use crate::client::connection::state::{self as session, After, DATABASES, Wish};
use crate::client::limits::SLOW_LOG_LENGTH_MAX;
use crate::client::worker::Turn;

/// One name, how to find its value, and what `CONFIG SET` may do.
type Parameter = (&'static str, fn(&Front) -> String, Change);

/// What `CONFIG SET` may do, beside naming the value in force.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// Nothing: the value follows from this setting of the node.
    Setting(&'static str),
    /// Nothing: the value follows from what Warlock is.
    Never(&'static str),
    /// It tunes what Redis does and this node does otherwise, or not at all: any value will do, and
    /// is shown until the next start.
    Kept,
    /// It is one of the [`Settings`] in the state: the log changes it for all nodes, for good.
    Cluster,
    /// It takes effect at once.
    SlowLog { least: i64, most: i64, apply: fn(&SlowLog, i64) },
}

use Change::{Cluster, Kept, Never, Setting};

const MAJORITY: &str = "a majority has every write, and no other number is enough";
const EVERY_NODE: &str = "every node takes writes";

/// By name. Redis has some two hundred more; these are the ones that mean something here or that
/// a client is known to read.
const PARAMETERS: &[Parameter] = &[
    ("activedefrag", |_| "no".to_owned(), Never("the allocator needs none")),
    ("activerehashing", |_| "yes".to_owned(), Kept),
    ("appendfsync", |_| "always".to_owned(), Setting("durability.mode")),
    ("appendonly", |_| "yes".to_owned(), Never("every write goes into the log")),
    ("cluster-enabled", |_| "no".to_owned(), Never("every node has all keys")),
    ("databases", |_| DATABASES.to_string(), Never("the number of databases is fixed")),
    ("dir", |front| front.identity.data_dir.display().to_string(), Setting("data_dir")),
    ("hz", |_| "10".to_owned(), Never("nothing runs at this rate")),
    ("io-threads", |front| front.workers.to_string(), Setting("client.workers")),
    (
        "latency-monitor-threshold",
        |_| "0".to_owned(),
        Never("no events are recorded; SLOWLOG has slow commands"),
    ),
    ("lazyfree-lazy-eviction", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-expire", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-server-del", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-user-del", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-user-flush", |_| "no".to_owned(), Kept),
    ("lfu-decay-time", |_| "1".to_owned(), Kept),
    ("lfu-log-factor", |_| "10".to_owned(), Kept),
    ("lua-time-limit", |_| "5000".to_owned(), Kept),
    ("maxclients", |front| front.limits.connections.to_string(), Setting("client.connections_max")),
    ("maxmemory", |front| front.limits.data.to_string(), Setting("backend.memory_max")),
    ("maxmemory-policy", |_| String::new(), Cluster),
    ("maxmemory-samples", |_| "5".to_owned(), Kept),
    ("min-replicas-max-lag", |_| "10".to_owned(), Never(MAJORITY)),
    ("min-replicas-to-write", |_| "0".to_owned(), Never(MAJORITY)),
    ("notify-keyspace-events", |_| String::new(), Cluster),
    ("port", |front| front.port.to_string(), Setting("client.listen")),
    (
        "proto-max-bulk-len",
        |front| front.limits.request.argument_length.to_string(),
        Setting("client.request_bytes_max"),
    ),
    ("replica-read-only", |_| "no".to_owned(), Never(EVERY_NODE)),
    ("requirepass", |_| String::new(), Never("there are no passwords")),
    ("save", |_| String::new(), Setting("wal.snapshot_after_bytes")),
    ("slave-read-only", |_| "no".to_owned(), Never(EVERY_NODE)),
    (
        "slowlog-log-slower-than",
        |front| front.slow_log.threshold_us().to_string(),
        Change::SlowLog { least: -1, most: i64::MAX, apply: SlowLog::set_threshold_us },
    ),
    (
        "slowlog-max-len",
        |front| front.slow_log.length_max().to_string(),
        Change::SlowLog { least: 0, most: SLOW_LOG_LENGTH_MAX, apply: SlowLog::set_length_max },
    ),
    ("tcp-keepalive", |_| "300".to_owned(), Never("it is the same for all connections")),
    (
        "timeout",
        |front| front.limits.idle.map_or(0, seconds).to_string(),
        Setting("client.idle_timeout_ms"),
    ),
];

/// Answers `CONFIG`.
pub(crate) fn run(turn: &Turn, request: Request<'_>, reply: &mut ReplyWriter<'_>) -> After {
    let front = &turn.front;
    let outcome = match request.arg(1).unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"get" => {
            get(turn, request, reply);
            return After::Continue;
        }
        b"set" => match set(turn, request) {
            Ok(Some(changes)) => return After::Ask(Wish::Configure(changes)),
            outcome => outcome.map(drop),
        },
        b"resetstat" => {
            reset_counts(turn);
            Ok(())
        }
        b"rewrite" => rewrite(front),
        _ => {
            let spec = warlock_store::lookup(b"config");
            spec.into_iter().for_each(|spec| warlock_store::help_reply(spec, reply));
            return After::Continue;
        }
    };
    match outcome {
        Ok(()) => reply.simple("OK"),
        Err(text) => reply.error(&text),
    }
    After::Continue
}

/// Whether a `CONFIG` asks for a setting that is part of the state.
pub(crate) fn reads_state(request: Request<'_>) -> bool {
    let is_wanted = |name| request.args().skip(2).any(|pattern| matches(pattern, name));
    request[1].eq_ignore_ascii_case(b"GET") && Settings::NAMES.into_iter().any(is_wanted)
}

fn get(turn: &Turn, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    let wanted = |name: &str| request.args().skip(2).any(|pattern| matches(pattern, name));
    let found: Vec<_> = PARAMETERS.iter().filter(|(name, ..)| wanted(name)).collect();
    reply.map(found.len());
    for parameter in found {
        reply.bulk(parameter.0.as_bytes());
        reply.bulk(current(turn, parameter).as_bytes());
    }
}

/// The value in force.
fn current(turn: &Turn, (name, value, change): &Parameter) -> String {
    if matches!(change, Cluster) {
        return turn.shared.store.settings().get(name);
    }
    let kept = turn.front.kept.lock().get(name).cloned();
    kept.unwrap_or_else(|| value(&turn.front))
}

/// `CONFIG SET name value [name value ...]`: all of them, or none. Gives what the log must change.
fn set(turn: &Turn, request: Request<'_>) -> Result<Option<Vec<u8>>, String> {
    let front = &turn.front;
    let words: Vec<&[u8]> = request.args().skip(2).collect();
    if !words.len().is_multiple_of(2) {
        return Err("ERR syntax error".to_owned());
    }
    let mut found: Vec<(&Parameter, &[u8])> = Vec::new();
    for pair in words.chunks_exact(2) {
        let is_it = |(name, ..): &&Parameter| pair[0].eq_ignore_ascii_case(name.as_bytes());
        let parameter = PARAMETERS.iter().find(is_it).ok_or_else(|| {
            let name = String::from_utf8_lossy(pair[0]).replace(['\r', '\n'], " ");
            format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'")
        })?;
        if found.iter().any(|(other, _)| other.0 == parameter.0) {
            return Err(refusal(parameter.0, "duplicate parameter"));
        }
        found.push((parameter, pair[1]));
    }
    let (mut numbers, mut settings, mut named) = (Vec::new(), Settings::default(), Vec::new());
    for (parameter, value) in &found {
        let (name, _, change) = parameter;
        if matches!(change, Cluster) {
            settings.set(name, value).map_err(|why| refusal(name, why))?;
            named.push(*name);
        }
        let number = change.check(&current(turn, parameter), value);
        numbers.push(number.map_err(|why| refusal(name, &why))?);
    }
    for (((name, first, change), value), number) in found.into_iter().zip(numbers) {
        match (change, number) {
            (Change::SlowLog { apply, .. }, Some(number)) => apply(&front.slow_log, number),
            (Kept, _) => {
                let value = String::from_utf8_lossy(value).to_ascii_lowercase();
                let mut kept = front.kept.lock();
                match value == first(front) {
                    true => kept.remove(name),
                    false => kept.insert(name, value),
                };
            }
            (Setting(_) | Never(_) | Cluster | Change::SlowLog { .. }, _) => {}
        }
    }
    Ok((!named.is_empty()).then(|| settings.encode(named.into_iter())))
}

fn refusal(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

impl Change {
    /// Whether `value` can take the place of `current`: the number that it is, if that has an
    /// effect.
    ///
    /// # Errors
    /// Why it cannot.
    fn check(self, current: &str, value: &[u8]) -> Result<Option<i64>, String> {
        let is_current = value.eq_ignore_ascii_case(current.as_bytes());
        match self {
            Self::SlowLog { least, most, .. } => {
                let number = session::parse_integer(value).ok_or(NO_INTEGER)?;
                if !(least..=most).contains(&number) {
                    return Err(format!("argument must be between {least} and {most} inclusive"));
                }
                Ok(Some(number))
            }
            Self::Cluster => Ok(None),
            _ if is_current => Ok(None),
            Self::Kept if matches!(current, "yes" | "no") => {
                let is_word = [&b"yes"[..], b"no"].iter().any(|it| value.eq_ignore_ascii_case(it));
                is_word.then_some(None).ok_or("argument must be 'yes' or 'no'".to_owned())
            }
            Self::Kept => match session::parse_integer(value) {
                Some(0..) => Ok(None),
                Some(_) => Err("argument must not be negative".to_owned()),
                None => Err(NO_INTEGER.to_owned()),
            },
            Self::Setting(setting) => Err(format!(
                "it follows from {setting} in the settings of the node, which are read at its \
                 start; nothing was changed"
            )),
            Self::Never(why) => Err(format!("{why}; nothing was changed")),
        }
    }
}

const NO_INTEGER: &str = "argument couldn't be parsed into an integer";

/// `CONFIG REWRITE`: the settings file is written by people, and tells the truth unless `CONFIG
/// SET` changed something since.
fn rewrite(front: &Front) -> Result<(), String> {
    let Some(file) = &front.identity.settings_file else {
        return Err("ERR The server is running without a config file".to_owned());
    };
    if front.slow_log.is_as_at_start() && front.kept.lock().is_empty() {
        return Ok(());
    }
    let file = file.display();
    Err(format!("ERR Rewriting config file: {file} has no place for what CONFIG SET changed"))
}

/// `CONFIG RESETSTAT`
fn reset_counts(turn: &Turn) {
    let (front, shared) = (&turn.front, &turn.shared);
    let totals = [
        &shared.commands_total,
        &shared.connections_total,
        &front.input_total,
        &front.output_total,
        &front.refused,
    ];
    totals.into_iter().for_each(|total| total.store(0, Ordering::Relaxed));
    *front.rates.lock() = Default::default();
    *front.tally.lock() = Default::default();
}

fn seconds(span: Span) -> u64 {
    span.millis() / 1000
}

/// Whether `name` has the form of `pattern`, in any case: `*` is any text, `?` any character.
///
/// Goes back to the last `*` only, which suffices and keeps the time below the product of the
/// lengths (CVE-2022-36021).
fn matches(pattern: &[u8], name: &str) -> bool {
    let name = name.as_bytes();
    let (mut at, mut next) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    while next < name.len() {
        match pattern.get(at) {
            Some(b'*') => {
                star = Some((at, next));
                at += 1;
            }
            Some(byte) if *byte == b'?' || byte.eq_ignore_ascii_case(&name[next]) => {
                at += 1;
                next += 1;
            }
            Some(_) | None => {
                let Some((star_at, covered)) = star else { return false };
                star = Some((star_at, covered + 1));
                at = star_at + 1;
                next = covered + 1;
            }
        }
    }
    pattern[at..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_in_order_and_once() {
        assert!(PARAMETERS.is_sorted_by(|left, right| left.0 < right.0));
    }

    #[test]
    fn patterns_match_as_in_redis() {
        for pattern in ["save", "SAVE", "s*", "*", "s?ve", "*e", "s**e", "*a*"] {
            assert!(matches(pattern.as_bytes(), "save"), "{pattern}");
        }
        for pattern in ["", "sav", "saves", "?", "s?e", "*x*", "a*"] {
            assert!(!matches(pattern.as_bytes(), "save"), "{pattern}");
        }
        let hostile = "*a".repeat(10_000);
        assert!(!matches(hostile.as_bytes(), &"a".repeat(64)));
    }
}
