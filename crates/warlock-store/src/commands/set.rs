//! `SET` with its options, and the commands that are abbreviations of it.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::version::Version;
use warlock_keyspace::keyspace::notification::Notification;
use warlock_resp::Request;

use super::args::Args;
use super::expiry::{Expiry, Unit};
use super::step::Step;
use super::strings::Comparison;
use super::{Outcome, SYNTAX, locks::sessions, reply_string};
use crate::commands::spec::{
    CommandSpec, Counted, Extra, KeyLock, Property, Rewrite, replaces_in_place, rows, write,
};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("set", -3, set, "denyoom", "string")
        .with(Property::NullIsOldValue)
        .locks_key(KeyLock::ByOption)
        .counts(Counted::Returned)
        .rewrites(Rewrite::SetOptions)
        .needs_no_room_if(replaces_in_place)
        .requires(Extra::Set)
        .light()
        .blind_if(is_blind)
        .returning_value("GET")
        .key("RW access update variable_flags")
        .docs("1.0.0", "O(1)", "Set the string value of a key")
        .usage(
            "key value [NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE \
             ifdne-digest] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
             unix-time-milliseconds | KEEPTTL | SESSION session-id]",
        ),
    write("setnx", 3, setnx, "denyoom fast", "string")
        .with(Property::ZeroIsUnchanged)
        .locks_key(KeyLock::Always)
        .notifies("set")
        .key("OW insert")
        .docs("1.0.0", "O(1)", "Set the value of a key, only if the key does not exist")
        .usage("key value"),
    write("setex", 4, |step| set_for(step, Unit::Seconds), "denyoom", "string")
        .with(Property::TimeBeforeValue)
        .rewrites(Rewrite::TimeAndValue)
        .notifies("set")
        .light()
        .blind()
        .key("OW update")
        .docs("2.0.0", "O(1)", "Set the value and expiration of a key")
        .usage("key seconds value"),
    write("psetex", 4, |step| set_for(step, Unit::Milliseconds), "denyoom", "string")
        .with(Property::InMilliseconds)
        .with(Property::TimeBeforeValue)
        .rewrites(Rewrite::TimeAndValue)
        .notifies("set")
        .light()
        .blind()
        .key("OW update")
        .docs("2.6.0", "O(1)", "Set the value and expiration in milliseconds of a key")
        .usage("key milliseconds value"),
    write("msetex", -4, msetex, "denyoom movablekeys", "string")
        .with(Property::ZeroIsUnchanged)
        .locks_key(KeyLock::Several)
        .rewrites(Rewrite::TimeOptionsAfterPairs)
        .notifies("set")
        .light()
        .pairs_counted(1, "OW update")
        .tips("request_policy:multi_shard response_policy:all_succeeded")
        .docs("8.4.0", "O(N) for N keys", "Set the values of several keys, and their expiration")
        .usage(
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT \
             unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        ),
    write("getex", -2, getex, "fast", "string")
        .counts(Counted::Named)
        .rewrites(Rewrite::TimeOptions)
        .returning_value("")
        .key("RW access update")
        .docs("6.2.0", "O(1)", "Get the value of a key and optionally set its expiration")
        .usage(
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
             unix-time-milliseconds | PERSIST]",
        ),
];

fn set(step: &mut Step<'_, '_, '_>) -> Outcome {
    if step.request.len() > 3 {
        return set_with_options(step);
    }
    step.scope.set_string(step.key(1), step.arg(2), None);
    step.ok()
}

fn set_with_options(step: &mut Step<'_, '_, '_>) -> Outcome {
    let key = step.key(1);
    let options = Options::parse(step.args(3), step.version())?;
    let mut deadline = match &options.life {
        Life::Until(expiry) => Some(expiry.deadline(step.scope)?),
        Life::Session(id) => Some(Deadline::of_session(sessions::named(step, id)?.0)),
        Life::Unsaid | Life::Keep => None,
    };
    if options.looks_at_old() {
        // The key may have any type, unless an option needs the old string.
        let is_there = step.scope.get(key)?.is_some();
        if options.get {
            reply_string(step.scope.string(key)?.as_ref(), step.reply);
        }
        let holds = match options.condition {
            Condition::Always => true,
            Condition::Absent => !is_there,
            Condition::Present => is_there,
            Condition::Compared(comparison) => {
                comparison.holds(step.scope, key)?.unwrap_or(!comparison.wants_same)
            }
        };
        if !holds {
            if !options.get {
                step.reply.null();
            }
            return Ok(());
        }
        if matches!(options.life, Life::Keep) {
            deadline = step.scope.deadline(key)?;
        }
    }
    if deadline.is_some_and(|deadline| step.scope.moment.log.is_due(deadline)) {
        step.scope.remove(key);
    } else {
        step.scope.set_string(key, step.arg(2), deadline);
        if matches!(options.condition, Condition::Absent)
            || matches!(options.life, Life::Session(_))
        {
            step.scope.editor().pin(key);
        }
        if matches!(options.life, Life::Until(_)) {
            step.scope.notify(key, Notification::EXPIRE);
        }
    }
    if !options.get {
        step.reply.simple("OK");
    }
    Ok(())
}

fn is_blind(request: Request<'_>) -> bool {
    Options::parse(Args::new(request, 3), Version::NEWEST)
        .is_ok_and(|options| !options.looks_at_old())
}

/// A request that gives one key a value with a TTL.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timed<'r> {
    pub key: &'r [u8],
    pub value: &'r [u8],
    /// It has the option `XX`.
    pub needs_key: bool,
}

/// Recognizes `SETEX`, `PSETEX`, and a `SET` that gives or keeps a TTL.
pub(super) fn timed<'r>(spec: &CommandSpec, request: Request<'r>) -> Option<Timed<'r>> {
    let key = request.arg(1)?;
    if spec.has(Property::TimeBeforeValue) {
        return Some(Timed { key, value: request.arg(3)?, needs_key: false });
    }
    let value = request.arg(2).filter(|_| spec.execution.key_lock == Some(KeyLock::ByOption))?;
    let options = Options::parse(Args::new(request, 3), Version::NEWEST).ok()?;
    let needs_key = matches!(options.condition, Condition::Present);
    (!matches!(options.life, Life::Unsaid)).then_some(Timed { key, value, needs_key })
}

/// Refuses what is wrong with the options of a `SET`.
pub(super) fn check_options(request: Request<'_>, version: Version) -> Outcome {
    Options::parse(Args::new(request, 3), version).map(drop)
}

fn msetex(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(1);
    let count = args.next_integer().ok().and_then(|count| i32::try_from(count).ok());
    let count = count.and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
    let words = args.several(2 * count.ok_or("ERR invalid numkeys value")?);
    let words = words.ok_or("ERR wrong number of key-value pairs")?;
    let options = Options::parse(args, step.version())?;
    let wanted = match options.condition {
        Condition::Always => None,
        Condition::Absent => Some(false),
        Condition::Present => Some(true),
        Condition::Compared(_) => return Err(SYNTAX),
    };
    let new = match options.life {
        _ if options.get => return Err(SYNTAX),
        Life::Session(_) => return Err(SYNTAX),
        Life::Until(expiry) => Some(expiry.deadline(step.scope)?),
        Life::Unsaid | Life::Keep => None,
    };
    let hasher = step.scope.hasher;
    let pairs = words.as_chunks::<2>().0.iter().map(|pair| (hasher.key(pair[0]), pair[1]));
    if let Some(wanted) = wanted {
        for (key, _) in pairs.clone() {
            if step.scope.get(key)?.is_some() != wanted {
                return step.count(0);
            }
        }
    }
    let is_past = new.is_some_and(|deadline| step.scope.moment.log.is_due(deadline));
    for (key, value) in pairs {
        if is_past {
            step.scope.remove(key);
            continue;
        }
        let deadline =
            if matches!(options.life, Life::Keep) { step.scope.deadline(key)? } else { new };
        step.scope.set_string(key, value, deadline);
        if wanted == Some(false) {
            step.scope.editor().pin(key);
        }
        if new.is_some() {
            step.scope.notify(key, Notification::EXPIRE);
        }
    }
    step.count(1)
}

fn setnx(step: &mut Step<'_, '_, '_>) -> Outcome {
    let key = step.key(1);
    let is_free = step.scope.get(key)?.is_none();
    if is_free {
        step.scope.set_string(key, step.arg(2), None);
        step.scope.editor().pin(key);
    }
    step.count(usize::from(is_free))
}

fn set_for(step: &mut Step<'_, '_, '_>, unit: Unit) -> Outcome {
    let expiry = Expiry { unit, is_date: false, amount: step.arg(2) };
    let deadline = expiry.deadline(step.scope)?;
    step.scope.set_string(step.key(1), step.arg(3), Some(deadline));
    step.scope.notify(step.key(1), Notification::EXPIRE);
    step.ok()
}

/// So many bytes of a reply cost as much as to look at an element.
const COPIED_BYTES: usize = 128;

fn getex(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    let (mut expiry, mut is_endless) = (None, false);
    while !args.is_empty() {
        match args.takes("PERSIST") {
            true if expiry.is_none() => is_endless = true,
            false if !is_endless => Expiry::take(&mut args, &mut expiry)?,
            _ => return Err(SYNTAX),
        }
    }
    let key = step.key(1);
    let Some(string) = step.scope.string(key)? else { return step.null() };
    let length = string.len();
    reply_string(Some(&string), step.reply);
    step.scope.budget.charge((length / COPIED_BYTES) as u64);
    // As in Redis, a wrong time is an error only for a key that exists.
    let deadline = expiry.map(|expiry| expiry.deadline(step.scope)).transpose()?;
    if deadline.is_some_and(|deadline| step.scope.moment.log.is_due(deadline)) {
        step.scope.remove(key);
    } else if deadline.is_some() || is_endless {
        step.scope.set_deadline(key, deadline);
    }
    Ok(())
}

/// What stands after the value of `SET`.
#[derive(Debug)]
struct Options<'a> {
    condition: Condition<'a>,
    get: bool,
    life: Life<'a>,
}

/// When a value is set.
#[derive(Clone, Copy, Debug)]
enum Condition<'a> {
    Always,
    Absent,
    Present,
    /// A missing string differs from any.
    Compared(Comparison<'a>),
}

/// How long the key is to live.
#[derive(Clone, Copy, Debug)]
enum Life<'a> {
    Unsaid,
    Keep,
    Until(Expiry<'a>),
    /// As long as the session with this id.
    Session(&'a [u8]),
}

impl<'a> Options<'a> {
    fn parse(mut args: Args<'a>, version: Version) -> Outcome<Self> {
        let mut options = Self { condition: Condition::Always, get: false, life: Life::Unsaid };
        while !args.is_empty() {
            match () {
                () if args.takes("GET") => options.get = true,
                () if args.takes("NX") => options.only(Condition::Absent)?,
                () if args.takes("XX") => options.only(Condition::Present)?,
                () if Comparison::is_next(&args) => {
                    let comparison = Comparison::take(&mut args, version).ok_or(SYNTAX)?;
                    options.only(Condition::Compared(comparison))?;
                }
                () if args.takes("KEEPTTL") => match options.life {
                    Life::Unsaid | Life::Keep => options.life = Life::Keep,
                    Life::Until(_) | Life::Session(_) => return Err(SYNTAX),
                },
                () if matches!(options.life, Life::Unsaid) && args.takes("SESSION") => {
                    options.life = Life::Session(args.next()?);
                }
                () => {
                    let mut expiry = match options.life {
                        Life::Unsaid => None,
                        Life::Until(expiry) => Some(expiry),
                        Life::Keep | Life::Session(_) => return Err(SYNTAX),
                    };
                    Expiry::take(&mut args, &mut expiry)?;
                    options.life = expiry.map_or(Life::Unsaid, Life::Until);
                }
            }
        }
        Ok(options)
    }

    /// Saying `NX` or `XX` twice is harmless; any other second condition is a contradiction.
    fn only(&mut self, condition: Condition<'a>) -> Outcome {
        let is_free = matches!(
            (&self.condition, &condition),
            (Condition::Always, _)
                | (Condition::Absent, Condition::Absent)
                | (Condition::Present, Condition::Present)
        );
        self.condition = condition;
        if is_free { Ok(()) } else { Err(SYNTAX) }
    }

    const fn looks_at_old(&self) -> bool {
        self.get || !matches!(self.condition, Condition::Always) || matches!(self.life, Life::Keep)
    }
}
