//! Commands on lists.

use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::value::list::{End, List};
use warlock_keyspace::features::clients::blocked::BlockMode;
use warlock_keyspace::keyspace::clients::blocked::Wanted;

use super::args::Args;
use super::blocking::parse_seconds;
use super::effort::Effort;
use super::step::Step;
use super::{
    CommandError, NO_SUCH_KEY, Outcome, SYNTAX, parse_count, positions, refuse, reply_bytes,
    reply_number, to_usize,
};
use crate::commands::spec::{
    ChangeSign, CommandSpec, Offered, Property, Resp2, Rewrite, read, rows, write,
};

const EACH_COST: &str = "O(1) for each element";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("lpush", -3, |step| push(step, End::Left, true), "denyoom fast", "list")
        .key("RW insert")
        .offered(Offered::Kept)
        .docs("1.0.0", EACH_COST, "Put elements in front of a list")
        .usage("key element [element ...]"),
    write("rpush", -3, |step| push(step, End::Right, true), "denyoom fast", "list")
        .key("RW insert")
        .offered(Offered::Kept)
        .docs("1.0.0", EACH_COST, "Put elements at the end of a list")
        .usage("key element [element ...]"),
    write("lpushx", -3, |step| push(step, End::Left, false), "denyoom fast", "list")
        .notifies("lpush")
        .key("RW insert")
        .offered(Offered::Kept)
        .docs("2.2.0", EACH_COST, "Put elements in front of a list, only if it exists")
        .usage("key element [element ...]"),
    write("rpushx", -3, |step| push(step, End::Right, false), "denyoom fast", "list")
        .notifies("rpush")
        .key("RW insert")
        .offered(Offered::Kept)
        .docs("2.2.0", EACH_COST, "Put elements at the end of a list, only if it exists")
        .usage("key element [element ...]"),
    write("lpop", -2, |step| pop(step, End::Left), "fast", "list")
        .in_resp2(Resp2::NullArraysBeyond(2))
        .heavy_from(3)
        .returning_value("")
        .key("RW access delete")
        .offered(Offered::Popped)
        .docs("1.0.0", "O(N) for N elements returned", "Remove and get the first elements")
        .usage("key [count]"),
    write("rpop", -2, |step| pop(step, End::Right), "fast", "list")
        .in_resp2(Resp2::NullArraysBeyond(2))
        .heavy_from(3)
        .returning_value("")
        .key("RW access delete")
        .offered(Offered::Popped)
        .docs("1.0.0", "O(N) for N elements returned", "Remove and get the last elements")
        .usage("key [count]"),
    read("llen", 2, llen, "fast", "list")
        .key("RO")
        .docs("1.0.0", "O(1)", "Get the number of elements")
        .usage("key"),
    read("lindex", 3, lindex, "", "list")
        .key("RO access")
        .docs("1.0.0", "O(log(N))", "Get an element by its position")
        .usage("key index"),
    write("lset", 4, lset, "denyoom", "list")
        .always_notifies("lset")
        .light()
        .key("RW update")
        .docs("1.0.0", "O(log(N))", "Replace the element at a position")
        .usage("key index element"),
    read("lrange", 4, lrange, "", "list")
        .key("RO access")
        .docs(
            "1.0.0",
            "O(log(N)+M) for M elements returned",
            "Get the elements between two positions",
        )
        .usage("key start stop"),
    write("ltrim", 4, ltrim, "", "list")
        .change_sign(ChangeSign::Success)
        .always_notifies("ltrim")
        .key("RW delete")
        .docs(
            "1.0.0",
            "O(log(N)+M) for M elements removed",
            "Remove all elements but those between two positions",
        )
        .usage("key start stop"),
    write("lrem", 4, lrem, "", "list")
        .with(Property::ZeroIsUnchanged)
        .key("RW delete")
        .docs("1.0.0", "O(N)", "Remove elements that are equal to a value")
        .usage("key count element"),
    write("linsert", 5, linsert, "denyoom", "list")
        .key("RW insert")
        .offered(Offered::Kept)
        .docs("2.2.0", "O(N) to find the pivot", "Put an element before or behind another one")
        .usage("key <BEFORE | AFTER> pivot element"),
    read("lpos", -3, lpos, "", "list")
        .key("RO access")
        .docs("6.0.6", "O(N)", "Find the positions of elements that are equal to a value")
        .usage("key element [RANK rank] [COUNT num-matches] [MAXLEN len]"),
    write("lmove", 5, lmove, "denyoom", "list")
        .light()
        .returning_value("")
        .key("RW access delete")
        .key_at(2, "RW insert")
        .offered(Offered::Popped)
        .docs("6.2.0", "O(1)", "Move an element from one end of a list to one of another")
        .usage("source destination <LEFT | RIGHT> <LEFT | RIGHT>"),
    write("rpoplpush", 3, |step| move_element(step, End::Right, End::Left), "denyoom", "list")
        .light()
        .returning_value("")
        .key("RW access delete")
        .key_at(2, "RW insert")
        .offered(Offered::Popped)
        .docs("1.2.0", "O(1)", "Move the last element of a list in front of another one")
        .usage("source destination"),
    write("lmpop", -4, lmpop, "movablekeys", "list")
        .in_resp2(Resp2::NullArrays)
        .change_sign(ChangeSign::NamedInReply)
        .heavy_from(5)
        .returning_value("")
        .keys_counted(1, "RW access delete")
        .offered(Offered::Popped)
        .docs(
            "7.0.0",
            "O(N+M) for N keys and M elements returned",
            "Remove and get elements of the first list that has some",
        )
        .usage("numkeys key [key ...] <LEFT | RIGHT> [COUNT count]"),
    write("blpop", -3, |step| pop_or_wait(step, End::Left), "noscript blocking", "list")
        .in_resp2(Resp2::NullArrays)
        .rewrites(Rewrite::Pop)
        .change_sign(ChangeSign::NamedInReply)
        .light()
        .waits("")
        .keys(1, -2, 1, "RW access delete")
        .docs("2.0.0", "O(N) for N keys", "Remove and get the first element, or wait for one")
        .usage("key [key ...] timeout"),
    write("brpop", -3, |step| pop_or_wait(step, End::Right), "noscript blocking", "list")
        .in_resp2(Resp2::NullArrays)
        .rewrites(Rewrite::Pop)
        .change_sign(ChangeSign::NamedInReply)
        .light()
        .waits("")
        .keys(1, -2, 1, "RW access delete")
        .docs("2.0.0", "O(N) for N keys", "Remove and get the last element, or wait for one")
        .usage("key [key ...] timeout"),
    write("blmove", 6, blmove, "denyoom noscript blocking", "list")
        .rewrites(Rewrite::MovingPop)
        .light()
        .waits("")
        .key("RW access delete")
        .key_at(2, "RW insert")
        .docs("6.2.0", "O(1)", "Move an element from one list to another, or wait for one")
        .usage("source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout"),
    write("brpoplpush", 4, brpoplpush, "denyoom noscript blocking", "list")
        .rewrites(Rewrite::MovingPop)
        .light()
        .waits("")
        .key("RW access delete")
        .key_at(2, "RW insert")
        .docs("2.2.0", "O(1)", "Move the last element in front of another list, or wait for one")
        .usage("source destination timeout"),
    write("blmpop", -5, blmpop, "blocking movablekeys", "list")
        .in_resp2(Resp2::NullArrays)
        .rewrites(Rewrite::CountedPop)
        .change_sign(ChangeSign::NamedInReply)
        .heavy_from(6)
        .waits("")
        .keys_counted(2, "RW access delete")
        .docs(
            "7.0.0",
            "O(N+M) for N keys and M elements returned",
            "Remove and get elements of the first list that has some, or wait for one",
        )
        .usage("timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]"),
];

fn push(step: &mut Step<'_, '_, '_>, end: End, may_create: bool) -> Outcome {
    let (key, elements) = (step.key(1), step.args(2).rest());
    if !may_create && step.scope.view::<List<'_>>(key)?.is_none() {
        return step.count(0);
    }
    let length = step.scope.edit(key, |list: &mut List<'_>| {
        elements.for_each(|element| list.push(end, element));
        Ok(list.len())
    })?;
    step.reply_integer(length.cast_signed())
}

fn pop(step: &mut Step<'_, '_, '_>, end: End) -> Outcome {
    let mut args = step.args(2);
    if args.is_empty() {
        return step.scope.edit(step.key(1), |list: &mut List<'_>| {
            if !list.pop(end, |element| step.reply.bulk(element)) {
                step.reply.null();
            }
            Ok(())
        });
    }
    let count = parse_count(args.next()?)?;
    if !args.is_empty() {
        return Err(CommandError::Arity);
    }
    if step.scope.view::<List<'_>>(step.key(1))?.is_none() {
        step.reply.null_array();
        return Ok(());
    }
    let taken = take(step, step.key(1), end, count)?;
    step.reply_array(&taken)
}

/// Takes elements out of a list, from one end on.
fn take(step: &mut Step<'_, '_, '_>, key: Key<'_>, end: End, count: u64) -> Outcome<Vec<Vec<u8>>> {
    if count > 1
        && let Some(list) = step.scope.copy::<List<'_>>(key)?
    {
        step.scope.work_on(list.iter_from(list.ends(end, count).start).take(to_usize(count)), 1)?;
    }
    step.scope.notification.name = if end == End::Left { "lpop" } else { "rpop" };
    step.scope.edit(key, |list: &mut List<'_>| {
        let range = list.ends(end, count);
        let length = to_usize(range.end - range.start);
        let elements = list.iter_from(range.start).take(length);
        let mut taken: Vec<Vec<u8>> = elements.map(<[u8]>::to_vec).collect();
        if end == End::Right {
            taken.reverse();
        }
        list.remove(range);
        Ok(taken)
    })
}

fn llen(step: &mut Step<'_, '_, '_>) -> Outcome {
    let length = step.scope.view::<List<'_>>(step.key(1))?.map_or(0, |list| list.len());
    step.reply_integer(length.cast_signed())
}

fn lindex(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, index) = (step.key(1), step.integer(2));
    let Some(list) = step.scope.view::<List<'_>>(key)? else { return step.null() };
    let place = place(index?, list.len());
    reply_bytes(place.and_then(|place| list.get(place)), step.reply);
    Ok(())
}

/// The position that a client means, which may count from the end.
fn place(index: i64, length: u64) -> Option<u64> {
    match u64::try_from(index) {
        Ok(index) => Some(index).filter(|index| *index < length),
        Err(_) => length.checked_sub(index.unsigned_abs()),
    }
}

fn lset(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, index, element) = (step.key(1), step.integer(2), step.arg(3));
    let length = step.scope.view::<List<'_>>(key)?.ok_or(NO_SUCH_KEY)?.len();
    let place = place(index?, length).ok_or("ERR index out of range")?;
    step.scope.edit(key, |list: &mut List<'_>| {
        list.replace(place, element);
        Ok(())
    })?;
    step.ok()
}

fn lrange(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (start, end) = (step.integer(2)?, step.integer(3)?);
    let Some(list) = step.scope.copy::<List<'_>>(step.key(1))? else { return step.empty_array() };
    step.scope.release()?;
    let range = positions(start, end, list.len());
    let length = to_usize(range.end - range.start);
    step.reply.array(length);
    step.reply_elements(list.iter_from(range.start).take(length))
}

fn ltrim(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (start, end) = (step.integer(2)?, step.integer(3)?);
    step.scope.edit(step.key(1), |list: &mut List<'_>| {
        let kept = positions(start, end, list.len());
        list.remove(kept.end..list.len());
        list.remove(0..kept.start);
        Ok(())
    })?;
    step.ok()
}

/// Removes from the end if the number is negative, and all if it is 0.
fn lrem(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (count, element) = (step.integer(2)?, step.arg(3));
    let most = if count == 0 { usize::MAX } else { to_usize(count.unsigned_abs()) };
    let list = step.scope.copy::<List<'_>>(step.key(1))?;
    let effort = begin_search(step, list.as_ref())?;
    let within = effort.steps_end();
    let found = list.iter().flat_map(|list| find(list, element, count < 0, within));
    let mut found = gathered(step, found.take(most))?;
    effort.count(compared(list.as_ref(), found.get(most - 1).copied(), count < 0));
    effort.settle(step.scope)?;
    drop(list);
    found.sort_unstable();
    let removed = step.scope.edit(step.key(1), |list: &mut List<'_>| {
        list.remove_all(&found);
        Ok(found.len())
    })?;
    step.count(removed)
}

/// The positions, unless they are more than a step may work on.
fn gathered(
    step: &mut Step<'_, '_, '_>,
    positions: impl Iterator<Item = u64>,
) -> Outcome<Vec<u64>> {
    positions.map(|position| step.scope.work(1).map(|()| position)).collect()
}

/// The steps of the effort are comparisons.
fn begin_search(step: &mut Step<'_, '_, '_>, list: Option<&List<'_>>) -> Outcome<Effort> {
    Effort::begin(step.scope, list.map_or(0, List::len) / SEARCHED, SEARCHED)
}

/// The comparisons of a search that has stopped at this position, or else at the end of the list.
fn compared(list: Option<&List<'_>>, stop: Option<u64>, is_back: bool) -> u64 {
    let length = list.map_or(0, List::len);
    stop.map_or(length, |stop| if is_back { length - stop } else { stop + 1 })
}

/// So many elements of a list are compared in the time that it takes to look one up.
const SEARCHED: u64 = 16;

/// The positions of elements that are this one, among the first `most` from one end.
fn find<'l>(
    list: &'l List<'_>,
    wanted: &'l [u8],
    is_back: bool,
    most: usize,
) -> Box<dyn Iterator<Item = u64> + 'l> {
    let is_it = move |(index, element): (u64, &[u8])| (element == wanted).then_some(index);
    let indexes = 0..list.len();
    match is_back {
        true => Box::new(indexes.rev().zip(list.iter_back()).take(most).filter_map(is_it)),
        false => Box::new(indexes.zip(list.iter_from(0)).take(most).filter_map(is_it)),
    }
}

fn linsert(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(2);
    let is_before = args.choice(&[("BEFORE", true), ("AFTER", false)]).ok_or(SYNTAX)?;
    let (pivot, element) = (step.arg(3), step.arg(4));
    let list = step.scope.copy::<List<'_>>(step.key(1))?;
    let effort = begin_search(step, list.as_ref())?;
    let found = list.as_ref().and_then(|list| find(list, pivot, false, effort.steps_end()).next());
    effort.count(compared(list.as_ref(), found, false));
    effort.settle(step.scope)?;
    // An edit would copy the nodes that it shares with this copy.
    drop(list);
    let length = step.scope.edit(step.key(1), |list: &mut List<'_>| {
        if list.len() == 0 {
            return Ok(0);
        }
        let Some(index) = found else { return Ok(-1) };
        list.insert(if is_before { index } else { index + 1 }, element);
        Ok(list.len().cast_signed())
    })?;
    step.reply_integer(length)
}

fn lpos(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (element, mut args) = (step.arg(2), step.args(3));
    let (mut rank, mut count, mut most): (i64, Option<usize>, usize) = (1, None, 0);
    while !args.is_empty() {
        match () {
            () if args.takes("RANK") => rank = parse_rank(&mut args)?,
            () if args.takes("COUNT") => {
                count = Some(args.next_natural("ERR COUNT can't be negative")?);
            }
            () if args.takes("MAXLEN") => {
                most = args.next_natural("ERR MAXLEN can't be negative")?;
            }
            () => return Err(SYNTAX),
        }
    }
    let list = step.scope.copy::<List<'_>>(step.key(1))?;
    let is_metered = step.version().has(Feature::MeteredWork);
    if !is_metered {
        step.scope.budget.charge(list.as_ref().map_or(0, List::len) / SEARCHED);
    }
    step.scope.release()?;
    let wanted = if count == Some(0) { usize::MAX } else { count.unwrap_or(1) };
    let skipped = to_usize(rank.unsigned_abs() - 1);
    let most = if most == 0 { usize::MAX } else { most };
    let found = list.iter().flat_map(|list| find(list, element, rank < 0, most));
    let found = gathered(step, found.skip(skipped).take(wanted))?;
    if is_metered {
        let compared = compared(list.as_ref(), found.get(wanted - 1).copied(), rank < 0);
        step.scope.budget.charge(compared.min(most as u64) / SEARCHED);
    }
    if count.is_some() {
        step.reply.array(found.len());
        found.iter().for_each(|index| step.reply.integer(index.cast_signed()));
        return Ok(());
    }
    reply_number(found.first().copied(), step.reply);
    Ok(())
}

/// Which match is the first to be returned, from the start or, if negative, from the end.
fn parse_rank(args: &mut Args<'_>) -> Outcome<i64> {
    match args.next_integer()? {
        0 => refuse(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or \
             use negative to start from the end of the list",
        ),
        i64::MIN => refuse("ERR value is out of range"),
        rank => Ok(rank),
    }
}

fn lmove(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(3);
    let (from, to) = (parse_end(&mut args)?, parse_end(&mut args)?);
    move_element(step, from, to)
}

fn parse_end(args: &mut Args<'_>) -> Outcome<End> {
    args.choice(&[("LEFT", End::Left), ("RIGHT", End::Right)]).ok_or(SYNTAX)
}

fn blmove(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(3);
    let (from, to) = (parse_end(&mut args)?, parse_end(&mut args)?);
    move_or_wait(step, from, to, parse_seconds(args.next()?)?)
}

fn brpoplpush(step: &mut Step<'_, '_, '_>) -> Outcome {
    move_or_wait(step, End::Right, End::Left, parse_seconds(step.arg(3))?)
}

fn move_or_wait(step: &mut Step<'_, '_, '_>, from: End, to: End, timeout_ms: u64) -> Outcome {
    let source = [step.arg(1)];
    let may_wait = !matches!(step.block_mode, BlockMode::Never);
    match step.first_filled(&source, Wanted::Element)? {
        None if may_wait => step.wait_at(&source, Wanted::Element, timeout_ms),
        None | Some(_) => move_element(step, from, to),
    }
}

/// The element arrives before it leaves, so that a list which is only turned keeps its deadline.
fn move_element(step: &mut Step<'_, '_, '_>, from: End, to: End) -> Outcome {
    let (source, target) = (step.key(1), step.key(2));
    let list = step.scope.view::<List<'_>>(source)?;
    let element = list.and_then(|list| list.get(list.ends(from, 1).start).map(<[u8]>::to_vec));
    let Some(element) = element else { return step.null() };
    step.scope.notification.name = if to == End::Left { "lpush" } else { "rpush" };
    step.scope.edit(target, |list: &mut List<'_>| {
        list.push(to, &element);
        Ok(())
    })?;
    take(step, source, from, 1)?;
    step.reply_bulk(&element)
}

fn pop_or_wait(step: &mut Step<'_, '_, '_>, end: End) -> Outcome {
    let (names, timeout_ms) = step.keys_and_timeout()?;
    let Some(key) = step.first_filled(&names, Wanted::Element)? else {
        return step.wait_at(&names, Wanted::Element, timeout_ms);
    };
    let taken = take(step, key, end, 1)?;
    step.reply.array(2);
    step.reply.bulk(key.bytes);
    taken.iter().for_each(|element| step.reply.bulk(element));
    Ok(())
}

fn lmpop(step: &mut Step<'_, '_, '_>) -> Outcome {
    pop_many(step, step.args(1).pops(parse_end)?, 0)
}

fn blmpop(step: &mut Step<'_, '_, '_>) -> Outcome {
    pop_many(step, step.args(2).pops(parse_end)?, parse_seconds(step.arg(1))?)
}

fn pop_many<'s>(
    step: &mut Step<'s, '_, '_>,
    (names, end, count): (Vec<&'s [u8]>, End, u64),
    timeout_ms: u64,
) -> Outcome {
    let Some(key) = step.first_filled(&names, Wanted::Element)? else {
        return step.wait_at(&names, Wanted::Element, timeout_ms);
    };
    let count = count.min(step.unreserved(key, Wanted::Element));
    let taken = take(step, key, end, count)?;
    step.reply.array(2);
    step.reply.bulk(key.bytes);
    step.reply_array(&taken)
}
