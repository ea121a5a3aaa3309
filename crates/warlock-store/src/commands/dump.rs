//! `DUMP` and `RESTORE`.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::version::Feature;
use warlock_data::storage::uses::{Ranking, Use};
use warlock_data::value::dump::{decode, encode};
use warlock_data::value::item::Item;
use warlock_data::value::{Encoding, Value};
use warlock_keyspace::keyspace::scope::uses::UseRecord;
use warlock_rdb::write::{Dialect, stream_for};
use warlock_rdb::{Budget, Error};

use super::legacy::Legacy as _;
use super::step::Step;
use super::{CommandError, Outcome, SYNTAX, TOO_MUCH, refuse, to_usize};
use crate::commands::spec::{CommandSpec, Property, Rewrite, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("dump", 2, dump, "", "generic")
        .with(Property::RepliesDiffer)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("2.6.0", "O(N) for N elements", "Get a value in the format of Redis' backups")
        .usage("key"),
    write("restore", -4, restore, "denyoom", "generic")
        .rewrites(Rewrite::Payload)
        .light_below::<3, 4096>()
        .key("OW update")
        .categories("dangerous")
        .docs("2.6.0", "O(N) for N elements", "Create a key from what DUMP returned")
        .usage("key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"),
];

/// Bytes that can be encoded and checksummed in the time that it takes to look up an element.
const WRITTEN_BYTES: usize = 64;

fn dump(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, hasher) = (step.key(1), step.scope.hasher);
    let item = step.scope.get(key)?.cloned();
    step.scope.release()?;
    let bytes = item.as_ref().map_or(0, |item| item.value().bytes());
    step.scope.work((bytes / WRITTEN_BYTES) as u64)?;
    match item {
        Some(item) => {
            let payload = encode(&item, hasher, step.scope.moment.log);
            let payload = guarded(step, &payload).unwrap_or(payload);
            step.reply.bulk(&payload);
        }
        None => step.reply.null(),
    }
    Ok(())
}

/// Rewrites a payload on which some servers would abort into the form that each server either reads
/// or refuses.
fn guarded(step: &Step<'_, '_, '_>, payload: &[u8]) -> Option<Vec<u8>> {
    step.scope
        .shared
        .has(Feature::SafeStreamDumps)
        .then(|| stream_for(payload, Dialect::Redis88))?
}

fn restore(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(4);
    let (mut replaces, mut is_date) = (false, false);
    let (meter, mut known) = (step.scope.meter(), Use::NEW);
    // As in Redis, the option that does not fit the eviction policy has no effect.
    let is_counted = matches!(meter.ranking, Ranking::Frequency { .. });
    while !args.is_empty() {
        match () {
            () if args.takes("REPLACE") => replaces = true,
            () if args.takes("ABSTTL") => is_date = true,
            () if args.takes_option("IDLETIME") => {
                let seconds = args.next_natural("ERR Invalid IDLETIME value, must be >= 0")?;
                if !is_counted {
                    known = Use::unused_for((seconds as u64).saturating_mul(1_000_000), meter);
                }
            }
            () if args.takes_option("FREQ") => {
                let refusal = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                let Ok(count) = u8::try_from(args.next_natural(refusal)?) else {
                    return refuse(refusal);
                };
                if is_counted {
                    known.count = count;
                }
            }
            () => return Err(SYNTAX),
        }
    }
    let key = step.key(1);
    if !replaces && step.scope.get(key)?.is_some() {
        return refuse("BUSYKEY Target key name already exists.");
    }
    let refusal = CommandError::refused("ERR Invalid TTL value, must be >= 0");
    let ms = u64::try_from(step.integer(2)?).map_err(|_| refusal)?;
    let (encoding, value) = unpack(step)?;
    let now = if is_date { 0 } else { step.scope.moment.log_ms() };
    let end = ms.checked_add(now).filter(|end| i64::try_from(*end).is_ok());
    let deadline = match ms {
        0 => None,
        _ => Some(Deadline::new(end.ok_or(CommandError::ExpireTime)?, is_date)),
    };
    match deadline.is_some_and(|deadline| step.scope.moment.log.is_due(deadline)) {
        true => drop(step.scope.remove(key)),
        false => {
            step.scope.put_item(key, Item::new(key.bytes, encoding, value, deadline));
            UseRecord::of(step.scope, key)?.set(known);
        }
    }
    step.ok()
}

/// The payload of `RESTORE`, validated and encoded again in its plain form. A backing Redis would
/// accept payloads that crash it later, and again at every start. `None` if its fields expire.
pub(super) fn rewritten(step: &mut Step<'_, '_, '_>) -> Outcome<Option<Vec<u8>>> {
    let (encoding, value) = unpack(step)?;
    let item = Item::new(b"", encoding, value, None);
    let (hasher, clock) = (step.scope.hasher, step.scope.moment.log);
    let payload = (!item.has_field_deadlines()).then(|| encode(&item, hasher, clock));
    // The backing servers of the members may differ, and no form suits all.
    if payload.as_ref().is_some_and(|it| guarded(step, it).is_some()) {
        return refuse("ERR a backing Redis may abort on a value of this stream; add it with XADD");
    }
    Ok(payload)
}

/// Decodes the payload of `RESTORE`, and counts that as work.
fn unpack(step: &mut Step<'_, '_, '_>) -> Outcome<(Encoding, Value<'static>)> {
    let (bytes, scope) = (step.arg(3), &mut step.scope);
    let elements = to_usize(scope.shared.work_max());
    let elements = elements.min(bytes.len().saturating_mul(ELEMENTS_PER_BYTE));
    let granted = elements * Budget::ELEMENT_OVERHEAD;
    let budget = Budget::new(granted);
    let version = scope.shared.version();
    let converter = (!version.has(Feature::FieldDates)).then_some(scope.moment.log);
    let layout = (scope.hasher, scope.packing());
    let value = decode(bytes, version.dump_formats(), &budget, layout, converter);
    scope.work(((granted - budget.remaining()) / Budget::ELEMENT_OVERHEAD) as u64)?;
    value.map_err(malformed)
}

/// The reply to a payload that was rejected.
pub(super) fn malformed(error: Error) -> CommandError {
    match error {
        Error::Footer => CommandError::refused("ERR DUMP payload version or checksum are wrong"),
        Error::BudgetExceeded => TOO_MUCH,
        Error::Unsupported(_) => format!("ERR {error}").into(),
        Error::Damaged(_)
        | Error::UnknownType(_)
        | Error::NotRdb
        | Error::SlotImport
        | Error::Io(_) => CommandError::refused("ERR Bad data format"),
    }
}

/// No byte expands to more elements, however well it is compressed, so a short request is light.
const ELEMENTS_PER_BYTE: usize = 64;
