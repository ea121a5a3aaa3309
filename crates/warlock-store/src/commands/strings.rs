//! Commands on strings, except `SET` and its kin, numbers and bits.

use std::ops::Range;

use warlock_data::base::limits::{MOVED_BYTES, STRING_LENGTH_MAX};
use warlock_data::base::placement::Key;
use warlock_data::base::version::{Feature, Version};
use warlock_data::value::string::Text;
use warlock_keyspace::keyspace::prefetch;
use warlock_keyspace::keyspace::scope::Scope;
use xxhash_rust::xxh3::Xxh3Default;

use super::args::Args;
use super::step::Step;
use super::{CommandError, Outcome, SYNTAX, TOO_LONG, bits, positions, refuse, reply_string};
use crate::commands::spec::{CommandSpec, Counted, Growth, Property, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("get", 2, get, "fast", "string")
        .with(Property::NullIsMiss)
        .key("RO access")
        .docs("1.0.0", "O(1)", "Get the value of a key")
        .usage("key"),
    read("mget", -2, mget, "fast", "string")
        .counts(Counted::Arguments)
        .keys(1, -1, 1, "RO access")
        .tips("request_policy:multi_shard")
        .docs("1.0.0", "O(N) for N keys", "Get the values of all the given keys")
        .usage("key [key ...]"),
    read("strlen", 2, strlen, "fast", "string")
        .key("RO")
        .docs("2.2.0", "O(1)", "Get the length of the value stored in a key")
        .usage("key"),
    write("getset", 3, getset, "denyoom fast", "string")
        .with(Property::NullIsOldValue)
        .counts(Counted::Named)
        .notifies("set")
        .light()
        .returning_value("")
        .key("RW access update")
        .docs("1.0.0", "O(1)", "Set the string value of a key and return its old value")
        .usage("key value"),
    write("getdel", 2, getdel, "fast", "string")
        .counts(Counted::Named)
        .returning_value("")
        .key("RW access delete")
        .docs("6.2.0", "O(1)", "Get the value of a key and delete the key")
        .usage("key"),
    write("mset", -3, mset, "denyoom", "string")
        .notifies("set")
        .light()
        .blind()
        .keys(1, -1, 2, "OW update")
        .tips("request_policy:multi_shard response_policy:all_succeeded")
        .docs("1.0.1", "O(N) for N keys", "Set multiple keys to multiple values")
        .usage("key value [key value ...]"),
    write("msetnx", -3, msetnx, "denyoom", "string")
        .with(Property::ZeroIsUnchanged)
        .notifies("set")
        .light()
        .keys(1, -1, 2, "OW insert")
        .tips("request_policy:multi_shard response_policy:agg_min")
        .docs(
            "1.0.1",
            "O(N) for N keys",
            "Set multiple keys to multiple values, only if none of the keys exist",
        )
        .usage("key value [key value ...]"),
    write("append", 3, append, "denyoom fast", "string")
        .grows(Growth::Item)
        .always_notifies("append")
        .key("RW insert")
        .docs("2.0.0", "O(1)", "Append a value to a key")
        .usage("key value"),
    read("getrange", 4, getrange, "", "string")
        .key("RO access")
        .docs("2.4.0", "O(N) for N bytes returned", "Get a part of a string")
        .usage("key start end"),
    read("substr", 4, getrange, "", "string")
        .key("RO access")
        .docs("1.0.0", "O(N) for N bytes returned", "The same as GETRANGE")
        .usage("key start end"),
    write("setrange", 4, setrange, "denyoom", "string")
        .grows(Growth::Unbounded)
        .always_notifies("setrange")
        .light_below::<2, 6>()
        .key("RW update")
        .docs("2.2.0", "O(N) for N bytes written", "Overwrite a part of a string")
        .usage("key offset value"),
    read("lcs", -3, lcs, "", "string")
        .with(Property::CostsUnknown)
        .keys(1, 2, 1, "RO access")
        .docs(
            "7.0.0",
            "O(N*M) for strings of N and M bytes",
            "Find the longest common subsequence of two strings",
        )
        .usage("key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]"),
    write("delex", -2, delex, "fast", "string")
        .key("RM delete")
        .docs("8.4.0", "O(N) for N bytes", "Delete a key if its value is, or is not, the one given")
        .usage("key [IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest]"),
    read("digest", 2, digest, "", "string")
        .judged_as("fast", "slow")
        .key("RO access")
        .docs("8.4.0", "O(N) for N bytes", "Get the XXH3 digest of a string")
        .usage("key"),
    write("delifeq", 3, delifeq, "fast", "string")
        .key("RM delete")
        .docs("9.0.0", "O(N) for N bytes", "Delete a key if its value is the one given")
        .usage("key value"),
];

fn get(step: &mut Step<'_, '_, '_>) -> Outcome {
    reply_string(step.scope.string(step.key(1))?.as_ref(), step.reply);
    Ok(())
}

fn mget(step: &mut Step<'_, '_, '_>) -> Outcome {
    step.reply.array(step.request.len() - 1);
    for key in step.keys(1) {
        reply_if_string(step, key)?;
        if step.is_read_cut() {
            break;
        }
    }
    Ok(())
}

/// Replies the string of a key, or nil if the key holds none.
#[inline]
pub(super) fn reply_if_string(step: &mut Step<'_, '_, '_>, key: Key<'_>) -> Outcome {
    match step.scope.string(key) {
        Err(CommandError::WrongType) => step.reply.null(),
        found => reply_string(found?.as_ref(), step.reply),
    }
    Ok(())
}

fn strlen(step: &mut Step<'_, '_, '_>) -> Outcome {
    let length = step.scope.string(step.key(1))?.map_or(0, |string| string.len());
    step.count(length)
}

fn getset(step: &mut Step<'_, '_, '_>) -> Outcome {
    get(step)?;
    step.scope.set_string(step.key(1), step.arg(2), None);
    Ok(())
}

fn getdel(step: &mut Step<'_, '_, '_>) -> Outcome {
    get(step)?;
    step.scope.remove(step.key(1));
    Ok(())
}

/// `SUBSTR` has the same words.
fn getrange(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (start, end) = (step.integer(2)?, step.integer(3)?);
    let Some(string) = step.scope.string(step.key(1))? else { return step.reply_bulk(b"") };
    let range = part(start, end, string.len());
    step.reply.bulk_of(range.len(), string.parts(range));
    Ok(())
}

/// The bytes from a first to a last position.
pub(super) fn part(start: i64, end: i64, length: usize) -> Range<usize> {
    if start < 0 && end < 0 && start > end { 0..0 } else { clamped_part(start, end, length) }
}

/// Like [`part`], but two positions before the first byte select that byte, in any order.
pub(super) fn clamped_part(start: i64, end: i64, length: usize) -> Range<usize> {
    let range = positions(start, end, length as u64);
    // A last position before the first byte means the first byte.
    let is_before_all = end < 0 && end.unsigned_abs() > length as u64 && range.start == 0;
    let end = if is_before_all { length.min(1) } else { index(range.end) };
    index(range.start)..end
}

fn index(position: u64) -> usize {
    usize::try_from(position).expect("a string fits into memory")
}

fn setrange(step: &mut Step<'_, '_, '_>) -> Outcome {
    let offset = step.integer(2)?;
    let Ok(offset) = usize::try_from(offset) else {
        return refuse("ERR offset is out of range");
    };
    let (key, new) = (step.key(1), step.arg(3));
    let length = step.scope.string(key)?.map_or(0, |string| string.len());
    if new.is_empty() {
        return step.count(length);
    }
    let length = length.max(checked_length(offset, new.len())?);
    bits::grow(step, key, length)?;
    step.scope.edit(key, |string: &mut Text<'_>| {
        string.write(offset, new);
        Ok(())
    })?;
    step.count(length)
}

/// The length of a string that has so many bytes behind an offset.
pub(super) fn checked_length(offset: usize, bytes: usize) -> Outcome<usize> {
    let length = offset.checked_add(bytes).filter(|length| *length <= STRING_LENGTH_MAX);
    length.ok_or(TOO_LONG)
}

fn append(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, tail) = (step.key(1), step.arg(2));
    let Some(length) = step.scope.string(key)?.map(|string| string.len()) else {
        step.scope.put_string(key, tail, None);
        return step.count(tail.len());
    };
    let length = checked_length(length, tail.len())?;
    step.scope.edit(key, |string: &mut Text<'_>| {
        string.write(string.len(), tail);
        Ok(())
    })?;
    step.count(length)
}

/// What a string must be, or must not be.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison<'a> {
    operand: &'a [u8],
    /// The operand is what `DIGEST` replies, and not the string.
    is_digest: bool,
    pub(super) wants_same: bool,
}

impl<'a> Comparison<'a> {
    const NAMED: [(&'static str, (bool, bool)); 4] = [
        ("IFEQ", (false, true)),
        ("IFNE", (false, false)),
        ("IFDEQ", (true, true)),
        ("IFDNE", (true, false)),
    ];

    pub(super) fn is_next(args: &Args<'_>) -> bool {
        args.clone().choice(&Self::NAMED).is_some()
    }

    /// Takes one that `version` has, with its operand.
    pub(super) fn take(args: &mut Args<'a>, version: Version) -> Option<Self> {
        let (is_digest, wants_same) = args.choice(&Self::NAMED)?;
        let operand =
            args.next().ok().filter(|_| !is_digest || version.has(Feature::NewerOptions))?;
        Some(Self { operand, is_digest, wants_same })
    }

    /// Whether it holds of the string of `key`, if there is one.
    pub(super) fn holds(self, scope: &mut Scope<'_>, key: Key<'_>) -> Outcome<Option<bool>> {
        if !self.is_digest {
            return Ok(scope.string(key)?.map(|it| it.is(self.operand) == self.wants_same));
        }
        let Some(string) = scope.copy::<Text<'_>>(key)? else { return Ok(None) };
        let digest = digest_of(&string, scope)?;
        if self.operand.len() != digest.len() {
            return refuse("ERR must be exactly 16 hexadecimal characters");
        }
        Ok(Some(digest.as_bytes().eq_ignore_ascii_case(self.operand) == self.wants_same))
    }
}

fn delex(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    let comparison = match args.is_empty() {
        true => None,
        false => Some(Comparison::take(&mut args, step.version()).ok_or(SYNTAX)?),
    };
    args.end()?;
    delete_if(step, comparison)
}

fn delifeq(step: &mut Step<'_, '_, '_>) -> Outcome {
    let comparison = Comparison { operand: step.arg(2), is_digest: false, wants_same: true };
    delete_if(step, Some(comparison))
}

/// Deletes a key if its string is, or is not, the one given: what releases a lock only if it is
/// still held.
fn delete_if(step: &mut Step<'_, '_, '_>, comparison: Option<Comparison<'_>>) -> Outcome {
    let key = step.key(1);
    let may_go = match comparison {
        None => true,
        Some(comparison) => comparison.holds(step.scope, key)? == Some(true),
    };
    let is_gone = may_go && step.scope.remove(key);
    step.count(usize::from(is_gone))
}

fn digest(step: &mut Step<'_, '_, '_>) -> Outcome {
    let Some(string) = step.scope.copy::<Text<'_>>(step.key(1))? else { return step.null() };
    step.scope.release()?;
    let digest = digest_of(&string, step.scope)?;
    step.reply_bulk(digest.as_bytes())
}

fn digest_of(string: &Text<'_>, scope: &mut Scope<'_>) -> Outcome<String> {
    scope.work(string.len() as u64 / MOVED_BYTES)?;
    let mut hasher = Xxh3Default::new();
    string.parts(0..string.len()).for_each(|part| hasher.update(part));
    Ok(format!("{:016x}", hasher.digest()))
}

fn mset(step: &mut Step<'_, '_, '_>) -> Outcome {
    put_all(step)?;
    step.ok()
}

fn msetnx(step: &mut Step<'_, '_, '_>) -> Outcome {
    check_pairs(step)?;
    for key in step.keys(1).step_by(2) {
        if step.scope.get(key)?.is_some() {
            return step.count(0);
        }
    }
    put_all(step)?;
    step.keys(1).step_by(2).for_each(|key| step.scope.editor().pin(key));
    step.count(1)
}

/// Sets keys to the values behind them.
fn put_all(step: &mut Step<'_, '_, '_>) -> Outcome {
    check_pairs(step)?;
    prefetch::keys(step.scope.shared, step.scope.db, step.args(1).rest().step_by(2));
    for (key, value) in step.args(1).pairs() {
        step.scope.set_string(step.scope.hasher.key(key), value, None);
    }
    Ok(())
}

fn check_pairs(step: &Step<'_, '_, '_>) -> Outcome {
    if step.request.len().is_multiple_of(2) { Err(CommandError::Arity) } else { Ok(()) }
}

/// The length of the longest common subsequence, or that itself, or where it is.
fn lcs(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut strings = [const { Vec::new() }; 2];
    for (string, key) in strings.iter_mut().zip(step.keys(1)) {
        let found =
            step.scope.string(key).map_err(|error| match error == CommandError::WrongType {
                true => CommandError::refused("ERR The specified keys must contain string values"),
                false => error,
            })?;
        *string = found.map_or(Vec::new(), |string| string.bytes().into_owned());
        step.scope.budget.charge(string.len() as u64 / MOVED_BYTES);
    }
    step.scope.release()?;
    let options = LcsOptions::parse(step)?;
    let [a, b] = strings;
    let lengths = Lengths::new(&a, &b);
    if lengths.is_some() || !step.version().has(Feature::MeteredWork) {
        step.scope.budget.charge(a.len().saturating_mul(b.len()) as u64 / COMPARED);
    }
    let Some(lengths) = lengths else {
        return refuse(
            "ERR the strings are too long to be compared: the product of their lengths is above \
             16000000",
        );
    };
    if options.wants_length {
        return step.count(lengths.at(a.len(), b.len()) as usize);
    }
    let matches = lengths.matches(&a, &b);
    if !options.wants_places {
        let common: Vec<u8> =
            matches.iter().rev().flat_map(|it| &a[it.a..it.a + it.length]).copied().collect();
        return step.reply_bulk(&common);
    }
    let shown: Vec<&Match> = matches.iter().filter(|it| it.length >= options.length_min).collect();
    let reply = &mut *step.reply;
    reply.map(2);
    reply.bulk(b"matches");
    reply.array(shown.len());
    for found in shown {
        reply.array(2 + usize::from(options.wants_lengths));
        for start in [found.a, found.b] {
            reply.array(2);
            reply.integer(start as i64);
            reply.integer((start + found.length - 1) as i64);
        }
        if options.wants_lengths {
            reply.integer(found.length as i64);
        }
    }
    reply.bulk(b"len");
    reply.integer(i64::from(lengths.at(a.len(), b.len())));
    Ok(())
}

/// So many pairs of bytes are compared in the time that it takes to look an element up.
const COMPARED: u64 = 32;

#[derive(Debug, Default)]
struct LcsOptions {
    wants_length: bool,
    wants_places: bool,
    wants_lengths: bool,
    length_min: usize,
}

impl LcsOptions {
    fn parse(step: &Step<'_, '_, '_>) -> Outcome<Self> {
        let (mut options, mut args) = (Self::default(), step.args(3));
        while !args.is_empty() {
            match () {
                () if args.takes("LEN") => options.wants_length = true,
                () if args.takes("IDX") => options.wants_places = true,
                () if args.takes("WITHMATCHLEN") => options.wants_lengths = true,
                () if args.takes("MINMATCHLEN") => {
                    options.length_min = usize::try_from(args.next_integer()?).unwrap_or(0);
                }
                () => return Err(SYNTAX),
            }
        }
        if options.wants_length && options.wants_places {
            return refuse("ERR If you want both the length and indexes, please just use IDX.");
        }
        Ok(options)
    }
}

/// The length of the longest common subsequence of every two beginnings.
struct Lengths {
    table: Vec<u32>,
    width: usize,
}

/// Bytes that two strings share without a gap: where they start, and how many.
struct Match {
    a: usize,
    b: usize,
    length: usize,
}

impl Lengths {
    fn new(a: &[u8], b: &[u8]) -> Option<Self> {
        let width = b.len();
        let pairs = a.len().checked_mul(width).filter(|pairs| *pairs <= LCS_PAIRS_MAX)?;
        let mut lengths = Self { table: vec![0; pairs], width };
        for (i, first) in a.iter().enumerate() {
            for (j, second) in b.iter().enumerate() {
                lengths.table[i * width + j] = match first == second {
                    true => lengths.at(i, j) + 1,
                    false => lengths.at(i, j + 1).max(lengths.at(i + 1, j)),
                };
            }
        }
        Some(lengths)
    }

    fn at(&self, i: usize, j: usize) -> u32 {
        if i == 0 || j == 0 { 0 } else { self.table[(i - 1) * self.width + j - 1] }
    }

    /// What they share, from the end to the beginning.
    fn matches(&self, a: &[u8], b: &[u8]) -> Vec<Match> {
        let (mut i, mut j) = (a.len(), b.len());
        let mut matches: Vec<Match> = Vec::new();
        while i > 0 && j > 0 {
            if a[i - 1] == b[j - 1] {
                (i, j) = (i - 1, j - 1);
                match matches.last_mut().filter(|last| (last.a, last.b) == (i + 1, j + 1)) {
                    Some(last) => (last.a, last.b, last.length) = (i, j, last.length + 1),
                    None => matches.push(Match { a: i, b: j, length: 1 }),
                }
            } else if self.at(i - 1, j) > self.at(i, j - 1) {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        matches
    }
}

/// Pairs of bytes that are compared at most: a tenth of a second, and 64 MB of memory.
const LCS_PAIRS_MAX: usize = 16_000_000;
