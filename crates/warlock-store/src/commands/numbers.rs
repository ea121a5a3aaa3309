//! Commands that count.

use warlock_data::base::number::LongDouble;
use warlock_data::value::item::Item;
use warlock_data::value::{Kind, Value};

use super::step::Step;
use super::{NOT_FINITE, NOT_FLOAT, OVERFLOW, Outcome, parse_integer};
use crate::commands::spec::{CommandSpec, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("incr", 2, |step| add(step, 1), "denyoom fast", "string")
        .notifies("incrby")
        .key("RW access update")
        .docs("1.0.0", "O(1)", "Increment the integer value of a key by one")
        .usage("key"),
    write("incrby", 3, incrby, "denyoom fast", "string")
        .key("RW access update")
        .docs("1.0.0", "O(1)", "Increment the integer value of a key by the given amount")
        .usage("key increment"),
    write("decr", 2, |step| add(step, -1), "denyoom fast", "string")
        .notifies("incrby")
        .key("RW access update")
        .docs("1.0.0", "O(1)", "Decrement the integer value of a key by one")
        .usage("key"),
    write("decrby", 3, decrby, "denyoom fast", "string")
        .notifies("incrby")
        .key("RW access update")
        .docs("1.0.0", "O(1)", "Decrement the integer value of a key by the given number")
        .usage("key decrement"),
    write("incrbyfloat", 3, incrbyfloat, "denyoom fast", "string")
        .heavy()
        .key("RW access update")
        .docs("2.6.0", "O(1)", "Increment the float value of a key by the given amount")
        .usage("key increment"),
];

fn incrby(step: &mut Step<'_, '_, '_>) -> Outcome {
    let amount = step.integer(2)?;
    add(step, amount)
}

fn decrby(step: &mut Step<'_, '_, '_>) -> Outcome {
    let amount = step.integer(2)?.checked_neg();
    add(step, amount.ok_or("ERR decrement would overflow")?)
}

fn add(step: &mut Step<'_, '_, '_>, amount: i64) -> Outcome {
    let key = step.key(1);
    let item = step.scope.of_kind(key, Kind::String)?;
    let old = match item.map(Item::value) {
        None => 0,
        Some(Value::Packed(digits)) => parse_integer(&digits)?,
        Some(Value::Trees(_)) => return Err(super::NOT_INTEGER),
    };
    let (sum, deadline) = (old.checked_add(amount).ok_or(OVERFLOW)?, item.and_then(Item::deadline));
    step.scope.put_string(key, itoa::Buffer::new().format(sum).as_bytes(), deadline);
    step.reply_integer(sum)
}

fn incrbyfloat(step: &mut Step<'_, '_, '_>) -> Outcome {
    let key = step.key(1);
    let old = match step.scope.string(key)? {
        Some(string) => parse_float(string.whole().ok_or(NOT_FLOAT)?)?,
        None => LongDouble::ZERO,
    };
    let sum = old.plus(parse_float(step.arg(2))?).ok_or(NOT_FINITE)?;
    let text = sum.to_decimal();
    let deadline = step.scope.deadline(key)?;
    step.scope.put_string(key, text.as_bytes(), deadline);
    step.reply_bulk(text.as_bytes())
}

pub(super) fn parse_float(text: &[u8]) -> Outcome<LongDouble> {
    LongDouble::parse(text).ok_or(if is_infinite(text) { NOT_FINITE } else { NOT_FLOAT })
}

/// Whether Redis would take `text` for an infinite number, and refuse what comes of it.
pub(super) fn is_infinite(text: &[u8]) -> bool {
    let text = text.strip_prefix(b"-").or_else(|| text.strip_prefix(b"+")).unwrap_or(text);
    text.eq_ignore_ascii_case(b"inf") || text.eq_ignore_ascii_case(b"infinity")
}
