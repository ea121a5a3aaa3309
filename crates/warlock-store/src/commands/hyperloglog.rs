//! The commands of HyperLogLogs.

use std::borrow::Cow;

use warlock_data::base::limits::MOVED_BYTES;
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::value::Encoding;
use warlock_data::value::hyperloglog::{
    COUNT_IS_OLD, EMPTY, Encoded, HEADER, REGISTERS, Registers, place_of, recent,
};
use warlock_data::value::string::value_of;

use super::step::Step;
use super::{CommandError, Outcome};
use crate::commands::spec::{CommandSpec, Counted, Property, Rewrite, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("pfadd", -2, pfadd, "denyoom fast", "hyperloglog")
        .with(Property::ZeroIsUnchanged)
        .key("RW insert")
        .docs("2.8.9", "O(1) for each element", "Add elements to a HyperLogLog")
        .usage("key [element [element ...]]"),
    read("pfcount", -2, pfcount, "", "hyperloglog")
        .rewrites(Rewrite::CachedCount)
        .keys(1, -1, 1, "RW access")
        .docs("2.8.9", "O(N) for N keys", "Estimate how many different elements were added")
        .usage("key [key ...]"),
    write("pfmerge", -2, pfmerge, "denyoom", "hyperloglog")
        .counts(Counted::Named)
        .notifies("pfadd")
        .key("RW access insert")
        .keys(2, -1, 1, "RO access")
        .docs("2.8.9", "O(N) for N keys", "Merge HyperLogLogs into one")
        .usage("destkey [sourcekey ...]"),
];

fn pfadd(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, elements) = (step.key(1), step.args(2).rest());
    charge_flat(step, 1)?;
    if let Some(has_changed) = add_in_place(step, key)? {
        return step.count(has_changed.into());
    }
    charge(step, REGISTERS_WORK)?;
    let mut registers = Registers::default();
    let is_new = !load(step, key, &mut registers)?;
    let changes = elements.filter(|element| registers.add(element)).count();
    if changes > 0 || is_new {
        save(step, key, &registers)?;
    }
    step.count(usize::from(changes > 0 || is_new))
}

/// Adds the elements without unpacking the registers, if that is possible. Returns whether they
/// have changed anything.
fn add_in_place(step: &mut Step<'_, '_, '_>, key: Key<'_>) -> Outcome<Option<bool>> {
    let (edits, places) =
        (step.version().has(Feature::RegisterEdits), step.args(2).rest().map(place_of));
    let new = step.version().has(Feature::MeteredWork).then_some(EMPTY);
    let string = step.scope.string(key)?;
    let bytes = string.as_ref().map_or(new, |string| string.whole());
    let Some((bytes, encoded)) = bytes.and_then(|it| Some((it, Encoded::parse(it)?))) else {
        return Ok(None);
    };
    let decoded = match encoded {
        Encoded::Dense(_) => 0,
        Encoded::Sparse(body) => body.len().saturating_mul(places.len()) as u64,
    };
    let changed = match encoded.raised(places) {
        Some(Cow::Borrowed(_)) => None,
        Some(Cow::Owned(body)) if edits => Some([&bytes[..HEADER], &body].concat()),
        Some(Cow::Owned(_)) | None => return Ok(None),
    };
    drop(string);
    let written = changed.as_ref().map_or(0, Vec::len) as u64;
    charge(step, (1 + decoded / DECODED_BYTES + written / MOVED_BYTES).min(FLAT_WORK))?;
    let Some(mut bytes) = changed else { return Ok(Some(false)) };
    bytes[HEADER - 1] |= COUNT_IS_OLD;
    let deadline = step.scope.deadline(key)?;
    step.scope.put(key, Encoding::EditedString, value_of(&bytes), deadline);
    Ok(Some(true))
}

fn pfcount(step: &mut Step<'_, '_, '_>) -> Outcome {
    charge_flat(step, step.request.len() - 1)?;
    let count = match step.request.len() {
        2 => count_one(step)?,
        _ => union(step)?.count(),
    };
    step.scope.release()?;
    step.reply_integer(count.cast_signed())
}

fn count_one(step: &mut Step<'_, '_, '_>) -> Outcome<u64> {
    let (key, trusts_cache) = (step.key(1), step.version().has(Feature::HyperLogLogHeaders));
    let count = inspect(step, key, |bytes, encoded| {
        let cached = *bytes[..HEADER].last_chunk()?;
        match trusts_cache && bytes[HEADER - 1] & COUNT_IS_OLD == 0 {
            true => Some(u64::from_le_bytes(cached)),
            false => recent::count(key.hash, bytes, || encoded.count()),
        }
    })?;
    Ok(count.unwrap_or(0))
}

fn pfmerge(step: &mut Step<'_, '_, '_>) -> Outcome {
    charge_flat(step, step.request.len() - 1)?;
    let all = union(step)?;
    save(step, step.key(1), &all)?;
    step.ok()
}

/// The registers of all keys together.
fn union(step: &mut Step<'_, '_, '_>) -> Outcome<Registers> {
    charge(step, REGISTERS_WORK)?;
    let mut all = Registers::default();
    for key in step.keys(1) {
        load(step, key, &mut all)?;
    }
    Ok(all)
}

/// Charges for work on a value, unless the feature version has a flat charge.
fn charge(step: &mut Step<'_, '_, '_>, work: u64) -> Outcome {
    if step.version().has(Feature::MeteredWork) { step.scope.work(work) } else { Ok(()) }
}

/// Makes the flat charge for so many keys, if the feature version has one.
fn charge_flat(step: &mut Step<'_, '_, '_>, keys: usize) -> Outcome {
    match step.version().has(Feature::MeteredWork) {
        true => Ok(()),
        false => step.scope.work(FLAT_WORK * keys as u64),
    }
}

/// The most that a key costs, in elements that one could look at instead.
const FLAT_WORK: u64 = 200;
/// What it costs to count or to pack all registers.
const REGISTERS_WORK: u64 = 32;
/// So many bytes of a value are decoded in the time that it takes to look at an element.
const DECODED_BYTES: u64 = 256;

/// Merges the registers of a key into others. Returns whether there is such a key.
fn load(step: &mut Step<'_, '_, '_>, key: Key<'_>, into: &mut Registers) -> Outcome<bool> {
    Ok(inspect(step, key, |_, encoded| into.merge(encoded))?.is_some())
}

/// Passes the value of a key, if it has one, to `read`, which returns `None` for a malformed body.
fn inspect<T>(
    step: &mut Step<'_, '_, '_>,
    key: Key<'_>,
    read: impl FnOnce(&[u8], Encoded<'_>) -> Option<T>,
) -> Outcome<Option<T>> {
    const FOREIGN: CommandError =
        CommandError::refused("WRONGTYPE Key is not a valid HyperLogLog string value.");
    const DAMAGED: CommandError = CommandError::refused("INVALIDOBJ Corrupted HLL object detected");
    let damaged = if step.version().has(Feature::HyperLogLogHeaders) { DAMAGED } else { FOREIGN };
    let Some(string) = step.scope.string(key)? else { return Ok(None) };
    // No register takes more than two bytes, however it is written.
    let bytes = string.bytes_within(HEADER + 2 * REGISTERS).ok_or(FOREIGN)?;
    let (length, result) = (bytes.len(), read(&bytes, Encoded::parse(&bytes).ok_or(FOREIGN)?));
    drop(string);
    // Also if this thread remembers the count, because other replicas may not.
    charge(step, 1 + length as u64 / DECODED_BYTES)?;
    result.map(Some).ok_or(damaged)
}

fn save(step: &mut Step<'_, '_, '_>, key: Key<'_>, registers: &Registers) -> Outcome {
    let deadline = step.scope.deadline(key)?;
    let bytes = registers.to_bytes();
    step.scope.put(key, Encoding::EditedString, value_of(&bytes), deadline);
    Ok(())
}
