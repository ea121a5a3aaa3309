//! The parameters that `CONFIG SET` changes on one node, until it restarts.

use std::time::Duration;

use warlock_paxos::Span;
use warlock_resp::{decimal, units};

use super::knobs::{not_one_of, number};
use crate::client::front::Front;
use crate::client::front::tuning::LogLevel;
use crate::client::limits::{ACL_LOG_LENGTH_MAX, SLOW_LOG_LENGTH_MAX};

/// Checks a value and changes nothing, because a later parameter of the request may be refused.
pub(super) type Setter = fn(&Front, &[u8]) -> Result<Adjustment, String>;

/// A checked change of the node.
pub(super) struct Adjustment {
    /// The new value as `CONFIG GET` shows it.
    pub(super) shown: String,
    pub(super) apply: Box<dyn FnOnce(&Front)>,
}

impl Adjustment {
    fn new(shown: impl ToString, apply: impl FnOnce(&Front) + 'static) -> Self {
        Self { shown: shown.to_string(), apply: Box::new(apply) }
    }
}

pub(super) fn acl_log_length(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let entries = number(value, 0, ACL_LOG_LENGTH_MAX)?;
    Ok(Adjustment::new(entries, move |front| front.denials.set_length_max(entries)))
}

pub(super) fn slow_log_length(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let entries = number(value, 0, SLOW_LOG_LENGTH_MAX)?;
    Ok(Adjustment::new(entries, move |front| front.slow_log.set_length_max(entries)))
}

pub(super) fn slow_log_threshold(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let micros = time(value, Duration::from_micros(1), -1, i64::MAX)?;
    Ok(Adjustment::new(micros, move |front| front.slow_log.set_threshold_us(micros)))
}

pub(super) fn latency_threshold(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let millis = time(value, Duration::from_millis(1), 0, i64::MAX)?.unsigned_abs();
    Ok(Adjustment::new(millis, move |front| front.slow_log.spikes.set_threshold_ms(millis)))
}

/// Takes effect for new connections. Those beyond a lower limit stay.
pub(super) fn clients_max(front: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let wanted = number(value, 1, u32::MAX.into())?;
    let room = front.limits.connections_room;
    let connections = usize::try_from(wanted).ok().filter(|it| *it <= room).ok_or_else(|| {
        format!(
            "The operating system is not able to handle the specified number of clients, try with \
             {room}"
        )
    })?;
    Ok(Adjustment::new(connections, move |front| front.tuning.set_connections_max(connections)))
}

/// The table is bounded in any case, so 0 restores the default.
pub(super) fn tracked_max(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let keys = usize::try_from(number(value, 0, i64::MAX)?).unwrap_or(usize::MAX);
    Ok(Adjustment::new(keys, move |front| front.tuning.set_tracked_max(keys)))
}

pub(super) fn shown_tracked_max(front: &Front) -> String {
    front.tuning.tracked_max(front.workers).saturating_mul(front.workers).to_string()
}

/// In seconds. A limit below one second must not look like none.
pub(super) fn shown_timeout(front: &Front) -> String {
    front.tuning.idle_max().map_or(0, |idle| idle.millis().div_ceil(1000)).to_string()
}

pub(super) fn timeout(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let seconds = time(value, Duration::from_secs(1), 0, i32::MAX.into())?.unsigned_abs();
    Ok(Adjustment::new(seconds, move |front| {
        front.tuning.set_idle_max(Span::from_millis(seconds * 1000));
        // A worker whose connections are all idle would sleep on.
        front.orders.issue();
    }))
}

/// The words of Redis and of `log.level`. The first of a level is its name.
const LEVELS: &[(&str, LogLevel)] = &[
    ("trace", LogLevel::Trace),
    ("debug", LogLevel::Debug),
    ("verbose", LogLevel::Debug),
    ("notice", LogLevel::Info),
    ("info", LogLevel::Info),
    ("warning", LogLevel::Warn),
    ("warn", LogLevel::Warn),
    ("error", LogLevel::Error),
    ("nothing", LogLevel::Error),
];

fn level_name(level: LogLevel) -> &'static str {
    LEVELS.iter().find(|it| it.1 == level).expect("every level has a word").0
}

pub(super) fn shown_log_level(front: &Front) -> String {
    level_name(front.surroundings.log_level()).to_owned()
}

pub(super) fn log_level(_: &Front, value: &[u8]) -> Result<Adjustment, String> {
    let found = LEVELS.iter().find(|it| value.eq_ignore_ascii_case(it.0.as_bytes()));
    let &(word, level) = found.ok_or_else(|| not_one_of(LEVELS.iter().map(|it| it.0)))?;
    // A tool that has set a word of Redis compares it with what it reads back.
    let shown = if matches!(word, "info" | "warn") { level_name(level) } else { word };
    Ok(Adjustment::new(shown, move |front| front.surroundings.set_log_level(level)))
}

/// Reads a number of `unit`, or a time with a unit of its own, which is rounded up.
fn time(value: &[u8], unit: Duration, least: i64, most: i64) -> Result<i64, String> {
    match units::parse_duration(value, unit) {
        Ok(time) if decimal::parse(value).is_none() => {
            let count = time.as_nanos().div_ceil(unit.as_nanos());
            number(count.to_string().as_bytes(), least, most)
        }
        Ok(_) | Err(_) => number(value, least, most),
    }
}
