//! Commands on members of sorted sets.

use smallvec::SmallVec;
use warlock_data::base::number::parse_double;
use warlock_data::base::placement::Key;
use warlock_data::value::sorted::{SortedSet, score_of};
use warlock_keyspace::keyspace::clients::blocked::Wanted;
use warlock_resp::{Protocol, ReplyWriter};

use super::args::Args;
use super::blocking::parse_seconds;
use super::random::Sample;
use super::scan::{self, Begin, CURSOR_END, ScanOptions, Scanned};
use super::sets::REMOVED;
use super::step::Step;
use super::{NOT_FLOAT, Outcome, SYNTAX, parse_count, refuse};
use crate::commands::spec::{
    Answer, ChangeSign, CommandSpec, Listed, Offered, Property, Resp2, Rewrite, read, rows, write,
};

const EACH_COST: &str = "O(log(N)) for each member";
const POPPED_COST: &str = "O(M*log(N)) for M members returned";
const FIRST_POPPED_COST: &str = "O(K+M*log(N)) for K keys and M members returned";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("zadd", -4, zadd, "denyoom fast", "sorted-set")
        .key("RW update")
        .offered(Offered::Kept)
        .docs("1.2.0", EACH_COST, "Add members to a sorted set, or change their scores")
        .usage("key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]"),
    write("zincrby", 4, zincrby, "denyoom fast", "sorted-set")
        .key("RW access update")
        .offered(Offered::Kept)
        .docs("1.2.0", "O(log(N))", "Add to the score of a member")
        .usage("key increment member"),
    write("zrem", -3, zrem, "fast", "sorted-set")
        .with(Property::ZeroIsUnchanged)
        .key("RW delete")
        .docs("1.2.0", EACH_COST, "Remove members, and with the last one the key")
        .usage("key member [member ...]"),
    read("zcard", 2, zcard, "fast", "sorted-set")
        .key("RO")
        .docs("1.2.0", "O(1)", "Get the number of members")
        .usage("key"),
    read("zscore", 3, zscore, "fast", "sorted-set")
        .key("RO access")
        .docs("1.2.0", "O(1)", "Get the score of a member")
        .usage("key member"),
    read("zmscore", -3, zmscore, "fast", "sorted-set")
        .key("RO access")
        .docs("6.2.0", "O(N) for N members", "Get the scores of several members")
        .usage("key member [member ...]"),
    read("zrank", -3, |step| rank(step, false), "fast", "sorted-set")
        .in_resp2(Resp2::NullArraysBeyond(3))
        .key("RO access")
        .docs("2.0.0", "O(log(N))", "Get the position of a member, the lowest score first")
        .usage("key member [WITHSCORE]"),
    read("zrevrank", -3, |step| rank(step, true), "fast", "sorted-set")
        .in_resp2(Resp2::NullArraysBeyond(3))
        .key("RO access")
        .docs("2.0.0", "O(log(N))", "Get the position of a member, the highest score first")
        .usage("key member [WITHSCORE]"),
    write("zpopmin", -2, |step| pop(step, Extreme::Min), "fast", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .heavy_from(3)
        .returning_value("")
        .key("RW access delete")
        .offered(Offered::Popped)
        .docs("5.0.0", POPPED_COST, "Remove and get the members with the lowest scores")
        .usage("key [count]"),
    write("zpopmax", -2, |step| pop(step, Extreme::Max), "fast", "sorted-set")
        .in_resp2(Resp2::FlatPairs)
        .heavy_from(3)
        .returning_value("")
        .key("RW access delete")
        .offered(Offered::Popped)
        .docs("5.0.0", POPPED_COST, "Remove and get the members with the highest scores")
        .usage("key [count]"),
    write("zmpop", -4, zmpop, "movablekeys", "sorted-set")
        .in_resp2(Resp2::NullArrays)
        .change_sign(ChangeSign::NamedInReply)
        .heavy_from(5)
        .returning_value("")
        .keys_counted(1, "RW access delete")
        .offered(Offered::Popped)
        .docs(
            "7.0.0",
            FIRST_POPPED_COST,
            "Remove and get members of the first sorted set that has some",
        )
        .usage("numkeys key [key ...] <MIN | MAX> [COUNT count]"),
    write("bzpopmin", -3, bzpopmin, "noscript blocking fast", "sorted-set")
        .in_resp2(Resp2::NullArrays)
        .rewrites(Rewrite::Pop)
        .change_sign(ChangeSign::NamedInReply)
        .waits("")
        .keys(1, -2, 1, "RW access delete")
        .docs("5.0.0", "O(log(N))", "Remove and get the lowest member, or wait for one")
        .usage("key [key ...] timeout"),
    write("bzpopmax", -3, bzpopmax, "noscript blocking fast", "sorted-set")
        .in_resp2(Resp2::NullArrays)
        .rewrites(Rewrite::Pop)
        .change_sign(ChangeSign::NamedInReply)
        .waits("")
        .keys(1, -2, 1, "RW access delete")
        .docs("5.0.0", "O(log(N))", "Remove and get the highest member, or wait for one")
        .usage("key [key ...] timeout"),
    write("bzmpop", -5, bzmpop, "blocking movablekeys", "sorted-set")
        .in_resp2(Resp2::NullArrays)
        .rewrites(Rewrite::CountedPop)
        .change_sign(ChangeSign::NamedInReply)
        .heavy_from(6)
        .waits("")
        .keys_counted(2, "RW access delete")
        .docs(
            "7.0.0",
            FIRST_POPPED_COST,
            "Remove and get members of the first sorted set that has some, or wait for one",
        )
        .usage("timeout numkeys key [key ...] <MIN | MAX> [COUNT count]"),
    read("zrandmember", -2, zrandmember, "", "sorted-set")
        .with(Property::RepliesDiffer)
        .in_resp2(Resp2::FlatPairs)
        .rewrites(Rewrite::SampleSize)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("6.2.0", "O(M) for M members returned", "Get random members")
        .usage("key [count [WITHSCORES]]"),
    read("zscan", -3, zscan, "", "sorted-set")
        .with(Property::RepliesDiffer)
        .lists(Listed::Fields)
        .answers(Answer::Page)
        .rewrites(Rewrite::Cursor(2))
        .key("RO access")
        .tips("nondeterministic_output")
        .docs(
            "2.8.0",
            "O(1) for each call, O(N) for all N members",
            "Iterate over members and scores",
        )
        .usage("key cursor [MATCH pattern] [COUNT count] [NOSCORES]"),
];

/// What stands between the key of `ZADD` and the first score.
#[derive(Debug, Default)]
pub(super) struct Rules {
    /// Only new members.
    pub(super) absent: bool,
    /// Only members that are there.
    pub(super) present: bool,
    /// Only to a higher score.
    greater: bool,
    /// Only to a lower one.
    less: bool,
    pub(super) counts_changes: bool,
    is_increment: bool,
}

impl Rules {
    fn parse(args: &mut Args<'_>) -> Outcome<Self> {
        let mut rules = Self::default();
        loop {
            match () {
                () if args.takes("NX") => rules.absent = true,
                () if args.takes("XX") => rules.present = true,
                () if args.takes("GT") => rules.greater = true,
                () if args.takes("LT") => rules.less = true,
                () if args.takes("CH") => rules.counts_changes = true,
                () if args.takes("INCR") => rules.is_increment = true,
                () => break,
            }
        }
        if args.is_empty() || !args.len().is_multiple_of(2) {
            return Err(SYNTAX);
        }
        let error = match () {
            () if rules.absent && rules.present => {
                "ERR XX and NX options at the same time are not compatible"
            }
            () if usize::from(rules.greater)
                + usize::from(rules.less)
                + usize::from(rules.absent)
                > 1 =>
            {
                "ERR GT, LT, and/or NX options at the same time are not compatible"
            }
            () if rules.is_increment && args.len() > 2 => {
                "ERR INCR option supports a single increment-element pair"
            }
            () => return Ok(rules),
        };
        refuse(error)
    }

    const fn need_old_score(&self) -> bool {
        self.absent || self.present || self.greater || self.less || self.is_increment
    }

    /// The score that a member gets, if it gets one.
    fn next(&self, old: Option<f64>, score: f64) -> Outcome<Option<f64>> {
        let new = match old {
            Some(old) if self.is_increment => old + score,
            _ => score,
        };
        if new.is_nan() {
            return refuse("ERR resulting score is not a number (NaN)");
        }
        let is_allowed = match old {
            None => !self.present,
            Some(old) => !(self.absent || self.greater && new <= old || self.less && new >= old),
        };
        Ok(is_allowed.then_some(new))
    }
}

fn zadd(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    if args.len() == 2
        && let Some(score) = parse_double(step.arg(2))
    {
        return put_all(step, &[(score, step.arg(3))], &Rules::default());
    }
    let rules = Rules::parse(&mut args)?;
    add(step, &args, &rules)
}

fn zincrby(step: &mut Step<'_, '_, '_>) -> Outcome {
    add(step, &step.args(2), &Rules { is_increment: true, ..Rules::default() })
}

/// Gives members scores, which stand in front of them.
fn add(step: &mut Step<'_, '_, '_>, args: &Args<'_>, rules: &Rules) -> Outcome {
    let (mut args, mut members) = (args.clone(), SmallVec::<[_; 2]>::new());
    while !args.is_empty() {
        members.push((parse_double(args.next()?).ok_or(NOT_FLOAT)?, args.next()?));
    }
    put_all(step, &members, rules)
}

pub(super) fn put_all(
    step: &mut Step<'_, '_, '_>,
    members: &[(f64, &[u8])],
    rules: &Rules,
) -> Outcome {
    let (mut added, mut changed, mut last) = (0, 0, None);
    step.scope.notification.name = if rules.is_increment { "zincr" } else { "zadd" };
    step.scope.edit(step.key(1), |set: &mut SortedSet<'_>| {
        for &(score, member) in members {
            last = match rules.need_old_score() {
                true => rules.next(set.score(member), score)?,
                false => Some(score),
            };
            let Some(new) = last else { continue };
            let old = set.put(member, new);
            added += usize::from(old.is_none());
            changed += usize::from(old.is_some_and(|old| old != new));
        }
        Ok(())
    })?;
    match last {
        _ if !rules.is_increment => {
            return step.count(if rules.counts_changes { added + changed } else { added });
        }
        Some(score) => step.reply.double(score),
        None => step.reply.null(),
    }
    Ok(())
}

fn zrem(step: &mut Step<'_, '_, '_>) -> Outcome {
    let members = step.args(2).rest();
    let removed = step.scope.edit(step.key(1), |set: &mut SortedSet<'_>| {
        Ok(members.filter(|member| set.remove(member)).count())
    })?;
    step.count(removed)
}

fn zcard(step: &mut Step<'_, '_, '_>) -> Outcome {
    let length = step.scope.view::<SortedSet<'_>>(step.key(1))?.map_or(0, |set| set.len());
    step.reply_integer(length.cast_signed())
}

fn zscore(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, member) = (step.key(1), step.arg(2));
    let set = step.scope.view::<SortedSet<'_>>(key)?;
    reply_score(set.and_then(|set| set.score(member)), step.reply);
    Ok(())
}

fn zmscore(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, members) = (step.key(1), step.args(2).rest());
    let set = step.scope.view::<SortedSet<'_>>(key)?;
    step.reply.array(members.len());
    for member in members {
        reply_score(set.as_ref().and_then(|set| set.score(member)), step.reply);
    }
    Ok(())
}

fn reply_score(score: Option<f64>, reply: &mut ReplyWriter<'_>) {
    match score {
        Some(score) => reply.double(score),
        None => reply.null(),
    }
}

fn rank(step: &mut Step<'_, '_, '_>, is_reversed: bool) -> Outcome {
    let (key, member, mut args) = (step.key(1), step.arg(2), step.args(3));
    let with_score = args.takes("WITHSCORE");
    args.end()?;
    let set = step.scope.view::<SortedSet<'_>>(key)?;
    let found = set.and_then(|set| {
        let (rank, score) = set.rank(member)?;
        let rank = if is_reversed { set.len() - 1 - rank } else { rank };
        Some((rank.cast_signed(), score))
    });
    match found {
        Some((rank, score)) if with_score => {
            step.reply.array(2);
            step.reply.integer(rank);
            step.reply.double(score);
        }
        Some((rank, _)) => step.reply.integer(rank),
        None if with_score => step.reply.null_array(),
        None => step.reply.null(),
    }
    Ok(())
}

/// One end of a sorted set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Extreme {
    Min,
    Max,
}

fn pop(step: &mut Step<'_, '_, '_>, extreme: Extreme) -> Outcome {
    let mut args = step.args(2);
    let count = args.next().ok().map(parse_count).transpose()?;
    args.end()?;
    let taken = take(step, step.key(1), extreme, count.unwrap_or(1))?;
    reply_members(&taken, true, count.is_some(), step.reply);
    Ok(())
}

/// Takes members out of a sorted set, from one end on.
fn take(
    step: &mut Step<'_, '_, '_>,
    key: Key<'_>,
    extreme: Extreme,
    count: u64,
) -> Outcome<Vec<(Vec<u8>, f64)>> {
    if count > 1
        && let Some(set) = step.scope.copy::<SortedSet<'_>>(key)?
    {
        let first = if extreme == Extreme::Min { 0 } else { set.len().saturating_sub(count) };
        step.scope.work_on(set.iter_from(first).zip(0..count).map(|((it, _), _)| it), REMOVED)?;
    }
    step.scope.notification.name = if extreme == Extreme::Min { "zpopmin" } else { "zpopmax" };
    step.scope.edit(key, |set: &mut SortedSet<'_>| {
        let length = set.len();
        let count = count.min(length);
        let range = match extreme {
            Extreme::Min => 0..count,
            Extreme::Max => length - count..length,
        };
        let wanted = usize::try_from(count).expect("a sorted set fits into memory");
        let members = set.iter_from(range.start).take(wanted);
        let mut taken: Vec<_> = members.map(|(name, score)| (name.to_vec(), score)).collect();
        if extreme == Extreme::Max {
            taken.reverse();
        }
        set.remove_range(range);
        Ok(taken)
    })
}

/// Replies members, with their scores or without. RESP3 has a pair for each, if `may_nest`.
#[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
pub(super) fn reply_members(
    members: &[(impl AsRef<[u8]>, f64)],
    with_scores: bool,
    may_nest: bool,
    reply: &mut ReplyWriter<'_>,
) {
    let is_nested = with_scores && may_nest && reply.protocol() == Protocol::Resp3;
    let width = if with_scores && !is_nested { 2 } else { 1 };
    reply.array(width * members.len());
    // Only the client's node writes them all, and every replica must count the same (B3).
    let bytes = members.iter().map(|(member, _)| member.as_ref().len()).sum();
    reply.with_volume(bytes, |reply| {
        for (member, score) in members {
            if is_nested {
                reply.array(2);
            }
            reply.bulk(member.as_ref());
            if with_scores {
                reply.double(*score);
            }
            if reply.is_cut() {
                break;
            }
        }
    });
}

fn bzpopmin(step: &mut Step<'_, '_, '_>) -> Outcome {
    pop_or_wait(step, Extreme::Min)
}

fn bzpopmax(step: &mut Step<'_, '_, '_>) -> Outcome {
    pop_or_wait(step, Extreme::Max)
}

fn pop_or_wait(step: &mut Step<'_, '_, '_>, extreme: Extreme) -> Outcome {
    let (names, timeout_ms) = step.keys_and_timeout()?;
    let Some(key) = step.first_filled(&names, Wanted::Member)? else {
        return step.wait_at(&names, Wanted::Member, timeout_ms);
    };
    for (member, score) in take(step, key, extreme, 1)? {
        step.reply.array(3);
        step.reply.bulk(key.bytes);
        step.reply.bulk(&member);
        step.reply.double(score);
    }
    Ok(())
}

fn zmpop(step: &mut Step<'_, '_, '_>) -> Outcome {
    pop_many(step, step.args(1).pops(parse_extreme)?, 0)
}

fn bzmpop(step: &mut Step<'_, '_, '_>) -> Outcome {
    pop_many(step, step.args(2).pops(parse_extreme)?, parse_seconds(step.arg(1))?)
}

fn parse_extreme(args: &mut Args<'_>) -> Outcome<Extreme> {
    args.choice(&[("MIN", Extreme::Min), ("MAX", Extreme::Max)]).ok_or(SYNTAX)
}

fn pop_many<'s>(
    step: &mut Step<'s, '_, '_>,
    (names, extreme, count): (Vec<&'s [u8]>, Extreme, u64),
    timeout_ms: u64,
) -> Outcome {
    let Some(key) = step.first_filled(&names, Wanted::Member)? else {
        return step.wait_at(&names, Wanted::Member, timeout_ms);
    };
    let count = count.min(step.unreserved(key, Wanted::Member));
    let taken = take(step, key, extreme, count)?;
    step.reply.array(2);
    step.reply.bulk(key.bytes);
    step.reply.array(taken.len());
    for (member, score) in taken {
        step.reply.array(2);
        step.reply.bulk(&member);
        step.reply.double(score);
    }
    Ok(())
}

fn zrandmember(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    let sample = args.next().ok().map(Sample::parse).transpose()?;
    let with_scores = args.takes("WITHSCORES");
    args.end()?;
    let set = step.scope.copy::<SortedSet<'_>>(step.key(1))?;
    step.scope.release()?;
    let length = set.as_ref().map_or(0, |set| set.len());
    let chosen = step.sample(sample.unwrap_or(Sample::Any(1)), length)?;
    let members = chosen.iter().filter_map(|index| set.as_ref()?.iter_from(*index).next());
    let members: Vec<_> = members.collect();
    match (sample, members.first()) {
        (Some(_), _) => reply_members(&members, with_scores, true, step.reply),
        (None, Some((member, _))) => step.reply.bulk(member),
        (None, None) => step.reply.null(),
    }
    Ok(())
}

fn zscan(step: &mut Step<'_, '_, '_>) -> Outcome {
    scan::look::<SortedSet<'static>>(step)
}

impl Scanned for SortedSet<'static> {
    fn write_page(&self, options: &ScanOptions, reply: &mut ReplyWriter<'_>, begin: Begin<'_>) {
        let by_member = self.by_member();
        let (next, found): (u64, Vec<(&[u8], f64)>) = match &by_member {
            Some(by_member) => {
                let (next, found) = options.page(by_member);
                (next, found.into_iter().map(|[name, score]| (name, score_of(score))).collect())
            }
            None => {
                let all = self.iter_from(0);
                (CURSOR_END, all.filter(|(name, _)| options.matches(name)).collect())
            }
        };
        begin(next, if options.is_unscored { found.len() } else { 2 * found.len() }, reply);
        for (member, score) in found {
            reply.bulk(member);
            if !options.is_unscored {
                reply.bulk_double(score);
            }
        }
    }
}
