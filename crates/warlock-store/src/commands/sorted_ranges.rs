//! Commands on the members of a sorted set between two positions, scores or names.

use std::ops::Range;

use warlock_data::base::number::parse_double;
use warlock_data::value::sorted::{SortedSet, collected};

use super::args::Args;
use super::sorted::reply_members;
use super::step::Step;
use super::{Outcome, SYNTAX, parse_integer, positions, refuse};
use crate::commands::spec::{CommandSpec, Growth, NameRange, Resp2, read, rows, write};

const RETURNED_COST: &str = "O(log(N)+M) for M members returned";
const REMOVED_COST: &str = "O(log(N)+M) for M members removed";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("zrange", -4, zrange, "", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .name_range(NameRange::ByOption(1))
        .key("RO access")
        .docs("1.2.0", RETURNED_COST, "Get members by position, score or name")
        .usage("key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]"),
    write("zrangestore", -5, zrangestore, "denyoom", "sorted-set")
        .grows(Growth::Unbounded)
        .name_range(NameRange::ByOption(2))
        .key("OW update")
        .key_at(2, "RO access")
        .docs(
            "6.2.0",
            "O(log(N)+M) for M members stored",
            "Store members chosen by position, score or name",
        )
        .usage("dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]"),
    read("zrangebyscore", -4, |step| show_by(step, By::Score, false), "", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .key("RO access")
        .docs("1.0.5", RETURNED_COST, "Get members by score")
        .usage("key min max [WITHSCORES] [LIMIT offset count]"),
    read("zrevrangebyscore", -4, |step| show_by(step, By::Score, true), "", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .key("RO access")
        .docs("2.2.0", RETURNED_COST, "Get members by score, the highest first")
        .usage("key max min [WITHSCORES] [LIMIT offset count]"),
    read("zrangebylex", -4, |step| show_by(step, By::Name, false), "", "sorted-set")
        .name_range(NameRange::Always)
        .key("RO access")
        .docs("2.8.9", RETURNED_COST, "Get members by name")
        .usage("key min max [LIMIT offset count]"),
    read("zrevrangebylex", -4, |step| show_by(step, By::Name, true), "", "sorted-set")
        .name_range(NameRange::Always)
        .key("RO access")
        .docs("2.8.9", RETURNED_COST, "Get members by name, the last first")
        .usage("key max min [LIMIT offset count]"),
    read("zrevrange", -4, |step| show_by(step, By::Rank, true), "", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .key("RO access")
        .docs("1.2.0", RETURNED_COST, "Get members by position, the highest score first")
        .usage("key start stop [WITHSCORES]"),
    write("zremrangebyrank", 4, |step| remove(step, By::Rank), "", "sorted-set")
        .key("RW delete")
        .docs("2.0.0", REMOVED_COST, "Remove members by position")
        .usage("key start stop"),
    write("zremrangebyscore", 4, |step| remove(step, By::Score), "", "sorted-set")
        .key("RW delete")
        .docs("1.2.0", REMOVED_COST, "Remove members by score")
        .usage("key min max"),
    write("zremrangebylex", 4, |step| remove(step, By::Name), "", "sorted-set")
        .name_range(NameRange::Always)
        .key("RW delete")
        .docs("2.8.9", REMOVED_COST, "Remove members by name")
        .usage("key min max"),
    read("zcount", 4, |step| count(step, By::Score), "fast", "sorted-set")
        .key("RO access")
        .docs("2.0.0", "O(log(N))", "Count the members with scores in a range")
        .usage("key min max"),
    read("zlexcount", 4, |step| count(step, By::Name), "fast", "sorted-set")
        .name_range(NameRange::Always)
        .key("RO access")
        .docs("2.8.9", "O(log(N))", "Count the members in a range of names")
        .usage("key min max"),
];

/// What the two ends of a range are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum By {
    Rank,
    Score,
    Name,
}

/// The members that a command is about.
#[derive(Debug)]
struct Selection<'a> {
    by: By,
    /// From the last to the first; so stand the two ends.
    is_reversed: bool,
    /// How many to leave out, and how many to take at most; all if negative.
    limit: Option<(i64, i64)>,
    with_scores: bool,
    ends: [&'a [u8]; 2],
}

impl<'a> Selection<'a> {
    /// `args` begins with the two ends.
    fn new(by: By, is_reversed: bool, args: &mut Args<'a>) -> Outcome<Self> {
        let ends = [args.next()?, args.next()?];
        Ok(Self { by, is_reversed, limit: None, with_scores: false, ends })
    }

    /// Reads the options behind the ends. Those that choose what the ends are may stand
    /// there only if the name of the command does not say it.
    fn with_options(mut self, mut args: Args<'a>, is_open: bool) -> Outcome<Self> {
        while !args.is_empty() {
            match () {
                () if args.takes("WITHSCORES") => self.with_scores = true,
                () if args.len() > 2 && args.takes("LIMIT") => {
                    self.limit = Some((args.next_integer()?, args.next_integer()?));
                }
                () if is_open && args.takes("REV") => self.is_reversed = true,
                () if is_open && args.takes("BYSCORE") => self.by = By::Score,
                () if is_open && args.takes("BYLEX") => self.by = By::Name,
                () => return Err(SYNTAX),
            }
        }
        if self.limit.is_some_and(|(_, count)| count != -1) && self.by == By::Rank {
            return refuse(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or \
                 BYLEX",
            );
        }
        if self.with_scores && self.by == By::Name {
            return refuse("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
        }
        if self.by == By::Rank {
            self.limit = None;
        }
        Ok(self)
    }

    /// Parses the two ends. They are checked before the key is looked up.
    fn parse(&self) -> Outcome<Ends<'a>> {
        let [first, last] = self.ends;
        let [min, max] = if self.is_reversed { [last, first] } else { [first, last] };
        Ok(match self.by {
            By::Rank => Ends::Rank(parse_integer(first)?, parse_integer(last)?),
            By::Score => Ends::Score(parse_score(min)?, parse_score(max)?),
            By::Name => Ends::Name(parse_name(min)?, parse_name(max)?),
        })
    }

    /// The positions of the members, the lowest score first.
    fn range(&self, ends: &Ends<'_>, set: &SortedSet<'_>) -> Range<u64> {
        let length = set.len();
        let (start, end) = match ends {
            Ends::Rank(first, last) => {
                let range = positions(*first, *last, length);
                match self.is_reversed {
                    true => (length - range.end, length - range.start),
                    false => (range.start, range.end),
                }
            }
            Ends::Score(min, max) => {
                (set.below(min.value, min.is_open), set.below(max.value, !max.is_open))
            }
            Ends::Name(min, max) => (
                set.before_member(|name| min.is_above(name, false)),
                set.before_member(|name| max.is_above(name, true)),
            ),
        };
        self.limited(start..end.max(start))
    }

    fn limited(&self, range: Range<u64>) -> Range<u64> {
        let Some((offset, count)) = self.limit else { return range };
        let Ok(offset) = u64::try_from(offset) else { return 0..0 };
        let length = range.end - range.start;
        let offset = offset.min(length);
        let count = u64::try_from(count).unwrap_or(u64::MAX).min(length - offset);
        match self.is_reversed {
            true => range.end - offset - count..range.end - offset,
            false => range.start + offset..range.start + offset + count,
        }
    }
}

#[derive(Debug)]
enum Ends<'a> {
    Rank(i64, i64),
    Score(Score, Score),
    Name(Name<'a>, Name<'a>),
}

#[derive(Debug)]
struct Score {
    value: f64,
    is_open: bool,
}

fn parse_score(text: &[u8]) -> Outcome<Score> {
    let (is_open, number) = match text {
        [b'(', rest @ ..] => (true, rest),
        rest => (false, rest),
    };
    // As in Redis, no digits are 0.
    let value = if number.is_empty() { Some(0.0) } else { parse_double(number) };
    let value = value.ok_or("ERR min or max is not a float")?;
    Ok(Score { value, is_open })
}

/// One end of a range of names.
#[derive(Debug)]
enum Name<'a> {
    First,
    Last,
    With(&'a [u8]),
    Without(&'a [u8]),
}

fn parse_name(text: &[u8]) -> Outcome<Name<'_>> {
    match text {
        b"-" => Ok(Name::First),
        b"+" => Ok(Name::Last),
        [b'[', name @ ..] => Ok(Name::With(name)),
        [b'(', name @ ..] => Ok(Name::Without(name)),
        _ => refuse("ERR min or max not valid string range item"),
    }
}

impl Name<'_> {
    /// Whether `name` comes before this end of a range, which is the upper one if `is_max`.
    fn is_above(&self, name: &[u8], is_max: bool) -> bool {
        match self {
            Self::First => false,
            Self::Last => true,
            Self::With(end) => name < *end || (is_max && name == *end),
            Self::Without(end) => name < *end || (!is_max && name == *end),
        }
    }
}

fn zrange(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    let selection = Selection::new(By::Rank, false, &mut args)?.with_options(args, true)?;
    show(step, &selection)
}

fn show_by(step: &mut Step<'_, '_, '_>, by: By, is_reversed: bool) -> Outcome {
    let mut args = step.args(2);
    let selection = Selection::new(by, is_reversed, &mut args)?.with_options(args, false)?;
    show(step, &selection)
}

fn show(step: &mut Step<'_, '_, '_>, selection: &Selection<'_>) -> Outcome {
    let ends = selection.parse()?;
    let set = step.scope.copy::<SortedSet<'_>>(step.key(1))?;
    step.scope.release()?;
    let members = set.as_ref().map_or(Vec::new(), |set| chosen(set, selection, &ends));
    reply_members(&members, selection.with_scores, true, step.reply);
    Ok(())
}

fn chosen<'s>(
    set: &'s SortedSet<'_>,
    selection: &Selection<'_>,
    ends: &Ends<'_>,
) -> Vec<(&'s [u8], f64)> {
    let range = selection.range(ends, set);
    let length = usize::try_from(range.end - range.start).expect("a sorted set fits into memory");
    match selection.is_reversed {
        true => set.iter_back(range.end).take(length).collect(),
        false => set.iter_from(range.start).take(length).collect(),
    }
}

/// To store a member costs as much as to look at so many.
pub(super) const STORED: u64 = 2;

fn zrangestore(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(3);
    let selection = Selection::new(By::Rank, false, &mut args)?.with_options(args, true)?;
    if selection.with_scores {
        return Err(SYNTAX);
    }
    let ends = selection.parse()?;
    let (target, source) = (step.key(1), step.key(2));
    let set = step.scope.copy::<SortedSet<'_>>(source)?;
    let members = set.as_ref().map_or(Vec::new(), |set| chosen(set, &selection, &ends));
    let count = members.len();
    step.scope.work_on(members.iter().map(|(name, _)| *name), STORED)?;
    step.scope.store(target, collected(members, step.scope.hasher, step.scope.packing()));
    step.count(count)
}

fn count(step: &mut Step<'_, '_, '_>, by: By) -> Outcome {
    let (key, selection) = (step.key(1), Selection::new(by, false, &mut step.args(2))?);
    let ends = selection.parse()?;
    let set = step.scope.view::<SortedSet<'_>>(key)?;
    let range = set.map_or(0..0, |set| selection.range(&ends, &set));
    step.reply_integer((range.end - range.start).cast_signed())
}

fn remove(step: &mut Step<'_, '_, '_>, by: By) -> Outcome {
    let selection = Selection::new(by, false, &mut step.args(2))?;
    let (key, ends) = (step.key(1), selection.parse()?);
    let range = step.scope.view::<SortedSet<'_>>(key)?.map(|set| selection.range(&ends, &set));
    let Some(range) = range.filter(|range| !range.is_empty()) else { return step.count(0) };
    step.scope.work(range.end - range.start)?;
    let removed = step.scope.edit(key, |set: &mut SortedSet<'_>| {
        set.remove_range(range.clone());
        Ok(range.end - range.start)
    })?;
    step.reply_integer(removed.cast_signed())
}
