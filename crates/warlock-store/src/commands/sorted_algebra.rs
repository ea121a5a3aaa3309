//! What several sorted sets have in common, together, or apart. Plain sets take part with a score
//! of 1 for every member.

use warlock_data::base::number::parse_double;
use warlock_data::base::placement::Hasher;
use warlock_data::base::version::Feature;
use warlock_data::value::Kind;
use warlock_data::value::set::Set;
use warlock_data::value::sorted::{SortedSet, collected, sort};
use warlock_keyspace::keyspace::scope::Scope;

use super::args::Args;
use super::effort::Effort;
use super::set_algebra::Operation::{Difference, Intersection, Union};
use super::set_algebra::{Distinct, Operation, Size, begin, lookup_steps};
use super::sorted::reply_members;
use super::step::Step;
use super::{Outcome, SYNTAX, refuse};
use crate::commands::spec::{CommandSpec, Growth, Resp2, read, rows, write};

const ALL_SORTED_COST: &str = "O(N*log(N)) for N members of all sets";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("zunion", -3, |step| show(step, Union), "movablekeys", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .keys_counted(1, "RO access")
        .docs("6.2.0", ALL_SORTED_COST, "Get the members of any of the sorted sets")
        .usage(
            "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | \
             COUNT>] [WITHSCORES]",
        ),
    write("zunionstore", -4, |step| store(step, Union), "denyoom movablekeys", "sorted-set")
        .grows(Growth::Unbounded)
        .key("OW update")
        .keys_counted(2, "RO access")
        .docs("2.0.0", ALL_SORTED_COST, "Store the members of any of the sorted sets")
        .usage(
            "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | \
             MIN | MAX | COUNT>]",
        ),
    read("zinter", -3, |step| show(step, Intersection), "movablekeys", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .keys_counted(1, "RO access")
        .docs("6.2.0", ALL_SORTED_COST, "Get the members that all sorted sets share")
        .usage(
            "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | \
             COUNT>] [WITHSCORES]",
        ),
    write("zinterstore", -4, |step| store(step, Intersection), "denyoom movablekeys", "sorted-set")
        .grows(Growth::Unbounded)
        .key("OW update")
        .keys_counted(2, "RO access")
        .docs("2.0.0", ALL_SORTED_COST, "Store the members that all sorted sets share")
        .usage(
            "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | \
             MIN | MAX | COUNT>]",
        ),
    read("zintercard", -3, zintercard, "movablekeys", "sorted-set")
        .keys_counted(1, "RO access")
        .docs(
            "7.0.0",
            "O(N*M) for N members of the smallest of M sets",
            "Count the members that all sorted sets share",
        )
        .usage("numkeys key [key ...] [LIMIT limit]"),
    read("zdiff", -3, |step| show(step, Difference), "movablekeys", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .keys_counted(1, "RO access")
        .docs(
            "6.2.0",
            ALL_SORTED_COST,
            "Get the members of the first sorted set that no other one has",
        )
        .usage("numkeys key [key ...] [WITHSCORES]"),
    write("zdiffstore", -4, |step| store(step, Difference), "denyoom movablekeys", "sorted-set")
        .grows(Growth::Unbounded)
        .key("OW update")
        .keys_counted(2, "RO access")
        .docs(
            "6.2.0",
            ALL_SORTED_COST,
            "Store the members of the first sorted set that no other one has",
        )
        .usage("destination numkeys key [key ...]"),
];

/// How the score of a member follows from those that it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have the member.
    Count,
}

impl Aggregate {
    const NAMED: [(&str, Self); 4] =
        [("SUM", Self::Sum), ("MIN", Self::Min), ("MAX", Self::Max), ("COUNT", Self::Count)];

    /// What a set contributes for a member. It may be no number.
    fn weighted(self, score: f64, weight: f64) -> f64 {
        if self == Self::Count { weight } else { score * weight }
    }

    fn of(self, a: f64, b: f64) -> f64 {
        match self {
            // An infinite score and its opposite make none.
            Self::Sum | Self::Count => numeric(a + b),
            Self::Min => a.min(b),
            Self::Max => a.max(b),
        }
    }
}

fn numeric(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// A set that takes part.
#[derive(Debug)]
enum Source {
    Plain(Set<'static>),
    Sorted(SortedSet<'static>),
}

impl Source {
    fn len(&self) -> u64 {
        self.size().members
    }

    fn size(&self) -> Size {
        match self {
            Self::Plain(set) => Size::of(set),
            Self::Sorted(set) => Size { members: set.len(), bytes: set.bytes() },
        }
    }

    fn score(&self, member: &[u8], effort: &Effort) -> Option<f64> {
        if !effort.admits(lookup_steps(member)) {
            return None;
        }
        match self {
            Self::Plain(set) => set.contains(member).then_some(1.0),
            Self::Sorted(set) => set.score(member),
        }
    }

    /// The members in any order, perhaps without those that `other` lacks.
    fn candidates<'s: 'm, 'm>(
        &'s self,
        other: Option<&'s Self>,
        effort: &'m Effort,
    ) -> Box<dyn Iterator<Item = (&'s [u8], f64)> + 'm> {
        let admits = move |member: &[u8]| effort.admits(lookup_steps(member));
        if let (Self::Sorted(own), Some(Self::Sorted(other))) = (self, other)
            && let Some(common) = own.common(other, admits)
        {
            return Box::new(common);
        }
        Box::new(self.iter().take_while(move |(member, _)| admits(member)))
    }

    fn iter(&self) -> Box<dyn Iterator<Item = (&[u8], f64)> + '_> {
        match self {
            Self::Plain(set) => Box::new(set.iter_from(0).map(|member| (member, 1.0))),
            Self::Sorted(set) => Box::new(set.iter_from(0)),
        }
    }
}

/// Sources with their weights, and what to do with them.
#[derive(Debug)]
struct Work {
    operation: Operation,
    sources: Vec<(Option<Source>, f64)>,
    aggregate: Aggregate,
    with_scores: bool,
}

impl Work {
    /// `args` begins with the number of keys.
    fn parse(
        step: &mut Step<'_, '_, '_>,
        operation: Operation,
        mut args: Args<'_>,
        may_show: bool,
    ) -> Outcome<Self> {
        let keys = counted(step, &mut args)?;
        let mut sources = Vec::new();
        for name in &keys {
            sources.push((source(step, name)?, 1.0));
        }
        let mut work = Self { operation, sources, aggregate: Aggregate::Sum, with_scores: false };
        let is_weighted = operation != Difference;
        while !args.is_empty() {
            match () {
                () if is_weighted && args.len() > keys.len() && args.takes("WEIGHTS") => {
                    for (_, weight) in &mut work.sources {
                        *weight =
                            parse_double(args.next()?).ok_or("ERR weight value is not a float")?;
                    }
                }
                () if is_weighted && args.takes_option("AGGREGATE") => {
                    let is_known = |it: &_| {
                        *it != Aggregate::Count || step.version().has(Feature::NewerOptions)
                    };
                    work.aggregate =
                        args.choice(&Aggregate::NAMED).filter(is_known).ok_or(SYNTAX)?;
                }
                () if may_show && args.takes("WITHSCORES") => work.with_scores = true,
                () => return Err(SYNTAX),
            }
        }
        Ok(work)
    }

    /// The members that come of it, with their scores.
    fn result(&mut self, scope: &mut Scope<'_>) -> Outcome<Vec<(&[u8], f64)>> {
        let sizes = self.sources.iter().map(|(source, _)| size(source.as_ref()));
        let effort = begin(scope, self.operation, sizes)?;
        let members = self.combine(scope.hasher, &effort);
        effort.settle(scope).map(|()| members)
    }

    fn combine(&mut self, hasher: Hasher, effort: &Effort) -> Vec<(&[u8], f64)> {
        if self.operation != Difference {
            // Sums depend on the order: that of Redis is from the smallest to the largest.
            self.sources.sort_by_key(|(source, _)| source.as_ref().map_or(0, Source::len));
        }
        let aggregate = self.aggregate;
        let mut sources = self.sources.iter().map(|(source, weight)| (source.as_ref(), *weight));
        let Some((first, weight)) = sources.next() else { return Vec::new() };
        let others: Vec<_> = sources.collect();
        let second = others.first().and_then(|it| it.0).filter(|_| self.operation == Intersection);
        let members = first.into_iter().flat_map(move |first| first.candidates(second, effort));
        let members =
            members.map(|(member, score)| (member, numeric(aggregate.weighted(score, weight))));
        match self.operation {
            Difference => {
                let others = Vec::from_iter(others.iter().filter_map(|(it, _)| *it));
                let is_alone =
                    |member: &[u8]| others.iter().all(|it| it.score(member, effort).is_none());
                members.filter(|(name, _)| is_alone(name)).collect()
            }
            Intersection => {
                let with_others = |(member, score)| {
                    let sum = others.iter().try_fold(score, |sum, (source, weight)| {
                        let score = source.as_ref()?.score(member, effort)?;
                        // As in Redis, what is no number takes the whole sum with it.
                        Some(aggregate.of(sum, aggregate.weighted(score, *weight)))
                    });
                    Some((member, sum?))
                };
                members.filter_map(with_others).collect()
            }
            Union => {
                let others = others.iter().flat_map(|(source, weight)| {
                    let members = source.iter().flat_map(|source| source.iter());
                    members.map(move |(member, score)| {
                        (member, numeric(aggregate.weighted(score, *weight)))
                    })
                });
                let mut all = Distinct::new(hasher);
                for (member, score) in members.chain(others) {
                    all.add(member, score, |sum, score| *sum = aggregate.of(*sum, score));
                }
                all.into_members()
            }
        }
    }
}

fn size(source: Option<&Source>) -> Size {
    source.map_or_else(Size::default, Source::size)
}

/// The keys behind their number.
fn counted<'a>(step: &Step<'_, '_, '_>, args: &mut Args<'a>) -> Outcome<Vec<&'a [u8]>> {
    let count = args.clone().next_integer()?;
    if count < 1 {
        let name = String::from_utf8_lossy(step.request.name()).to_ascii_lowercase();
        return refuse(format!("ERR at least 1 input key is needed for '{name}' command"));
    }
    args.counted_before_more()
}

fn source(step: &mut Step<'_, '_, '_>, name: &[u8]) -> Outcome<Option<Source>> {
    let key = step.scope.hasher.key(name);
    let kind = step.scope.get(key)?.map(|item| item.kind());
    Ok(match kind {
        Some(Kind::Set) => step.scope.copy(key)?.map(Source::Plain),
        _ => step.scope.copy(key)?.map(Source::Sorted),
    })
}

fn show(step: &mut Step<'_, '_, '_>, operation: Operation) -> Outcome {
    let mut work = Work::parse(step, operation, step.args(1), true)?;
    step.scope.release()?;
    let with_scores = work.with_scores;
    let mut members = work.result(step.scope)?;
    sort(&mut members);
    reply_members(&members, with_scores, true, step.reply);
    Ok(())
}

fn store(step: &mut Step<'_, '_, '_>, operation: Operation) -> Outcome {
    let mut work = Work::parse(step, operation, step.args(2), false)?;
    step.scope.release()?;
    let members = work.result(step.scope)?;
    let count = members.len();
    step.scope.store(step.key(1), collected(members, step.scope.hasher, step.scope.packing()));
    step.count(count)
}

fn zintercard(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(1);
    let keys = counted(step, &mut args)?;
    let mut sources = keys.iter().map(|name| source(step, name)).collect::<Outcome<Vec<_>>>()?;
    let most = args.limit()?;
    let sizes = sources.iter().map(|source| size(source.as_ref()));
    step.scope.release()?;
    let effort = &begin(step.scope, Intersection, sizes)?;
    sources.sort_by_key(|source| source.as_ref().map_or(0, Source::len));
    let is_common = |(member, _): &(&[u8], f64)| {
        sources[1..]
            .iter()
            .all(|it| it.as_ref().is_some_and(|it| it.score(member, effort).is_some()))
    };
    let [first, second] = [0, 1].map(|index| sources.get(index).and_then(Option::as_ref));
    let members = first.into_iter().flat_map(move |first| first.candidates(second, effort));
    let count = members.filter(is_common).take(most).count();
    effort.settle(step.scope)?;
    step.count(count)
}
