//! Decides whether a backing Redis has enough free memory for a request.
//!
//! A backing Redis cannot undo a write. A transaction or script is therefore refused before it
//! begins, by what it may do, and otherwise finishes.

use std::collections::BTreeMap;

use warlock_data::base::error::{OVERFULL, Outcome};
use warlock_data::base::limits::TRANSACTION_EXCESS_BYTES;
use warlock_data::log::transaction::Part;
use warlock_data::storage::redis::Growth;
use warlock_data::storage::redis::exchange::integer;
use warlock_keyspace::features::redis_size;
use warlock_keyspace::features::room::{Threshold, admit, refuse};
use warlock_keyspace::features::scripts::Flags;
use warlock_keyspace::keyspace::reserve::Need;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::Request;

use super::executor::Executor;
use super::room::{self, Route};
use super::spec::{CommandSpec, Flag, Group, LockTarget, ScriptName};
use super::table::lookup;
use super::{functions, scripting};

/// Bytes that Redis may need for an argument beside its contents.
const ARGUMENT_OVERHEAD: u64 = 48;

/// Redis allocates up to this many times the bytes that it stores.
const ALLOCATION_FACTOR: u64 = 2;

/// The length that Redis allows a string. A write beyond it fails.
const STRING_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The number of bytes for one key from which a transaction is credited with the string that it
/// replaces.
const CREDITED_BYTES_LEAST: u64 = 4096;

/// What a write may add.
pub(super) fn growth(spec: &CommandSpec, request: Request<'_>) -> Growth {
    let arguments: u64 = request.args().map(|word| word.len() as u64 + ARGUMENT_OVERHEAD).sum();
    let bytes = (arguments + offset(spec, request)) * ALLOCATION_FACTOR;
    Growth { bytes, copies: spec.copies_keys().into() }
}

fn offset(spec: &CommandSpec, request: Request<'_>) -> u64 {
    spec.write_offset(request).filter(|bytes| *bytes < STRING_BYTES_MAX).unwrap_or(0)
}

/// Whether a write replaces a string or a part of it, so that repeating it adds nothing.
fn overwrites(spec: &CommandSpec) -> bool {
    matches!(spec.group, Group::String | Group::Bitmap) && spec.name != "append"
}

/// Whether a command waits while the size of the backing Redis is uncertain.
pub(crate) fn may_grow(spec: &CommandSpec, request: Request<'_>) -> bool {
    spec.writing_script().is_some() || (spec.is_on_values() && spec.needs_room(&request))
}

/// Refuses a script that may add data when the backing Redis is far beyond the limit. A script
/// that deletes first would otherwise pass for ever.
#[inline]
pub(super) fn admit_script(scope: &mut Scope<'_>, request: Request<'_>) -> Outcome {
    if redis_size::is_enforced(scope.shared)
        && scope.is_overfull()
        && lookup(request.name()).and_then(|it| script_threshold(scope, it, request)).is_some()
    {
        refuse(scope, OVERFULL)?;
    }
    Ok(())
}

/// Refuses a transaction if one of its commands or scripts may exceed the memory limit.
pub(crate) fn admit_transaction(
    scope: &mut Scope<'_>,
    executor: &Executor,
    parts: &[Part<'_>],
) -> Outcome {
    let (mut added, mut last) = (BTreeMap::<(u8, &[u8]), u64>::new(), Vec::new());
    for (db, request) in parts.iter().filter_map(Part::command) {
        let Some(spec) = executor.commands.lookup(request.name()) else { continue };
        let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
        if scope.state().is_short() {
            admit_part(scope, spec, request)?;
        }
        if spec.is_on_values() && spec.needs_room(&request) {
            // As on other backends, the last write has begun below the limit and may exceed it.
            for (key, bytes, overwrites) in last.drain(..) {
                let size = added.entry(key).or_default();
                *size = if overwrites { (*size).max(bytes) } else { *size + bytes };
            }
            let (offset, overwrites) = (offset(spec, request), overwrites(spec));
            let payloads = room::payloads(spec, request).into_iter();
            last.extend(payloads.map(|(key, bytes)| ((db, key), bytes + offset, overwrites)));
        }
    }
    let state = scope.state();
    let Some(memory_max) = state.memory_max else { return Ok(()) };
    let allowed =
        memory_max.saturating_sub(state.data_bytes()).saturating_add(TRANSACTION_EXCESS_BYTES);
    let mut total: u64 = added.values().sum();
    for ((db, key), bytes) in added.into_iter().filter(|(_, it)| *it >= CREDITED_BYTES_LEAST) {
        if total < allowed {
            break;
        }
        let held = scope.within(db.into(), |it| executor.pipeline.ask(it, &[b"STRLEN", key]));
        total -= integer(&held).map_or(0, i64::unsigned_abs).min(bytes);
    }
    if total < allowed { Ok(()) } else { Err(OVERFULL.into()) }
}

fn admit_part(scope: &mut Scope<'_>, spec: &CommandSpec, request: Request<'_>) -> Outcome {
    if let Some(threshold) = script_threshold(scope, spec, request) {
        admit(scope, Need::Data, threshold)?;
    } else if spec.routing.target == Some(LockTarget::Claim) {
        admit(scope, Need::NativeLock, Threshold::Limit)?;
    }
    room::admit(scope, spec, &request, Route::Client)
}

/// The threshold from which the script of a request is refused for lack of memory. `None` if the
/// request runs no script, or one that shows no sign of adding data.
fn script_threshold(
    scope: &mut Scope<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Option<Threshold> {
    let name = request.arg(1)?;
    let inspect =
        |source: &[u8]| Some((scripting::parse_flags(source).ok()?, quotes_growth(source)));
    let (flags, is_quoted) = match spec.writing_script()? {
        ScriptName::Source => inspect(name)?,
        ScriptName::Sha => {
            scripting::with_source(scope, scripting::parse_sha(name)?, inspect).ok()???
        }
        ScriptName::Function => {
            let function = functions::find(scope, &name.to_ascii_lowercase()).ok()??;
            let source = functions::source(scope, &function.library).ok()??;
            (Some(Flags::from_byte(function.flags)), quotes_growth(&source))
        }
    };
    let keys =
        request.arg(2).and_then(|count| str::from_utf8(count).ok()?.parse::<usize>().ok())?;
    let may_grow = is_quoted || request.args().skip(keys.saturating_add(3)).any(names_growth);
    match flags {
        Some(flags) if flags.only_reads() => None,
        Some(flags) if flags.ignores_memory() => may_grow.then_some(Threshold::Excess),
        Some(_) => Some(Threshold::Limit),
        None => may_grow.then_some(Threshold::Limit),
    }
}

/// Whether a source has the name of a command that may add data between two quotes.
fn quotes_growth(source: &[u8]) -> bool {
    source.split(|byte| matches!(byte, b'\'' | b'"')).any(names_growth)
}

fn names_growth(word: &[u8]) -> bool {
    lookup(word).is_some_and(|spec| spec.has_flag(Flag::DenyOom))
}
