//! Which of the first entries of a stream `XADD` and `XTRIM` remove.
//!
//! Redis keeps entries in nodes, and `~` removes only whole ones. Warlock has no such nodes. It
//! computes where they would end, given that one begins at the first entry. That holds in Redis for
//! every stream that has lost entries only to `~`.

use std::iter;
use std::ops::Range;

use warlock_data::base::placement::Key;
use warlock_data::base::version::{Feature, Version};
use warlock_data::value::stream::entries::Words;
use warlock_data::value::stream::{Id, Stream};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::decimal;

use super::ids::parse_id;
use super::receipts::{References, Referrers};
use crate::commands::args::Args;
use crate::commands::effort::Effort;
use crate::commands::{Outcome, SYNTAX, parse_integer, refuse};

/// The defaults of `stream-node-max-entries` and `stream-node-max-bytes` in Redis.
pub(super) const NODE_ENTRIES: u64 = 100;
const NODE_BYTES: usize = 4096;
/// The most entries that `~` removes without `LIMIT`.
const ROUGH_LIMIT: u64 = 100 * NODE_ENTRIES;
/// Of more entries than these, only the last are measured.
const MEASURED_MAX: u64 = 10 * ROUGH_LIMIT;

/// The options about trimming, as far as they have been read.
#[derive(Clone, Copy, Debug)]
pub(super) struct TrimOptions {
    version: Version,
    keep: Option<Keep>,
    is_rough: bool,
    limit: Option<u64>,
    references: Option<References>,
}

#[derive(Clone, Copy, Debug)]
enum Keep {
    Entries(u64),
    From(Id),
}

impl TrimOptions {
    pub(super) const fn new(version: Version) -> Self {
        Self { version, keep: None, is_rough: false, limit: None, references: None }
    }

    /// Reads all options of `XTRIM`.
    pub(super) fn parse(mut args: Args<'_>, version: Version) -> Outcome<Trim> {
        let mut options = Self::new(version);
        while options.take(&mut args)? && version.has(Feature::NewerOptions) {}
        args.end()?;
        options.finish()?.ok_or(SYNTAX)
    }

    /// Takes an option if one comes next, and says whether it did.
    pub(super) fn take(&mut self, args: &mut Args<'_>) -> Outcome<bool> {
        let by_length = args.takes_option("MAXLEN");
        if by_length || args.takes_option("MINID") {
            return self.take_threshold(args, by_length).map(|()| true);
        }
        Ok(self.version.has(Feature::NewerOptions)
            && (self.take_limit(args)? || References::take(args, &mut self.references)))
    }

    fn take_threshold(&mut self, args: &mut Args<'_>, by_length: bool) -> Outcome {
        self.is_rough = args.takes_option("~");
        if !self.is_rough && args.len() > 1 {
            args.takes("=");
        }
        let threshold = args.next()?;
        let refusal = "ERR The MAXLEN argument must be >= 0.";
        let keep = match by_length {
            true => Keep::Entries(u64::try_from(parse_integer(threshold)?).map_err(|_| refusal)?),
            false => Keep::From(parse_id(threshold, 0)?),
        };
        self.take_limit(args)?;
        match self.keep.replace(keep) {
            Some(_) => refuse(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ),
            None => Ok(()),
        }
    }

    fn take_limit(&mut self, args: &mut Args<'_>) -> Outcome<bool> {
        let is_next = args.takes_option("LIMIT");
        if is_next {
            let refusal = "ERR The LIMIT argument must be >= 0.";
            self.limit = Some(u64::try_from(args.next_integer()?).map_err(|_| refusal)?);
        }
        Ok(is_next)
    }

    /// What the options ask for together, if anything.
    pub(super) fn finish(self) -> Outcome<Option<Trim>> {
        let Self { version, keep, is_rough, limit, references } = self;
        if limit.is_some() && !is_rough {
            return refuse("ERR syntax error, LIMIT cannot be used without the special ~ option");
        }
        let most = limit.or(is_rough.then_some(ROUGH_LIMIT)).filter(|most| *most > 0);
        let references = references.unwrap_or(References::Kept);
        Ok(keep.map(|keep| Trim { version, keep, is_rough, most, references }))
    }
}

/// Which of the first entries go.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trim {
    version: Version,
    keep: Keep,
    /// A few more may stay.
    is_rough: bool,
    /// The most that go at once.
    most: Option<u64>,
    references: References,
}

impl Trim {
    /// Charges for looking at the groups of the stream, which gets `added` entries first.
    pub(super) fn charge(self, scope: &mut Scope<'_>, key: Key<'_>, added: u64) -> Outcome {
        if self.references == References::Kept {
            return Ok(());
        }
        let Some(stream) = scope.view::<Stream<'_>>(key)? else { return Ok(()) };
        let (excess, referrers) = (self.excess(&stream) + 1, Referrers::of(&stream));
        let (excess, pending) = (excess.min(self.most.unwrap_or(u64::MAX)), stream.all_pending());
        let entries = match self.references {
            References::Acknowledged => (excess + pending).min(referrers.delivered_count(&stream)),
            References::Kept | References::Removed => excess.min(pending),
        };
        let worst = referrers.cost(entries);
        if self.references == References::Removed || referrers.is_empty() {
            return scope.work(worst);
        }
        let effort = Effort::begin(scope, worst, 1)?;
        if let Some(stream) = scope.view::<Stream<'_>>(key)? {
            self.count_search(&stream, &referrers, added, &effort);
        }
        effort.settle(scope)
    }

    /// Counts the search for as many acknowledged entries as have to go.
    fn count_search(self, stream: &Stream<'_>, referrers: &Referrers, added: u64, effort: &Effort) {
        let (excess, end) = match self.keep {
            Keep::Entries(most) => ((stream.len() + added).saturating_sub(most), stream.len()),
            Keep::From(id) => (stream.before(id), stream.before(id)),
        };
        let (mut wanted, each) = (excess.min(self.most.unwrap_or(u64::MAX)), referrers.cost(0));
        effort.count(each);
        for (_, (id, _)) in (0..end.min(referrers.delivered_count(stream))).zip(stream.iter_from(0))
        {
            if wanted == 0 || !effort.admits(each) {
                break;
            }
            wanted -= u64::from(!referrers.need(stream, id));
        }
    }

    /// Removes entries; returns how many.
    pub(super) fn run(self, stream: &mut Stream<'_>) -> u64 {
        if self.references == References::Kept {
            let count = self.first_count(stream);
            stream.remove_first(count);
            return count;
        }
        let referrers = Referrers::of(stream);
        let runs = self.runs(stream, &referrers);
        for run in runs.iter().rev() {
            if self.references == References::Removed {
                referrers.forget_run(stream, run.clone());
            }
            stream.remove_run(run.clone());
        }
        runs.iter().map(|run| run.end - run.start).sum()
    }

    /// How many entries stand before those that are to be kept.
    fn excess(self, stream: &Stream<'_>) -> u64 {
        match self.keep {
            Keep::Entries(most) => stream.len().saturating_sub(most),
            Keep::From(id) => stream.before(id),
        }
    }

    /// How many of the first entries go, if groups do not matter.
    fn first_count(self, stream: &Stream<'_>) -> u64 {
        let excess = self.excess(stream).min(self.most.unwrap_or(u64::MAX));
        let is_measured = self.version.has(Feature::MeasuredStreamNodes);
        // A node stays for its last entry, even if that was deleted.
        let is_held = || matches!(self.keep, Keep::From(id) if id <= stream.head().deleted);
        match () {
            () if !self.is_rough || excess == 0 => excess,
            () if excess == stream.len() && !(is_measured && is_held()) => excess,
            () if is_measured => node_start(stream, excess),
            () => excess - excess % NODE_ENTRIES,
        }
    }

    /// The positions of the entries that go if groups matter, in ascending order. As in Redis, `~`
    /// is then exact, except that a node which would pass the limit is not begun.
    fn runs(self, stream: &Stream<'_>, referrers: &Referrers) -> Vec<Range<u64>> {
        let excess = self.excess(stream);
        let wanted = match self.most.filter(|most| *most < stream.len()) {
            Some(most) if most < excess + NODE_ENTRIES => excess.min(node_start(stream, most)),
            // No node reaches from within the excess to beyond the limit.
            Some(_) | None => excess,
        };
        if self.references == References::Removed || referrers.is_empty() {
            return Vec::from_iter((wanted > 0).then_some(0..wanted));
        }
        let end = match self.keep {
            Keep::Entries(_) => stream.len(),
            Keep::From(_) => excess,
        };
        let entries = (0..end.min(referrers.delivered_count(stream))).zip(stream.iter_from(0));
        let free = entries.filter(|(_, (id, _))| !referrers.need(stream, *id));
        let mut runs: Vec<Range<u64>> = Vec::new();
        for (_, (index, _)) in (0..wanted).zip(free) {
            match runs.last_mut().filter(|run| run.end == index) {
                Some(run) => run.end += 1,
                None => runs.push(index..index + 1),
            }
        }
        runs
    }
}

/// The position at which the node begins that has the entry at `index`.
fn node_start(stream: &Stream<'_>, index: u64) -> u64 {
    let first = (index - index % NODE_ENTRIES).saturating_sub(MEASURED_MAX);
    let (mut start, mut node) = (first, None::<Node<'_>>);
    for (position, (id, words)) in (first..=index).zip(stream.iter_from(first)) {
        let is_added = position - start < NODE_ENTRIES
            && node.as_mut().is_some_and(|node| node.add(id, words));
        if !is_added {
            (start, node) = (position, Some(Node::new(id, words)));
        }
    }
    start
}

/// The listpack in which Redis would keep consecutive entries.
struct Node<'a> {
    /// The first entry. Others have their ids relative to it, and omit its fields.
    first: (Id, Words<'a>),
    bytes: usize,
}

impl<'a> Node<'a> {
    fn new(id: Id, words: Words<'a>) -> Self {
        // The header, the counts of live and of deleted entries, and two end marks.
        const FRAME: usize = 6 + 2 + 2 + 2 + 1;
        let names = count_bytes(measured(words).count()) + names_bytes(words);
        let mut node = Self { first: (id, words), bytes: FRAME + names };
        node.bytes += node.entry_bytes(id, words);
        node
    }

    /// Adds an entry if it has room, and says whether it did.
    fn add(&mut self, id: Id, words: Words<'_>) -> bool {
        let length: usize = measured(words).map(|(field, value)| field.len() + value.len()).sum();
        let has_room = self.bytes + length < NODE_BYTES;
        if has_room {
            self.bytes += self.entry_bytes(id, words);
        }
        has_room
    }

    fn entry_bytes(&self, id: Id, words: Words<'_>) -> usize {
        let (base, shared) = self.first;
        let distance = |own: u64, base: u64| integer_bytes(own.wrapping_sub(base).cast_signed());
        let head = count_bytes(0) + distance(id.ms, base.ms) + distance(id.sequence, base.sequence);
        let (mut count, mut values) = (0, 0);
        let (mut names, mut has_same_names) = (measured(shared).map(|(name, _)| name), true);
        for (name, value) in measured(words) {
            (count, values) = (count + 1, values + word_bytes(value));
            has_same_names = has_same_names && names.next() == Some(name);
        }
        // An entry ends with the number of its elements.
        let rest = match has_same_names && names.next().is_none() {
            true => count_bytes(count + 3),
            false => count_bytes(count) + names_bytes(words) + count_bytes(2 * count + 4),
        };
        head + values + rest
    }
}

/// As many fields, with their values, as it takes to fill a node.
fn measured(words: Words<'_>) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut words = words.iter();
    iter::from_fn(move || words.next().zip(words.next())).take(NODE_BYTES / 2)
}

fn names_bytes(words: Words<'_>) -> usize {
    measured(words).map(|(name, _)| word_bytes(name)).sum()
}

/// The bytes of an element of a listpack, with the length that follows it.
fn word_bytes(word: &[u8]) -> usize {
    match (decimal::parse(word), word.len()) {
        (Some(number), _) => integer_bytes(number),
        (None, length @ ..64) => length + 2,
        (None, length @ 64..126) => length + 3,
        // A longer prefix is only for a word that fills its node anyway.
        (None, length) => length + 4,
    }
}

fn count_bytes(count: usize) -> usize {
    integer_bytes(i64::try_from(count).unwrap_or(i64::MAX))
}

fn integer_bytes(number: i64) -> usize {
    let fits = |bits: u32| matches!(number >> (bits - 1), 0 | -1);
    match () {
        () if (0..128).contains(&number) => 2,
        () if fits(13) => 3,
        () if fits(16) => 4,
        () if fits(24) => 5,
        () if fits(32) => 6,
        () => 10,
    }
}
