//! Values on their way out of Redis and in.

use super::{CommandError, Outcome, SYNTAX, Step, TOO_MUCH};
use crate::base::deadline::Deadline;
use crate::commands::proxy::catalog::Catalog;
use crate::commands::table::{CommandSpec, read, write};
use crate::rdb::{self, Malformed, Room};
use crate::value::item::Item;
use crate::value::{Encoding, Value};

pub(crate) const COMMANDS: &[CommandSpec] = &[
    read("dump", 2, dump, "", "generic")
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("2.6.0", "O(N) for N elements", "Get a value in the format of Redis' backups")
        .usage("key"),
    write("restore", -4, restore, "denyoom", "generic")
        .light_below(3, 4096)
        .key("OW update")
        .categories("dangerous")
        .docs("2.6.0", "O(N) for N elements", "Create a key from what DUMP returned")
        .usage("key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"),
];

/// So many bytes are written, with their checksum, in the time that it takes to look an element up.
const WRITTEN_BYTES: usize = 64;

fn dump(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, hasher) = (step.key(1), step.scope.hasher);
    let item = step.scope.get(key)?.cloned();
    step.scope.release()?;
    let bytes = item.as_ref().map_or(0, |item| item.value().bytes());
    step.scope.work((bytes / WRITTEN_BYTES) as u64)?;
    match item {
        Some(item) => step.reply.bulk(&rdb::write(&item, hasher, step.scope.moment.log)),
        None => step.reply.null(),
    }
    Ok(())
}

fn restore(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(4);
    let (mut replaces, mut is_date) = (false, false);
    while !args.is_empty() {
        match () {
            () if args.takes("REPLACE") => replaces = true,
            () if args.takes("ABSTTL") => is_date = true,
            // Nobody knows when keys were used, or how often.
            () if args.len() > 1 && args.takes("IDLETIME") => {
                args.next_natural("ERR Invalid IDLETIME value, must be >= 0")?;
            }
            () if args.len() > 1 && args.takes("FREQ") => {
                let refusal = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                if args.next_natural(refusal)? > usize::from(u8::MAX) {
                    return Err(CommandError::refused(refusal));
                }
            }
            () => return Err(SYNTAX),
        }
    }
    let key = step.key(1);
    if !replaces && step.scope.get(key)?.is_some() {
        return Err(CommandError::refused("BUSYKEY Target key name already exists."));
    }
    let refusal = CommandError::refused("ERR Invalid TTL value, must be >= 0");
    let ms = u64::try_from(step.integer(2)?).map_err(|_| refusal)?;
    let (encoding, value) = unpack(step)?;
    let now = if is_date { 0 } else { step.scope.now_ms() };
    let end = ms.checked_add(now).filter(|end| i64::try_from(*end).is_ok());
    let deadline = match ms {
        0 => None,
        _ => Some(Deadline::new(end.ok_or(CommandError::ExpireTime)?, is_date)),
    };
    match deadline.is_some_and(|deadline| step.scope.moment.log.is_due(deadline)) {
        true => drop(step.scope.remove(key)),
        false => step.scope.put_item(key, Item::new(key.bytes, encoding, value, deadline)),
    }
    step.ok()
}

/// The value that `RESTORE` was given, checked and in its plainest form. A backing Redis would
/// believe what makes it crash later, and at each start again.
pub(super) fn rewritten(
    step: &mut Step<'_, '_, '_>,
    spec: &CommandSpec,
) -> Result<Vec<u8>, CommandError> {
    let (encoding, value) = unpack(step)?;
    let item = Item::new(b"", encoding, value, None);
    match item.first_field_deadline() {
        Some(_) => Err(Catalog::refused(spec, Catalog::FIELDS_EXPIRE)),
        None => Ok(rdb::write(&item, step.scope.hasher, step.scope.moment.log)),
    }
}

/// The value that `RESTORE` was given.
fn unpack(step: &mut Step<'_, '_, '_>) -> Result<(Encoding, Value<'static>), CommandError> {
    let (bytes, scope) = (step.arg(3), &mut step.scope);
    let elements = usize::try_from(scope.shared.work_max()).unwrap_or(usize::MAX);
    let most = elements.min(bytes.len().saturating_mul(ELEMENTS_PER_BYTE)) * Room::ELEMENT;
    let room = Room::of(most);
    let value = rdb::read(bytes, &room, scope.hasher, scope.moment.log);
    scope.work(((most - room.left()) / Room::ELEMENT) as u64)?;
    value.map_err(malformed)
}

pub(super) fn malformed(error: Malformed) -> CommandError {
    match error {
        Malformed::Envelope => {
            CommandError::refused("ERR DUMP payload version or checksum are wrong")
        }
        Malformed::Content => CommandError::refused("ERR Bad data format"),
        Malformed::TooLarge => TOO_MUCH,
    }
}

/// No byte stands for more elements, however well they are compressed: so a short request is light.
const ELEMENTS_PER_BYTE: usize = 64;
