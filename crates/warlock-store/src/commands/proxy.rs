//! Commands that a backing Redis executes: how to interpret its replies,
//! and the few commands that need several exchanges.

pub(crate) mod catalog;
pub(crate) mod fingerprint;
pub(crate) mod known;
pub(crate) mod lookups;
pub(crate) mod pipeline;
pub(crate) mod remote;
pub(crate) mod rewrite;
mod witness;

use std::borrow::Cow;
use std::mem;

use smallvec::SmallVec;
use warlock_resp::{Frames, Protocol, ReplyWriter, Request};

pub(crate) use self::rewrite::{Rewritten, admit_kept, rewrite};

use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::{DATABASES, ELEMENT_BYTES, EXCHANGE_WORK, HEAVY_EXCHANGE_WORK};
use warlock_data::base::number::parse_double;
use warlock_data::base::version::{Feature, Version};
use warlock_data::storage::redis::delimiters::MALFORMED_REPLY;
use warlock_data::storage::redis::exchange::{Exchange, integer};
use warlock_keyspace::features::clients::blocked::{BlockMode, Wait};
use warlock_keyspace::features::redis_size;
use warlock_keyspace::features::shadows::{self, PROBE, change_redis, deadline_of};
use warlock_keyspace::keyspace::clients::blocked::Wanted;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::visibility::KeyVisibility;

use self::catalog::Catalog;
use self::fingerprint::{is_comparable, volume};
use self::pipeline::Run;
use self::rewrite::is_option;
use super::args::Args;
use super::blocking::parse_seconds;
use super::executor::Executor;
use super::room::{self, Route};
use super::scan::parse_cursor;
use super::step::Step;
use super::streams::reading::Reading;
use super::{Outcome, REPLY_TOO_LONG, databases, dump, expiry, locks::sessions, set, to_usize};
use crate::commands::spec::{
    Answer, Class, CommandSpec, Flush, Group, NameRange, Property, Rewrite,
};

/// Whether a command is one request to the backing Redis, whatever that answers.
pub(crate) fn is_plain(spec: &CommandSpec, request: &Request<'_>, version: Version) -> bool {
    let rewrite = spec.execution.backing.rewrite;
    let has = |first, option| request.args().skip(first).any(|word| is_option(word, option));
    let needs_more = spec.is_flush()
        || rewrite == Rewrite::Payload
        || (rewrite == Rewrite::SetOptions && has(3, "SESSION"))
        || (rewrite == Rewrite::StreamEntry && has(0, "*"))
        || compares_deadlines(spec, request, version)
        || (spec.class == Class::Write && lexical_source(spec, request).is_some());
    !needs_more && spec.is_on_values() && spec.bond(request).is_none()
}

/// Whether all replicas execute a command of the log, and get replies of the same [`volume`].
fn is_measured(spec: &CommandSpec, request: &Request<'_>, scope: &Scope<'_>) -> bool {
    let is_alike = || admit_kept(spec, request, scope).is_ok() && !spec.is_listing();
    scope.shared.has(Feature::Postponement)
        && is_comparable(spec, false)
        && (spec.class == Class::Write || (is_alike() && lexical_source(spec, request).is_none()))
}

/// Whether a command compares its deadline with that of its key. The backing Redis cannot do that
/// if one is a date and the other is not.
fn compares_deadlines(spec: &CommandSpec, request: &Request<'_>, version: Version) -> bool {
    spec.execution.backing.rewrite == Rewrite::Expiry
        && request.args().skip(3).any(|word| is_option(word, "GT") || is_option(word, "LT"))
        && version.has(Feature::RedisDates)
}

/// The sorted set in which a command looks for a range of names, if it does.
fn lexical_source<'r>(spec: &CommandSpec, request: &Request<'r>) -> Option<&'r [u8]> {
    let has_option = || request.args().skip(4).any(|word| is_option(word, "BYLEX"));
    match spec.execution.backing.name_range? {
        NameRange::Always => request.arg(1),
        NameRange::ByOption(place) => request.arg(place.into()).filter(|_| has_option()),
    }
}

/// The keys that a write in database `db` may change, each with its database.
pub(crate) fn keys_changed<'r>(
    spec: &CommandSpec,
    request: &Request<'r>,
    db: usize,
) -> SmallVec<[(usize, &'r [u8]); 2]> {
    let mut keys: SmallVec<_> = spec.keys_changed(request).map(|key| (db, key)).collect();
    let names_db = |index: &usize| is_option(&request[*index - 1], "DB");
    let (target, other) = match () {
        () if spec.execution.backing.rewrite == Rewrite::Database => (1, Some(2)),
        () if spec.has(Property::Copies) => (2, (4..request.len()).rfind(names_db)),
        () => return keys,
    };
    if let Some(Ok(other)) = other.map(|index| databases::parse(&request[index])) {
        keys.extend(request.arg(target).map(|key| (other, key)));
    }
    keys
}

/// Whether a write with this answer may have changed its keys. A client that polls a lock fails
/// often, and must not spoil the `WATCH` of the client that releases it.
pub(crate) fn may_have_changed(spec: &CommandSpec, request: &Request<'_>, answer: &[u8]) -> bool {
    match gist(answer) {
        _ if spec.is_of_module() => true,
        b"-" => answer == MALFORMED_REPLY,
        b"_" => spec.has(Property::NullIsOldValue) && spec.returns_value(request),
        b":0\r\n" => !spec.has(Property::ZeroIsUnchanged),
        _ => true,
    }
}

/// What all backing Redis servers have to agree on in an answer: that it is an error or a null, or
/// which integer. The rest may be in another order or in other words.
pub(crate) fn gist(answer: &[u8]) -> &[u8] {
    match answer {
        [b':', ..] => answer,
        [b'-' | b'!', ..] => b"-",
        [b'_', ..] | [_, b'-', b'1', b'\r', b'\n'] => b"_",
        _ => b"+",
    }
}

/// Replies what the backing Redis has answered.
pub(crate) fn show(
    spec: &CommandSpec,
    answer: &[u8],
    scope: &mut Scope<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let now = scope.moment.now;
    match spec.execution.backing.answer {
        _ if spec.has(Property::ReadsDeadline) => {
            let Some(deadline) = integer(answer).and_then(deadline_of) else {
                return reply.encoded(answer);
            };
            let deadline = match expiry::of_session(deadline, scope).ok().flatten() {
                Some(of_session) => of_session,
                None if scope.shared.has(Feature::RedisDates) => shadows::shown(deadline),
                None => deadline,
            };
            let is_left = !spec.has(Property::Dated);
            let ms = if is_left { now.remaining_ms(deadline) } else { now.date_ms(deadline) };
            let shown = if spec.has(Property::InMilliseconds) { ms } else { expiry::seconds(ms) };
            reply.integer(i64::try_from(shown).unwrap_or(i64::MAX));
        }
        Answer::Page if answer.starts_with(b"*2\r\n") => {
            let body = Frames::body(answer);
            let first = Frames::split(body).next().unwrap_or_default();
            let Ok(cursor) = parse_cursor(string(first)) else { return reply.encoded(answer) };
            reply.array(2);
            reply.bulk(scope.redis().cursor_tag.attach(cursor).to_string().as_bytes());
            let found = &body[first.len()..];
            reply.encoded(&if spec.lists_keys() {
                shown(found, &scope.visibility())
            } else {
                found.into()
            });
        }
        Answer::KeysToDraw if answer.starts_with(b"*") => {
            let keys = shown(answer, &scope.visibility());
            let keys: Vec<&[u8]> = Frames::split(Frames::body(&keys)).collect();
            match keys.len() as u64 {
                0 => reply.null(),
                count => reply.encoded(keys[to_usize(scope.draw(count))]),
            }
        }
        Answer::Keys if answer.starts_with(b"*") => match shown(answer, &scope.visibility()) {
            keys if scope.is_reply_shared() => sorted(&keys, 1, reply),
            keys => reply.encoded(&keys),
        },
        _ if !scope.is_reply_shared() || gist(answer) != b"+" => reply.encoded(answer),
        Answer::Members => sorted(answer, 1, reply),
        Answer::Pairs => sorted(answer, 2, reply),
        Answer::ValuesOfPairs => {
            let pairs = groups(answer, 2);
            reply.array(pairs.len());
            pairs.iter().for_each(|pair| reply.encoded(pair[1]));
        }
        Answer::Verbatim | Answer::Page | Answer::KeysToDraw | Answer::Keys => {
            reply.encoded(answer);
        }
    }
}

/// An array of keys without those that the user may not see (A5).
fn shown<'a>(keys: &'a [u8], visibility: &KeyVisibility) -> Cow<'a, [u8]> {
    if !visibility.is_restricted() {
        return keys.into();
    }
    let all = Frames::split(Frames::body(keys));
    let kept: Vec<&[u8]> = all.filter(|key| visibility.shows(string(key))).collect();
    [format!("*{}\r\n", kept.len()).as_bytes(), &kept.concat()].concat().into()
}

/// Replies an aggregate whose order is another one on each backing Redis.
fn sorted(answer: &[u8], width: usize, reply: &mut ReplyWriter<'_>) {
    reply.encoded(&answer[..answer.len() - Frames::body(answer).len()]);
    groups(answer, width).iter().flatten().for_each(|element| reply.encoded(element));
}

/// The strings of an aggregate, so many at a time, in the order of the first of each.
fn groups(answer: &[u8], width: usize) -> Vec<SmallVec<[&[u8]; 2]>> {
    let elements: Vec<&[u8]> = Frames::split(Frames::body(answer)).collect();
    let mut groups: Vec<SmallVec<_>> = elements.chunks_exact(width).map(SmallVec::from).collect();
    groups.sort_unstable_by_key(|group| string(group[0]));
    groups
}

/// The bytes of a bulk string.
fn string(reply: &[u8]) -> &[u8] {
    Frames::body(reply).strip_suffix(b"\r\n").unwrap_or_default()
}

impl Step<'_, '_, '_> {
    /// Sends the request to the backing Redis, unless it was sent ahead, and replies.
    pub(crate) fn delegate(&mut self, executor: &mut Executor, spec: &CommandSpec) {
        let is_read = spec.class == Class::Read;
        let mut run = mem::take(&mut executor.pipeline.run);
        let is_unmeasured =
            !self.scope.is_scripted && !is_measured(spec, &self.request, self.scope);
        if is_unmeasured && spec.may_be_costly(&self.request) {
            executor.meter.add_unmeasured(self.scope);
        }
        if is_unmeasured && self.skips(spec) && run.is_empty() {
            return;
        }
        self.reply.limit(if is_read { self.reply_max } else { usize::MAX });
        let outcome = if run.is_empty() {
            self.proxy_alone(executor, spec)
        } else {
            self.take(executor, spec, &mut run)
        };
        executor.pipeline.run = run;
        if self.scope.is_scripted {
            let work =
                if spec.is_heavy(&self.request) { HEAVY_EXCHANGE_WORK } else { EXCHANGE_WORK };
            #[expect(clippy::disallowed_methods, reason = "the reply is the script's")]
            self.scope.budget.charge(work + self.reply.length() as u64 / ELEMENT_BYTES);
        }
        if let Err(error) = outcome {
            self.reply.take_back();
            self.reply.error(&error.text(spec.name));
        }
        if is_read {
            self.reply.refuse_if_cut(REPLY_TOO_LONG);
        }
    }

    fn proxy_alone(&mut self, executor: &mut Executor, spec: &CommandSpec) -> Outcome {
        if let Some(why) = executor.commands.refusal(spec) {
            return Err(Catalog::refused(spec, why));
        }
        let request = self.request;
        if redis_size::is_enforced(self.scope.shared) {
            room::admit(self.scope, spec, &request, Route::Client)?;
        }
        let mut rewritten = rewrite(spec, &request, self.scope)?;
        if let Some(place) = rewritten.session {
            set::check_options(request, self.version())?;
            let (id, _) = sessions::named(self, self.arg(place + 1))?;
            rewritten.put(place, "PXAT");
            rewritten.put_deadline(place + 1, Some(Deadline::of_session(id)), self.scope);
        }
        if spec.execution.backing.rewrite == Rewrite::Payload {
            let refusal = || Catalog::refused(spec, Catalog::FIELDS_EXPIRE);
            rewritten.put(3, dump::rewritten(self)?.ok_or_else(refusal)?);
        }
        if compares_deadlines(spec, &request, self.scope.shared.version()) {
            self.compare_deadlines(executor, spec, &mut rewritten)?;
        }
        if spec.class == Class::Write || self.scope.is_reply_shared() {
            self.refuse_unordered(executor, spec)?;
        }
        let may_wait = !matches!(self.block_mode, BlockMode::Never);
        match (spec.routing.flush, spec.execution.backing.rewrite) {
            (Some(flush), _) => self.proxy_databases(spec, flush),
            (_, Rewrite::StreamEntry) => self.proxy_xadd(executor, spec, rewritten),
            (_, Rewrite::StreamRead) if may_wait => self.proxy_xread(executor, spec, &rewritten),
            _ if may_wait => self.proxy_pop(executor, spec, rewritten),
            _ => {
                let mut run = self.send(executor, spec, &rewritten);
                self.take(executor, spec, &mut run)
            }
        }
    }

    /// Decides `GT` and `LT` for a key that has a deadline, and leaves a condition that holds or
    /// fails for any deadline.
    fn compare_deadlines(
        &self,
        executor: &Executor,
        spec: &CommandSpec,
        rewritten: &mut Rewritten<'_>,
    ) -> Outcome {
        let Some(old) = integer(&executor.pipeline.ask(self.scope, &[PROBE, self.arg(1)]))
            .and_then(deadline_of)
        else {
            return Ok(());
        };
        let new = rewrite::expiry_of(spec, &self.request).future(self.scope)?;
        let clock = self.scope.moment.log;
        let old_ms = clock.date_ms(shadows::shown(old));
        let new_ms = new.map_or(0, |new| clock.date_ms(new));
        let is_allowed = expiry::Options::parse(self.args(3))?.allow(Some(old_ms), new_ms);
        rewritten.end_with(3, if is_allowed { "XX" } else { "NX" });
        Ok(())
    }

    /// Among different scores, where a name is found depends on the chance of each backing Redis.
    fn refuse_unordered(&self, executor: &Executor, spec: &CommandSpec) -> Outcome {
        let Some(key) = lexical_source(spec, &self.request) else { return Ok(()) };
        let [first, last] = [&b"0"[..], b"-1"].map(|rank| {
            let pair =
                executor.pipeline.ask(self.scope, &[b"ZRANGE", key, rank, rank, b"WITHSCORES"]);
            Frames::split(Frames::body(&pair)).nth(1).and_then(|it| parse_double(string(it)))
        });
        let why = "names have an order only if all scores are equal";
        if first == last { Ok(()) } else { Err(Catalog::refused(spec, why)) }
    }

    /// What happens to whole databases happens to their shadows too.
    fn proxy_databases(&mut self, spec: &CommandSpec, flush: Flush) -> Outcome {
        self.call(None, spec)?;
        let (mut exchange, own) = (Exchange::default(), self.scope.db);
        match flush {
            Flush::Swap => _ = exchange.push(own, Protocol::Resp2, self.request.args()),
            // `FLUSHALL` would end a snapshot that is under way.
            Flush::All => (0..DATABASES).for_each(|db| _ = exchange.push_plain(db, &[b"FLUSHDB"])),
            Flush::Selected => _ = exchange.push_plain(own, &[b"FLUSHDB"]),
        }
        change_redis(self.scope, exchange);
        Ok(())
    }

    /// `XADD`, whose `*` is the date of the log, or that of the last entry if that is later.
    fn proxy_xadd(
        &mut self,
        executor: &mut Executor,
        spec: &CommandSpec,
        mut rewritten: Rewritten<'_>,
    ) -> Outcome {
        let place = rewritten.place_of_chosen_id();
        if let Some(place) = place {
            rewritten.put(place, format!("{}-*", self.date_ms()?));
        }
        let mut run = self.send(executor, spec, &rewritten);
        if let Some(place) = place.filter(|_| gist(run.answer()) == b"-") {
            let facts = executor.pipeline.ask(self.scope, &[b"XINFO", b"STREAM", self.arg(1)]);
            let mut facts = Frames::split(Frames::body(&facts)).map(string);
            if let Some(last) = facts.find(|it| it == b"last-generated-id").and(facts.next()) {
                let last = super::streams::ids::parse_id(last, 0)?;
                rewritten.put(place, last.next().unwrap_or(last).to_string());
                run = self.send(executor, spec, &rewritten);
            }
        }
        self.take(executor, spec, &mut run)
    }

    /// `XREAD` and `XREADGROUP` that may wait.
    fn proxy_xread(
        &mut self,
        executor: &mut Executor,
        spec: &CommandSpec,
        rewritten: &Rewritten<'_>,
    ) -> Outcome {
        let reading = Reading::parse(
            Args::new(self.request, 1),
            spec.has(Property::ReadsInGroup),
            self.version(),
        )?;
        let mut run = self.send(executor, spec, rewritten);
        let Some(wait) = reading.wait().filter(|_| gist(run.answer()) == b"_") else {
            return self.take(executor, spec, &mut run);
        };
        // What `$` means is decided now.
        let ids = reading.streams.iter().map(|&(key, id)| match id {
            b"$" | b"+" => {
                let last = executor
                    .pipeline
                    .ask(self.scope, &[b"XREVRANGE", key, b"+", b"-", b"COUNT", b"1"]);
                let id = Frames::split(Frames::body(Frames::body(&last))).next();
                id.map_or(&b"0-0"[..], string).to_vec()
            }
            id => id.to_vec(),
        });
        let before = self.request.args().take(self.request.len() - reading.streams.len());
        let words = Some(before.map(<[u8]>::to_vec).chain(ids).collect());
        self.block(Wait { words, ..wait })
    }

    /// A pop that may wait. The backing Redis is shown only the keys at which it is its turn.
    fn proxy_pop(
        &mut self,
        executor: &mut Executor,
        spec: &CommandSpec,
        mut rewritten: Rewritten<'_>,
    ) -> Outcome {
        let wanted = if spec.group == Group::List { Wanted::Element } else { Wanted::Member };
        let (timeout, keys) = rewrite::places_of_pop(spec, &self.request);
        let names: Vec<&[u8]> = keys.clone().map(|index| self.arg(index)).collect();
        let unreserved = |name: &[u8]| self.unreserved(self.scope.key(name), wanted);
        let open: Vec<&[u8]> = names.iter().copied().filter(|name| unreserved(name) > 0).collect();
        if spec.execution.backing.rewrite == Rewrite::CountedPop
            && open.iter().any(|name| unreserved(name) < u64::MAX)
            && let Some(name) = open
                .iter()
                .find(|it| integer(&executor.pipeline.ask(self.scope, &[b"EXISTS", it])) == Some(1))
        {
            rewritten.limit_count(unreserved(name));
        }
        if names.is_empty() || !open.is_empty() {
            rewritten.keep_keys(spec, keys, &open);
            let mut run = self.send(executor, spec, &rewritten);
            if gist(run.answer()) != b"_" {
                return self.take(executor, spec, &mut run);
            }
        }
        self.wait_at(&names, wanted, parse_seconds(self.arg(timeout))?)
    }

    fn send(&mut self, executor: &Executor, spec: &CommandSpec, rewritten: &Rewritten<'_>) -> Run {
        // A module may answer otherwise in RESP3, and all replicas must get the same.
        let is_for_caller = !self.scope.is_scripted && (!self.scope.is_kept || spec.is_of_module());
        let caller = self.scope.state().caller.filter(|_| is_for_caller);
        #[expect(
            clippy::disallowed_methods,
            reason = "without a caller, all replicas have this writer"
        )]
        let protocol = caller.map_or(self.reply.protocol(), |caller| caller.protocol);
        let is_new = !matches!(self.block_mode, BlockMode::Retry(_));
        let is_counted = is_new && executor.observation.counts_lookups();
        Run::of_one(self.scope, (spec, &self.request), rewritten, (protocol, is_counted))
    }

    fn take(&mut self, executor: &mut Executor, spec: &CommandSpec, run: &mut Run) -> Outcome {
        let pipeline = &mut executor.pipeline;
        if !self.scope.is_scripted && is_measured(spec, &self.request, self.scope) {
            let bytes = volume(run.answer());
            executor.meter.add(bytes);
            pipeline.longest_reply = pipeline.longest_reply.max(bytes);
        }
        pipeline.conclude(self.scope, run, (spec, &self.request), self.reply)
    }
}
