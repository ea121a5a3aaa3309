//! Commands on hashes.

use warlock_data::base::number::LongDouble;
use warlock_data::base::placement::Key;
use warlock_data::value::hash::Hash;
use warlock_resp::{Protocol, ReplyWriter, decimal};

use super::numbers::parse_float;
use super::random::Sample;
use super::scan::{self, Begin, ScanOptions, Scanned};
use super::step::Step;
use super::{CommandError, NOT_FINITE, OVERFLOW, Outcome, reply_bytes, to_usize};
use crate::commands::spec::{
    Answer, CommandSpec, Listed, Property, Resp2, Rewrite, read, rows, write,
};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("hset", -4, hset, "denyoom fast", "hash")
        .always_notifies("hset")
        .key("RW update")
        .docs("2.0.0", "O(1) for each field", "Set fields of a hash")
        .usage("key field value [field value ...]"),
    write("hmset", -4, hmset, "denyoom fast", "hash")
        .always_notifies("hset")
        .key("RW update")
        .docs("2.0.0", "O(1) for each field", "The same as HSET")
        .usage("key field value [field value ...]"),
    write("hsetnx", 4, hsetnx, "denyoom fast", "hash")
        .with(Property::ZeroIsUnchanged)
        .notifies("hset")
        .key("RW insert")
        .docs("2.0.0", "O(1)", "Set a field, only if there is none of this name")
        .usage("key field value"),
    read("hget", 3, hget, "fast", "hash")
        .key("RO access")
        .docs("2.0.0", "O(1)", "Get the value of a field")
        .usage("key field"),
    read("hmget", -3, hmget, "fast", "hash")
        .key("RO access")
        .docs("2.0.0", "O(N) for N fields", "Get the values of several fields")
        .usage("key field [field ...]"),
    write("hdel", -3, hdel, "fast", "hash")
        .with(Property::ZeroIsUnchanged)
        .key("RW delete")
        .docs("2.0.0", "O(N) for N fields", "Delete fields, and with the last one the key")
        .usage("key field [field ...]"),
    read("hlen", 2, hlen, "fast", "hash")
        .key("RO")
        .docs("2.0.0", "O(1)", "Get the number of fields")
        .usage("key"),
    read("hexists", 3, hexists, "fast", "hash")
        .key("RO")
        .docs("2.0.0", "O(1)", "Determine if a field exists")
        .usage("key field"),
    read("hstrlen", 3, hstrlen, "fast", "hash")
        .key("RO")
        .docs("3.2.0", "O(1)", "Get the length of the value of a field")
        .usage("key field"),
    read("hkeys", 2, |step| list(step, true, false), "", "hash")
        .answers(Answer::Members)
        .key("RO access")
        .tips("nondeterministic_output_order")
        .docs("2.0.0", "O(N) for N fields", "Get the names of all fields")
        .usage("key"),
    read("hvals", 2, |step| list(step, false, true), "", "hash")
        .rewrites(Rewrite::HashValues)
        .answers(Answer::ValuesOfPairs)
        .key("RO access")
        .tips("nondeterministic_output_order")
        .docs("2.0.0", "O(N) for N fields", "Get the values of all fields")
        .usage("key"),
    read("hgetall", 2, |step| list(step, true, true), "", "hash")
        .answers(Answer::Pairs)
        .key("RO access")
        .tips("nondeterministic_output_order")
        .docs("2.0.0", "O(N) for N fields", "Get all fields with their values")
        .usage("key"),
    write("hincrby", 4, hincrby, "denyoom fast", "hash")
        .always_notifies("hincrby")
        .key("RW access update")
        .docs("2.0.0", "O(1)", "Add to the integer in a field")
        .usage("key field increment"),
    write("hincrbyfloat", 4, hincrbyfloat, "denyoom fast", "hash")
        .always_notifies("hincrbyfloat")
        .heavy()
        .key("RW access update")
        .docs("2.6.0", "O(1)", "Add to the number in a field")
        .usage("key field increment"),
    read("hrandfield", -2, hrandfield, "", "hash")
        .with(Property::RepliesDiffer)
        .in_resp2(Resp2::FlatPairs)
        .rewrites(Rewrite::SampleSize)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("6.2.0", "O(N) for N fields returned", "Get random fields")
        .usage("key [count [WITHVALUES]]"),
    read("hscan", -3, hscan, "", "hash")
        .with(Property::RepliesDiffer)
        .lists(Listed::Fields)
        .answers(Answer::Page)
        .rewrites(Rewrite::Cursor(2))
        .key("RO access")
        .tips("nondeterministic_output")
        .docs(
            "2.8.0",
            "O(1) for each call, O(N) for all N fields",
            "Iterate over fields and values",
        )
        .usage("key cursor [MATCH pattern] [COUNT count]"),
];

fn hset(step: &mut Step<'_, '_, '_>) -> Outcome {
    let new = set_fields(step)?;
    step.count(new)
}

fn hmset(step: &mut Step<'_, '_, '_>) -> Outcome {
    set_fields(step)?;
    step.ok()
}

/// Sets the fields that the request names; returns how many are new.
fn set_fields(step: &mut Step<'_, '_, '_>) -> Outcome<usize> {
    if !step.request.len().is_multiple_of(2) {
        return Err(CommandError::Arity);
    }
    let pairs = step.args(2).pairs();
    step.scope.edit(step.key(1), |hash: &mut Hash<'_>| {
        Ok(pairs.filter(|(field, value)| hash.put(field, value)).count())
    })
}

fn hsetnx(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (field, value) = (step.arg(2), step.arg(3));
    let is_new = step.scope.edit(step.key(1), |hash: &mut Hash<'_>| {
        Ok(hash.get(field).is_none() && hash.put(field, value))
    })?;
    step.count(usize::from(is_new))
}

fn hget(step: &mut Step<'_, '_, '_>) -> Outcome {
    let hash = step.scope.view::<Hash<'_>>(step.key(1))?;
    let value = hash.as_ref().and_then(|hash| hash.get(&step.request[2]));
    reply_bytes(value, step.reply);
    Ok(())
}

fn hmget(step: &mut Step<'_, '_, '_>) -> Outcome {
    let hash = step.scope.view::<Hash<'_>>(step.key(1))?;
    step.reply.array(step.request.len() - 2);
    for field in step.request.args().skip(2) {
        reply_bytes(hash.as_ref().and_then(|hash| hash.get(field)), step.reply);
    }
    Ok(())
}

fn hdel(step: &mut Step<'_, '_, '_>) -> Outcome {
    let fields = step.args(2).rest();
    let removed = step.scope.edit(step.key(1), |hash: &mut Hash<'_>| {
        Ok(fields.filter(|field| hash.remove(field)).count())
    })?;
    step.count(removed)
}

fn hlen(step: &mut Step<'_, '_, '_>) -> Outcome {
    let length = step.scope.view::<Hash<'_>>(step.key(1))?.map_or(0, |hash| hash.len());
    step.reply_integer(length.cast_signed())
}

fn hexists(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, field) = (step.key(1), step.arg(2));
    let hash = step.scope.view::<Hash<'_>>(key)?;
    let is_there = hash.is_some_and(|hash| hash.get(field).is_some());
    step.count(usize::from(is_there))
}

fn hstrlen(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, field) = (step.key(1), step.arg(2));
    let hash = step.scope.view::<Hash<'_>>(key)?;
    let length = hash.and_then(|hash| hash.get(field).map(<[u8]>::len));
    step.count(length.unwrap_or(0))
}

/// All fields, all values, or both.
fn list(step: &mut Step<'_, '_, '_>, names: bool, values: bool) -> Outcome {
    let hash = step.scope.copy::<Hash<'_>>(step.key(1))?;
    step.scope.release()?;
    let length = to_usize(hash.as_ref().map_or(0, |hash| hash.len()));
    match names && values {
        true => step.reply.map(length),
        false => step.reply.array(length),
    }
    for (field, value) in hash.iter().flat_map(Hash::iter) {
        if names {
            step.reply.bulk(field);
        }
        if values {
            step.reply.bulk(value);
        }
        if step.is_read_cut() {
            break;
        }
    }
    Ok(())
}

fn hincrby(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (field, amount) = (step.arg(2), step.integer(3)?);
    let sum = step.scope.edit(step.key(1), |hash: &mut Hash<'_>| {
        let old = hash.get(field).map_or(Some(0), decimal::parse);
        let old = old.ok_or("ERR hash value is not an integer")?;
        let sum = old.checked_add(amount).ok_or(OVERFLOW)?;
        hash.update(field, sum.to_string().as_bytes());
        Ok(sum)
    })?;
    step.reply_integer(sum)
}

fn hincrbyfloat(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (field, amount) = (step.arg(2), parse_float(step.arg(3)));
    let is_infinite = amount == Err(NOT_FINITE);
    let amount = amount.map_err(|error| if is_infinite { INFINITE } else { error })?;
    let text = step.scope.edit(step.key(1), |hash: &mut Hash<'_>| {
        let old = hash.get(field).map_or(Some(LongDouble::ZERO), LongDouble::parse);
        let old = old.ok_or("ERR hash value is not a float")?;
        let text = old.plus(amount).ok_or(NOT_FINITE)?.to_decimal();
        hash.update(field, text.as_bytes());
        Ok(text)
    })?;
    step.reply_bulk(text.as_bytes())
}

const INFINITE: CommandError = CommandError::refused("ERR value is NaN or Infinity");

fn hrandfield(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    let key = step.key(1);
    if args.is_empty() {
        let hash = copy_to_draw_from(step, key)?;
        let length = hash.as_ref().map_or(0, |hash| hash.len());
        let chosen = step.sample(Sample::Any(1), length)?;
        let field =
            chosen.first().and_then(|index| hash.as_ref()?.fields().iter_from(*index).next());
        reply_bytes(field.map(|(field, _)| field), step.reply);
        return Ok(());
    }
    let sample = Sample::parse(args.next()?)?;
    let with_values = args.takes("WITHVALUES");
    args.end()?;
    let Some(hash) = copy_to_draw_from(step, key)? else { return step.empty_array() };
    step.scope.release()?;
    let chosen = step.sample(sample, hash.len())?;
    #[expect(clippy::disallowed_methods, reason = "a read")]
    let is_nested = with_values && step.reply.protocol() == Protocol::Resp3;
    step.reply.array(if with_values && !is_nested { 2 * chosen.len() } else { chosen.len() });
    for (field, value) in chosen.iter().filter_map(|index| hash.fields().iter_from(*index).next()) {
        if is_nested {
            step.reply.array(2);
        }
        step.reply.bulk(field);
        if with_values {
            step.reply.bulk(value);
        }
        if step.is_read_cut() {
            break;
        }
    }
    Ok(())
}

/// A copy of the hash in which every field has a place among those that are there.
fn copy_to_draw_from(step: &mut Step<'_, '_, '_>, key: Key<'_>) -> Outcome<Option<Hash<'static>>> {
    let mut hash = step.scope.copy::<Hash<'_>>(key)?;
    if let Some(hash) = hash.as_mut().filter(|hash| hash.due() > 0) {
        step.scope.work(hash.due())?;
        hash.expire(usize::MAX);
    }
    Ok(hash)
}

fn hscan(step: &mut Step<'_, '_, '_>) -> Outcome {
    scan::look::<Hash<'static>>(step)
}

impl Scanned for Hash<'static> {
    fn write_page(&self, options: &ScanOptions, reply: &mut ReplyWriter<'_>, begin: Begin<'_>) {
        let (next, mut found) = options.page(self.fields());
        found.retain(|[field, _]| self.shows(field));
        begin(next, if options.is_bare { found.len() } else { 2 * found.len() }, reply);
        for [field, value] in found {
            reply.bulk(field);
            if !options.is_bare {
                reply.bulk(value);
            }
        }
    }
}
