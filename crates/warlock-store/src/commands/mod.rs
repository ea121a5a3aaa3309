//! The commands, each a function beside its row of the command table.
//!
//! A command returns an error before it has changed anything; what it has written by then is taken
//! back.
//!
//! Imports point from the [`executor`] to the [`table`], the commands, their [`step`], and the
//! errors and helpers in this file. A command reaches the executor only as a [`step::Host`].

mod amplifying;
mod args;
pub(crate) mod bits;
mod blocking;
pub(crate) mod databases;
pub(crate) mod dump;
mod effort;
pub(crate) mod etcd;
mod etcd_syntax;
pub(crate) mod executor;
pub(crate) mod expiry;
pub(crate) mod feeds;
pub(crate) mod functions;
pub(crate) mod geo;
pub(crate) mod hash_expiry;
pub(crate) mod hashes;
mod host;
pub(crate) mod hyperloglog;
pub(crate) mod increx;
pub(crate) mod judge;
pub(crate) mod keys;
pub(crate) mod legacy;
pub(crate) mod listing;
pub(crate) mod lists;
pub(crate) mod locks;
pub(crate) mod memory;
pub(crate) mod meter;
pub(crate) mod numbers;
pub(crate) mod objects;
pub(crate) mod observer;
pub(crate) mod once;
pub(crate) mod proxy;
pub(crate) mod pubsub;
mod random;
pub(crate) mod ranges;
pub(crate) mod redis_capacity;
pub(crate) mod room;
pub(crate) mod scan;
pub(crate) mod script_cache;
pub(crate) mod script_call;
pub(crate) mod script_catalog;
pub(crate) mod script_counts;
pub(crate) mod script_host;
mod script_server;
pub(crate) mod scripting;
pub(crate) mod set;
pub(crate) mod set_algebra;
pub(crate) mod sets;
pub(crate) mod sort;
pub(crate) mod sorted;
pub(crate) mod sorted_algebra;
pub(crate) mod sorted_ranges;
pub(crate) mod spec;
pub(crate) mod step;
pub(crate) mod streams;
pub(crate) mod strings;
pub(crate) mod table;
#[cfg(feature = "conformance")]
mod tutorial;

use std::borrow::Cow;

use warlock_errors::texts::script;
use warlock_resp::{ReplyWriter, decimal};

pub use self::args::{Args, parse_database};
use warlock_data::base::error::{CommandError, Outcome, TOO_MUCH};
use warlock_data::value::string::Text;

pub(crate) const REPLY_TOO_LONG: &str = "ERR the reply is longer than client.output_bytes_max, or \
                                         than client.memory_max leaves: ask for less";

pub(crate) const SYNTAX: CommandError = CommandError::refused("ERR syntax error");
const NOT_INTEGER: CommandError =
    CommandError::refused("ERR value is not an integer or out of range");
const NOT_FLOAT: CommandError = CommandError::refused("ERR value is not a valid float");
const NOT_FINITE: CommandError =
    CommandError::refused("ERR increment would produce NaN or Infinity");
const OVERFLOW: CommandError = CommandError::refused("ERR increment or decrement would overflow");
const NOT_POSITIVE: CommandError =
    CommandError::refused("ERR value is out of range, must be positive");
const NO_SUCH_KEY: CommandError = CommandError::refused("ERR no such key");
const TOO_LONG: CommandError =
    CommandError::refused("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
const TOO_MANY_KEYS: CommandError = CommandError::refused(script::TOO_MANY_KEYS);
const NO_KEYS: CommandError = CommandError::refused("ERR numkeys should be greater than 0");

/// Fails with this error reply, which has no leading `-`.
pub(crate) fn refuse<T>(text: impl Into<Cow<'static, str>>) -> Outcome<T> {
    Err(CommandError::Refused(text.into()))
}

/// A count as a `usize`, saturating.
fn to_usize(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

fn parse_integer(text: &[u8]) -> Outcome<i64> {
    decimal::parse(text).ok_or(NOT_INTEGER)
}

/// A number of things to be returned; not negative.
fn parse_count(text: &[u8]) -> Outcome<u64> {
    decimal::parse(text).and_then(|count| u64::try_from(count).ok()).ok_or(NOT_POSITIVE)
}

fn reply_string(string: Option<&Text<'_>>, reply: &mut ReplyWriter<'_>) {
    match string {
        Some(string) => match string.whole() {
            Some(bytes) => reply.bulk(bytes),
            None => reply.bulk_of(string.len(), string.parts(0..string.len())),
        },
        None => reply.null(),
    }
}

fn reply_bytes(bytes: Option<&[u8]>, reply: &mut ReplyWriter<'_>) {
    match bytes {
        Some(bytes) => reply.bulk(bytes),
        None => reply.null(),
    }
}

fn reply_number(number: Option<u64>, reply: &mut ReplyWriter<'_>) {
    match number {
        Some(number) => reply.integer(number.cast_signed()),
        None => reply.null(),
    }
}

/// Writes one entry of a map, whose value is an integer.
fn reply_entry_number(name: &str, number: u64, reply: &mut ReplyWriter<'_>) {
    reply.bulk(name.as_bytes());
    reply.integer(number.cast_signed());
}

/// The error for a subcommand of `family` with arguments that it does not take.
fn wrong_subcommand(family: &str, word: &str) -> String {
    format!("ERR unknown subcommand or wrong number of arguments for '{word}'. Try {family} HELP.")
}

/// The positions that a client means by a first and a last one; both may count from the end.
fn positions(start: i64, end: i64, length: u64) -> std::ops::Range<u64> {
    let from_start = |index: i64| match u64::try_from(index) {
        Ok(index) => index.min(length),
        Err(_) => length.saturating_sub(index.unsigned_abs()),
    };
    let is_before_all = end < 0 && end.unsigned_abs() > length;
    let end = if is_before_all { 0 } else { (from_start(end) + 1).min(length) };
    let start = from_start(start);
    start..end.max(start)
}
