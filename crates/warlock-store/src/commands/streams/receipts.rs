//! Commands that settle entries of a stream with the groups that read it: they delete what has been
//! processed, or give back what has not.

use std::collections::BTreeSet;
use std::ops::Range;

use warlock_data::value::stream::{Id, Stream};
use warlock_keyspace::keyspace::notification::Notification;

use super::consumers::{given, no_group, text};
use super::ids::parse_id;
use crate::commands::args::Args;
use crate::commands::spec::{ChangeSign, CommandSpec, Counted, Growth, Property, rows, write};
use crate::commands::step::Step;
use crate::commands::{Outcome, SYNTAX, refuse};

const SETTLED_COST: &str = "O(G*log(N)) for each entry, with G groups";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("xdelex", -5, |step| delete(step, None), "fast", "stream")
        .change_sign(ChangeSign::StreamLength)
        .notifies("xdel")
        .key("RW delete")
        .docs("8.2.0", SETTLED_COST, "Remove entries, with regard to the groups that need them")
        .usage("key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]"),
    write("xackdel", -6, |step| delete(step, Some(step.arg(2))), "fast", "stream")
        .counts(Counted::Named)
        .change_sign(ChangeSign::StreamLength)
        .notifies("xdel")
        .key("RW update delete")
        .docs("8.2.0", SETTLED_COST, "Confirm that entries were processed, and remove them")
        .usage("key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]"),
    write("xnack", -7, xnack, "fast", "stream")
        .with(Property::ChangesOnlyGroups)
        .grows(Growth::Unbounded)
        .change_sign(ChangeSign::Never)
        .silent()
        .key("RW update")
        .docs("8.8.0", "O(log(N)) for each entry", "Release entries for any consumer to claim")
        .usage(
            "key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]",
        ),
];

/// What the removal of an entry does about groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum References {
    /// It stays pending in them.
    Kept,
    /// It is no longer pending in any.
    Removed,
    /// It is removed only if each has been given it, and has confirmed it.
    Acknowledged,
}

impl References {
    /// Takes the option if it comes next and is the first of its kind, and says whether it did.
    pub(super) fn take(args: &mut Args<'_>, taken: &mut Option<Self>) -> bool {
        let named =
            [("KEEPREF", Self::Kept), ("DELREF", Self::Removed), ("ACKED", Self::Acknowledged)];
        let before = args.len();
        *taken = taken.or_else(|| args.choice(&named));
        args.len() < before
    }
}

/// The groups of a stream.
#[derive(Debug)]
pub(super) struct Referrers {
    names: Vec<Vec<u8>>,
    /// All of them have been given the entries up to this one.
    delivered: Id,
}

impl Referrers {
    pub(super) fn of(stream: &Stream<'_>) -> Self {
        let groups = stream.groups();
        let delivered = groups.iter().map(|(_, group)| group.delivered).min().unwrap_or(Id::MAX);
        Self { names: groups.into_iter().map(|(name, _)| name.to_vec()).collect(), delivered }
    }

    /// Ends the pending of an entry in all of them.
    fn forget(&self, stream: &mut Stream<'_>, id: Id) {
        self.names.iter().for_each(|name| drop(stream.confirm(name, id)));
    }

    /// The same for the entries at these positions, of which there is at least one.
    pub(super) fn forget_run(&self, stream: &mut Stream<'_>, run: Range<u64>) {
        let id_at = |index| stream.iter_from(index).next().map_or(Id::MAX, |(id, _)| id);
        let (first, last) = (id_at(run.start), id_at(run.end - 1));
        for name in &self.names {
            let ids = stream.pending(name, first).map(|(id, _)| id).take_while(|id| *id <= last);
            let ids: Vec<Id> = ids.filter(|id| stream.get(*id).is_some()).collect();
            ids.into_iter().for_each(|id| drop(stream.confirm(name, id)));
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Whether one of them has yet to be given an entry, or to confirm it.
    pub(super) fn need(&self, stream: &Stream<'_>, id: Id) -> bool {
        id > self.delivered || self.names.iter().any(|it| stream.pending_entry(it, id).is_some())
    }

    /// How many of the first entries all of them have been given.
    pub(super) fn delivered_count(&self, stream: &Stream<'_>) -> u64 {
        stream.behind(self.delivered)
    }

    /// The work of finding them, and of looking for so many entries in each.
    pub(super) fn cost(&self, entries: u64) -> u64 {
        let each: u64 = self.names.iter().map(|name| 2 + name.len() as u64 / 32).sum();
        each.saturating_mul(entries.saturating_add(1))
    }
}

/// Replies for one entry.
const DELETED: i64 = 1;
const MISSING: i64 = -1;
const NEEDED: i64 = 2;

/// `XDELEX`, or `XACKDEL` for a group.
fn delete(step: &mut Step<'_, '_, '_>, group: Option<&[u8]>) -> Outcome {
    let key = step.key(1);
    let args = step.args(2 + usize::from(group.is_some()));
    let stream = step.scope.view::<Stream<'_>>(key)?;
    let (references, ids) = parse_deletion(args)?;
    let stream = stream.filter(|it| group.is_none_or(|group| it.group(group).is_some()));
    let Some(stream) = stream else { return reply_codes(step, &vec![MISSING; ids.len()]) };
    let ids = ids.into_iter().map(|text| parse_id(text, 0)).collect::<Outcome<Vec<Id>>>()?;
    let referrers = (references != References::Kept).then(|| Referrers::of(&stream));
    let cost = referrers.as_ref().map_or(0, |it| it.cost(ids.len() as u64));
    step.scope.work(cost.saturating_add(ids.len() as u64))?;
    // What happens in groups is no news to subscribers, and aborts no transaction.
    let notification = std::mem::replace(&mut step.scope.notification, Notification::NONE);
    let mut doomed = BTreeSet::new();
    let codes = step.scope.edit(key, |stream: &mut Stream<'_>| {
        let settle = |id: Id| {
            if group.is_some_and(|group| stream.confirm(group, id).is_none()) {
                return MISSING;
            }
            match &referrers {
                Some(all) if references == References::Removed => all.forget(stream, id),
                Some(all) if all.need(stream, id) => return NEEDED,
                Some(_) | None => {}
            }
            let is_there = stream.get(id).is_some() && doomed.insert(id);
            if is_there || group.is_some() { DELETED } else { MISSING }
        };
        Ok(ids.into_iter().map(settle).collect::<Vec<i64>>())
    })?;
    step.scope.notification = notification;
    step.scope.edit(key, |stream: &mut Stream<'_>| {
        doomed.into_iter().for_each(|id| _ = stream.remove(id));
        Ok(())
    })?;
    reply_codes(step, &codes)
}

fn parse_deletion(mut args: Args<'_>) -> Outcome<(References, Vec<&[u8]>)> {
    let (mut references, mut ids) = (None, None);
    while !args.is_empty() {
        match () {
            () if References::take(&mut args, &mut references) => {}
            () if args.takes_option("IDS") => {
                let wrong = "ERR Number of IDs must be a positive integer";
                let few = "ERR The `numids` parameter must match the number of arguments";
                ids = Some(counted_ids(&mut args, wrong, few)?);
            }
            () => return Err(SYNTAX),
        }
    }
    Ok((references.unwrap_or(References::Kept), ids.ok_or(SYNTAX)?))
}

/// A number and so many words. The errors are for a `wrong` number, and for too `few` words.
fn counted_ids<'a>(
    args: &mut Args<'a>,
    wrong: &'static str,
    few: &'static str,
) -> Outcome<Vec<&'a [u8]>> {
    let count = Some(args.next_natural(wrong)?).filter(|count| *count > 0).ok_or(wrong)?;
    Ok(args.several(count).ok_or(few)?)
}

fn reply_codes(step: &mut Step<'_, '_, '_>, codes: &[i64]) -> Outcome {
    step.reply.array(codes.len());
    codes.iter().for_each(|code| step.reply.integer(*code));
    Ok(())
}

/// What a release does to the count of deliveries.
#[derive(Clone, Copy, Debug)]
enum Recount {
    /// The last delivery does not count.
    Undo,
    Keep,
    Set(u64),
}

fn xnack(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, group, mut args) = (step.key(1), step.arg(2), step.args(3));
    let known = step.scope.view::<Stream<'_>>(key)?.and_then(|stream| stream.group(group));
    known.ok_or_else(|| no_group(key.bytes, group))?;
    let fatal = Recount::Set(i64::MAX.cast_unsigned());
    let mode = args.choice(&[("SILENT", Recount::Undo), ("FAIL", Recount::Keep), ("FATAL", fatal)]);
    let mut recount = mode.ok_or("ERR mode must be SILENT, FAIL, or FATAL")?;
    let (mut ids, mut is_forced) = (None, false);
    while !args.is_empty() {
        match () {
            () if args.takes("FORCE") => is_forced = true,
            () if args.takes_option("IDS") => {
                let wrong = "ERR numids must be a positive integer";
                ids =
                    Some(counted_ids(&mut args, wrong, "ERR number of IDs doesn't match numids")?);
            }
            () if args.takes_option("RETRYCOUNT") => {
                let count = u64::try_from(args.next_integer()?);
                recount =
                    Recount::Set(count.map_err(|_| "ERR Invalid RETRYCOUNT value, must be >= 0")?);
            }
            () => return refuse(format!("ERR Unrecognized XNACK option '{}'", text(args.next()?))),
        }
    }
    let ids = ids.ok_or(SYNTAX)?.into_iter().map(|text| parse_id(text, 0));
    let ids = ids.collect::<Outcome<Vec<Id>>>()?;
    step.scope.work(ids.len() as u64 * given(group, b""))?;
    let released = step.scope.edit(key, |stream: &mut Stream<'_>| {
        let mut released = 0;
        for id in ids {
            let forced = || (is_forced && stream.get(id).is_some()).then_some(0);
            let known = stream.pending_entry(group, id).map(|pending| pending.count);
            let Some(count) = known.or_else(forced) else { continue };
            let count = match recount {
                Recount::Undo => count.saturating_sub(1),
                Recount::Keep => count,
                Recount::Set(count) => count,
            };
            stream.release(group, id, count);
            released += 1;
        }
        Ok(released)
    })?;
    step.count(released)
}
