//! Fields of hashes that expire before their key.
//!
//! As with keys, a time to live goes by log time and a date by the wall-clock time.
//! What is due is removed by the next batch of the log, a moment after its time and never before.

use warlock_data::base::deadline::{Clock, Deadline};
use warlock_data::base::version::{Feature, Version};
use warlock_data::value::hash::Hash;
use warlock_keyspace::keyspace::notification::Notification;
use warlock_keyspace::keyspace::scope::Scope;

use super::args::Args;
use super::expiry::{Expiry, MILLISECONDS, Options, Unit};
use super::step::Step;
use super::{CommandError, Outcome, parse_integer, refuse, reply_bytes};
use crate::commands::spec::{CommandSpec, Property, read, rows, write};

const FIELDS_COST: &str = "O(N) for N fields";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("hexpire", -6, |step| expire(step, Unit::Seconds, false), "denyoom fast", "hash")
        .with(Property::ExpiresFields)
        .key("RW update")
        .docs("7.4.0", FIELDS_COST, "Set the time to live of fields in seconds")
        .usage("key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"),
    write("hpexpire", -6, |step| expire(step, Unit::Milliseconds, false), "denyoom fast", "hash")
        .with(Property::ExpiresFields)
        .notifies("hexpire")
        .key("RW update")
        .docs("7.4.0", FIELDS_COST, "Set the time to live of fields in milliseconds")
        .usage("key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"),
    write("hexpireat", -6, |step| expire(step, Unit::Seconds, true), "denyoom fast", "hash")
        .with(Property::ExpiresFields)
        .notifies("hexpire")
        .key("RW update")
        .docs("7.4.0", FIELDS_COST, "Set the expiration of fields as a UNIX timestamp")
        .usage("key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"),
    write("hpexpireat", -6, |step| expire(step, Unit::Milliseconds, true), "denyoom fast", "hash")
        .with(Property::ExpiresFields)
        .notifies("hexpire")
        .key("RW update")
        .docs(
            "7.4.0",
            FIELDS_COST,
            "Set the expiration of fields as a UNIX timestamp in milliseconds",
        )
        .usage("key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"),
    write("hpersist", -5, hpersist, "fast", "hash")
        .key("RW update")
        .docs("7.4.0", FIELDS_COST, "Remove the expiration of fields")
        .usage("key FIELDS numfields field [field ...]"),
    read("httl", -5, httl, "fast", "hash")
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("7.4.0", FIELDS_COST, "Get the time to live of fields in seconds")
        .usage("key FIELDS numfields field [field ...]"),
    read("hpttl", -5, |step| show(step, Clock::remaining_ms), "fast", "hash")
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("7.4.0", FIELDS_COST, "Get the time to live of fields in milliseconds")
        .usage("key FIELDS numfields field [field ...]"),
    read("hexpiretime", -5, hexpiretime, "fast", "hash")
        .key("RO access")
        .docs("7.4.0", FIELDS_COST, "Get the expiration Unix timestamp of fields")
        .usage("key FIELDS numfields field [field ...]"),
    read("hpexpiretime", -5, |step| show(step, Clock::date_ms), "fast", "hash")
        .key("RO access")
        .docs("7.4.0", FIELDS_COST, "Get the expiration Unix timestamp of fields in milliseconds")
        .usage("key FIELDS numfields field [field ...]"),
    write("hgetdel", -5, hgetdel, "fast", "hash")
        .returning_value("")
        .key("RW access delete")
        .docs("8.0.0", FIELDS_COST, "Get the values of fields, and delete these")
        .usage("key FIELDS numfields field [field ...]"),
    write("hgetex", -5, hgetex, "fast", "hash")
        .with(Property::ExpiresFields)
        .returning_value("")
        .key("RW access update")
        .docs("8.0.0", FIELDS_COST, "Get the values of fields, and set when these expire")
        .usage(
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
             unix-time-milliseconds | PERSIST] FIELDS numfields field [field ...]",
        ),
    write("hsetex", -6, hsetex, "denyoom fast", "hash")
        .with(Property::ExpiresFields)
        .notifies("hset")
        .key("RW update")
        .docs("8.0.0", FIELDS_COST, "Set fields, and when they expire")
        .usage(
            "key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
             PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]",
        ),
];

fn expire(step: &mut Step<'_, '_, '_>, unit: Unit, is_date: bool) -> Outcome {
    let life = Life::of(&Expiry { unit, is_date, amount: step.arg(2) }, step.scope)?;
    let (mut options, refusal) = (None, "ERR Parameter `numFields` should be greater than 0");
    let fields = fields_among(step.args(3), (1, refusal), step.version(), |args| {
        options = options.take().or_else(|| Options::take_one(args));
        Ok(())
    })?;
    let options = options.unwrap_or_default();
    let clock = step.scope.moment.log;
    let new_ms = life.until().map_or(0, |it| clock.date_ms(it));
    step.scope.notification.name = life.notified();
    each(step, &fields, |hash, field| {
        if !options.allow(hash.deadline(field).map(|it| clock.date_ms(it)), new_ms) {
            return REFUSED;
        }
        life.apply(hash, field);
        if life == Life::Over { DELETED } else { CHANGED }
    })
}

fn hpersist(step: &mut Step<'_, '_, '_>) -> Outcome {
    let fields = fields(step)?;
    each(step, &fields, |hash, field| {
        let had_one = hash.deadline(field).is_some();
        hash.set_deadline(field, None);
        if had_one { CHANGED } else { NO_DEADLINE }
    })
}

/// Replies what `change` says of each field that is there.
fn each(
    step: &mut Step<'_, '_, '_>,
    fields: &[&[u8]],
    change: impl Fn(&mut Hash<'_>, &[u8]) -> i64,
) -> Outcome {
    let key = step.key(1);
    let said: Vec<i64> = match step.scope.view::<Hash<'_>>(key)?.is_some() {
        true => step.scope.edit(key, |hash: &mut Hash<'_>| {
            let of_field = |field: &&[u8]| match hash.get(field) {
                Some(_) => change(hash, field),
                None => NO_FIELD,
            };
            Ok(fields.iter().map(of_field).collect())
        })?,
        false => vec![NO_FIELD; fields.len()],
    };
    if said.contains(&CHANGED) {
        // As in Redis, it counts even if the deadline is what it was.
        step.scope.observers().spoil_watches(key);
    }
    reply_codes(step, &said)
}

fn httl(step: &mut Step<'_, '_, '_>) -> Outcome {
    show(step, |clock, deadline| clock.remaining_ms(deadline).div_ceil(SECOND))
}

fn hexpiretime(step: &mut Step<'_, '_, '_>) -> Outcome {
    show(step, |clock, deadline| clock.date_ms(deadline).div_ceil(SECOND))
}

/// Shows something about the deadline of each field.
fn show(step: &mut Step<'_, '_, '_>, shown: impl Fn(Clock, Deadline) -> u64) -> Outcome {
    let fields = fields(step)?;
    let now = step.scope.moment.now;
    let hash = step.scope.view::<Hash<'_>>(step.key(1))?;
    let of_field = |field: &&[u8]| {
        let Some(hash) = hash.as_ref().filter(|hash| hash.get(field).is_some()) else {
            return NO_FIELD;
        };
        hash.deadline(field)
            .map_or(NO_DEADLINE, |deadline| i64::try_from(shown(now, deadline)).unwrap_or(i64::MAX))
    };
    let said: Vec<i64> = fields.iter().map(of_field).collect();
    reply_codes(step, &said)
}

fn hgetdel(step: &mut Step<'_, '_, '_>) -> Outcome {
    let fields = fields(step)?;
    get_and(step, &fields, Life::Over)
}

fn hgetex(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut life = None;
    let fields = fields_among(step.args(2), (1, NOT_POSITIVE), step.version(), |args| {
        Life::take(args, step.scope, &mut life, ("PERSIST", Life::Endless))
    })?;
    get_and(step, &fields, life.unwrap_or(Life::Kept))
}

/// Replies the values of fields, and gives these another life.
fn get_and(step: &mut Step<'_, '_, '_>, fields: &[&[u8]], life: Life) -> Outcome {
    let key = step.key(1);
    let hash = step.scope.view::<Hash<'_>>(key)?;
    step.reply.array(fields.len());
    if hash.is_none() || life == Life::Kept {
        let value = |field| hash.as_ref()?.get(field);
        fields.iter().for_each(|field| reply_bytes(value(field), step.reply));
        return Ok(());
    }
    let has_one = hash.is_some_and(|hash| fields.iter().any(|field| hash.get(field).is_some()));
    if has_one && life.until().is_some() {
        step.scope.observers().spoil_watches(key);
    }
    step.scope.notification.name = life.notified();
    step.scope.edit(key, |hash: &mut Hash<'_>| {
        // One that is named again may be gone.
        for field in fields {
            let value = hash.get(field);
            reply_bytes(value, step.reply);
            if value.is_some() {
                life.apply(hash, field);
            }
        }
        Ok(())
    })
}

fn hsetex(step: &mut Step<'_, '_, '_>) -> Outcome {
    // Whether the key must be there, and whether the fields must.
    let (mut key_wanted, mut wanted, mut life) = (None, None, None);
    let version = step.version();
    let words = fields_among(step.args(2), (2, NOT_POSITIVE), version, |args| {
        if version.has(Feature::NewerOptions) {
            key_wanted = key_wanted.or_else(|| args.choice(&[("NX", false), ("XX", true)]));
        }
        wanted = wanted.or_else(|| args.choice(&[("FNX", false), ("FXX", true)]));
        Life::take(args, step.scope, &mut life, ("KEEPTTL", Life::Kept))
    })?;
    let life = life.unwrap_or(Life::Endless);
    if let Some(wanted) = key_wanted
        && step.scope.view::<Hash<'_>>(step.key(1))?.is_some() != wanted
    {
        return step.count(0);
    }
    let is_set = step.scope.edit(step.key(1), |hash: &mut Hash<'_>| {
        let mut pairs = words.as_chunks::<2>().0.iter().map(|pair| (pair[0], pair[1]));
        let is_there = |(field, _): (&[u8], &[u8])| hash.get(field).is_some();
        if wanted.is_some_and(|wanted| !pairs.clone().all(|pair| is_there(pair) == wanted)) {
            return Ok(false);
        }
        pairs.by_ref().for_each(|(field, value)| {
            hash.update(field, value);
            life.apply(hash, field);
        });
        Ok(true)
    })?;
    if is_set {
        let key = step.key(1);
        step.scope.observers().spoil_watches(key);
    }
    if is_set && matches!(life, Life::Until(_)) {
        step.scope.notify(step.key(1), Notification::of_group("hash", life.notified()));
    }
    step.count(usize::from(is_set))
}

/// What becomes of a field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Life {
    /// What it was.
    Kept,
    /// That of the key.
    Endless,
    /// Until the deadline is due.
    Until(Deadline),
    /// The time has passed.
    Over,
}

impl Life {
    /// What subscribers are told of fields that get it.
    const fn notified(self) -> &'static str {
        match self {
            Self::Kept | Self::Endless => "hpersist",
            Self::Until(_) => "hexpire",
            Self::Over => "hdel",
        }
    }

    /// Takes an option that says it: one that gives a time, or the word with its meaning. It
    /// takes no second one.
    fn take(
        args: &mut Args<'_>,
        scope: &Scope<'_>,
        life: &mut Option<Self>,
        (word, meaning): (&str, Self),
    ) -> Outcome {
        if life.is_some() || args.takes(word) {
            life.get_or_insert(meaning);
            return Ok(());
        }
        let (mut behind, mut expiry) = (args.clone(), None);
        // Whatever is there instead is refused as not being `FIELDS`.
        if Expiry::take(&mut behind, &mut expiry).is_ok() {
            *args = behind;
        }
        *life = expiry.map(|expiry| Self::of(&expiry, scope)).transpose()?;
        Ok(())
    }

    fn of(expiry: &Expiry<'_>, scope: &Scope<'_>) -> Outcome<Self> {
        let amount = parse_integer(expiry.amount)?;
        if amount < 0 {
            return refuse("ERR invalid expire time, must be >= 0");
        }
        let clock = scope.moment.log;
        let ms = expiry.ms(scope)?;
        if ms > DEADLINE_MAX_MS {
            return Err(CommandError::ExpireTime);
        }
        let ms = ms.unsigned_abs();
        let deadline = match expiry.is_date && !scope.shared.has(Feature::FieldDates) {
            true => Deadline::new(clock.log_ms(ms), false),
            false => Deadline::new(ms, expiry.is_date),
        };
        Ok(if amount == 0 || clock.is_due(deadline) { Self::Over } else { Self::Until(deadline) })
    }

    const fn until(self) -> Option<Deadline> {
        match self {
            Self::Until(deadline) => Some(deadline),
            Self::Kept | Self::Endless | Self::Over => None,
        }
    }

    /// Gives it to a field that is there.
    fn apply(self, hash: &mut Hash<'_>, field: &[u8]) {
        match self {
            Self::Kept => {}
            Self::Endless | Self::Until(_) => hash.set_deadline(field, self.until()),
            Self::Over => drop(hash.remove(field)),
        }
    }
}

/// The fields of a command without options.
fn fields<'s>(step: &Step<'s, '_, '_>) -> Outcome<Vec<&'s [u8]>> {
    fields_among(step.args(2), (1, NOT_POSITIVE), step.version(), |_| Ok(()))
}

/// The words behind `FIELDS` and their number, which `refusal` is about: so many for each field.
/// `options` takes those that come next, in the order of the manual. If `version` allows, they may
/// have any order, and may follow the fields.
fn fields_among<'a>(
    mut args: Args<'a>,
    (width, refusal): (usize, &'static str),
    version: Version,
    mut options: impl FnMut(&mut Args<'a>) -> Outcome,
) -> Outcome<Vec<&'a [u8]>> {
    let is_free = version.has(Feature::NewerOptions);
    let mut take_options = |args: &mut Args<'a>| -> Outcome {
        loop {
            let before = args.len();
            options(args)?;
            if !is_free || args.len() == before {
                return Ok(());
            }
        }
    };
    take_options(&mut args)?;
    if !args.takes("FIELDS") {
        return refuse("ERR Mandatory argument FIELDS is missing or not at the right position");
    }
    let count = args.next_natural(refusal)?;
    if count == 0 {
        return refuse(refusal);
    }
    let words = args.several(count.saturating_mul(width));
    if is_free && words.is_some() {
        take_options(&mut args)?;
    }
    let refusal = "ERR The `numfields` parameter must match the number of arguments";
    Ok(words.filter(|_| args.is_empty()).ok_or(refusal)?)
}

fn reply_codes(step: &mut Step<'_, '_, '_>, numbers: &[i64]) -> Outcome {
    step.reply.array(numbers.len());
    numbers.iter().for_each(|number| step.reply.integer(*number));
    Ok(())
}

const NOT_POSITIVE: &str = "ERR Number of fields must be a positive integer";
/// As in Redis: about the year 4199.
const DEADLINE_MAX_MS: i64 = (1 << 46) - 1;
const SECOND: u64 = MILLISECONDS.unsigned_abs();

const NO_FIELD: i64 = -2;
const NO_DEADLINE: i64 = -1;
const REFUSED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;
