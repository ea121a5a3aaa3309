//! Commands on groups of consumers, which share the entries of a stream.

use warlock_resp::ReplyWriter;

use super::args::Args;
use super::legacy::Version;
use super::stream_costs;
use super::stream_idle::{Ages, Idle, shown_consumers};
use super::streams::{
    Reading, parse_end, parse_id, parse_ids, reply_entry, reply_entry_with, reply_id, reply_stream,
    reply_streams,
};
use super::{
    Outcome, SYNTAX, Step, parse_integer, refuse, reply_entry_number, reply_number,
    wrong_subcommand,
};
use crate::base::limits::CONSUMER_NAME_MAX;
use crate::base::placement::Key;
use crate::commands::table::{CommandSpec, read, write};
use crate::features::clients::blocked::Wait;
use crate::keyspace::events::Notification;
use crate::value::View as _;
use crate::value::stream::{Consumer, Group, Head, Id, Pending, Stream};

pub(crate) const COMMANDS: &[CommandSpec] = &[
    write("xgroup", -2, xgroup, "", "stream")
        .visits(stream_costs::forgotten_bytes)
        .docs("5.0.0", "Depends on the subcommand", "Manage the consumer groups of a stream")
        .subcommands(&[
            write("xgroup|create", -5, xgroup, "denyoom", "stream")
                .key_at(2, "RW insert")
                .docs("5.0.0", "O(1)", "Create a consumer group")
                .usage("key groupname <id | $> [MKSTREAM] [ENTRIESREAD entries-read]"),
            write("xgroup|createconsumer", 5, xgroup, "denyoom", "stream")
                .key_at(2, "RW insert")
                .docs("6.2.0", "O(1)", "Create a consumer")
                .usage("key groupname consumername"),
            write("xgroup|delconsumer", 5, xgroup, "", "stream")
                .key_at(2, "RW delete")
                .docs("5.0.0", "O(1)", "Delete a consumer with all that waits for its confirmation")
                .usage("key groupname consumername"),
            write("xgroup|destroy", 4, xgroup, "", "stream")
                .key_at(2, "RW delete")
                .docs("5.0.0", "O(1)", "Delete a consumer group")
                .usage("key groupname"),
            write("xgroup|help", 2, xgroup, "loading stale", "stream").help_docs("5.0.0"),
            write("xgroup|setid", -5, xgroup, "", "stream")
                .key_at(2, "RW update")
                .docs("5.0.0", "O(1)", "Set the last ID that a group was given")
                .usage("key groupname <id | $> [ENTRIESREAD entries-read]"),
        ]),
    write("xreadgroup", -7, xreadgroup, "blocking movablekeys", "stream")
        .visits(stream_costs::delivered_bytes)
        .returning_value("")
        .silent()
        .keys_behind("STREAMS", "RO access")
        .waits("BLOCK")
        .docs("5.0.0", "O(M) for M entries returned", "Get entries as a member of a consumer group")
        .usage(
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] \
             STREAMS key [key ...] id [id ...]",
        ),
    write("xack", -4, xack, "fast", "stream")
        .silent()
        .key("RW update")
        .docs("5.0.0", "O(log(N)) for each entry", "Confirm that entries were processed")
        .usage("key group id [id ...]"),
    read("xpending", -3, xpending, "", "stream")
        .key("RO access")
        .tips("nondeterministic_output")
        .docs(
            "5.0.0",
            "O(M) for M entries looked at",
            "Look at the entries that wait for their confirmation",
        )
        .usage("key group [[IDLE min-idle-time] start end count [consumer]]"),
    write("xclaim", -6, xclaim, "fast", "stream")
        .returning_value("")
        .silent()
        .key("RW update")
        .tips("nondeterministic_output")
        .docs("5.0.0", "O(log(N)) for each entry", "Take entries over from another consumer")
        .usage(
            "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME \
             unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
        ),
    write("xautoclaim", -6, xautoclaim, "fast", "stream")
        .visits(stream_costs::claimed_bytes)
        .returning_value("")
        .silent()
        .heavy_from(6)
        .key("RW delete")
        .tips("nondeterministic_output")
        .docs(
            "6.2.0",
            "O(M) for M entries looked at",
            "Take over the entries that have waited for longest",
        )
        .usage("key group consumer min-idle-time start [COUNT count] [JUSTID]"),
];

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(super) fn no_group(key: &[u8], group: &[u8]) -> String {
    format!("NOGROUP No such key '{}' or consumer group '{}'", text(key), text(group))
}

fn no_group_in(key: &[u8], group: &[u8]) -> String {
    format!("NOGROUP No such consumer group '{}' for key name '{}'", text(group), text(key))
}

/// The work of recording one pending entry, in elements.
pub(super) fn given(group: &[u8], consumer: &[u8]) -> u64 {
    (Pending::bytes(group, consumer) as u64 / 16).max(16)
}

/// The name of a group or of a consumer that may be new.
fn checked(name: &[u8]) -> Outcome<&[u8]> {
    if name.len() > CONSUMER_NAME_MAX {
        let text =
            format!("ERR names of groups and consumers have at most {CONSUMER_NAME_MAX} bytes");
        return refuse(text);
    }
    Ok(name)
}

fn xgroup(step: &mut Step<'_, '_, '_>) -> Outcome {
    let word = step.arg(1).to_ascii_lowercase();
    if word == b"help" {
        return step.help("xgroup");
    }
    let (key, name) = (step.key(2), checked(step.arg(3))?);
    let (creates, read) = match &word[..] {
        b"create" | b"setid" => group_options(step, &word)?,
        _ => (false, None),
    };
    let stream = step.scope.copy::<Stream<'_>>(key)?;
    if stream.is_none() && !creates {
        return refuse(
            "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may \
             want to use the MKSTREAM option to create an empty stream automatically.",
        );
    }
    let known = stream.as_ref().and_then(|stream| stream.group(name));
    if known.is_none() && word != b"create" && word != b"destroy" {
        return refuse(no_group_in(key.bytes, name));
    }
    step.scope.notification = group_notification(&word);
    match &word[..] {
        b"create" | b"setid" => {
            let last = stream.map_or(Id::MIN, |stream| stream.head().last);
            let delivered = match step.arg(4) {
                b"$" => last,
                b"-" if word == b"setid" => Id::MIN,
                b"+" if word == b"setid" => Id::MAX,
                text => parse_id(text, 0)?,
            };
            if word == b"create" && known.is_some() {
                return refuse("BUSYGROUP Consumer Group name already exists");
            }
            put_group(step, key, name, Group { delivered, read })
        }
        b"destroy" => {
            let is_gone =
                step.scope.edit(key, |stream: &mut Stream<'_>| Ok(stream.remove_group(name)))?;
            step.count(usize::from(is_gone))
        }
        b"createconsumer" => {
            let (consumer, now_ms) = (checked(step.arg(4))?, step.date_ms()?);
            let is_new = step.scope.edit(key, |stream: &mut Stream<'_>| {
                let is_new = stream.consumer(name, consumer).is_none();
                if is_new {
                    see(stream, name, consumer, now_ms, false);
                }
                Ok(is_new)
            })?;
            step.count(usize::from(is_new))
        }
        _ => {
            let consumer = step.arg(4);
            let remove = |stream: &mut Stream<'_>| Ok(stream.remove_consumer(name, consumer));
            let pending = step.scope.edit(key, remove)?;
            step.scope.note_work(pending.saturating_mul(given(name, consumer)));
            step.reply_integer(pending.cast_signed())
        }
    }
}

/// What subscribers are told of a subcommand of `XGROUP`.
fn group_notification(word: &[u8]) -> Notification {
    let name = match word {
        b"create" => "xgroup-create",
        b"setid" => "xgroup-setid",
        b"destroy" => "xgroup-destroy",
        b"createconsumer" => "xgroup-createconsumer",
        _ => "xgroup-delconsumer",
    };
    Notification { is_certain: word == b"setid", ..Notification::of_group("stream", name) }
}

/// Tells subscribers of a consumer that a command is about to bring into its group.
fn introduce(step: &mut Step<'_, '_, '_>, key: Key<'_>, group: &[u8], consumer: &[u8]) -> Outcome {
    let stream = step.scope.view::<Stream<'_>>(key)?;
    if stream.is_some_and(|stream| stream.consumer(group, consumer).is_none()) {
        step.scope.notify(key, group_notification(b"createconsumer"));
    }
    Ok(())
}

/// Whether `XGROUP CREATE` or `XGROUP SETID` makes the stream, and how much the group has read.
fn group_options(step: &Step<'_, '_, '_>, word: &[u8]) -> Outcome<(bool, Option<u64>)> {
    let (mut args, mut creates, mut read) = (step.args(5), false, None);
    while !args.is_empty() {
        match () {
            () if word == b"create" && args.takes("MKSTREAM") => creates = true,
            () if args.takes_option("ENTRIESREAD") => {
                let count = args.next_integer()?;
                if count < -1 {
                    return refuse("ERR value for ENTRIESREAD must be positive or -1");
                }
                read = u64::try_from(count).ok();
            }
            () => return refuse(wrong_subcommand("XGROUP", &text(step.arg(1)))),
        }
    }
    Ok((creates, read))
}

fn put_group(step: &mut Step<'_, '_, '_>, key: Key<'_>, name: &[u8], group: Group) -> Outcome {
    step.scope.edit(key, |stream: &mut Stream<'_>| {
        if stream.is_empty() {
            // A new stream is there from now on.
            stream.set_head(Head::default());
        }
        stream.put_group(name, group);
        Ok(())
    })?;
    step.ok()
}

/// Takes note that a consumer was there, and perhaps was given something.
fn see(stream: &mut Stream<'_>, group: &[u8], name: &[u8], now_ms: u64, is_active: bool) {
    let known = stream.consumer(group, name).and_then(|it| it.active_ms);
    let active_ms = if is_active { Some(now_ms) } else { known };
    stream.put_consumer(group, name, Consumer { seen_ms: now_ms, active_ms });
}

fn xreadgroup(step: &mut Step<'_, '_, '_>) -> Outcome {
    let reading = Reading::parse(step.args(1), true, step.version())?;
    let (group, consumer) = reading.group.ok_or("ERR Missing GROUP option for XREADGROUP")?;
    let (hasher, ages) = (step.scope.hasher, step.ages()?);
    let cost = given(group, checked(consumer)?);
    // What is new may be given again at once, if its stream is named twice.
    let (mut wanted, mut new) = (Vec::new(), 0);
    for (name, text) in &reading.streams {
        let key = hasher.key(name);
        let stream = step.scope.view::<Stream<'_>>(key)?;
        let known = stream.as_ref().and_then(|stream| Some((stream, stream.group(group)?)));
        let Some((stream, Group { delivered, .. })) = known else {
            return refuse(no_group(name, group) + " in XREADGROUP with GROUP option");
        };
        let entries = match *text {
            b">" => stream.len() - stream.behind(delivered),
            _ => stream.pending_count(group, Some(consumer)) + new,
        };
        let entries = entries.min(reading.most() as u64);
        new += if *text == b">" { entries } else { 0 };
        let claim_ms = reading.claim_ms.filter(|_| *text == b">");
        let pending = claim_ms.map_or(0, |_| stream.pending_count(group, None));
        step.scope.work(entries.max(1).saturating_mul(cost).saturating_add(2 * pending))?;
        let mut idle = Idle::default();
        if let Some(ms) = claim_ms
            && let Some(stream) = step.scope.view::<Stream<'_>>(key)?
        {
            idle = ages.find(&stream, group, ms, reading.most());
            step.scope.work((idle.ids.len() as u64).saturating_mul(cost))?;
        }
        let id = match *text {
            b">" => None,
            b"$" => return refuse(meaningless('$')),
            b"+" if ages.version.has_newer_options() => return refuse(meaningless('+')),
            text => Some(parse_id(text, 0)?),
        };
        wanted.push((key, id, idle));
    }
    // It goes on when the memory is full, as that empties streams; but what is pending grows.
    if new > 0 && !reading.needs_no_confirmation && step.scope.is_overfull() {
        return refuse(super::OVERFULL);
    }
    give(step, &reading, wanted, ages)
}

fn meaningless(id: char) -> String {
    format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
         of this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} \
         ID would just return an empty result set."
    )
}

impl Step<'_, '_, '_> {
    fn ages(&self) -> Outcome<Ages> {
        Ok(Ages { now_ms: self.date_ms()?, version: self.version() })
    }
}

/// An entry for a consumer. After `CLAIM`, also for how long it was idle and how often it had been
/// delivered.
type Given = (Id, Option<[u64; 2]>);

/// Gives a consumer what is new in each stream, or what it has behind an id.
fn give(
    step: &mut Step<'_, '_, '_>,
    reading: &Reading<'_>,
    wanted: Vec<(Key<'_>, Option<Id>, Idle)>,
    ages: Ages,
) -> Outcome {
    let ((group, consumer), most) = (reading.group.ok_or(SYNTAX)?, reading.most());
    let recheck_ms = wanted.iter().filter_map(|(_, _, idle)| idle.recheck_ms).min();
    let mut found = Vec::new();
    for (key, id, idle) in wanted {
        introduce(step, key, group, consumer)?;
        let entries = step.scope.edit(key, |stream: &mut Stream<'_>| {
            if let Some(id) = id {
                let ids = give_again(stream, group, consumer, id, most, ages);
                return Ok(ids.into_iter().map(|id| (id, None)).collect::<Vec<Given>>());
            }
            let least_ms = reading.claim_ms.unwrap_or(0);
            let mut entries = give_idle(stream, (group, consumer), &idle.ids, least_ms, ages);
            let (most, holds) = (most - entries.len(), !reading.needs_no_confirmation);
            let new = give_new(stream, group, consumer, most, ages.now_ms, holds);
            entries.extend(new.into_iter().map(|id| (id, reading.claim_ms.map(|_| [0; 2]))));
            Ok(entries)
        })?;
        if id.is_some() || !entries.is_empty() {
            found.push((key, entries));
        }
    }
    if found.is_empty()
        && let Some(wait) = reading.wait()
    {
        return step.block(Wait { recheck_ms, ..wait });
    }
    reply_streams(found.len(), step.reply);
    for (key, entries) in found {
        reply_stream(key.bytes, entries.len(), step.reply);
        let stream = step.scope.view::<Stream<'_>>(key)?;
        for (id, facts) in entries {
            match facts.and_then(|facts| Some((facts, stream.as_ref()?.get(id)?))) {
                Some((facts, words)) => reply_entry_with(id, words, &facts, step.reply),
                None => reply_given(stream.as_ref(), id, step.reply),
            }
        }
    }
    Ok(())
}

/// Takes entries over for a consumer, unless it just has, as their stream is named twice.
fn give_idle(
    stream: &mut Stream<'_>,
    (group, consumer): (&[u8], &[u8]),
    ids: &[Id],
    least_ms: u64,
    ages: Ages,
) -> Vec<Given> {
    let mut entries = Vec::new();
    for id in ids {
        let known = stream.pending_entry(group, *id).filter(|it| ages.is_idle(it, least_ms));
        let Some(old) = known else { continue };
        let (consumer, count) = (consumer.to_vec(), ages.next_count(old.count));
        stream.deliver(group, *id, &Pending { consumer, delivered_ms: ages.now_ms, count });
        entries.push((*id, Some([ages.now_ms.saturating_sub(old.delivered_ms), old.count])));
    }
    if !entries.is_empty() {
        see(stream, group, consumer, ages.now_ms, true);
    }
    entries
}

/// An entry, or only its id if it was deleted.
fn reply_given(stream: Option<&Stream<'_>>, id: Id, reply: &mut ReplyWriter<'_>) {
    match stream.and_then(|stream| stream.get(id)) {
        Some(words) => reply_entry(id, words, reply),
        None => {
            reply.array(2);
            reply_id(id, reply);
            reply.null_array();
        }
    }
}

/// Delivers the entries that are new to the group to one of its consumers.
fn give_new(
    stream: &mut Stream<'_>,
    name: &[u8],
    consumer: &[u8],
    most: usize,
    now_ms: u64,
    holds: bool,
) -> Vec<Id> {
    let mut group = stream.group(name).unwrap_or_default();
    let start = stream.behind(group.delivered);
    let ids: Vec<Id> = stream.iter_from(start).take(most).map(|(id, _)| id).collect();
    if ids.is_empty() {
        see(stream, name, consumer, now_ms, false);
        return ids;
    }
    for id in &ids {
        group = stream.advanced(group, *id);
        if holds {
            let pending = Pending { consumer: consumer.to_vec(), delivered_ms: now_ms, count: 1 };
            stream.deliver(name, *id, &pending);
        }
    }
    stream.put_group(name, group);
    see(stream, name, consumer, now_ms, true);
    ids
}

/// Gives a consumer once more what it has not confirmed, behind `id`.
fn give_again(
    stream: &mut Stream<'_>,
    group: &[u8],
    consumer: &[u8],
    id: Id,
    most: usize,
    ages: Ages,
) -> Vec<Id> {
    let now_ms = ages.now_ms;
    let held = id.next().into_iter().flat_map(|id| stream.held(group, consumer, id));
    let ids: Vec<Id> = held.take(most).collect();
    for id in &ids {
        let pending = stream.pending_entry(group, *id).filter(|_| stream.get(*id).is_some());
        if let Some(pending) = pending {
            let count = ages.next_count(pending.count);
            stream.deliver(group, *id, &Pending { delivered_ms: now_ms, count, ..pending });
        }
    }
    see(stream, group, consumer, now_ms, false);
    ids
}

fn xack(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, group) = (step.key(1), step.arg(2));
    let stream = step.scope.view::<Stream<'_>>(key)?;
    if stream.and_then(|stream| stream.group(group)).is_none() {
        return step.count(0);
    }
    let ids = parse_ids(&step.args(3))?;
    let confirmed = step.scope.edit(key, |stream: &mut Stream<'_>| {
        Ok(ids.into_iter().filter(|id| stream.confirm(group, *id).is_some()).count())
    })?;
    step.count(confirmed)
}

fn xpending(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (group, mut args) = (step.arg(2), step.args(3));
    let mut range = None;
    if !args.is_empty() {
        let has_idle = args.takes_option("IDLE");
        let idle_ms = if has_idle { args.next_integer()? } else { 0 };
        if args.len() < 3 || args.len() > 4 {
            return Err(SYNTAX);
        }
        let (start, end) = (args.next()?, args.next()?);
        let count = usize::try_from(args.next_integer()?).unwrap_or(0);
        let ends = (parse_end(start, true)?, parse_end(end, false)?);
        range = Some((idle_ms, ends, count, args.next().ok()));
    }
    let (key, ages) = (step.key(1), step.ages()?);
    let stream = step.scope.copy::<Stream<'_>>(key)?.filter(|it| it.group(group).is_some());
    let stream = stream.ok_or_else(|| no_group(key.bytes, group))?;
    step.scope.release()?;
    let Some((idle_ms, (start, end), count, consumer)) = range else {
        step.scope.note_work(stream.members());
        summarise(&stream, group, ages.version, step.reply);
        return Ok(());
    };
    let idle = |pending: &Pending| ages.idle_ms(pending).map(u64::cast_signed);
    let wanted = stream.pending(group, start).take_while(|(id, _)| *id <= end);
    let wanted = wanted.inspect(|_| step.scope.note_work(1));
    let wanted = wanted.filter(|(_, it)| consumer.is_none_or(|consumer| consumer == it.consumer));
    let found: Vec<_> =
        wanted.filter(|(_, it)| idle(it).is_none_or(|ms| ms >= idle_ms)).take(count).collect();
    step.reply.array(found.len());
    for (id, pending) in found {
        step.reply.array(4);
        reply_id(id, step.reply);
        step.reply.bulk(&pending.consumer);
        step.reply.integer(idle(&pending).unwrap_or(-1));
        step.reply.integer(pending.count.cast_signed());
    }
    Ok(())
}

/// Replies the number of pending entries, their first and last id, and their consumers.
fn summarise(stream: &Stream<'_>, group: &[u8], version: Version, reply: &mut ReplyWriter<'_>) {
    let count = stream.pending_count(group, None);
    reply.array(4);
    reply.integer(count.cast_signed());
    let first = stream.pending(group, Id::MIN).next().map(|(id, _)| id);
    let (Some(first), Some(last)) = (first, stream.last_pending(group)) else {
        reply.null();
        reply.null();
        return reply.null_array();
    };
    reply_id(first, reply);
    reply_id(last, reply);
    let held = |name: &[u8]| stream.pending_count(group, Some(name));
    let consumers = shown_consumers(stream, group, version);
    let consumers: Vec<_> = consumers.into_iter().filter(|(name, _)| held(name) > 0).collect();
    reply.array(consumers.len());
    for (name, _) in consumers {
        reply.array(2);
        reply.bulk(name);
        reply.bulk(held(name).to_string().as_bytes());
    }
}

/// What stands behind the ids of `XCLAIM`.
#[derive(Debug, Default)]
struct Claim {
    /// When the entries count as given, instead of now.
    delivered_ms: Option<i64>,
    count: Option<u64>,
    /// Also claim entries that are not pending.
    is_forced: bool,
    only_ids: bool,
    last: Id,
}

impl Claim {
    fn parse(mut args: Args<'_>, now_ms: i64) -> Outcome<Self> {
        let mut claim = Self::default();
        while !args.is_empty() {
            match () {
                () if args.takes("FORCE") => claim.is_forced = true,
                () if args.takes("JUSTID") => claim.only_ids = true,
                () if args.takes_option("IDLE") => {
                    let ms = args.next_integer_or("ERR Invalid IDLE option argument for XCLAIM")?;
                    claim.delivered_ms = Some(now_ms.saturating_sub(ms));
                }
                () if args.takes_option("TIME") => {
                    let ms = args.next_integer_or("ERR Invalid TIME option argument for XCLAIM")?;
                    claim.delivered_ms = Some(ms);
                }
                () if args.takes_option("RETRYCOUNT") => {
                    let refusal = "ERR Invalid RETRYCOUNT option argument for XCLAIM";
                    claim.count = u64::try_from(args.next_integer_or(refusal)?).ok();
                }
                () if args.takes_option("LASTID") => claim.last = parse_id(args.next()?, 0)?,
                () => {
                    let word = text(args.next()?);
                    return refuse(format!("ERR Unrecognized XCLAIM option '{word}'"));
                }
            }
        }
        Ok(claim)
    }
}

fn min_idle(text: &[u8], refusal: &'static str) -> Outcome<u64> {
    let idle = parse_integer(text).map_err(|_| refusal)?;
    Ok(u64::try_from(idle).unwrap_or(0))
}

fn xclaim(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, group, consumer) = (step.key(1), step.arg(2), checked(step.arg(3))?);
    let known = step.scope.view::<Stream<'_>>(key)?.and_then(|stream| stream.group(group));
    let mut found = known.ok_or_else(|| no_group(key.bytes, group))?;
    let idle_ms = min_idle(step.arg(4), "ERR Invalid min-idle-time argument for XCLAIM")?;
    let mut ids = Vec::new();
    while let Some(id) = step.request.arg(5 + ids.len()).and_then(|text| parse_id(text, 0).ok()) {
        ids.push(id);
    }
    step.scope.work(ids.len() as u64 * given(group, consumer))?;
    let ages @ Ages { now_ms, .. } = step.ages()?;
    let claim = Claim::parse(step.args(5 + ids.len()), now_ms.cast_signed())?;
    let delivered = claim.delivered_ms.filter(|ms| (0..=now_ms.cast_signed()).contains(ms));
    let delivered_ms = delivered.map_or(now_ms, i64::cast_unsigned);
    introduce(step, key, group, consumer)?;
    let claimed = step.scope.edit(key, |stream: &mut Stream<'_>| {
        if claim.last > found.delivered {
            found.delivered = claim.last;
            stream.put_group(group, found);
        }
        see(stream, group, consumer, now_ms, false);
        let mut claimed = Vec::new();
        for id in ids {
            let known = stream.pending_entry(group, id);
            if stream.get(id).is_none() {
                // A deleted entry cannot be processed.
                stream.confirm(group, id);
                continue;
            }
            let is_free = known.as_ref().is_none_or(|pending| ages.is_idle(pending, idle_ms));
            if !is_free || (known.is_none() && !claim.is_forced) {
                continue;
            }
            let before = known.map_or(1, |pending| pending.count);
            let count = claim.count.unwrap_or(if claim.only_ids {
                before
            } else {
                ages.next_count(before)
            });
            let pending = Pending { consumer: consumer.to_vec(), delivered_ms, count };
            stream.deliver(group, id, &pending);
            claimed.push(id);
        }
        if !claimed.is_empty() {
            see(stream, group, consumer, now_ms, true);
        }
        Ok(claimed)
    })?;
    step.reply.array(claimed.len());
    reply_claimed(step, key, &claimed, claim.only_ids)
}

fn reply_claimed(
    step: &mut Step<'_, '_, '_>,
    key: Key<'_>,
    claimed: &[Id],
    only_ids: bool,
) -> Outcome {
    let stream = step.scope.view::<Stream<'_>>(key)?;
    for id in claimed {
        match only_ids {
            true => reply_id(*id, step.reply),
            false => reply_given(stream.as_ref(), *id, step.reply),
        }
    }
    Ok(())
}

fn xautoclaim(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, group, consumer) = (step.key(1), step.arg(2), checked(step.arg(3))?);
    let idle_ms = min_idle(step.arg(4), "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let (start, mut args) = (parse_end(step.arg(5), true)?, step.args(6));
    let (mut count, mut only_ids) = (stream_costs::CLAIM_COUNT, false);
    while !args.is_empty() {
        match () {
            () if args.takes_option("COUNT") => {
                let refusal = "ERR COUNT must be > 0";
                let wanted = args.next_natural(refusal)?;
                // Redis reserves 16 bytes for each.
                let fits = |count: &usize| (1..=isize::MAX as usize / 16).contains(count);
                count = Some(wanted).filter(fits).ok_or(refusal)?;
            }
            () if args.takes("JUSTID") => only_ids = true,
            () => return Err(SYNTAX),
        }
    }
    let stream = step.scope.view::<Stream<'_>>(key)?.filter(|it| it.group(group).is_some());
    let pending = stream.ok_or_else(|| no_group(key.bytes, group))?.pending_count(group, None);
    // So that a call ends, however much is not to be claimed.
    let attempts = count.saturating_mul(stream_costs::CLAIM_ATTEMPTS);
    let (looked_at, claimed) = (pending.min(attempts as u64), pending.min(count as u64));
    step.scope.work(looked_at + claimed.saturating_mul(given(group, consumer)))?;
    let ages @ Ages { now_ms, .. } = step.ages()?;
    introduce(step, key, group, consumer)?;
    let (next, claimed, deleted) = step.scope.edit(key, |stream: &mut Stream<'_>| {
        see(stream, group, consumer, now_ms, false);
        let (mut claimed, mut deleted) = (Vec::new(), Vec::new());
        let all: Vec<_> = stream.pending(group, start).take(attempts.saturating_add(1)).collect();
        let mut next = Id::MIN;
        for (index, (id, pending)) in all.into_iter().enumerate() {
            if index == attempts || claimed.len() + deleted.len() == count {
                next = id;
                break;
            }
            if stream.get(id).is_none() {
                stream.confirm(group, id);
                deleted.push(id);
            } else if ages.is_idle(&pending, idle_ms) {
                let count = if only_ids { pending.count } else { ages.next_count(pending.count) };
                let consumer = consumer.to_vec();
                stream.deliver(group, id, &Pending { consumer, delivered_ms: now_ms, count });
                claimed.push(id);
            }
        }
        if !claimed.is_empty() {
            see(stream, group, consumer, now_ms, true);
        }
        Ok((next, claimed, deleted))
    })?;
    step.reply.array(3);
    reply_id(next, step.reply);
    step.reply.array(claimed.len());
    reply_claimed(step, key, &claimed, only_ids)?;
    step.reply.array(deleted.len());
    deleted.into_iter().for_each(|id| reply_id(id, step.reply));
    Ok(())
}

/// `XINFO GROUPS`
pub(super) fn show_groups(step: &mut Step<'_, '_, '_>, stream: &Stream<'_>) -> Outcome {
    let (groups, version) = (stream.groups(), step.version());
    step.reply.array(groups.len());
    for (name, group) in groups {
        let reply = &mut *step.reply;
        reply.map(6);
        reply.bulk(b"name");
        reply.bulk(name);
        reply_entry_number("consumers", shown_consumers(stream, name, version).len() as u64, reply);
        reply_entry_number("pending", stream.pending_count(name, None), reply);
        reply_progress(stream, group, reply);
    }
    Ok(())
}

fn reply_progress(stream: &Stream<'_>, group: Group, reply: &mut ReplyWriter<'_>) {
    reply.bulk(b"last-delivered-id");
    reply_id(group.delivered, reply);
    for (name, number) in [("entries-read", group.read), ("lag", stream.lag(group))] {
        reply.bulk(name.as_bytes());
        reply_number(number, reply);
    }
}

/// `XINFO CONSUMERS`
pub(super) fn show_consumers(step: &mut Step<'_, '_, '_>, stream: &Stream<'_>) -> Outcome {
    let (key, group, now_ms) = (step.arg(2), step.arg(3), step.date_ms()?);
    if stream.group(group).is_none() {
        return refuse(no_group_in(key, group));
    }
    let consumers = shown_consumers(stream, group, step.version());
    step.reply.array(consumers.len());
    for (name, consumer) in consumers {
        let reply = &mut *step.reply;
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(name);
        reply_entry_number("pending", stream.pending_count(group, Some(name)), reply);
        reply_entry_number("idle", now_ms.saturating_sub(consumer.seen_ms), reply);
        reply.bulk(b"inactive");
        let inactive = consumer.active_ms.map(|ms| now_ms.saturating_sub(ms).cast_signed());
        reply.integer(inactive.unwrap_or(-1));
    }
    Ok(())
}

/// The groups of `XINFO STREAM ... FULL`.
pub(super) fn describe_groups(
    stream: &Stream<'_>,
    most: usize,
    version: Version,
    reply: &mut ReplyWriter<'_>,
) {
    let groups = stream.groups();
    reply.array(groups.len());
    for (name, group) in groups {
        reply.map(7);
        reply.bulk(b"name");
        reply.bulk(name);
        reply_progress(stream, group, reply);
        reply_entry_number("pel-count", stream.pending_count(name, None), reply);
        reply.bulk(b"pending");
        let pending: Vec<_> = stream.pending(name, Id::MIN).take(most).collect();
        reply.array(pending.len());
        for (id, pending) in pending {
            reply.array(4);
            reply_id(id, reply);
            reply.bulk(&pending.consumer);
            reply.integer(pending.delivered_ms.cast_signed());
            reply.integer(pending.count.cast_signed());
        }
        reply.bulk(b"consumers");
        describe_consumers(stream, name, most, version, reply);
    }
}

fn describe_consumers(
    stream: &Stream<'_>,
    group: &[u8],
    most: usize,
    version: Version,
    reply: &mut ReplyWriter<'_>,
) {
    let consumers = shown_consumers(stream, group, version);
    reply.array(consumers.len());
    for (name, consumer) in consumers {
        reply.map(5);
        reply.bulk(b"name");
        reply.bulk(name);
        reply_entry_number("seen-time", consumer.seen_ms, reply);
        reply.bulk(b"active-time");
        reply.integer(consumer.active_ms.map_or(-1, u64::cast_signed));
        reply_entry_number("pel-count", stream.pending_count(group, Some(name)), reply);
        reply.bulk(b"pending");
        let held: Vec<Id> = stream.held(group, name, Id::MIN).take(most).collect();
        reply.array(held.len());
        for id in held {
            let pending = stream.pending_entry(group, id);
            reply.array(3);
            reply_id(id, reply);
            reply.integer(pending.as_ref().map_or(0, |it| it.delivered_ms.cast_signed()));
            reply.integer(pending.map_or(0, |it| it.count.cast_signed()));
        }
    }
}
