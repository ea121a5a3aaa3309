//! Commands that look for keys, and walk through values a page at a time.
//!
//! Keys come in ascending order of their hashes, which is the same on every replica.

use std::borrow::Cow;
use std::cell::Cell;

use warlock_resp::ReplyWriter;

use super::args::Args;
use super::ranges::{Span, present};
use super::{CommandError, Outcome, SYNTAX, Step, parse_integer, reply_bytes, to_usize};
use crate::base::limits::{MOVED_BYTES, SHORT_READ, TRANSACTION_WORK_MAX};
use crate::base::pattern::Pattern;
use crate::commands::table::{CommandSpec, read};
use crate::keyspace::scope::Scope;
use crate::value::View;
use crate::value::fields::Fields;
use crate::value::item::Item;
use crate::value::tree::Tree;

pub(crate) const COMMANDS: &[CommandSpec] = &[
    read("keys", 2, keys, "", "generic")
        .categories("dangerous")
        .tips("request_policy:all_shards nondeterministic_output_order")
        .docs(
            "1.0.0",
            "O(N) for N keys in the database",
            "Find all keys matching the given pattern",
        )
        .usage("pattern"),
    read("scan", -2, scan, "", "generic")
        .tips("nondeterministic_output request_policy:special")
        .docs(
            "2.8.0",
            "O(1) for each call, O(N) for all N keys",
            "Incrementally iterate the keys space",
        )
        .usage("cursor [MATCH pattern] [COUNT count] [TYPE type]"),
    read("randomkey", 1, randomkey, "", "generic")
        .tips("request_policy:all_shards nondeterministic_output")
        .docs("1.0.0", "O(1)", "Return a random key from the keyspace"),
];

/// With every shard locked: what it lists was there at one moment.
fn keys(step: &mut Step<'_, '_, '_>) -> Outcome {
    let wanted = Pattern::parse(step.arg(1)).ok_or(PATTERN_TOO_LONG)?;
    if let Some(candidates) = Candidates::of(step.scope, &wanted)? {
        step.scope.work(candidates.count)?;
        let found =
            present(step.scope, candidates.keys().filter(|it| wanted.matches(it)), usize::MAX)?;
        return step.reply_array(&found);
    }
    step.scope.lock_all()?;
    let (mut found, mut looked_at) = (Vec::new(), 0);
    for item in step.scope.all_items() {
        looked_at += 1 + wanted.cost(item.key());
        if wanted.matches(item.key()) && step.scope.sees(item.deadline())? {
            found.push(match item {
                Cow::Borrowed(item) => Cow::Borrowed(item.key()),
                Cow::Owned(item) => Cow::Owned(item.key().to_vec()),
            });
        }
    }
    step.reply.array(found.len());
    found.iter().for_each(|key| step.reply.bulk(key));
    drop(found);
    step.scope.note_work(looked_at);
    Ok(())
}

/// The keys that begin as a pattern does, in an index.
#[derive(Debug)]
struct Candidates {
    index: Tree,
    first: u64,
    count: u64,
}

impl Candidates {
    /// Those of a pattern, if they are much fewer than all keys and the command may use them.
    fn of(scope: &mut Scope<'_>, pattern: &Pattern) -> Outcome<Option<Self>> {
        let index = if scope.is_outside_log() { scope.index()? } else { None };
        Ok(index.and_then(|index| {
            let positions = Span::of_prefix(&pattern.prefix()).positions(&index);
            let (first, count) = (positions.start, positions.end - positions.start);
            let most = (index.summary().count / PAGES).min(TRANSACTION_WORK_MAX / 4);
            (count <= most && pattern.tries() == 1).then_some(Self { index, first, count })
        }))
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.index.iter_from(self.first).take(to_usize(self.count))
    }

    /// Replies a page of a scan. Each looks at all candidates, so there are few pages.
    fn scan(&self, step: &mut Step<'_, '_, '_>, options: &ScanOptions<'_>) -> Outcome {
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
        let mut found = Vec::new();
        for key in present(step.scope, matching, usize::MAX)? {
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
    let mut page = Page { options, looked_at: 0, last: 0, is_full: false, keys: Vec::new() };
    for shard in step.scope.hasher.shard(from)..step.scope.shared.shards() {
        page.take(step.scope, shard, from)?;
        if page.is_full {
            break;
        }
    }
    let next = if page.is_full { page.last + 1 } else { CURSOR_END };
    reply_cursor(if next > CURSOR_MAX { CURSOR_END } else { next }, step.reply);
    step.reply_array(&page.keys)?;
    step.scope.note_work(page.looked_at + page.options.spent.get());
    Ok(())
}

/// A key near a random place. The first one there would come as often as its distance to the one
/// before it is long, and some hardly ever.
fn randomkey(step: &mut Step<'_, '_, '_>) -> Outcome {
    let place = step.scope.hasher.hash(&step.scope.chance().to_le_bytes());
    step.scope.note_work(step.scope.shared.shards() as u64);
    let mut index = step.scope.draw(NEAR);
    let mut found = key_behind(step.scope, place, index)?;
    if let Err(keys @ 1..) = found {
        index %= keys;
        found = key_behind(step.scope, place, index)?;
    }
    reply_bytes(found.ok().as_deref(), step.reply);
    Ok(())
}

/// One of so many keys is chosen.
const NEAR: u64 = 16;

/// The key with this index behind a place, round to the place again; else how many there are.
fn key_behind(scope: &mut Scope<'_>, place: u64, index: u64) -> Outcome<Result<Vec<u8>, u64>> {
    let start = scope.hasher.shard(place);
    let mut keys = 0;
    for (turn, shard) in (start..scope.shared.shards()).chain(0..=start).enumerate() {
        scope.lock(shard)?;
        let from = if turn == 0 { place } else { 0 };
        let is_new = |hash| turn == 0 || shard != start || hash < place;
        for (_, item) in scope.items(shard, from).take_while(|(hash, _)| is_new(*hash)) {
            if scope.sees(item.deadline())? {
                if keys == index {
                    return Ok(Ok(item.key().to_vec()));
                }
                keys += 1;
            }
        }
    }
    Ok(Err(keys))
}

/// One reply to `SCAN` in the making.
#[derive(Debug)]
struct Page<'a> {
    options: ScanOptions<'a>,
    /// Keys looked at, matching or not: this is what `COUNT` counts.
    looked_at: u64,
    /// Cursor of the key that was looked at last.
    last: u64,
    /// Enough was looked at, and more keys may follow.
    is_full: bool,
    /// Those that are there and match.
    keys: Vec<Vec<u8>>,
}

impl Page<'_> {
    /// Takes the keys of a shard with a hash of at least `from`.
    fn take(&mut self, scope: &mut Scope<'_>, shard: usize, from: u64) -> Outcome {
        scope.lock(shard)?;
        for (hash, item) in scope.items(shard, from) {
            let cursor = hash >> CURSOR_SHIFT;
            // Keys that share a cursor must share a page.
            if self.looked_at >= self.options.count && cursor != self.last {
                self.is_full = true;
                break;
            }
            self.looked_at += 1 + (item.key().len() / LONG_KEY) as u64;
            self.last = cursor;
            if self.options.wants(&item) && scope.sees(item.deadline())? {
                self.keys.push(item.key().to_vec());
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct ScanOptions<'a> {
    cursor: u64,
    count: u64,
    wanted: Option<Pattern>,
    kind: Option<&'a [u8]>,
    /// What the names have cost that were looked at.
    spent: Cell<u64>,
    /// Without what belongs to the names.
    pub(super) is_bare: bool,
}

impl<'a> ScanOptions<'a> {
    pub(super) fn parse(cursor: u64, mut args: Args<'a>) -> Outcome<Self> {
        let spent = Cell::new(0);
        let mut options =
            Self { cursor, count: COUNT, wanted: None, kind: None, spent, is_bare: false };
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
                () if args.takes("TYPE") => options.kind = Some(args.next()?),
                () if args.takes("NOVALUES") => options.is_bare = true,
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
            let hash = if fields.is_packed() { 0 } else { fields.hash(field) };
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
        self.kind.is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind)) && self.matches(item.key())
    }
}

/// Reads a cursor as Redis does: any unsigned number of 64 bits.
fn parse_cursor(text: &[u8]) -> Outcome<u64> {
    let plain = text.iter().all(u8::is_ascii_digit);
    let cursor = std::str::from_utf8(text).ok().filter(|_| plain).and_then(|it| it.parse().ok());
    cursor.ok_or(CommandError::refused("ERR invalid cursor"))
}

/// Looks at a part of what a key holds: the cursor and the options are behind the key. Without a
/// key the options do not matter.
pub(super) fn look<V: View<'static>>(
    step: &mut Step<'_, '_, '_>,
    show: impl FnOnce(&V, &ScanOptions<'_>, &mut ReplyWriter<'_>),
) -> Outcome {
    let cursor = parse_cursor(step.arg(2))?;
    let Some(value) = step.scope.copy::<V>(step.key(1))? else {
        reply_cursor(CURSOR_END, step.reply);
        return step.empty_array();
    };
    step.scope.release()?;
    let options = ScanOptions::parse(cursor, step.args(3))?;
    show(&value, &options, step.reply);
    step.scope.note_work(options.spent.get());
    Ok(())
}

/// Begins the reply to a scan, which has two parts.
pub(super) fn reply_cursor(next: u64, reply: &mut ReplyWriter<'_>) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next).as_bytes());
}

/// What begins a scan ends it.
pub(super) const CURSOR_END: u64 = 0;
/// Cursors are below 2^53: clients in JavaScript keep them as floating point numbers.
const CURSOR_SHIFT: u32 = u64::BITS - 53;
const CURSOR_MAX: u64 = u64::MAX >> CURSOR_SHIFT;
/// A key counts once more for each so many bytes, as to match it takes longer.
const LONG_KEY: usize = 1024;
/// Keys that a page looks at when the client does not say.
const COUNT: u64 = 10;
const PATTERN_TOO_LONG: CommandError =
    CommandError::refused("ERR the pattern is too long to be looked for");
