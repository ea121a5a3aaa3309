//! What the write commands of the first release did to one database.
//!
//! Replies are not needed. A command that failed changed nothing; here it returns `None`.

use std::collections::HashMap;

use warlock_resp::decimal;

use super::state::Item;

const STRING_LENGTH_MAX: usize = 512 << 20;

/// The keys of one database at one log time.
pub(super) struct Database<'a> {
    pub(super) keys: &'a mut HashMap<Box<[u8]>, Item>,
    pub(super) time_us: u64,
}

/// How a command states a deadline; named after the options of `SET`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Ex,
    Px,
    ExAt,
    PxAt,
}

/// What the options of `SET` or `GETEX` say about the deadline.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expiry<'a> {
    Keep,
    Persist,
    Given(Unit, &'a [u8]),
}

/// When `SET` stores its value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    Absent,
    Present,
    Equal(&'a [u8]),
    NotEqual(&'a [u8]),
}

impl Database<'_> {
    /// Executes the command with this upper-case name.
    pub(super) fn execute(&mut self, name: &[u8], arguments: &[&[u8]]) {
        let _outcome = match (name, arguments) {
            (b"SET", [key, value, options @ ..]) => self.set(key, value, options),
            (b"SETNX", [key, value]) => self.set(key, value, &[b"NX"]),
            (b"SETEX", [key, ttl, value]) => self.set(key, value, &[b"EX", ttl]),
            (b"PSETEX", [key, ttl, value]) => self.set(key, value, &[b"PX", ttl]),
            (b"GETSET", [key, value]) => self.set(key, value, &[]),
            (b"GETEX", [key, options @ ..]) => self.getex(key, options),
            (b"MSET", pairs) => self.mset(pairs, false),
            (b"MSETNX", pairs) => self.mset(pairs, true),
            (b"APPEND", [key, tail]) => self.append(key, tail),
            (b"INCR", [key]) => self.increment(key, Some(1)),
            (b"DECR", [key]) => self.increment(key, Some(-1)),
            (b"INCRBY", [key, amount]) => self.increment(key, decimal::parse(amount)),
            (b"DECRBY", [key, amount]) => {
                self.increment(key, decimal::parse(amount).and_then(i64::checked_neg))
            }
            (b"INCRBYFLOAT", [key, amount]) => self.increment_float(key, amount),
            (b"DEL" | b"UNLINK", keys) | (b"GETDEL", keys @ [_]) => {
                keys.iter().for_each(|key| drop(self.keys.remove(*key)));
                Some(())
            }
            (b"RENAME", [source, target]) => self.rename(source, target),
            (b"RENAMENX", [source, target]) if self.live(target).is_none() => {
                self.rename(source, target)
            }
            (b"EXPIRE", [key, time, options @ ..]) => self.expire(key, Unit::Ex, time, options),
            (b"PEXPIRE", [key, time, options @ ..]) => self.expire(key, Unit::Px, time, options),
            (b"EXPIREAT", [key, time, options @ ..]) => self.expire(key, Unit::ExAt, time, options),
            (b"PEXPIREAT", [key, time, options @ ..]) => {
                self.expire(key, Unit::PxAt, time, options)
            }
            (b"PERSIST", [key]) => self.getex(key, &[b"PERSIST"]),
            // Reads went through the log too.
            _ => None,
        };
    }

    fn set(&mut self, key: &[u8], value: &[u8], options: &[&[u8]]) -> Option<()> {
        let (condition, expiry) = parse_options(options, true)?;
        let deadline_ms = match expiry {
            None | Some(Expiry::Persist) => None,
            Some(Expiry::Keep) => self.live(key).and_then(|item| item.deadline_ms),
            Some(Expiry::Given(unit, amount)) => Some(self.positive_deadline(unit, amount)?),
        };
        let old = self.live(key).map(|item| item.value.as_slice());
        let holds = condition.is_none_or(|condition| match condition {
            Condition::Absent => old.is_none(),
            Condition::Present => old.is_some(),
            Condition::Equal(expected) => old == Some(expected),
            Condition::NotEqual(expected) => old != Some(expected),
        });
        holds.then(|| self.store(key, value, deadline_ms))
    }

    fn getex(&mut self, key: &[u8], options: &[&[u8]]) -> Option<()> {
        let deadline_ms = match parse_options(options, false)?.1? {
            Expiry::Keep | Expiry::Persist => None,
            Expiry::Given(unit, amount) => Some(self.positive_deadline(unit, amount)?),
        };
        self.live(key).map(|item| item.deadline_ms = deadline_ms)
    }

    fn mset(&mut self, words: &[&[u8]], only_new: bool) -> Option<()> {
        let (pairs, []) = words.as_chunks::<2>() else { return None };
        if only_new && pairs.iter().any(|[key, _]| self.live(key).is_some()) {
            return None;
        }
        pairs.iter().for_each(|[key, value]| self.store(key, value, None));
        Some(())
    }

    fn append(&mut self, key: &[u8], tail: &[u8]) -> Option<()> {
        match self.live(key) {
            Some(item) if item.value.len() + tail.len() > STRING_LENGTH_MAX => return None,
            Some(item) => item.value.extend_from_slice(tail),
            None => self.store(key, tail, None),
        }
        Some(())
    }

    fn increment(&mut self, key: &[u8], amount: Option<i64>) -> Option<()> {
        self.update(key, |old| Some(decimal::parse(old)?.checked_add(amount?)?.to_string()))
    }

    fn increment_float(&mut self, key: &[u8], amount: &[u8]) -> Option<()> {
        self.update(key, |old| warlock_store::first_release_float_sum(old, amount))
    }

    /// Replaces a number and keeps its deadline. A missing key counts as 0.
    fn update(&mut self, key: &[u8], next: impl FnOnce(&[u8]) -> Option<String>) -> Option<()> {
        let (value, deadline_ms) = match self.live(key) {
            Some(item) => (next(&item.value)?, item.deadline_ms),
            None => (next(b"0")?, None),
        };
        self.store(key, value.as_bytes(), deadline_ms);
        Some(())
    }

    fn rename(&mut self, source: &[u8], target: &[u8]) -> Option<()> {
        self.live(source)?;
        let item = self.keys.remove(source)?;
        self.keys.insert(target.into(), item);
        Some(())
    }

    fn expire(&mut self, key: &[u8], unit: Unit, amount: &[u8], options: &[&[u8]]) -> Option<()> {
        let names: [&[u8]; 4] = [b"NX", b"XX", b"GT", b"LT"];
        let is_known = |word: &&[u8]| names.iter().any(|name| word.eq_ignore_ascii_case(name));
        let [nx, xx, gt, lt] =
            names.map(|name| options.iter().any(|word| word.eq_ignore_ascii_case(name)));
        if !options.iter().all(is_known) || (nx && (xx || gt || lt)) || (gt && lt) {
            return None;
        }
        let new = self.deadline(unit, decimal::parse(amount)?)?;
        let item = self.live(key)?;
        let old = item.deadline_ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX));
        let is_refused = (nx && old.is_some())
            || (xx && old.is_none())
            || (gt && old.is_none_or(|old| new <= old))
            || (lt && old.is_some_and(|old| new >= old));
        (!is_refused).then(|| item.deadline_ms = Some(u64::try_from(new).unwrap_or(0)))
    }

    /// The item of `key`, unless it has expired.
    fn live(&mut self, key: &[u8]) -> Option<&mut Item> {
        self.keys.get_mut(key).filter(|item| !item.is_expired(self.time_us))
    }

    fn store(&mut self, key: &[u8], value: &[u8], deadline_ms: Option<u64>) {
        self.keys.insert(key.into(), Item { value: value.to_vec(), deadline_ms });
    }

    /// A relative time starts at the next whole millisecond, so that no key expires early.
    fn deadline(&self, unit: Unit, amount: i64) -> Option<i64> {
        let factor = if matches!(unit, Unit::Ex | Unit::ExAt) { 1000 } else { 1 };
        let start = if matches!(unit, Unit::Ex | Unit::Px) { self.time_us } else { 0 };
        amount.checked_mul(factor)?.checked_add_unsigned(start.div_ceil(1000))
    }

    fn positive_deadline(&self, unit: Unit, amount: &[u8]) -> Option<u64> {
        let amount = decimal::parse(amount).filter(|amount| *amount > 0)?;
        self.deadline(unit, amount)?.try_into().ok()
    }
}

/// Parses the options of `SET`, or else of `GETEX`; `None` for a syntax error.
fn parse_options<'a>(
    options: &[&'a [u8]],
    is_set: bool,
) -> Option<(Option<Condition<'a>>, Option<Expiry<'a>>)> {
    let (mut condition, mut expiry) = (None, None);
    // `NX` and `XX` may be repeated. So may a unit, and then the last amount counts.
    let mut require = |new| match (condition.replace(new), new) {
        (None, _)
        | (Some(Condition::Absent), Condition::Absent)
        | (Some(Condition::Present), Condition::Present) => Some(()),
        (Some(_), _) => None,
    };
    let mut expire = |new| match (expiry.replace(new), new) {
        (Some(Expiry::Given(old, _)), Expiry::Given(unit, _)) => (old == unit).then_some(()),
        (old, _) => old.is_none_or(|old| old == new).then_some(()),
    };
    let mut words = options.iter().copied();
    while let Some(word) = words.next() {
        match (word.to_ascii_uppercase().as_slice(), is_set) {
            (b"GET", true) => {}
            (b"NX", true) => require(Condition::Absent)?,
            (b"XX", true) => require(Condition::Present)?,
            (b"IFEQ", true) => require(Condition::Equal(words.next()?))?,
            (b"IFNE", true) => require(Condition::NotEqual(words.next()?))?,
            (b"KEEPTTL", true) => expire(Expiry::Keep)?,
            (b"PERSIST", false) => expire(Expiry::Persist)?,
            (b"EX", _) => expire(Expiry::Given(Unit::Ex, words.next()?))?,
            (b"PX", _) => expire(Expiry::Given(Unit::Px, words.next()?))?,
            (b"EXAT", _) => expire(Expiry::Given(Unit::ExAt, words.next()?))?,
            (b"PXAT", _) => expire(Expiry::Given(Unit::PxAt, words.next()?))?,
            _ => return None,
        }
    }
    Some((condition, expiry))
}
