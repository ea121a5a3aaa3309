//! The pauses of the cluster that this node knows of.
//!
//! Each member repeats them to all others, so one that restarts or was cut off joins for the time
//! that is left. It also remembers those that were ended early, to tell a member that missed that.

use std::collections::BTreeMap;

use warlock_paxos::{Instant, Span};

use crate::api::queries::{Query, QueryId};
use crate::limits::PAUSES_MAX;

#[derive(Debug, Default)]
pub(super) struct Pauses(BTreeMap<QueryId, Pause>);

#[derive(Clone, Copy, Debug)]
struct Pause {
    until: Instant,
    all: bool,
    is_ended: bool,
}

impl Pause {
    fn lasts(&self, now: Instant) -> bool {
        !self.is_ended && now < self.until
    }
}

impl Pauses {
    pub(super) fn begin(&mut self, id: QueryId, until: Instant, all: bool) {
        if self.0.len() >= PAUSES_MAX
            && let Some((&first, _)) = self.0.iter().min_by_key(|(_, pause)| pause.until)
        {
            self.0.remove(&first);
        }
        self.0.entry(id).or_insert(Pause { until, all, is_ended: false });
    }

    /// Ends one pause. Returns whether it was the last in force.
    pub(super) fn end(&mut self, now: Instant, id: QueryId) -> bool {
        let Some(pause) = self.0.get_mut(&id).filter(|pause| pause.lasts(now)) else {
            return false;
        };
        pause.is_ended = true;
        !self.0.values().any(|pause| pause.lasts(now))
    }

    pub(super) fn end_all(&mut self) {
        self.0.values_mut().for_each(|pause| pause.is_ended = true);
    }

    /// Forgets the pauses that are over on all members.
    pub(super) fn expire(&mut self, now: Instant, patience: Span) {
        self.0.retain(|_, pause| now < pause.until.after(patience));
    }

    pub(super) fn contains(&self, id: QueryId) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn is_ended(&self, id: QueryId) -> bool {
        self.0.get(&id).is_some_and(|pause| pause.is_ended)
    }

    /// What is left of a pause.
    pub(super) fn remainder(&self, now: Instant, id: QueryId) -> Option<Query> {
        let pause = self.0.get(&id).filter(|pause| pause.lasts(now))?;
        Some(Query::Pause { millis: pause.until.since(now).millis(), all: pause.all })
    }

    /// The longest pause of each kind. The others add nothing to them.
    pub(super) fn to_spread(&self, now: Instant) -> Vec<(QueryId, Query)> {
        let longest = |all: bool| {
            let of_kind = self.0.iter().filter(|(_, pause)| pause.lasts(now) && pause.all == all);
            let (&id, _) = of_kind.max_by_key(|(_, pause)| pause.until)?;
            Some((id, self.remainder(now, id)?))
        };
        [false, true].into_iter().filter_map(longest).collect()
    }
}
