//! `INCREX`: a counter with bounds and an expiration, as a rate limiter needs it.

use warlock_data::base::number::LongDouble;
use warlock_keyspace::keyspace::notification::Notification;
use warlock_resp::ReplyWriter;

use super::args::Args;
use super::expiry::Expiry;
use super::numbers::is_infinite;
use super::step::Step;
use super::{CommandError, NOT_FINITE, NOT_FLOAT, Outcome, SYNTAX, parse_integer, refuse};
use crate::commands::spec::{CommandSpec, Rewrite, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("increx", -2, increx, "denyoom fast", "string")
        .rewrites(Rewrite::TimeOptions)
        .key("RW access update")
        .docs("8.8.0", "O(1)", "Increment a number within bounds, and set its expiration")
        .usage(
            "key [BYFLOAT increment | BYINT increment] [SATURATE] [LBOUND lowerbound] [UBOUND \
         upperbound] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
         unix-time-milliseconds | PERSIST] [ENX]",
        )
];

fn increx(step: &mut Step<'_, '_, '_>) -> Outcome {
    let options = Options::parse(step.args(2))?;
    match options.is_float {
        true => count::<LongDouble>(step, &options),
        false => count::<i128>(step, &options),
    }
}

/// What stands behind the key. Numbers are read once their kind is known.
#[derive(Debug, Default)]
struct Options<'a> {
    increment: Option<&'a [u8]>,
    is_float: bool,
    /// A sum beyond a bound becomes that bound, instead of changing nothing.
    saturates: bool,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    expiry: Option<Expiry<'a>>,
    persists: bool,
    /// The expiry is only for a key that has none.
    keeps_deadline: bool,
}

impl<'a> Options<'a> {
    fn parse(mut args: Args<'a>) -> Outcome<Self> {
        let mut it = Self::default();
        while !args.is_empty() {
            let has_life = it.persists || it.expiry.is_some();
            match () {
                () if it.increment.is_none() && args.takes("BYINT") => {
                    it.increment = Some(args.next()?);
                    i128::increment(it.increment)?;
                }
                () if it.increment.is_none() && args.takes("BYFLOAT") => {
                    (it.increment, it.is_float) = (Some(args.next()?), true);
                    LongDouble::increment(it.increment)?;
                }
                () if !it.saturates && args.takes("SATURATE") => it.saturates = true,
                () if it.lower.is_none() && args.takes("LBOUND") => it.lower = Some(args.next()?),
                () if it.upper.is_none() && args.takes("UBOUND") => it.upper = Some(args.next()?),
                () if !it.keeps_deadline && !it.persists && args.takes("ENX") => {
                    it.keeps_deadline = true;
                }
                () if has_life => return Err(SYNTAX),
                () if !it.keeps_deadline && args.takes("PERSIST") => it.persists = true,
                () => Expiry::take(&mut args, &mut it.expiry)?,
            }
        }
        Ok(it)
    }
}

fn count<N: Number>(step: &mut Step<'_, '_, '_>, options: &Options<'_>) -> Outcome {
    let (lower, upper) = (N::bound(options.lower, true)?, N::bound(options.upper, false)?);
    if lower.zip(upper).is_some_and(|(lower, upper)| upper.is_below(lower)) {
        return Err(CROSSED);
    }
    if options.keeps_deadline && options.expiry.is_none() {
        return refuse("ERR ENX flag requires an expiration");
    }
    let wanted = options.expiry.map(|expiry| expiry.deadline(step.scope)).transpose()?;
    let key = step.key(1);
    let old = match step.scope.string(key)? {
        Some(string) => N::stored(string.whole().unwrap_or_default())?,
        None => N::ZERO,
    };
    let sum = old.plus(N::increment(options.increment)?).ok_or(NOT_FINITE)?;
    let passed = lower.filter(|it| sum.is_below(*it)).or(upper.filter(|it| it.is_below(sum)));
    if passed.is_some() && !options.saturates {
        reply(old, N::ZERO, step.reply);
        return Ok(());
    }
    let new = passed.unwrap_or(sum);
    reply(new, new.minus(old).ok_or("ERR applied increment would overflow")?, step.reply);
    let present = step.scope.deadline(key)?;
    let wanted = wanted.filter(|_| present.is_none() || !options.keeps_deadline);
    if wanted.is_some_and(|deadline| step.scope.moment.log.is_due(deadline)) {
        step.scope.remove(key);
        return Ok(());
    }
    step.scope.notification.name = N::NOTIFIED;
    step.scope.put_string(key, new.text().as_bytes(), wanted.or(present));
    if wanted.is_some() {
        step.scope.notify(key, Notification::EXPIRE);
    } else if options.persists && present.is_some() {
        step.scope.set_deadline(key, None);
    }
    Ok(())
}

fn reply<N: Number>(value: N, increment: N, reply: &mut ReplyWriter<'_>) {
    reply.array(2);
    value.reply(reply);
    increment.reply(reply);
}

const CROSSED: CommandError = CommandError::refused("ERR LBOUND can't be greater than UBOUND");

const fn bound_name(is_lower: bool) -> &'static str {
    if is_lower { "LBOUND" } else { "UBOUND" }
}

/// A kind of number to count with.
trait Number: Copy {
    const ZERO: Self;
    /// What subscribers are told.
    const NOTIFIED: &'static str;

    fn stored(text: &[u8]) -> Outcome<Self>;
    fn increment(text: Option<&[u8]>) -> Outcome<Self>;
    fn bound(text: Option<&[u8]>, is_lower: bool) -> Outcome<Option<Self>>;
    fn plus(self, other: Self) -> Option<Self>;
    /// `None` if the difference cannot be replied.
    fn minus(self, other: Self) -> Option<Self>;
    fn is_below(self, other: Self) -> bool;
    fn text(self) -> String;
    fn reply(self, reply: &mut ReplyWriter<'_>);
}

/// Integers of 64 bits, with room for a sum that passes a bound.
impl Number for i128 {
    const ZERO: Self = 0;
    const NOTIFIED: &'static str = "incrby";

    fn stored(text: &[u8]) -> Outcome<Self> {
        parse_integer(text).map(Self::from)
    }

    fn increment(text: Option<&[u8]>) -> Outcome<Self> {
        let refusal = "ERR Increment is not an integer or out of range";
        Ok(text.map_or(Ok(1), Self::stored).map_err(|_| refusal)?)
    }

    fn bound(text: Option<&[u8]>, is_lower: bool) -> Outcome<Option<Self>> {
        let widest = Self::from(if is_lower { i64::MIN } else { i64::MAX });
        let refusal = |_| format!("ERR {} is not an integer or out of range", bound_name(is_lower));
        Ok(Some(text.map_or(Ok(widest), Self::stored).map_err(refusal)?))
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        i64::try_from(self - other).ok().map(Self::from)
    }

    fn is_below(self, other: Self) -> bool {
        self < other
    }

    fn text(self) -> String {
        self.to_string()
    }

    fn reply(self, reply: &mut ReplyWriter<'_>) {
        reply.integer(i64::try_from(self).expect("it is within its bounds"));
    }
}

impl Number for LongDouble {
    const ZERO: Self = Self::ZERO;
    const NOTIFIED: &'static str = "incrbyfloat";

    fn stored(text: &[u8]) -> Outcome<Self> {
        let infinite = CommandError::refused("ERR value cannot be Infinity");
        Self::parse(text).ok_or(if is_infinite(text) { infinite } else { NOT_FLOAT })
    }

    fn increment(text: Option<&[u8]>) -> Outcome<Self> {
        let text = text.unwrap_or_default();
        Ok(Self::parse(text).ok_or(match is_infinite(text) {
            true => "ERR BYFLOAT increment cannot be Infinity",
            false => "ERR Increment is not a valid float",
        })?)
    }

    fn bound(text: Option<&[u8]>, is_lower: bool) -> Outcome<Option<Self>> {
        let Some(text) = text else { return Ok(None) };
        match Self::parse(text) {
            Some(bound) => Ok(Some(bound)),
            None if is_infinite(text) && text.starts_with(b"-") == is_lower => Ok(None),
            None if is_infinite(text) => Err(CROSSED),
            None => refuse(format!("ERR {} is not a valid float", bound_name(is_lower))),
        }
    }

    fn plus(self, other: Self) -> Option<Self> {
        Self::plus(self, other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        Self::minus(self, other)
    }

    fn is_below(self, other: Self) -> bool {
        Self::is_below(self, other)
    }

    fn text(self) -> String {
        self.to_decimal()
    }

    fn reply(self, reply: &mut ReplyWriter<'_>) {
        reply.long_double(&self.to_decimal());
    }
}
