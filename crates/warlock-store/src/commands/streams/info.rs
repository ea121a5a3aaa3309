//! `XPENDING`, and what `XINFO` shows of groups and consumers.

use warlock_data::base::version::{Feature, Version};
use warlock_data::value::stream::{Group, Id, Pending, Stream};
use warlock_resp::ReplyWriter;

use super::consumers::{no_group, no_group_in};
use super::ids::{parse_end, reply_id};
use crate::commands::step::Step;
use crate::commands::streams::idle::shown_consumers;
use crate::commands::{Outcome, SYNTAX, refuse, reply_entry_number, reply_number};

pub(super) fn xpending(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (group, mut args) = (step.arg(2), step.args(3));
    let mut range = None;
    if !args.is_empty() {
        let is_lenient = step.version().has(Feature::LenientXpending);
        if is_lenient && !(3..=6).contains(&args.len()) {
            return Err(SYNTAX);
        }
        let has_idle = args.takes_option("IDLE");
        let idle_ms = if has_idle { args.next_integer()? } else { 0 };
        if args.len() < 3 || (args.len() > 4 && !is_lenient) {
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
        step.scope.budget.charge(match ages.version.has(Feature::MeteredWork) {
            true if stream.pending_count(group, None) == 0 => 0,
            true => stream.consumer_count(group),
            false => stream.members(),
        });
        summarise(&stream, group, ages.version, step.reply);
        return Ok(());
    };
    let idle = |pending: &Pending| ages.idle_ms(pending).map(u64::cast_signed);
    let entry = |id| Some((id, stream.pending_entry(group, id)?));
    let wanted: Box<dyn Iterator<Item = (Id, Pending)>> =
        match consumer.filter(|_| ages.version.has(Feature::PendingByConsumer)) {
            Some(consumer) => Box::new(stream.held(group, consumer, start).filter_map(entry)),
            None => Box::new(stream.pending(group, start)),
        };
    let wanted = wanted.take_while(|(id, _)| *id <= end);
    let wanted = wanted.inspect(|_| step.scope.budget.charge(1));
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
