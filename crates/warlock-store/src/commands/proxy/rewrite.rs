//! Rewrites a command so that its effect depends neither on the clock nor on the randomness of a
//! backing Redis.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;
use warlock_data::base::deadline::{Deadline, MICROSECONDS};
use warlock_data::base::limits::STEP_WORK_MAX;
use warlock_data::base::version::Feature;
use warlock_keyspace::features::shadows;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::{Request, decimal};

use super::catalog::Catalog;
use super::fingerprint::is_comparable;
use super::known;
use crate::commands::args::Args;
use crate::commands::blocking::parse_seconds;
use crate::commands::expiry::{self, Expiry, Unit};
use crate::commands::scan::parse_cursor;
use crate::commands::spec::{CommandSpec, Flag, Property, Rewrite, StoreOption};
use crate::commands::streams::reading::Reading;
use crate::commands::{CommandError, Outcome, TOO_MUCH, databases, parse_integer};

/// The arguments that are sent to the backing Redis.
#[derive(Debug)]
pub(crate) struct Rewritten<'r> {
    words: SmallVec<[Cow<'r, [u8]>; 6]>,
    /// They give a key a deadline.
    pub(crate) has_deadline: bool,
    /// Where they name a session, which is still to be put as a deadline.
    pub(super) session: Option<usize>,
}

/// The words for `request`. Where it is wrong they are left so, for the backing Redis to say how.
pub(crate) fn rewrite<'r>(
    spec: &CommandSpec,
    request: &Request<'r>,
    scope: &Scope<'_>,
) -> Outcome<Rewritten<'r>> {
    let mut it = Rewritten {
        words: request.args().map(Cow::Borrowed).collect(),
        has_deadline: false,
        session: None,
    };
    if let Some(why) = refusal(spec, request, scope.is_scripted) {
        return Err(Catalog::refused(spec, why));
    }
    if scope.shared.has(Feature::RedisAllowList) {
        known::admit(spec, request, scope.is_scripted, scope)?;
    }
    match spec.execution.backing.rewrite {
        Rewrite::SetOptions => it.time_options(spec, 3, request, scope)?,
        Rewrite::TimeOptions => it.time_options(spec, 2, request, scope)?,
        Rewrite::TimeOptionsAfterPairs => {
            it.time_options(spec, behind_pairs(request), request, scope)?;
        }
        Rewrite::TimeAndValue => {
            let deadline = expiry_of(spec, request).deadline(scope)?;
            it.put(0, "SET");
            it.words.swap(2, 3);
            it.words.insert(3, Cow::Borrowed(b"PXAT"));
            it.put_deadline(4, Some(deadline), scope);
        }
        Rewrite::Expiry => {
            expiry::Options::parse(Args::new(*request, 3))?;
            it.put(0, "PEXPIREAT");
            it.put_deadline(2, expiry_of(spec, request).future(scope)?, scope);
        }
        Rewrite::Database | Rewrite::DatabaseOption => it.hide_databases(spec),
        Rewrite::Payload => it.time_of_restore(request, scope)?,
        Rewrite::DeadlineQuery => it.put(0, "PEXPIRETIME"),
        // With one key it would write what it has counted into the value, on this node only.
        Rewrite::CachedCount if request.len() == 2 => it.words.push(it.words[1].clone()),
        Rewrite::HashValues if scope.is_reply_shared() => it.put(0, "HGETALL"),
        // The backing Redis would choose among all keys, also those that the user must not see.
        Rewrite::RandomKey if scope.visibility().is_restricted() => {
            it.put(0, "KEYS");
            it.end_with(1, "*");
        }
        Rewrite::Cursor(place) => it.detach_cursor(place.into(), scope)?,
        Rewrite::StreamEntry | Rewrite::StreamTrim => it.trim_exactly(),
        Rewrite::StreamRead => it.never_block(spec, request, scope)?,
        Rewrite::Pop | Rewrite::MovingPop | Rewrite::CountedPop => {
            let (timeout, _) = places_of_pop(spec, request);
            if parse_seconds(&request[timeout]).is_ok() {
                it.put(timeout, "0");
            }
        }
        // The backing Redis would write the whole reply, with repetitions, before it sends any.
        Rewrite::SampleSize => {
            let count = request.arg(2).and_then(decimal::parse).unwrap_or(0);
            if count < -STEP_WORK_MAX.cast_signed() {
                return Err(TOO_MUCH);
            }
        }
        Rewrite::None | Rewrite::CachedCount | Rewrite::HashValues | Rewrite::RandomKey => {}
    }
    Ok(it)
}

/// Refuses a command whose reply is to be kept, unless all backing Redis servers give the same.
pub(crate) fn admit_kept(spec: &CommandSpec, request: &Request<'_>, scope: &Scope<'_>) -> Outcome {
    let differs = refusal(spec, request, true).is_some()
        || (spec.is_of_module() && !is_comparable(spec, true));
    let why = "SESSION.ONCE cannot keep its reply, as each side server would give another";
    match refusal(spec, request, false).or(differs.then_some(why)) {
        Some(why) => Err(Catalog::refused(spec, why)),
        None => known::admit(spec, request, true, scope),
    }
}

/// Where the options of `MSETEX` begin. It has none if its number of keys is wrong.
fn behind_pairs(request: &Request<'_>) -> usize {
    let pairs = decimal::parse(&request[1]).and_then(|it| usize::try_from(it).ok());
    2 + 2 * pairs.unwrap_or(usize::MAX).min(request.len())
}

/// The time that `EXPIRE`, `SETEX` or one of their like gives.
pub(super) fn expiry_of<'r>(spec: &CommandSpec, request: &Request<'r>) -> Expiry<'r> {
    let unit = if spec.has(Property::InMilliseconds) { Unit::Milliseconds } else { Unit::Seconds };
    Expiry { unit, is_date: spec.has(Property::Dated), amount: request.arg(2).unwrap_or_default() }
}

/// Why no words would have all backing Redis servers do the same.
fn refusal(spec: &CommandSpec, request: &Request<'_>, is_scripted: bool) -> Option<&'static str> {
    let has = |word| request.args().skip(2).any(|it| is_option(it, word));
    match spec.rights.store_option {
        _ if spec.has(Property::ClaimsIdle) && &request[4] != b"0" => {
            Some("each side server would count idle times by its own clock: give 0")
        }
        Some(StoreOption::Sort) if has("STORE") => (has("BY") && has("ALPHA")).then_some(NO_ORDER),
        _ if spec.has(Property::Sorts) && is_scripted && (has("BY") || has("ALPHA")) => {
            Some(NO_ORDER)
        }
        _ if !is_scripted => None,
        _ if spec.has(Property::RepliesDiffer) || spec.has_flag(Flag::Random) => {
            Some("in a script each side server would give another answer")
        }
        _ => None,
    }
}

const FOREIGN_CURSOR: CommandError = CommandError::refused(
    "ERR invalid cursor: it is from another node, or from before a restart; start again from 0 \
     and stay on one node",
);

pub(crate) const NO_ORDER: &str =
    "what weighs the same would come in another order on each side server";

/// What Redis takes `word` for where an option may stand: it stops at a NUL.
pub(super) fn option(word: &[u8]) -> SmallVec<[u8; 16]> {
    word.iter().take(16).take_while(|byte| **byte != 0).map(u8::to_ascii_uppercase).collect()
}

pub(super) fn is_option(word: &[u8], name: &str) -> bool {
    option(word)[..] == *name.as_bytes()
}

/// Where the timeout of a pop that may wait stands, and the keys at which it waits.
pub(super) fn places_of_pop(spec: &CommandSpec, request: &Request<'_>) -> (usize, Range<usize>) {
    let last = request.len() - 1;
    if spec.execution.backing.rewrite == Rewrite::CountedPop {
        return (1, 3..3 + spec.keys_named(request).len());
    }
    (last, if spec.execution.backing.rewrite == Rewrite::MovingPop { 1..2 } else { 1..last })
}

impl Rewritten<'_> {
    pub(crate) fn words(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.words.iter().map(|word| &**word)
    }

    pub(super) fn put(&mut self, place: usize, word: impl Into<Vec<u8>>) {
        self.words[place] = Cow::Owned(word.into());
    }

    /// Refuses a cursor of another process. To start again instead would never end for a client
    /// that alternates between nodes.
    fn detach_cursor(&mut self, place: usize, scope: &Scope<'_>) -> Outcome {
        let Ok(cursor @ 1..) = parse_cursor(&self.words[place]) else { return Ok(()) };
        let cursor = scope.redis().cursor_tag.detach(cursor).ok_or(FOREIGN_CURSOR)?;
        self.put(place, cursor.to_string());
        Ok(())
    }

    /// Replaces the words from `place` on by this one.
    pub(super) fn end_with(&mut self, place: usize, word: &'static str) {
        self.words.truncate(place);
        self.words.push(Cow::Borrowed(word.as_bytes()));
    }

    /// Replaces the keys of a pop, which are at `places`, by this subset of them.
    pub(super) fn keep_keys(&mut self, spec: &CommandSpec, places: Range<usize>, keys: &[&[u8]]) {
        if keys.len() < places.len() {
            self.words.drain(places.clone());
            self.words.insert_many(places.start, keys.iter().map(|key| key.to_vec().into()));
            if spec.execution.backing.rewrite == Rewrite::CountedPop {
                self.put(2, keys.len().to_string());
            }
        }
    }

    /// Lowers the `COUNT` at the end of `BLMPOP` or `BZMPOP` to `most`.
    pub(super) fn limit_count(&mut self, most: u64) {
        let last = self.words.len() - 1;
        let count = parse_integer(&self.words[last]).ok().and_then(|it| u64::try_from(it).ok());
        if count.is_some_and(|count| count > most) {
            self.put(last, most.to_string());
        }
    }

    /// Where `XADD` has its id, if that is `*`.
    pub(super) fn place_of_chosen_id(&self) -> Option<usize> {
        let mut place = 2;
        loop {
            place += match &option(self.words.get(place)?)[..] {
                b"*" => return Some(place),
                b"NOMKSTREAM" | b"KEEPREF" | b"DELREF" | b"ACKED" => 1,
                b"MAXLEN" | b"MINID" if self.is(place + 1, "=") || self.is(place + 1, "~") => 3,
                b"MAXLEN" | b"MINID" | b"LIMIT" => 2,
                _ => return None,
            };
        }
    }

    /// The backing Redis has more databases than a client may name.
    fn hide_databases(&mut self, spec: &CommandSpec) {
        for place in 2..self.words.len() {
            let is_database = spec.execution.backing.rewrite == Rewrite::Database
                || (place > 3 && self.is(place - 1, "DB"));
            let number = decimal::parse(&self.words[place]).and_then(|it| i32::try_from(it).ok());
            if is_database && number.is_some() && databases::parse(&self.words[place]).is_err() {
                self.put(place, "-1");
            }
        }
    }

    /// How much `~` leaves depends on how a backing Redis has laid the stream out.
    fn trim_exactly(&mut self) {
        let (mut place, mut limit, mut is_rough) = (2, None, false);
        while place + 1 < self.words.len() {
            place += match &option(&self.words[place])[..] {
                b"NOMKSTREAM" | b"KEEPREF" | b"DELREF" | b"ACKED" => 1,
                b"MAXLEN" | b"MINID" if self.is(place + 1, "=") || self.is(place + 1, "~") => {
                    is_rough |= self.is(place + 1, "~");
                    self.put(place + 1, "=");
                    3
                }
                b"MAXLEN" | b"MINID" => 2,
                b"LIMIT" => {
                    limit = Some(place);
                    2
                }
                _ => break,
            };
        }
        let is_count =
            |place: &usize| parse_integer(&self.words[place + 1]).is_ok_and(|it| it >= 0);
        if let Some(place) = limit.filter(|_| is_rough).filter(is_count) {
            self.words.drain(place..place + 2);
        }
    }

    /// It is this store that has a reader of streams wait.
    fn never_block(
        &mut self,
        spec: &CommandSpec,
        request: &Request<'_>,
        scope: &Scope<'_>,
    ) -> Outcome {
        let (in_group, version) = (spec.has(Property::ReadsInGroup), scope.shared.version());
        let reading = Reading::parse(Args::new(*request, 1), in_group, version)?;
        let streams = self.words.len() - 2 * reading.streams.len() - 1;
        let mut place = 1;
        while place < streams {
            if self.is(place, "BLOCK") {
                self.put(place + 1, "0");
            }
            place += match &option(&self.words[place])[..] {
                b"NOACK" => 1,
                b"GROUP" => 3,
                _ => 2,
            };
        }
        Ok(())
    }

    /// `EX` and its like, among the options from `place` on. Of several the last one counts.
    fn time_options(
        &mut self,
        spec: &CommandSpec,
        mut place: usize,
        request: &Request<'_>,
        scope: &Scope<'_>,
    ) -> Outcome {
        let (mut expiry, mut places) = (None, SmallVec::<[usize; 2]>::new());
        while place + 1 < request.len() {
            place += match &option(&request[place])[..] {
                b"EX" | b"PX" | b"EXAT" | b"PXAT" => {
                    Expiry::take(&mut Args::new(*request, place), &mut expiry)?;
                    places.push(place);
                    2
                }
                b"SESSION" if spec.execution.backing.rewrite == Rewrite::SetOptions => {
                    self.session = Some(place);
                    2
                }
                b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE" => 2,
                _ => 1,
            };
        }
        let deadline = expiry.map(|expiry| expiry.deadline(scope));
        for place in places {
            match &deadline {
                Some(Ok(deadline)) => {
                    self.put(place, "PXAT");
                    self.put_deadline(place + 1, Some(*deadline), scope);
                }
                Some(Err(CommandError::ExpireTime)) => self.put(place + 1, "0"),
                Some(Err(_)) | None => {}
            }
        }
        Ok(())
    }

    fn time_of_restore(&mut self, request: &Request<'_>, scope: &Scope<'_>) -> Outcome {
        if parse_integer(&request[2]).is_ok_and(|ms| ms > 0) {
            let is_date = (4..request.len()).any(|place| self.is(place, "ABSTTL"));
            let expiry = Expiry { unit: Unit::Milliseconds, is_date, amount: &request[2] };
            self.put_deadline(2, Some(expiry.deadline(scope)?), scope);
            self.words.insert(4, Cow::Borrowed(b"ABSTTL"));
        }
        Ok(())
    }

    /// Puts a date for the backing Redis: one that it never reaches, or one that it is long past.
    pub(super) fn put_deadline(
        &mut self,
        place: usize,
        deadline: Option<Deadline>,
        scope: &Scope<'_>,
    ) {
        let clock = scope.moment.log;
        let keeps_dates = scope.shared.has(Feature::RedisDates);
        let ms = deadline.filter(|deadline| !clock.is_due(*deadline)).map_or(1, |deadline| {
            shadows::redis_ms(match deadline.is_date() && !keeps_dates {
                true => {
                    let next_ms = clock.log_time_us / MICROSECONDS + 1;
                    let ms = clock.log_ms(deadline.ms()).clamp(next_ms, Deadline::MAX_MS);
                    Deadline::new(ms, false)
                }
                false => deadline,
            })
        });
        self.put(place, ms.to_string());
        self.has_deadline = true;
    }

    fn is(&self, place: usize, word: &str) -> bool {
        self.words.get(place).is_some_and(|it| is_option(it, word))
    }
}
