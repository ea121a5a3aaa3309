//! Commands that list keys in the order of their bytes.
//!
//! Every backend gives the same replies. One with an index of its keys looks at those that it
//! lists, the others at all. So no script may ask: it would cost replicas different fuel.

use std::collections::BTreeMap;

use warlock_data::value::tree::Tree;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::Request;

use super::args::Args;
use super::listing::query::{Form, Query};
use super::step::Step;
use super::strings::reply_if_string;
use super::{Outcome, SYNTAX, refuse, to_usize};
use crate::commands::spec::{CommandSpec, KeyList, Listed, read, rows};

const COMPLEXITY: &str = "O(log(N) + M) for M of N keys on the back end ordered, else O(N)";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("key.prefix", -2, prefix, "noscript", "generic")
        .lists(Listed::Keys(KeyList::Prefix))
        .docs("0.1.0", COMPLEXITY, "List the keys that begin with a prefix, in their order")
        .usage("prefix [AFTER last] [REV] [LIMIT count] [WITHVALUES]"),
    read("key.range", -3, range, "noscript", "generic")
        .lists(Listed::Keys(KeyList::Range))
        .docs("0.1.0", COMPLEXITY, "List the keys between two bounds, in their order")
        .usage("min max [AFTER last] [REV] [LIMIT count] [WITHVALUES]"),
];

/// The keys from one on, and before another.
#[derive(Debug)]
pub(super) struct Span {
    from: Vec<u8>,
    until: Option<Vec<u8>>,
}

impl Span {
    /// Those that begin so.
    pub(super) fn of_prefix(prefix: &[u8]) -> Self {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let until = last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat());
        Self { from: prefix.to_vec(), until }
    }

    /// Where they are in an index.
    pub(super) fn positions(&self, index: &Tree) -> std::ops::Range<u64> {
        let start = index.lower_bound(&self.from).0;
        let end = self.until.as_ref().map_or(index.summary().count, |it| index.lower_bound(it).0);
        start..end.max(start)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.until.as_deref().is_none_or(|until| key < until)
    }

    /// Leaves only what is listed behind this key.
    fn go_on(&mut self, last: &[u8], is_reversed: bool) {
        match is_reversed {
            true => self.until = self.until.take().into_iter().chain([last.to_vec()]).min(),
            false => self.from = std::mem::take(&mut self.from).max(successor(last)),
        }
    }
}

fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn prefix(step: &mut Step<'_, '_, '_>) -> Outcome {
    list(step, &prefix_query(step.request)?)
}

fn range(step: &mut Step<'_, '_, '_>) -> Outcome {
    list(step, &range_query(step.request)?)
}

pub(super) fn prefix_query(request: Request<'_>) -> Outcome<Query> {
    query(Span::of_prefix(&request[1]), Args::new(request, 2))
}

pub(super) fn range_query(request: Request<'_>) -> Outcome<Query> {
    let span = match (boundary(&request[1], b'(')?, boundary(&request[2], b'[')?) {
        (Some(from), until) => Span { from, until },
        (None, _) => Span { from: Vec::new(), until: Some(Vec::new()) },
    };
    query(span, Args::new(request, 3))
}

/// The first key behind a bound, if any is. With the mark `behind` that is not the key it names.
fn boundary(word: &[u8], behind: u8) -> Outcome<Option<Vec<u8>>> {
    match word {
        b"-" => Ok(Some(Vec::new())),
        b"+" => Ok(None),
        [mark, key @ ..] if *mark == behind => Ok(Some(successor(key))),
        [b'[' | b'(', key @ ..] => Ok(Some(key.to_vec())),
        _ => refuse("ERR a bound is [key, or (key without that key, or - or +"),
    }
}

fn query(mut span: Span, mut args: Args<'_>) -> Outcome<Query> {
    let (mut last, mut is_reversed, mut limit, mut has_values) = (None, false, usize::MAX, false);
    while !args.is_empty() {
        match () {
            () if args.takes("AFTER") => last = Some(args.next()?),
            () if args.takes("REV") => is_reversed = true,
            () if args.takes("LIMIT") => {
                limit = args.next_natural("ERR LIMIT can't be negative")?;
            }
            () if args.takes("WITHVALUES") => has_values = true,
            () => return Err(SYNTAX),
        }
    }
    last.into_iter().for_each(|last| span.go_on(last, is_reversed));
    Ok(Query { span, limit, has_values, ..Query::all(Form::Sorted { is_reversed }) })
}

fn list(step: &mut Step<'_, '_, '_>, query: &Query) -> Outcome {
    let (span, limit, is_reversed) = (&query.span, query.limit, query.is_reversed());
    let visibility = match query.has_values {
        true => CommandSpec::visible_values(step.scope.asker(), step.scope.db, step.request),
        false => step.scope.visibility(),
    };
    let index = match step.scope.index()? {
        Some(index) => index,
        None => index_of(step.scope, query, &visibility)?,
    };
    let positions = span.positions(&index);
    let count = to_usize(positions.end - positions.start);
    let keys = match is_reversed {
        true => {
            present(step.scope, &visibility, index.iter_back(positions.end).take(count), limit)?
        }
        false => {
            present(step.scope, &visibility, index.iter_from(positions.start).take(count), limit)?
        }
    };
    step.reply.array(keys.len() * (1 + usize::from(query.has_values)));
    for key in keys {
        step.reply.bulk(key);
        if query.has_values && !step.is_read_cut() {
            reply_if_string(step, step.scope.key(key))?;
        }
    }
    Ok(())
}

/// For a backend that has no index, as much of one as leads to the first keys of a span, or the
/// last. Keys that are due or hidden stay in it, so that the work is the same on all backends.
fn index_of(scope: &mut Scope<'_>, query: &Query, visibility: &KeyVisibility) -> Outcome<Tree> {
    let (span, most, is_reversed) = (&query.span, query.limit, query.is_reversed());
    scope.lock_all()?;
    let (mut keys, mut seen) = (BTreeMap::new(), 0);
    for item in scope.locked().all().filter(|item| span.contains(item.key())) {
        let is_seen = visibility.shows(item.key()) && scope.sees(item.deadline())?;
        keys.insert(item.key().to_vec(), is_seen);
        seen += usize::from(is_seen);
        while seen > most {
            let farthest = if is_reversed { keys.pop_first() } else { keys.pop_last() };
            seen -= usize::from(farthest.is_some_and(|(_, is_seen)| is_seen));
        }
    }
    Ok(Tree::sorted(keys.into_keys().collect()))
}

/// The first of these keys of an index that the user may see and have not expired, so many at most.
pub(super) fn present<'k>(
    scope: &mut Scope<'_>,
    visibility: &KeyVisibility,
    mut keys: impl Iterator<Item = &'k [u8]>,
    most: usize,
) -> Outcome<Vec<&'k [u8]>> {
    scope.uses.count(false);
    let (mut found, is_any_due) = (Vec::new(), scope.is_any_due());
    while found.len() < most
        && let Some(key) = keys.next()
    {
        scope.work_on([key].into_iter(), 1)?;
        if visibility.shows(key) && (!is_any_due || scope.get(scope.key(key))?.is_some()) {
            found.push(key);
        }
    }
    Ok(found)
}
