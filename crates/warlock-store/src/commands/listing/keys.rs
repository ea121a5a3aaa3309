//! Lists the keys of a database. All steps read one [`ReadView`].

use std::ops::Range;
use std::sync::Arc;

use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::{
    EXPIRY_PATIENCE_US, LISTED_PER_STEP, SHORT_DISK_READ, SHORT_READ,
};
use warlock_data::value::item::Item;
use warlock_data::value::tree::Tree;
use warlock_keyspace::keyspace::read_view::{Lost, Opened, ReadView};
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::visibility::{Asker, KeyVisibility};
use warlock_resp::{Protocol, ReplyWriter, Request};

use super::ListingStep;
use super::found::Found;
use super::query::{Form, Query};
use crate::commands::spec::{CommandSpec, KeyList, Listed};
use crate::commands::{ranges, scan, to_usize};

/// A `KEYS`, `SCAN`, `RANDOMKEY`, `KEY.PREFIX` or `KEY.RANGE` that is under way.
#[derive(Debug)]
pub(super) struct KeyListing {
    query: Query,
    db: usize,
    /// The estimate of log time when the command arrived.
    asked_us: u64,
    view: ReadView,
    /// The clock of the log at the moment of the view.
    clock: Clock,
    stage: Stage,
    found: Found,
}

#[derive(Debug)]
enum Stage {
    /// The view is not open.
    Closed,
    /// It walks through the tables, from this hash on.
    Walking(u64),
    /// It reads these positions of an index, and looks each key up if its name is not enough.
    Indexed {
        index: Tree,
        positions: Range<u64>,
        needs_items: bool,
    },
    /// It encodes the keys that the walk has sorted.
    Encoding,
    Done,
}

impl KeyListing {
    /// One for a request that is valid, and too much work for a single step.
    pub(super) fn of(
        shared: &Arc<Shared>,
        (spec, db, request): (&CommandSpec, usize, Request<'_>),
        asker: Asker,
        now_us: u64,
        (protocol, room): (Protocol, usize),
    ) -> Option<Self> {
        let table = shared.order().table(db);
        let short = if shared.backend.has_engine() { SHORT_DISK_READ } else { SHORT_READ };
        if shared.keys(table) <= short {
            return None;
        }
        let is_any_due = shared.volatile(table) > 0 && shared.first_due_us(table) <= now_us;
        let visibility = KeyVisibility::of_keys(asker.clone(), db);
        let Listed::Keys(list) = spec.routing.listed? else { return None };
        let mut query = match list {
            KeyList::Matching => scan::keys_query(request)?,
            KeyList::Page => scan::scan_query(request).filter(|query| query.count > short)?,
            // It has to look past the keys that are due, or hidden.
            KeyList::Any
                if visibility.is_restricted() || (is_any_due && shared.volatile(table) > short) =>
            {
                scan::any_query(shared)
            }
            KeyList::Prefix => ranges::prefix_query(request).ok()?,
            KeyList::Range => ranges::range_query(request).ok()?,
            KeyList::Any => return None,
        };
        query.visibility = if query.has_values {
            CommandSpec::visible_values(asker, db, request)
        } else {
            visibility
        };
        let index = shared.has_index.then(|| shared.read(0).tables[table].index().cloned());
        let is_long = match index.flatten().and_then(|index| query.positions(&index)) {
            None => true,
            Some(Range { start, end }) if query.is_sorted() => {
                end - start > short
                    && (query.visibility.is_restricted() || query.limit as u64 > short)
            }
            // A key that is due would send the command to the log, where it may use no index.
            Some(Range { start, end }) => {
                end - start <= query.count && (end - start > short || is_any_due)
            }
        };
        is_long.then(|| Self {
            query,
            db,
            // Without an estimate there is no time to wait for.
            asked_us: if now_us == u64::MAX { 0 } else { now_us },
            view: ReadView::new(Arc::clone(shared)),
            clock: Clock::default(),
            stage: Stage::Closed,
            found: Found::new(protocol, room),
        })
    }

    pub(super) fn step(&mut self, now_us: u64) -> ListingStep {
        let next = match std::mem::replace(&mut self.stage, Stage::Closed) {
            Stage::Closed => match self.open(now_us) {
                Some(stage) => Ok(stage),
                None => return ListingStep::Waits,
            },
            Stage::Walking(from) => self.walk(from),
            Stage::Indexed { index, positions, needs_items } => {
                self.read_index(index, positions, needs_items)
            }
            Stage::Encoding if self.found.encode_sorted(&self.query) => Ok(Stage::Encoding),
            Stage::Encoding | Stage::Done => Ok(Stage::Done),
        };
        self.stage = match next {
            Ok(_) if self.found.is_too_long() => Stage::Done,
            Ok(stage) => stage,
            Err(Lost) => Stage::Closed,
        };
        if matches!(self.stage, Stage::Done) { ListingStep::Done } else { ListingStep::More }
    }

    pub(super) fn reply(self, reply: &mut ReplyWriter<'_>) {
        assert!(matches!(self.stage, Stage::Done), "a listing replies when it is done");
        self.found.reply(&self.query, reply);
    }

    pub(super) fn memory(&self) -> usize {
        self.found.memory() + self.view.memory()
    }

    fn open(&mut self, now_us: u64) -> Option<Stage> {
        if self.awaits_expiry(now_us) {
            return None;
        }
        let query = &self.query;
        let Opened { clock, is_any_due, index } =
            self.view.open(self.db, query.from, query.has_values)?;
        self.clock = clock;
        self.found.clear();
        let positions = index.as_ref().and_then(|index| query.positions(index));
        Some(match index.zip(positions.filter(|it| it.end - it.start <= query.count)) {
            Some((index, positions)) => {
                let needs_items = is_any_due || query.has_values || query.kind.is_some();
                Stage::Indexed { index, positions, needs_items }
            }
            None => Stage::Walking(query.from),
        })
    }

    /// Whether a key was due when the command arrived, and the log is about to decide that. If the
    /// log is slow, the key is listed: a TTL is a lower bound.
    fn awaits_expiry(&self, now_us: u64) -> bool {
        let shared = &self.view.shared;
        shared.first_due_us(shared.order().table(self.db)) <= self.asked_us
            && shared.clock().log_time_us < self.asked_us
            && now_us < self.asked_us.saturating_add(EXPIRY_PATIENCE_US)
    }

    fn walk(&mut self, from: u64) -> Result<Stage, Lost> {
        let Self { query, view, clock, found, .. } = self;
        // A page of `SCAN` also counts the keys that do not match.
        let matters = |item: &Item| query.form == Form::Page || query.wants_key(item.key());
        let next = view.advance(from, &matters, |hash, item| {
            let is_wanted = || query.wants_key(item.key()) && query.wants_item(item, *clock);
            if found.page.admits(hash, item.key(), query.count) && is_wanted() {
                found.add(query, item);
            }
        })?;
        Ok(match next {
            _ if found.page.is_full() || found.count() == query.limit => Stage::Done,
            Some(next) => Stage::Walking(next),
            None if query.is_sorted() => Stage::Encoding,
            // No key follows the random place, so the search starts again at the first one.
            None if query.form == Form::OneKey && query.from > 0 => {
                query.from = 0;
                Stage::Closed
            }
            None => Stage::Done,
        })
    }

    fn read_index(
        &mut self,
        index: Tree,
        Range { start, end }: Range<u64>,
        needs_items: bool,
    ) -> Result<Stage, Lost> {
        let Self { query, view, clock, found, .. } = self;
        let length = (end - start).min(LISTED_PER_STEP);
        let (keys, positions): (Vec<_>, _) = match query.is_reversed() {
            true => (index.iter_back(end).take(to_usize(length)).collect(), start..end - length),
            false => (index.iter_from(start).take(to_usize(length)).collect(), start + length..end),
        };
        let hasher = view.shared.hasher();
        let wanted = keys.into_iter().filter(|key| query.wants_key(key));
        for key in wanted.map(|key| hasher.key(key)).filter(|key| key.hash >= query.from) {
            match needs_items {
                true => view.look_up(key, |item| {
                    if query.wants_item(item, *clock) {
                        found.encode(query, key.bytes, Some(item));
                    }
                })?,
                false => found.encode(query, key.bytes, None),
            }
        }
        if positions.is_empty() || found.count() == query.limit {
            return Ok(Stage::Done);
        }
        Ok(Stage::Indexed { index, positions, needs_items })
    }
}
