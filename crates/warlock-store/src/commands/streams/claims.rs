//! `XCLAIM` and `XAUTOCLAIM`: give pending entries to another consumer.

use warlock_data::base::placement::Key;
use warlock_data::value::stream::{Id, Pending, Stream};

use super::consumers::{checked, given, introduce, no_group, see, text};
use super::delivery::reply_given;
use super::ids::{parse_end, parse_id, reply_id};
use super::resets::is_deliverable;
use crate::commands::args::Args;
use crate::commands::effort::Effort;
use crate::commands::step::Step;
use crate::commands::streams::idle::Ages;
use crate::commands::{Outcome, SYNTAX, parse_integer, refuse};

/// `XAUTOCLAIM` looks at so many pending entries for each that it may claim.
const CLAIM_ATTEMPTS: usize = 10;

/// It claims at most so many without `COUNT`.
const CLAIM_COUNT: usize = 100;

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

pub(super) fn xclaim(step: &mut Step<'_, '_, '_>) -> Outcome {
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
            let is_kept = known.is_some() && is_deliverable(stream, id, ages.version);
            if !is_kept && stream.get(id).is_none() {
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
    let version = step.version();
    let stream = step.scope.view::<Stream<'_>>(key)?;
    for id in claimed {
        match only_ids {
            true => reply_id(*id, step.reply),
            false => reply_given(stream.as_ref(), (*id, &[]), version, step.reply),
        }
    }
    Ok(())
}

pub(super) fn xautoclaim(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, group, consumer) = (step.key(1), step.arg(2), checked(step.arg(3))?);
    let idle_ms = min_idle(step.arg(4), "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let start = parse_end(step.arg(5), true)?;
    let (count, only_ids) = parse_autoclaim(step.args(6))?;
    let stream = step.scope.view::<Stream<'_>>(key)?.filter(|it| it.group(group).is_some());
    let pending = stream.ok_or_else(|| no_group(key.bytes, group))?.pending_count(group, None);
    // So that a call ends, however much is not to be claimed.
    let attempts = count.saturating_mul(CLAIM_ATTEMPTS);
    let (looked_at, claimed) = (pending.min(attempts as u64), pending.min(count as u64));
    let each = given(group, consumer);
    let effort = Effort::begin(step.scope, looked_at + claimed.saturating_mul(each), 1)?;
    let ages @ Ages { now_ms, .. } = step.ages()?;
    // Entries with their counts of deliveries. One that was deleted has none.
    let (mut next, mut found) = (Id::MIN, Vec::new());
    if let Some(stream) = step.scope.view::<Stream<'_>>(key)? {
        for (index, (id, pending)) in stream.pending(group, start).enumerate() {
            if index == attempts || found.len() == count || !effort.admits(1) {
                next = id;
                break;
            }
            match is_deliverable(&stream, id, ages.version) {
                false => found.push((id, None)),
                true if ages.is_idle(&pending, idle_ms) => found.push((id, Some(pending.count))),
                true => continue,
            }
            effort.count(each);
        }
    }
    effort.settle(step.scope)?;
    introduce(step, key, group, consumer)?;
    let (claimed, deleted) = step.scope.edit(key, |stream: &mut Stream<'_>| {
        see(stream, group, consumer, now_ms, false);
        let (mut claimed, mut deleted) = (Vec::new(), Vec::new());
        for (id, count) in found {
            if let Some(count) = count {
                let count = if only_ids { count } else { ages.next_count(count) };
                let consumer = consumer.to_vec();
                stream.deliver(group, id, &Pending { consumer, delivered_ms: now_ms, count });
                claimed.push(id);
            } else {
                stream.confirm(group, id);
                deleted.push(id);
            }
        }
        if !claimed.is_empty() {
            see(stream, group, consumer, now_ms, true);
        }
        Ok((claimed, deleted))
    })?;
    step.reply.array(3);
    reply_id(next, step.reply);
    step.reply.array(claimed.len());
    reply_claimed(step, key, &claimed, only_ids)?;
    step.reply.array(deleted.len());
    deleted.into_iter().for_each(|id| reply_id(id, step.reply));
    Ok(())
}

/// The `COUNT` of `XAUTOCLAIM`, and whether it has `JUSTID`.
fn parse_autoclaim(mut args: Args<'_>) -> Outcome<(usize, bool)> {
    let (mut count, mut only_ids) = (CLAIM_COUNT, false);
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
    Ok((count, only_ids))
}
