//! Commands that look for keys, and walk through values a page at a time.
//!
//! Keys come in ascending order of their hashes, which is the same on every replica, and the cursor
//! is the next hash. Outside the log, a long scan runs as a [listing](super::listing) instead.
//!
//! A page costs about as much as the keys that it looks at. Hash tables keep a sorted list while
//! they are scanned (`HashOrder`), and one query of an engine covers up to 32 shards (`Gap`). A
//! script pays the same on every backend, because all replicas must stop it at the same point.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::atomic::Ordering;

use warlock_data::base::limits::{MOVED_BYTES, SHARDS_PER_WORK, SHORT_READ, TRANSACTION_WORK_MAX};
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::{Feature, Version};
use warlock_data::value::View;
use warlock_data::value::fields::Fields;
use warlock_data::value::item::Item;
use warlock_data::value::tree::Tree;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::{ReplyWriter, Request};

use super::args::Args;
use super::listing::query::{Form, Query};
use super::ranges::{Span, present};
use super::step::Step;
use super::{CommandError, Outcome, SYNTAX, parse_integer, reply_bytes, to_usize};
use crate::commands::spec::{Answer, CommandSpec, KeyList, Listed, Property, Rewrite, read, rows};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("keys", 2, keys, "", "generic")
        .lists(Listed::Keys(KeyList::Matching))
        .answers(Answer::Keys)
        .categories("dangerous")
        .tips("request_policy:all_shards nondeterministic_output_order")
        .docs(
            "1.0.0",
            "O(N) for N keys in the database",
            "Find all keys matching the given pattern",
        )
        .usage("pattern"),
    read("scan", -2, scan, "", "generic")
        .with(Property::RepliesDiffer)
        .lists(Listed::Keys(KeyList::Page))
        .answers(Answer::Page)
        .rewrites(Rewrite::Cursor(1))
        .tips("nondeterministic_output request_policy:special")
        .docs(
            "2.8.0",
            "O(1) for each call, O(N) for all N keys",
            "Incrementally iterate the keys space",
        )
        .usage("cursor [MATCH pattern] [COUNT count] [TYPE type]"),
    read("randomkey", 1, randomkey, "", "generic")
        .with(Property::RepliesDiffer)
        .lists(Listed::Keys(KeyList::Any))
        .rewrites(Rewrite::RandomKey)
        .answers(Answer::KeysToDraw)
        .tips("request_policy:all_shards nondeterministic_output")
        .docs("1.0.0", "O(1)", "Return a random key from the keyspace"),
];

/// With every shard locked: what it lists was there at one moment.
fn keys(step: &mut Step<'_, '_, '_>) -> Outcome {
    let wanted = Pattern::parse(step.arg(1)).ok_or(PATTERN_TOO_LONG)?;
    let visibility = step.scope.visibility();
    if let Some(candidates) = Candidates::of(step.scope, &wanted)? {
        step.scope.work(candidates.count)?;
        let matching = candidates.keys().filter(|it| wanted.matches(it));
        let found = present(step.scope, &visibility, matching, usize::MAX)?;
        return step.reply_array(&found);
    }
    step.scope.lock_all()?;
    let (mut found, mut looked_at) = (Vec::new(), 0);
    for item in step.scope.locked().all() {
        looked_at += 1 + wanted.cost(item.key());
        if step.scope.stops_script(looked_at) {
            break;
        }
        if wanted.matches(item.key())
            && visibility.shows(item.key())
            && step.scope.sees(item.deadline())?
        {
            found.push(match item {
                Cow::Borrowed(item) => Cow::Borrowed(item.key()),
                Cow::Owned(item) => Cow::Owned(item.key().to_vec()),
            });
        }
    }
    step.reply.array(found.len());
    found.iter().for_each(|key| step.reply.bulk(key));
    drop(found);
    step.scope.budget.charge(looked_at);
    Ok(())
}

pub(super) fn keys_query(request: Request<'_>) -> Option<Query> {
    Some(Query { pattern: Some(Pattern::parse(&request[1])?), ..Query::all(Form::Unordered) })
}

pub(super) fn scan_query(request: Request<'_>) -> Option<Query> {
    let cursor = parse_cursor(&request[1]).ok().filter(|cursor| *cursor <= CURSOR_MAX)?;
    let ScanOptions { count, wanted, kind, .. } =
        ScanOptions::parse(cursor, Args::new(request, 2)).ok()?;
    let from = cursor << CURSOR_SHIFT;
    Some(Query { pattern: wanted, kind, from, count, ..Query::all(Form::Page) })
}

/// The query for the first key behind a random place.
pub(super) fn any_query(shared: &Shared) -> Query {
    let from = shared.hasher().hash(&shared.draws.fetch_add(1, Ordering::Relaxed).to_le_bytes());
    Query { from, limit: 1, ..Query::all(Form::OneKey) }
}

/// The keys that begin as a pattern does, in an index.
#[derive(Debug)]
pub(super) struct Candidates {
    index: Tree,
    first: u64,
    count: u64,
}

impl Candidates {
    /// Those of a pattern, if they are much fewer than all keys and the command may use them.
    fn of(scope: &mut Scope<'_>, pattern: &Pattern) -> Outcome<Option<Self>> {
        let index = if scope.is_outside_log() { scope.index()? } else { None };
        Ok(index.and_then(|index| {
            let Range { start, end } = Self::positions(&index, pattern)?;
            Some(Self { index, first: start, count: end - start })
        }))
    }

    /// Where those of a pattern are, if they are much fewer than all keys.
    pub(super) fn positions(index: &Tree, pattern: &Pattern) -> Option<Range<u64>> {
        let positions = Span::of_prefix(&pattern.prefix()).positions(index);
        let most = (index.summary().count / PAGES).min(TRANSACTION_WORK_MAX / 4);
        (positions.end - positions.start <= most && pattern.tries() == 1).then_some(positions)
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.index.iter_from(self.first).take(to_usize(self.count))
    }

    /// Replies a page of a scan. Each looks at all candidates, so there are few pages.
    fn scan(&self, step: &mut Step<'_, '_, '_>, options: &ScanOptions) -> Outcome {
        step.scope.work(self.count)?;
        let cursors = self.keys().map(|key| (step.scope.hasher.hash(key) >> CURSOR_SHIFT, key));
        let mut rest: Vec<_> = cursors.filter(|(cursor, _)| *cursor >= options.cursor).collect();
        let length = options.count.max(self.count / PAGES).max(SHORT_READ / 2);
        let mut next = CURSOR_END;
        if let Some(length) = usize::try_from(length).ok().filter(|length| *length < rest.len()) {
            let last = rest.select_nth_unstable(length - 1).1.0;
            rest.retain(|(cursor, _)| *cursor <= last);
            next = if last == CURSOR_MAX { CURSOR_END } else { last + 1 };
        }
        let matching = rest.into_iter().map(|(_, key)| key).filter(|key| options.matches(key));
        let (visibility, mut found) = (step.scope.visibility(), Vec::new());
        for key in present(step.scope, &visibility, matching, usize::MAX)? {
            let is_wanted = options.kind.is_none()
                || step.scope.get(step.scope.key(key))?.is_some_and(|item| options.wants(item));
            found.extend(is_wanted.then_some(key));
        }
        reply_cursor(next, step.reply);
        step.reply_array(&found)
    }
}

/// A scan through an index takes so many pages at most, and is made for no more than one key in so
/// many. Either way a whole scan looks at no more than so many keys for each with the prefix.
const PAGES: u64 = 16;

/// A cursor is the upper 53 bits of the smallest hash that was not looked at, so it holds no state
/// anywhere, stays valid on another replica, and every key that is there from the first call to
/// the last is returned. The shards of one page stay locked together.
fn scan(step: &mut Step<'_, '_, '_>) -> Outcome {
    let options = ScanOptions::parse(parse_cursor(step.arg(1))?, step.args(2))?;
    if options.cursor > CURSOR_MAX {
        // Not one of ours. Redis, too, ends such a scan instead of complaining.
        reply_cursor(CURSOR_END, step.reply);
        return step.empty_array();
    }
    if let Some(pattern) = &options.wanted
        && let Some(candidates) = Candidates::of(step.scope, pattern)?
    {
        return candidates.scan(step, &options);
    }
    let from = options.cursor << CURSOR_SHIFT;
    let mut page = Page {
        options,
        visibility: step.scope.visibility(),
        end: PageEnd::default(),
        keys: Vec::new(),
    };
    let mut shards = 0;
    for shard in step.scope.hasher.shard(from)..step.scope.shared.shards() {
        page.take(step.scope, shard, from)?;
        shards += 1;
        if page.end.is_full() || step.scope.stops_script(page.work()) {
            break;
        }
    }
    reply_cursor(page.end.cursor(), step.reply);
    step.reply_array(&page.keys)?;
    step.scope.budget.charge(page.work());
    if step.scope.shared.has(Feature::SearchCharges) {
        step.scope.budget.charge(shards / SHARDS_PER_WORK);
    }
    Ok(())
}

/// A key near a random place. The first one there would come as often as its distance to the one
/// before it is long, and some hardly ever.
fn randomkey(step: &mut Step<'_, '_, '_>) -> Outcome {
    let place = step.scope.hasher.hash(&step.scope.chance().to_le_bytes());
    let (mut index, mut passed) = (step.scope.draw(NEAR), 0);
    let mut found = key_behind(step.scope, place, index, &mut passed)?;
    if let Err(keys @ 1..) = found {
        index %= keys;
        found = key_behind(step.scope, place, index, &mut passed)?;
    }
    step.scope.budget.charge(match step.scope.shared.has(Feature::SearchCharges) {
        true => NEAR + passed / SHARDS_PER_WORK,
        false => step.scope.shared.shards() as u64,
    });
    reply_bytes(found.ok().as_deref(), step.reply);
    Ok(())
}

/// One of so many keys is chosen.
const NEAR: u64 = 16;

/// The key with this index behind a place, round to the place again; else how many there are.
/// Adds its work to `passed`, in units of one shard.
fn key_behind(
    scope: &mut Scope<'_>,
    place: u64,
    index: u64,
    passed: &mut u64,
) -> Outcome<Result<Vec<u8>, u64>> {
    let start = scope.hasher.shard(place);
    let (visibility, mut keys) = (scope.visibility(), 0);
    for (turn, shard) in (start..scope.shared.shards()).chain(0..=start).enumerate() {
        *passed += 1;
        if !scope.lock_for_walk(shard)? {
            continue;
        }
        let from = if turn == 0 { place } else { 0 };
        let is_new = |hash| turn == 0 || shard != start || hash < place;
        for (_, item) in scope.locked().some_of(shard, from).take_while(|(hash, _)| is_new(*hash)) {
            *passed += SHARDS_PER_WORK * (1 + (item.key().len() / LONG_KEY) as u64);
            if visibility.shows(item.key()) && scope.sees(item.deadline())? {
                if keys == index {
                    return Ok(Ok(item.key().to_vec()));
                }
                keys += 1;
            }
        }
    }
    Ok(Err(keys))
}

/// Finds where a page of `SCAN` ends.
#[derive(Debug, Default)]
pub(super) struct PageEnd {
    /// Keys looked at, matching or not: this is what `COUNT` counts.
    looked_at: u64,
    /// Cursor of the key that was looked at last.
    last: u64,
    /// Enough was looked at, and more keys may follow.
    is_full: bool,
}

impl PageEnd {
    /// Whether the next key belongs to a page of `count` keys.
    pub(super) const fn admits(&mut self, hash: u64, key: &[u8], count: u64) -> bool {
        let cursor = hash >> CURSOR_SHIFT;
        // Keys that share a cursor must share a page.
        self.is_full |= self.looked_at >= count && cursor != self.last;
        if !self.is_full {
            self.looked_at += 1 + (key.len() / LONG_KEY) as u64;
            self.last = cursor;
        }
        !self.is_full
    }

    pub(super) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// The cursor of the next page.
    pub(super) const fn cursor(&self) -> u64 {
        if self.is_full && self.last < CURSOR_MAX { self.last + 1 } else { CURSOR_END }
    }
}

/// One reply to `SCAN` in the making.
#[derive(Debug)]
struct Page {
    options: ScanOptions,
    visibility: KeyVisibility,
    end: PageEnd,
    /// Those that are there and match.
    keys: Vec<Vec<u8>>,
}

impl Page {
    /// Takes the keys of a shard with a hash of at least `from`.
    fn take(&mut self, scope: &mut Scope<'_>, shard: usize, from: u64) -> Outcome {
        if !scope.lock_for_walk(shard)? {
            return Ok(());
        }
        for (hash, item) in scope.locked().some_of(shard, from) {
            if !self.end.admits(hash, item.key(), self.options.count) {
                break;
            }
            let is_wanted = self.options.wants(&item) && self.visibility.shows(item.key());
            if is_wanted && scope.sees(item.deadline())? {
                self.keys.push(item.key().to_vec());
            }
        }
        Ok(())
    }

    const fn work(&self) -> u64 {
        self.end.looked_at + self.options.spent.get()
    }
}

#[derive(Debug)]
pub(super) struct ScanOptions {
    pub(super) cursor: u64,
    pub(super) count: u64,
    wanted: Option<Pattern>,
    kind: Option<Vec<u8>>,
    /// What the names have cost that were looked at.
    spent: Cell<u64>,
    /// Without what belongs to the names.
    pub(super) is_bare: bool,
    /// Without the scores of members.
    pub(super) is_unscored: bool,
}

impl ScanOptions {
    pub(super) fn parse(cursor: u64, args: Args<'_>) -> Outcome<Self> {
        Self::parse_any(cursor, args, false)
    }

    /// Those of `HSCAN`, `SSCAN` or `ZSCAN`.
    pub(super) fn of_value(cursor: u64, request: Request<'_>, version: Version) -> Outcome<Self> {
        let has_scores = request.name().eq_ignore_ascii_case(b"ZSCAN");
        Self::parse_any(
            cursor,
            Args::new(request, 3),
            has_scores && version.has(Feature::NewerOptions),
        )
    }

    fn parse_any(cursor: u64, mut args: Args<'_>, may_omit_scores: bool) -> Outcome<Self> {
        let spent = Cell::new(0);
        let mut options = Self {
            cursor,
            count: COUNT,
            wanted: None,
            kind: None,
            spent,
            is_bare: false,
            is_unscored: false,
        };
        while !args.is_empty() {
            match () {
                () if args.takes("COUNT") => {
                    let count = u64::try_from(parse_integer(args.next()?)?).ok();
                    options.count =
                        count.filter(|n| *n > 0).ok_or(SYNTAX)?.min(TRANSACTION_WORK_MAX);
                }
                () if args.takes("MATCH") => {
                    options.wanted = Some(Pattern::parse(args.next()?).ok_or(PATTERN_TOO_LONG)?);
                }
                () if args.takes("TYPE") => options.kind = Some(args.next()?.to_vec()),
                () if args.takes("NOVALUES") => options.is_bare = true,
                () if may_omit_scores && args.takes("NOSCORES") => options.is_unscored = true,
                () => return Err(SYNTAX),
            }
        }
        Ok(options)
    }

    /// Whether the pattern, if there is one, is that of this name.
    pub(super) fn matches(&self, name: &[u8]) -> bool {
        let matching = self.wanted.as_ref().map_or(0, |wanted| wanted.cost(name));
        self.spent.update(|spent| spent + 1 + name.len() as u64 / MOVED_BYTES + matching);
        self.wanted.as_ref().is_none_or(|wanted| wanted.matches(name))
    }

    /// Some of the fields of a value, and the cursor of the next ones. A cursor is a hash; fields
    /// that are packed come as a whole.
    pub(super) fn page<'f>(&self, fields: &'f Fields<'_>) -> (u64, Vec<[&'f [u8]; 2]>) {
        let from = u32::try_from(self.cursor).unwrap_or(u32::MAX);
        let mut found = Vec::new();
        let (mut looked_at, mut last) = (0, 0);
        for (field, value) in fields.iter_from(fields.position_of(from)) {
            // Only the end of a page needs hashes.
            let is_near_end = looked_at + 1 >= self.count && !fields.is_packed();
            let hash = if is_near_end { fields.hash(field) } else { 0 };
            if looked_at >= self.count && hash != last {
                return (u64::from(hash), found);
            }
            (looked_at, last) = (looked_at + 1, hash);
            if self.matches(field) {
                found.push([field, value]);
            }
        }
        (CURSOR_END, found)
    }

    fn wants(&self, item: &Item) -> bool {
        let kind = item.kind().name().as_bytes();
        self.kind.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind))
            && self.matches(item.key())
    }
}

/// Reads a cursor as Redis does: any unsigned number of 64 bits.
pub(super) fn parse_cursor(text: &[u8]) -> Outcome<u64> {
    let plain = text.iter().all(u8::is_ascii_digit);
    let cursor = std::str::from_utf8(text).ok().filter(|_| plain).and_then(|it| it.parse().ok());
    cursor.ok_or(CommandError::refused("ERR invalid cursor"))
}

/// A value whose fields or members can be read a page at a time.
pub(super) trait Scanned: Debug + Send {
    /// Calls `begin`, and then writes the elements of a page.
    fn write_page(&self, options: &ScanOptions, reply: &mut ReplyWriter<'_>, begin: Begin<'_>);
}

/// Takes the cursor of the next page, and the number of elements of this one.
pub(super) type Begin<'b> = &'b mut dyn FnMut(u64, usize, &mut ReplyWriter<'_>);

/// Looks at a part of what a key holds: the cursor and the options are behind the key. Without a
/// key the options do not matter.
pub(super) fn look<V: View<'static> + Scanned>(step: &mut Step<'_, '_, '_>) -> Outcome {
    let cursor = parse_cursor(step.arg(2))?;
    let Some(value) = step.scope.copy::<V>(step.key(1))? else {
        reply_cursor(CURSOR_END, step.reply);
        return step.empty_array();
    };
    step.scope.release()?;
    let options = ScanOptions::of_value(cursor, step.request, step.version())?;
    value.write_page(&options, step.reply, &mut begin_page);
    step.scope.budget.charge(options.spent.get());
    Ok(())
}

/// Begins the reply to a scan, which has two parts.
fn reply_cursor(next: u64, reply: &mut ReplyWriter<'_>) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next).as_bytes());
}

/// Writes all of the reply to a scan but its elements.
pub(super) fn begin_page(next: u64, elements: usize, reply: &mut ReplyWriter<'_>) {
    reply_cursor(next, reply);
    reply.array(elements);
}

/// What begins a scan ends it.
pub(super) const CURSOR_END: u64 = 0;
/// Cursors are below 2^53: clients in JavaScript keep them as floating point numbers.
pub(super) const CURSOR_SHIFT: u32 = u64::BITS - 53;
pub(super) const CURSOR_MAX: u64 = u64::MAX >> CURSOR_SHIFT;
/// A key counts once more for each so many bytes, as to match it takes longer.
const LONG_KEY: usize = 1024;
/// Keys that a page looks at when the client does not say.
const COUNT: u64 = 10;
pub(super) const PATTERN_TOO_LONG: CommandError =
    CommandError::refused("ERR the pattern is too long to be looked for");
