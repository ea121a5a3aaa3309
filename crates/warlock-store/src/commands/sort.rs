//! `SORT`: the elements of a list, set or sorted set in another order, or what other keys say of
//! them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use warlock_data::base::limits::ELEMENT_BYTES;
use warlock_data::base::number::parse_double;
use warlock_data::base::version::Feature;
use warlock_data::value::hash::Hash;
use warlock_data::value::list::List;
use warlock_data::value::set::Set;
use warlock_data::value::sorted::SortedSet;
use warlock_data::value::{Kind, packed};
use warlock_keyspace::keyspace::scope::Scope;

use super::args::Args;
use super::step::Step;
use super::{CommandError, Outcome, SYNTAX};
use crate::commands::spec::{CommandSpec, Extra, Property, StoreOption, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("sort", -2, sort, "denyoom movablekeys", "generic")
        .with(Property::Sorts)
        .stores(StoreOption::Sort)
        .judged_as("", "keyspace")
        .requires(Extra::Sort)
        .notifies_as("list", "sortstore")
        .key("RO access")
        .categories("set sortedset list dangerous")
        .docs(
            "1.0.0",
            "O(N+M*log(M)) for N elements of which M are returned",
            "Sort the elements of a list, set or sorted set, and perhaps store them",
        )
        .usage(
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] \
             [ALPHA] [STORE destination]",
        ),
    read("sort_ro", -2, sort, "movablekeys", "generic")
        .with(Property::Sorts)
        .judged_as("", "keyspace")
        .requires(Extra::Sort)
        .key("RO access")
        .categories("set sortedset list dangerous")
        .docs(
            "7.0.0",
            "O(N+M*log(M)) for N elements of which M are returned",
            "Sort the elements of a list, set or sorted set",
        )
        .usage(
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] \
             [ALPHA]",
        ),
];

#[derive(Debug, Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    limit: Option<(i64, i64)>,
    get: Vec<&'a [u8]>,
    is_descending: bool,
    is_alphabetic: bool,
    target: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(mut args: Args<'a>, may_store: bool) -> Outcome<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            match () {
                () if args.takes("ASC") => options.is_descending = false,
                () if args.takes("DESC") => options.is_descending = true,
                () if args.takes("ALPHA") => options.is_alphabetic = true,
                () if args.len() > 2 && args.takes("LIMIT") => {
                    options.limit = Some((args.next_integer()?, args.next_integer()?));
                }
                () if may_store && args.takes_option("STORE") => {
                    options.target = Some(args.next()?);
                }
                () if args.takes_option("BY") => options.by = Some(args.next()?),
                () if args.takes_option("GET") => options.get.push(args.next()?),
                () => return Err(SYNTAX),
            }
        }
        Ok(options)
    }

    /// The positions that `LIMIT` selects among so many.
    fn window(&self, length: usize) -> Range<usize> {
        let (offset, count) = self.limit.unwrap_or((0, -1));
        // A negative offset is 0, and a negative count is no limit.
        let start = usize::try_from(offset).unwrap_or(0).min(length);
        start..start + usize::try_from(count).unwrap_or(usize::MAX).min(length - start)
    }

    /// A pattern without a place for the element is the same for all: they stay as they are.
    fn sorts(&self) -> bool {
        self.by.is_none_or(|pattern| pattern.contains(&b'*'))
    }
}

/// What an element is sorted by.
#[derive(Debug)]
enum Weight<'e> {
    Number(f64),
    Text(Option<Cow<'e, [u8]>>),
}

fn sort(step: &mut Step<'_, '_, '_>) -> Outcome {
    let may_store = step.request.name().len() == "sort".len();
    let options = Options::parse(step.args(2), may_store)?;
    let mut copy = Vec::new();
    let mut found = Vec::new();
    for element in selected(step, &options, &mut copy)? {
        if options.get.is_empty() {
            found.push(Some(Cow::Borrowed(element)));
            continue;
        }
        for pattern in &options.get {
            found.push(look_up(step, pattern, element)?.map(Cow::Owned));
        }
    }
    let Some(target) = options.target else {
        step.scope.release()?;
        step.reply.array(found.len());
        found.iter().for_each(|value| super::reply_bytes(value.as_deref(), step.reply));
        return Ok(());
    };
    let hasher = step.scope.hasher;
    let list = List::collected(found.iter().map(|value| value.as_deref().unwrap_or_default()));
    step.scope.store(hasher.key(target), list);
    step.count(found.len())
}

/// The elements within `LIMIT` in their final order, with their `GET` patterns paid for.
fn selected<'c>(
    step: &mut Step<'_, '_, '_>,
    options: &Options<'_>,
    copy: &'c mut Vec<u8>,
) -> Outcome<Vec<&'c [u8]>> {
    let is_metered = step.version().has(Feature::MeteredWork);
    if is_metered && !options.sorts() && copy_window(step, options, copy)? {
        let elements = Vec::from_iter(packed::elements(copy));
        return step.scope.work(cost(&options.get, &elements)).map(|()| elements);
    }
    let mut elements = elements(step, options, copy)?;
    let (for_all, for_window) = match is_metered {
        true => (Vec::from_iter(options.by.filter(|_| options.sorts())), &options.get[..]),
        false => ([options.by.as_slice(), &options.get].concat(), &[][..]),
    };
    step.scope.work(cost(&for_all, &elements))?;
    if options.sorts() {
        elements = sorted(step, options, elements)?;
    }
    let window = options.window(elements.len());
    elements.truncate(window.end);
    elements.drain(..window.start);
    step.scope.work(cost(for_window, &elements)).map(|()| elements)
}

/// What patterns cost for these elements, without what is found for them.
fn cost(patterns: &[&[u8]], elements: &[&[u8]]) -> u64 {
    let count = elements.len() as u64;
    let bytes: usize = elements.iter().map(|it| it.len()).sum();
    // Each makes a name for each element.
    let names = patterns.iter().map(|it| count.saturating_mul(it.len() as u64) + bytes as u64);
    let named = names.fold(0, u64::saturating_add) / NAMED_BYTES;
    count.saturating_mul(patterns.len() as u64).saturating_add(named)
}

/// Packs only the elements within `LIMIT` into `copy`, if the value has them in order already.
/// Returns whether it has.
fn copy_window(
    step: &mut Step<'_, '_, '_>,
    options: &Options<'_>,
    copy: &mut Vec<u8>,
) -> Outcome<bool> {
    let (key, scope) = (step.key(1), &mut *step.scope);
    let kind = scope.get(key)?.map(|item| item.kind());
    let is_back = options.is_descending && kind != Some(Kind::Set);
    let window = |length: u64| {
        let window = options.window(super::to_usize(length));
        (if is_back { length - window.end as u64 } else { window.start as u64 }, window.len())
    };
    let mut pack =
        |scope: &mut Scope<'_>, elements: &mut dyn Iterator<Item = &[u8]>| -> Outcome<bool> {
            let paid = elements.map(|it| scope.work_on([it].into_iter(), 1).map(|()| it));
            let mut elements = paid.collect::<Outcome<Vec<_>>>()?;
            if is_back {
                elements.reverse();
            }
            elements.into_iter().for_each(|element| packed::append(element, copy));
            Ok(true)
        };
    if kind == Some(Kind::List)
        && let Some(list) = scope.copy::<List<'_>>(key)?
    {
        let (first, count) = window(list.len());
        return pack(scope, &mut list.iter_from(first).take(count));
    }
    if kind == Some(Kind::SortedSet)
        && let Some(set) = scope.copy::<SortedSet<'_>>(key)?
    {
        let (first, count) = window(set.len());
        return pack(scope, &mut set.iter_from(first).take(count).map(|(member, _)| member));
    }
    if kind == Some(Kind::Set)
        && options.target.is_none()
        && let Some(set) = scope.copy::<Set<'_>>(key)?
    {
        let (first, count) = window(set.len());
        return pack(scope, &mut set.iter_from(first).take(count));
    }
    Ok(false)
}

/// The elements in the order that they have. Their bytes are put into `copy`.
fn elements<'c>(
    step: &mut Step<'_, '_, '_>,
    options: &Options<'_>,
    copy: &'c mut Vec<u8>,
) -> Outcome<Vec<&'c [u8]>> {
    let key = step.key(1);
    let kind = step.scope.get(key)?.map(|item| item.kind());
    let scope = &mut step.scope;
    let mut elements = match kind {
        None => Vec::new(),
        Some(Kind::List) => {
            let list = scope.copy::<List<'_>>(key)?;
            copied(scope, copy, list.iter().flat_map(|list| list.iter_from(0)))?
        }
        Some(Kind::Set) => {
            let set = scope.copy::<Set<'_>>(key)?;
            copied(scope, copy, set.iter().flat_map(|set| set.iter_from(0)))?
        }
        Some(Kind::SortedSet) => {
            let set = scope.copy::<SortedSet<'_>>(key)?;
            copied(
                scope,
                copy,
                set.iter().flat_map(|set| set.iter_from(0)).map(|(member, _)| member),
            )?
        }
        Some(Kind::String | Kind::Hash | Kind::Stream) => return Err(CommandError::WrongType),
    };
    match kind {
        Some(Kind::SortedSet | Kind::List) if !options.sorts() && options.is_descending => {
            elements.reverse();
        }
        // What is stored has an order, whatever that of the set is.
        Some(Kind::Set) if !options.sorts() && options.target.is_some() => {
            elements.sort_unstable();
            if options.is_descending {
                elements.reverse();
            }
        }
        _ => {}
    }
    Ok(elements)
}

/// Each is paid for before it is copied, with what it costs to sort it.
fn copied<'c, 'e>(
    scope: &mut Scope<'_>,
    copy: &'c mut Vec<u8>,
    elements: impl Iterator<Item = &'e [u8]>,
) -> Outcome<Vec<&'c [u8]>> {
    for element in elements {
        scope.work_on([element].into_iter(), 1 + COMPARED)?;
        packed::append(element, copy);
    }
    Ok(packed::elements(copy).collect())
}

fn sorted<'e>(
    step: &mut Step<'_, '_, '_>,
    options: &Options<'_>,
    elements: Vec<&'e [u8]>,
) -> Outcome<Vec<&'e [u8]>> {
    let mut weighed = Vec::with_capacity(elements.len());
    for element in elements {
        let text = match options.by {
            Some(pattern) => look_up(step, pattern, element)?.map(Cow::Owned),
            None => Some(Cow::Borrowed(element)),
        };
        let weight = match (options.is_alphabetic, text) {
            (true, text) => Weight::Text(text),
            (false, None) => Weight::Number(0.0),
            (false, Some(text)) if text.is_empty() => Weight::Number(0.0),
            (false, Some(text)) => Weight::Number(parse_double(&text).ok_or(NOT_DOUBLE)?),
        };
        weighed.push((weight, element));
    }
    weighed.sort_by(|one, two| {
        let order = compare(one, two);
        if options.is_descending { order.reverse() } else { order }
    });
    Ok(weighed.into_iter().map(|(_, element)| element).collect())
}

fn compare(one: &(Weight<'_>, &[u8]), two: &(Weight<'_>, &[u8])) -> Ordering {
    match (&one.0, &two.0) {
        (Weight::Number(a), Weight::Number(b)) => a.total_cmp(b).then_with(|| one.1.cmp(two.1)),
        (Weight::Text(a), Weight::Text(b)) => a.cmp(b),
        _ => Ordering::Equal,
    }
}

/// What a pattern means for an element: itself, the string of a key, or a field of a hash.
fn look_up(
    step: &mut Step<'_, '_, '_>,
    pattern: &[u8],
    element: &[u8],
) -> Outcome<Option<Vec<u8>>> {
    if pattern == b"#" {
        return Ok(Some(element.to_vec()));
    }
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else { return Ok(None) };
    let (before, behind) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = behind.windows(ARROW.len()).position(|part| part == ARROW);
    // A name of no field belongs to the key.
    let arrow = arrow.filter(|arrow| arrow + ARROW.len() < behind.len());
    let name = [before, element, &behind[..arrow.unwrap_or(behind.len())]].concat();
    let key = step.scope.hasher.key(&name);
    let found = match arrow {
        Some(arrow) => {
            let hash = step.scope.view::<Hash<'_>>(key);
            let field = &behind[arrow + ARROW.len()..];
            hash.map(|hash| hash.and_then(|hash| hash.get(field).map(<[u8]>::to_vec)))
        }
        None => {
            let string = step.scope.string(key);
            string.map(|string| string.map(|string| string.bytes().into_owned()))
        }
    };
    let found = match found {
        Err(CommandError::WrongType) => None,
        found => found?,
    };
    let unit = if step.version().has(Feature::MeteredWork) { ELEMENT_BYTES } else { WORK_BYTES };
    step.scope.work(found.as_ref().map_or(0, Vec::len) as u64 / unit)?;
    Ok(found)
}

const NOT_DOUBLE: &str = "ERR One or more scores can't be converted into double";
const ARROW: &[u8] = b"->";

/// Without [`Feature::MeteredWork`], so many bytes that a pattern finds count as an element.
const WORK_BYTES: u64 = 4;
/// To make and to hash a name of so many bytes costs as much.
const NAMED_BYTES: u64 = 64;
/// What it costs to bring an element into its place, by what it costs to look one up.
const COMPARED: u64 = 3;
