//! Replays the revisions of the etcd keys on a model, and compares every reply with it (E1 to E7).
//!
//! A revision comes from the acknowledged write that has its number. Otherwise a write of unknown
//! outcome or the end of a lease must explain the events that the follower got. If those were
//! compacted first, the states are unknown until the next listing.

mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use warlock_resp::Value::{self, Array, Integer};

use self::model::{Execution, Keys, Pair, after, has_written};
use crate::actors::etcd::{
    ALL_KEYS, Call, Calls, LEASE_SECONDS, Operands, Operation, Request, Span,
};
use crate::check::{TtlBound, Violation};

type Verdict = Result<(), Violation>;

struct Replay<'a> {
    calls: &'a Calls,
    bound: &'a TtlBound,
    states: BTreeMap<i64, Keys<'a>>,
    events: BTreeMap<i64, Vec<Pair<'a>>>,
    /// Writes of unknown outcome whose value has not appeared.
    uncertain: Vec<&'a Call>,
}

/// Returns how many revisions it has replayed.
pub fn judge_etcd(calls: &Calls, bound: &TtlBound) -> Result<u64, Violation> {
    let uncertain = calls.all.iter().filter(|it| it.reply.is_none()).collect();
    let states = BTreeMap::from([(1, Keys::new())]);
    let mut replay = Replay { calls, bound, states, events: BTreeMap::new(), uncertain };
    replay.run()?;
    calls.all.iter().try_for_each(|call| replay.judge(call))?;
    Ok(replay.events.len() as u64)
}

impl<'a> Replay<'a> {
    fn run(&mut self) -> Verdict {
        let (mut writes, mut listings, mut heard) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for call in &self.calls.all {
            let Some((base, revision)) = base(call).zip(call.revision()) else { continue };
            require(base >= call.known, "E1", call, "misses a revision that a client had seen")?;
            let is_alone = base == revision || writes.insert(revision, call).is_none();
            require(is_alone, "E1", call, "has the revision of another write")?;
            match (&call.request, call.fields()) {
                (Request::Read(it, _), [Array(pairs), ..]) if *it == Operation::LIST => {
                    let pairs = pairs.iter().filter_map(Pair::parse);
                    listings.insert(revision, pairs.map(|it| (it.key, it)).collect::<Keys<'_>>());
                }
                (Request::Changes { span, .. }, [Array(page), ..]) if *span == ALL_KEYS => {
                    let events = events_of(page);
                    let revisions = events.chunk_by(|one, next| one.revision == next.revision);
                    heard.extend(revisions.map(|it| (it[0].revision, it.to_vec())));
                }
                _ => {}
            }
        }
        for revision in 2..=self.calls.newest {
            let events = match (writes.get(&revision), heard.remove(&revision)) {
                _ if !self.states.contains_key(&(revision - 1)) => None,
                (Some(write), _) => self.effect(write, revision),
                (None, Some(events)) => self.explain(&events, revision).map(|()| Some(events))?,
                (None, None) => None,
            };
            if let Some(events) = events {
                self.states.insert(revision, after(&self.states[&(revision - 1)], &events));
                self.events.insert(revision, events);
            } else {
                self.states.extend(listings.remove_entry(&revision));
            }
        }
        Ok(())
    }

    /// The events of a call, if it can have made this revision.
    fn effect(&self, call: &'a Call, revision: i64) -> Option<Vec<Pair<'a>>> {
        let Request::Write(operation, with) = &call.request else { return None };
        let mut execution = Execution::new(&self.states, revision - 1, with);
        execution.run(operation);
        (call.known < revision).then_some(execution.events)
    }

    /// Finds the cause of a revision that no client was told to be its own.
    fn explain(&mut self, events: &[Pair<'a>], revision: i64) -> Verdict {
        let fits = |call: &&'a Call| self.effect(call, revision).is_some_and(|it| it == events);
        if let Some(place) = self.uncertain.iter().position(fits) {
            // Deletions alone do not show whose they are.
            if events.iter().any(|it| it.version > 0) {
                self.uncertain.swap_remove(place);
            }
            return Ok(());
        }
        let before = &self.states[&(revision - 1)];
        let first = before.get(&events[0].key).filter(|_| events[0].version == 0);
        let lease = first.map_or(0, |it| it.lease);
        let ended = before.values().filter(|it| it.lease == lease).map(|it| it.deleted(revision));
        let witnesses = self.calls.all.iter().filter(|it| it.revision() >= Some(revision));
        let seen_ns = witnesses.map(|it| it.ended_ns).min().unwrap_or(u64::MAX);
        let (rule, fault) = match lease {
            0 => ("E1", "is not the whole effect of any request"),
            _ if !ended.eq(events.iter().copied()) => ("E6", "is not the whole end of a lease"),
            _ if !self.may_be_over(lease, seen_ns) => ("E6", "ends a lease early"),
            _ => return Ok(()),
        };
        let sentence = format!("revision {revision} {fault}: {events:?}");
        Err(Violation::safety(rule, &[], sentence.replace("..", "")))
    }

    fn judge(&self, call: &'a Call) -> Verdict {
        let says = |words| call.refusal().is_some_and(|text| text.ends_with(words));
        let is_over = says("lease not found") || matches!(call.fields(), [_, Integer(0), _]);
        match (&call.request, base(call)) {
            (&Request::Revoke(lease), Some(revision)) => {
                let mut later = self.states.range(revision..).flat_map(|(_, keys)| keys.values());
                require(later.all(|it| it.lease != lease), "E6", call, "leaves a key")
            }
            (Request::Write(_, Operands { lease, .. }) | Request::Revoke(lease), None)
            | (Request::Renew(lease), _)
                if is_over =>
            {
                require(self.may_be_over(*lease, call.ended_ns), "E6", call, "finds an early end")
            }
            (Request::Write(_, with) | Request::Read(_, with), None) if says("compacted") => {
                require(self.may_be_compacted(with.old, call), "E3", call, "has lost its revision")
            }
            (Request::Write(operation, with) | Request::Read(operation, with), Some(base)) => {
                self.judge_transaction(call, operation, with, base)
            }
            (Request::Changes { start, span, .. }, Some(_)) => self.judge_page(call, *start, span),
            _ => Ok(()),
        }
    }

    fn judge_transaction(
        &self,
        call: &Call,
        operation: &Operation,
        with: &'a Operands,
        base: i64,
    ) -> Verdict {
        let Some(keys) = self.states.get(&base) else { return Ok(()) };
        let mut execution = Execution::new(&self.states, base, with);
        let (expected, is_old) = (execution.run(operation), execution.has_read_old);
        let hides = |it: &Call| compacts(it, with.old) && it.ended_ns < call.asked_ns;
        require(!is_old || !self.calls.all.iter().any(hides), "E7", call, "reads below the floor")?;
        if call.reply == Some(expected) || (is_old && !self.states.contains_key(&with.old)) {
            return Ok(());
        }
        let sentence = format!("{call} has a wrong result for revision {base}, which has {keys:?}");
        Err(Violation::safety(if is_old { "E3" } else { "E2" }, &[], sentence.replace("..", "")))
    }

    fn judge_page(&self, call: &Call, start: i64, span: &Span) -> Verdict {
        let [ref page, Integer(covered), Integer(newest), Integer(floor), _] = *call.fields()
        else {
            return require(false, "E4", call, "has a malformed reply");
        };
        require(floor <= newest, "E7", call, "finds the newest revision compacted")?;
        let Array(page) = page else {
            let is_gone = start < floor && self.may_be_compacted(start, call);
            return require(is_gone, "E4", call, "has lost events that nobody compacted");
        };
        let advances = (start.min(newest)..=newest).contains(&covered);
        require(advances, "E5", call, "reports a wrong progress")?;
        let mut events = events_of(page).into_iter().peekable();
        for revision in start.max(2)..=covered {
            let got = std::iter::from_fn(|| events.next_if(|it| it.revision == revision));
            let is_whole = match self.events.get(&revision) {
                Some(all) => got.eq(all.iter().copied().filter(|it| span.contains(&it.key))),
                None => got.count() > 0 || *span != ALL_KEYS,
            };
            let rule = if revision == covered { "E5" } else { "E4" };
            require(is_whole, rule, call, "covers a revision without exactly its events")?;
        }
        require(events.next().is_none(), "E4", call, "has an event out of order")?;
        for (event, previous) in events_of(page).iter().zip(page.iter().skip(1).step_by(2)) {
            let Some(before) = self.states.get(&(event.revision - 1)) else { continue };
            let is_right = Pair::parse(previous).as_ref() == before.get(&event.key);
            let is_stripped = *previous == Value::Null && event.revision <= floor;
            require(is_right || is_stripped, "E4", call, "has a wrong previous value")?;
        }
        Ok(())
    }

    fn may_be_compacted(&self, revision: i64, call: &Call) -> bool {
        let hides = |it: &Call| compacts(it, revision) && it.asked_ns <= call.ended_ns;
        self.calls.overflows || self.calls.all.iter().any(hides)
    }

    fn may_be_over(&self, lease: i64, at_ns: u64) -> bool {
        let revokes = |it: &Call| {
            matches!(it.request, Request::Revoke(id) if id == lease)
                && it.refusal().is_none()
                && it.asked_ns <= at_ns
        };
        let prolongs = |it: &Call| {
            matches!(it.fields(), [Integer(id), Integer(1..), _] if *id == lease)
                && at_ns < self.bound.readable_until_ns(it.asked_ns, LEASE_SECONDS * 1000)
        };
        self.calls.all.iter().any(revokes) || !self.calls.all.iter().any(prolongs)
    }
}

/// Whether a call has compacted a revision away, or may have.
fn compacts(call: &Call, revision: i64) -> bool {
    matches!(call.request, Request::Compact(floor) if floor > revision) && call.refusal().is_none()
}

/// The revision that a transaction began with, or that in the result of another call.
fn base(call: &Call) -> Option<i64> {
    let reply = call.reply.as_ref()?;
    let has_raised = matches!(&call.request, Request::Write(it, _) if has_written(it, reply));
    Some(call.revision()? - i64::from(has_raised))
}

fn events_of(page: &[Value]) -> Vec<Pair<'_>> {
    page.iter().step_by(2).map(|it| Pair::parse(it).unwrap_or_default()).collect()
}

fn require(holds: bool, rule: &'static str, call: &Call, fault: &str) -> Verdict {
    if holds { Ok(()) } else { Err(Violation::safety(rule, &[], format!("{call} {fault}"))) }
}
