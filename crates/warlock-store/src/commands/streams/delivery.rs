//! `XREADGROUP`: delivers entries to a consumer.

use warlock_data::base::error::OVERFULL;
use warlock_data::base::placement::Key;
use warlock_data::base::version::{Feature, Version};
use warlock_data::value::stream::{Group, Id, Pending, Stream};
use warlock_keyspace::features::clients::blocked::Wait;
use warlock_keyspace::features::room;
use warlock_resp::ReplyWriter;

use super::consumers::{checked, given, introduce, no_group, see};
use super::ids::{parse_id, reply_entry_with, reply_id};
use super::reading::{Reading, reply_stream, reply_streams};
use super::resets;
use crate::commands::step::Step;
use crate::commands::streams::idle::{Ages, Idle};
use crate::commands::{Outcome, SYNTAX, refuse};

pub(super) fn xreadgroup(step: &mut Step<'_, '_, '_>) -> Outcome {
    let reading = Reading::parse(step.args(1), true, step.version())?;
    let (group, consumer) = reading.group.ok_or("ERR Missing GROUP option for XREADGROUP")?;
    let (hasher, ages) = (step.scope.hasher, step.ages()?);
    let cost = given(group, checked(consumer)?);
    let is_metered = ages.version.has(Feature::MeteredWork);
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
            text if is_metered => {
                let first = parse_id(text, 0).ok().and_then(|id| id.next());
                first.map_or(0, |id| stream.held_count(group, consumer, id)) + new
            }
            _ => stream.pending_count(group, Some(consumer)) + new,
        };
        let entries = entries.min(reading.most() as u64);
        new += if *text == b">" { entries } else { 0 };
        let claim_ms = reading.claim_ms.filter(|_| *text == b">");
        let pending = claim_ms.map_or(0, |_| stream.pending_count(group, None));
        let is_unrecorded = entries == 0 || (*text == b">" && reading.needs_no_confirmation);
        let each = if is_metered && is_unrecorded { cost / UNRECORDED_SHARE } else { cost };
        step.scope.work(entries.max(1).saturating_mul(each).saturating_add(2 * pending))?;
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
            b"+" if ages.version.has(Feature::NewerOptions) => return refuse(meaningless('+')),
            text => Some(parse_id(text, 0)?),
        };
        wanted.push((key, id, idle));
    }
    // It goes on when the memory is full, as that empties streams; but what is pending grows.
    if new > 0 && !reading.needs_no_confirmation && step.scope.is_overfull() {
        room::refuse(step.scope, OVERFULL)?;
    }
    give(step, &reading, wanted, ages)
}

/// A delivery that makes nothing pending costs this fraction (1/n) of one that does.
const UNRECORDED_SHARE: u64 = 4;

fn meaningless(id: char) -> String {
    format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
         of this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} \
         ID would just return an empty result set."
    )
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
            let new = give_new(stream, group, consumer, most, ages, holds);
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
            let numbers = facts.as_ref().map_or(&[][..], |facts| facts);
            reply_given(stream.as_ref(), (id, numbers), ages.version, step.reply);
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

/// An entry with numbers behind its fields. One that was deleted is only its id, or in a feed a
/// reset.
pub(super) fn reply_given(
    stream: Option<&Stream<'_>>,
    (id, numbers): (Id, &[u64]),
    version: Version,
    reply: &mut ReplyWriter<'_>,
) {
    match stream.and_then(|stream| stream.get(id)) {
        Some(words) => reply_entry_with(id, words, numbers, reply),
        None if stream.is_some_and(|it| resets::is_trimmed(it, id, version)) => {
            resets::reply_reset(id, numbers, reply);
        }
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
    Ages { now_ms, version }: Ages,
    holds: bool,
) -> Vec<Id> {
    let mut group = stream.group(name).unwrap_or_default();
    let start = stream.behind(group.delivered);
    let skipped = resets::skip_missed(stream, group, version);
    let new = stream.iter_from(start).map(|(id, _)| id);
    let ids: Vec<Id> = skipped.map(|it| it.delivered).into_iter().chain(new).take(most).collect();
    if ids.is_empty() {
        see(stream, name, consumer, now_ms, false);
        return ids;
    }
    for id in &ids {
        let reset = skipped.filter(|it| it.delivered == *id);
        group = reset.unwrap_or_else(|| stream.advanced(group, *id));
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
        let pending = stream.pending_entry(group, *id);
        if let Some(pending) = pending.filter(|_| resets::is_deliverable(stream, *id, ages.version))
        {
            let count = ages.next_count(pending.count);
            stream.deliver(group, *id, &Pending { delivered_ms: now_ms, count, ..pending });
        }
    }
    see(stream, group, consumer, now_ms, false);
    ids
}
