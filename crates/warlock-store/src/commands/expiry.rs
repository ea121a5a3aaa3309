//! Deadlines: giving, taking and asking for them.

use warlock_data::base::deadline::{Clock, Deadline};
use warlock_keyspace::features::locks::Locks;
use warlock_keyspace::keyspace::scope::Scope;

use super::args::Args;
use super::step::Step;
use super::{CommandError, Outcome, SYNTAX, parse_integer, refuse};
use crate::commands::spec::{CommandSpec, Growth, Property, Rewrite, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("expire", -3, |step| expire_at(step, Unit::Seconds, false), "fast", "generic")
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .rewrites(Rewrite::Expiry)
        .key("RW update")
        .docs("1.0.0", "O(1)", "Set a key's time to live in seconds")
        .usage("key seconds [NX | XX | GT | LT]"),
    write("pexpire", -3, |step| expire_at(step, Unit::Milliseconds, false), "fast", "generic")
        .with(Property::InMilliseconds)
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .rewrites(Rewrite::Expiry)
        .key("RW update")
        .docs("2.6.0", "O(1)", "Set a key's time to live in milliseconds")
        .usage("key milliseconds [NX | XX | GT | LT]"),
    write("expireat", -3, |step| expire_at(step, Unit::Seconds, true), "fast", "generic")
        .with(Property::Dated)
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .rewrites(Rewrite::Expiry)
        .key("RW update")
        .docs("1.2.0", "O(1)", "Set the expiration for a key as a UNIX timestamp")
        .usage("key unix-time-seconds [NX | XX | GT | LT]"),
    write("pexpireat", -3, |step| expire_at(step, Unit::Milliseconds, true), "fast", "generic")
        .with(Property::InMilliseconds)
        .with(Property::Dated)
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .rewrites(Rewrite::Expiry)
        .key("RW update")
        .docs("2.6.0", "O(1)", "Set the expiration for a key as a UNIX timestamp in milliseconds")
        .usage("key unix-time-milliseconds [NX | XX | GT | LT]"),
    write("persist", 2, persist, "fast", "generic")
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .key("RW update")
        .docs("2.2.0", "O(1)", "Remove the expiration from a key")
        .usage("key"),
    read("ttl", 2, ttl, "fast", "generic")
        .rewrites(Rewrite::DeadlineQuery)
        .with(Property::ReadsDeadline)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("1.0.0", "O(1)", "Get the time to live for a key in seconds")
        .usage("key"),
    read("pttl", 2, |step| show(step, Clock::remaining_ms), "fast", "generic")
        .with(Property::InMilliseconds)
        .rewrites(Rewrite::DeadlineQuery)
        .with(Property::ReadsDeadline)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("2.6.0", "O(1)", "Get the time to live for a key in milliseconds")
        .usage("key"),
    read("expiretime", 2, expiretime, "fast", "generic")
        .with(Property::Dated)
        .rewrites(Rewrite::DeadlineQuery)
        .with(Property::ReadsDeadline)
        .key("RO access")
        .docs("7.0.0", "O(1)", "Get the expiration Unix timestamp for a key")
        .usage("key"),
    read("pexpiretime", 2, |step| show(step, Clock::date_ms), "fast", "generic")
        .with(Property::InMilliseconds)
        .with(Property::Dated)
        .with(Property::ReadsDeadline)
        .key("RO access")
        .docs("7.0.0", "O(1)", "Get the expiration Unix timestamp for a key in milliseconds")
        .usage("key"),
];

/// A point in time as a client gives it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expiry<'a> {
    pub(super) unit: Unit,
    /// Since the Unix epoch, not from now.
    pub(super) is_date: bool,
    pub(super) amount: &'a [u8],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
}

impl<'a> Expiry<'a> {
    /// Takes one of the options that give a time. As in Redis, the last of several `EX` counts, but
    /// `EX` and `PX` contradict each other.
    pub(super) fn take(args: &mut Args<'a>, expiry: &mut Option<Self>) -> Outcome {
        let (unit, is_date) = match () {
            () if args.takes("EX") => (Unit::Seconds, false),
            () if args.takes("PX") => (Unit::Milliseconds, false),
            () if args.takes("EXAT") => (Unit::Seconds, true),
            () if args.takes("PXAT") => (Unit::Milliseconds, true),
            () => return Err(SYNTAX),
        };
        let new = Self { unit, is_date, amount: args.next()? };
        match expiry.replace(new) {
            Some(old) if (old.unit, old.is_date) != (unit, is_date) => Err(SYNTAX),
            _ => Ok(()),
        }
    }

    /// The deadline; an error if it is before 1970 or out of range.
    pub(super) fn deadline(&self, scope: &Scope<'_>) -> Outcome<Deadline> {
        let ms = self.ms(scope)?;
        let amount = parse_integer(self.amount)?;
        let ms = u64::try_from(ms).ok().filter(|_| amount > 0);
        Ok(Deadline::new(ms.ok_or(CommandError::ExpireTime)?, self.is_date))
    }

    /// The deadline, unless it is past. One before 1970 is as past as any other, and so is now.
    pub(super) fn future(&self, scope: &Scope<'_>) -> Outcome<Option<Deadline>> {
        let ms = u64::try_from(self.ms(scope)?).ok();
        let is_past = !self.is_date && parse_integer(self.amount)? <= 0;
        let deadline = ms.filter(|_| !is_past).map(|ms| Deadline::new(ms, self.is_date));
        Ok(deadline.filter(|deadline| !scope.moment.log.is_due(*deadline)))
    }

    /// The deadline in milliseconds, even if it is in the past.
    pub(super) fn ms(&self, scope: &Scope<'_>) -> Outcome<i64> {
        let amount = parse_integer(self.amount)?;
        let factor = if self.unit == Unit::Seconds { MILLISECONDS } else { 1 };
        let start = if self.is_date { 0 } else { scope.moment.log_ms() };
        let ms = amount.checked_mul(factor).and_then(|ms| ms.checked_add_unsigned(start));
        ms.ok_or(CommandError::ExpireTime)
    }
}

fn expire_at(step: &mut Step<'_, '_, '_>, unit: Unit, is_date: bool) -> Outcome {
    let options = Options::parse(step.args(3))?;
    let deadline = Expiry { unit, is_date, amount: step.arg(2) }.future(step.scope)?;
    let (key, clock) = (step.key(1), step.scope.moment.log);
    let Some(item) = step.scope.get(key)? else { return step.count(0) };
    let old_ms = item.deadline().map(|deadline| clock.date_ms(deadline));
    let is_allowed = options.allow(old_ms, deadline.map_or(0, |it| clock.date_ms(it)));
    match deadline {
        _ if !is_allowed => {}
        Some(_) => step.scope.set_deadline(key, deadline),
        None => drop(step.scope.remove(key)),
    }
    step.count(usize::from(is_allowed))
}

fn persist(step: &mut Step<'_, '_, '_>) -> Outcome {
    let key = step.key(1);
    let is_volatile = step.scope.deadline(key)?.is_some();
    if is_volatile {
        step.scope.set_deadline(key, None);
    }
    step.count(usize::from(is_volatile))
}

fn ttl(step: &mut Step<'_, '_, '_>) -> Outcome {
    show(step, |clock, deadline| seconds(clock.remaining_ms(deadline)))
}

fn expiretime(step: &mut Step<'_, '_, '_>) -> Outcome {
    show(step, |clock, deadline| seconds(clock.date_ms(deadline)))
}

/// Shows something about the deadline of a key.
fn show(step: &mut Step<'_, '_, '_>, shown: impl FnOnce(Clock, Deadline) -> u64) -> Outcome {
    let (key, now) = (step.key(1), step.scope.moment.now);
    step.scope.uses.count(false);
    let mut deadline = step.scope.get(key)?.map(|item| item.deadline());
    if let Some(Some(own)) = &mut deadline {
        *own = of_session(*own, step.scope)?.unwrap_or(*own);
        // Only the log can tell whether a session that may be due has ended.
        step.scope.sees(Some(*own))?;
    }
    step.reply.integer(match deadline {
        None => NO_KEY,
        Some(None) => NO_DEADLINE,
        Some(Some(deadline)) => i64::try_from(shown(now, deadline)).unwrap_or(i64::MAX),
    });
    Ok(())
}

/// When the session ends that a key with this deadline belongs to, if there is one.
pub(super) fn of_session(deadline: Deadline, scope: &mut Scope<'_>) -> Outcome<Option<Deadline>> {
    let Some(id) = deadline.session() else { return Ok(None) };
    let session = Locks::with(scope, |locks| locks.sessions().record(id))?;
    Ok(session.map(|session| Deadline::new(session.deadline_ms, false)))
}

/// As in Redis, seconds are rounded.
pub(super) const fn seconds(ms: u64) -> u64 {
    (ms + MILLISECONDS.unsigned_abs() / 2) / MILLISECONDS.unsigned_abs()
}

/// When a deadline may be changed.
#[derive(Debug, Default)]
pub(super) struct Options {
    /// Only if there is none.
    absent: bool,
    /// Only if there is one.
    present: bool,
    /// Only to a later one; no deadline counts as the latest.
    later: bool,
    /// Only to an earlier one.
    earlier: bool,
}

impl Options {
    pub(super) fn parse(mut args: Args<'_>) -> Outcome<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            if !options.take(&mut args) {
                let word = String::from_utf8_lossy(args.next()?);
                return refuse(format!("ERR Unsupported option {word}"));
            }
        }
        if options.absent && (options.present || options.later || options.earlier) {
            return refuse("ERR NX and XX, GT or LT options at the same time are not compatible");
        }
        if options.later && options.earlier {
            return refuse("ERR GT and LT options at the same time are not compatible");
        }
        Ok(options)
    }

    /// Takes one of them, if there is any.
    pub(super) fn take_one(args: &mut Args<'_>) -> Option<Self> {
        let mut options = Self::default();
        options.take(args).then_some(options)
    }

    fn take(&mut self, args: &mut Args<'_>) -> bool {
        match () {
            () if args.takes("NX") => self.absent = true,
            () if args.takes("XX") => self.present = true,
            () if args.takes("GT") => self.later = true,
            () if args.takes("LT") => self.earlier = true,
            () => return false,
        }
        true
    }

    pub(super) fn allow(&self, old_ms: Option<u64>, new_ms: u64) -> bool {
        let refused = (self.absent && old_ms.is_some())
            || (self.present && old_ms.is_none())
            || (self.later && old_ms.is_none_or(|old_ms| new_ms <= old_ms))
            || (self.earlier && old_ms.is_some_and(|old_ms| new_ms >= old_ms));
        !refused
    }
}

/// In a second.
pub(super) const MILLISECONDS: i64 = 1000;
const NO_KEY: i64 = -2;
const NO_DEADLINE: i64 = -1;
