//! What the batches that are *pending* on the holder of a read lease may change, as readers see it.
//!
//! Another node may have revealed such a batch, so a read must not show the state before it.
//! Everything that a read can depend on has a *mark*: the slot after the last pending batch that
//! may change it. A mark only rises, and counts while it is above the first slot that is not
//! applied. Nothing is ever removed, so a reader takes no lock and cannot miss a mark.
//!
//! The one writer is the `Forecast`.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::PENDING_MARKS;
use warlock_data::base::placement::ODD;
use warlock_data::value::item::Item;
use warlock_resp::mutant;

/// The marks of one replica.
#[derive(Debug)]
pub struct Marks {
    /// The first slot that is not applied. The marks already tell what follows from its state.
    settled: AtomicU64,
    /// The slot after the last pending one.
    end: AtomicU64,
    /// No pending batch finds a key due that is not due at this log time.
    time_us: AtomicU64,
    /// The mark of batches whose indirect effects are not marked yet, or 0.
    unreviewed: AtomicU64,
    areas: [AtomicU64; AREAS],
    /// Each name has two places, which it shares with others. The lower one is its mark.
    names: Box<[AtomicU64]>,
}

/// A part of the state that has one mark as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Area {
    /// Users, settings and the feature version. Every read depends on them.
    Rules,
    /// All keys, locks and sessions.
    Data,
    /// Some key, whichever it is.
    SomeKey,
    /// Some session, whichever it is.
    SomeSession,
    /// The scripts and functions.
    Scripts,
    /// The keys and leases of the etcd API.
    Etcd,
    /// The keys that end with a session.
    SessionKeys,
    /// The keys that have a deadline.
    VolatileKeys,
    /// The keys that exist.
    PresentKeys,
}

const AREAS: usize = Area::PresentKeys as usize + 1;

/// Something that has a mark of its own. Equal keys of all databases share theirs.
#[derive(Clone, Copy, Debug)]
pub enum Name {
    /// The key with this hash.
    Key(u64),
    /// The lock whose name has this hash.
    Lock(u64),
    /// The session with this number.
    Session(u64),
}

impl Name {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "a few bits of each half are used")]
    const fn places(self) -> [usize; 2] {
        let hash = match self {
            Self::Key(hash) => hash,
            Self::Lock(hash) => !hash,
            Self::Session(number) => number.wrapping_mul(ODD),
        };
        [hash as usize % PENDING_MARKS, (hash >> u32::BITS) as usize % PENDING_MARKS]
    }
}

impl Default for Marks {
    fn default() -> Self {
        Self {
            settled: AtomicU64::new(0),
            end: AtomicU64::new(0),
            time_us: AtomicU64::new(0),
            unreviewed: AtomicU64::new(0),
            areas: Default::default(),
            names: std::iter::repeat_with(AtomicU64::default).take(PENDING_MARKS).collect(),
        }
    }
}

impl Marks {
    /// Records that a batch below the slot `mark` may change anything in `area`.
    pub fn raise_area(&self, area: Area, mark: u64) {
        raise(&self.areas[area as usize], mark);
        if matches!(area, Area::SessionKeys | Area::VolatileKeys | Area::PresentKeys) {
            self.raise_area(Area::SomeKey, mark);
        }
    }

    /// The same for one name.
    pub fn raise(&self, name: Name, mark: u64) {
        for place in name.places() {
            raise(&self.names[place], mark);
        }
        match name {
            Name::Key(_) => self.raise_area(Area::SomeKey, mark),
            Name::Session(_) => self.raise_area(Area::SomeSession, mark),
            Name::Lock(_) => {}
        }
    }

    /// Makes a batch below the slot `end` pending. It affects every read until the next review.
    pub fn publish_unreviewed(&self, end: u64) {
        raise(&self.unreviewed, end);
        raise(&self.end, end);
    }

    /// Tells readers that the marks are complete for the batches from `settled` to below `end`.
    pub fn publish_review(&self, [settled, end]: [u64; 2], time_us: u64) {
        self.time_us.store(time_us, Ordering::Release);
        raise(&self.end, end);
        self.unreviewed.store(0, Ordering::Release);
        self.settled.store(settled + u64::from(mutant!(PendingDroppedEarly)), Ordering::Release);
    }

    pub fn of_area(&self, area: Area) -> u64 {
        self.areas[area as usize].load(Ordering::Acquire)
    }

    /// The mark of a name, if that is above `settled`.
    #[inline]
    pub fn above(&self, name: Name, settled: u64) -> Option<u64> {
        let at = |place: usize| Some(self.names[place].load(Ordering::Acquire));
        let [first, second] = name.places();
        let first = at(first).filter(|mark| *mark > settled)?;
        at(second).filter(|mark| *mark > settled).map(|mark| mark.min(first))
    }

    /// The outlook on the pending batches below `horizon`, if there are any.
    #[inline]
    pub fn outlook(&self, horizon: u64) -> Option<Outlook<'_>> {
        // The writer stores these in the opposite order.
        let settled = self.settled.load(Ordering::Acquire);
        let end = self.end.load(Ordering::Acquire).min(horizon);
        if end <= settled {
            return None;
        }
        let unreviewed = self.unreviewed.load(Ordering::Acquire);
        let time_us = self.time_us.load(Ordering::Acquire);
        let awaited = Cell::new(unreviewed.max(self.of_area(Area::Rules)));
        Some(Outlook { marks: self, settled, end, time_us, awaited })
    }
}

/// There is one writer, so this needs no atomic exchange.
fn raise(mark: &AtomicU64, to: u64) {
    if mark.load(Ordering::Relaxed) < to {
        mark.store(to, Ordering::Release);
    }
}

/// The pending batches as one read finds them, and which of them may change what it has looked at.
///
/// It has to be taken before the read looks at the state.
#[derive(Debug)]
pub struct Outlook<'a> {
    marks: &'a Marks,
    settled: u64,
    end: u64,
    time_us: u64,
    /// The highest mark of what the read depends on.
    awaited: Cell<u64>,
}

impl Outlook<'_> {
    /// The slot below which all must be applied before the read is tried again. `None` if no
    /// pending batch changes the users, the settings, or anything that it has looked at.
    #[must_use]
    #[inline]
    pub fn awaited(&self) -> Option<u64> {
        Some(self.awaited.get().min(self.end)).filter(|slot| *slot > self.settled)
    }

    /// The slot after the last pending one. The read never has to wait for a later one.
    #[must_use]
    pub const fn horizon(&self) -> u64 {
        self.end
    }

    /// The log time by which the read has to see keys, locks and sessions end, if it would
    /// otherwise go by `now_us`. A pending batch may have revealed that they have ended.
    #[must_use]
    #[inline]
    pub fn time_us(&self, now_us: u64) -> u64 {
        if mutant!(PendingTimeIgnored) { now_us } else { now_us.max(self.time_us) }
    }

    /// Has the read wait for all pending batches.
    pub fn depend_on_all(&self) {
        self.depend(self.end);
    }

    #[inline]
    pub fn depend_on_area(&self, area: Area) {
        self.depend(self.marks.of_area(area));
    }

    #[inline]
    pub(crate) fn depend_on(&self, name: Name) {
        self.depend_on_area(Area::Data);
        if let Some(mark) = self.marks.above(name, self.settled)
            && !mutant!(PendingKeysIgnored)
        {
            self.depend(mark);
        }
    }

    /// The read has found this item, which a batch can remove without naming it.
    #[inline]
    pub(crate) fn depend_on_item(&self, item: &Item) {
        self.depend_on_area(Area::PresentKeys);
        if let Some(deadline) = item.deadline() {
            self.depend_on_area(Area::VolatileKeys);
            if deadline.session().is_some() {
                self.depend_on_area(Area::SessionKeys);
            }
        }
    }

    /// The same for a key whose item is not known.
    pub fn depend_on_unseen(&self, hash: u64) {
        self.depend_on(Name::Key(hash));
        for area in [Area::PresentKeys, Area::VolatileKeys, Area::SessionKeys] {
            self.depend_on_area(area);
        }
    }

    /// The read looks at keys that it does not name.
    pub fn depend_on_every_key(&self) {
        self.depend_on_area(Area::Data);
        self.depend_on_area(Area::SomeKey);
    }

    /// Ends a read whose result would not count.
    #[inline]
    pub fn check(&self) -> Outcome {
        if self.awaited().is_some() { Err(CommandError::Undecided) } else { Ok(()) }
    }

    #[inline]
    fn depend(&self, mark: u64) {
        self.awaited.set(self.awaited.get().max(mark));
    }
}
