//! How an item has ended that was due, and what that is called in notifications and statistics.

use warlock_data::base::deadline::Clock;
use warlock_data::base::version::Feature;
use warlock_data::value::hash;
use warlock_data::value::item::Item;

use crate::keyspace::notification::Notification;
use crate::keyspace::shared::Shared;

/// What was due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    Key,
    /// All fields of a hash.
    Fields,
}

impl Expiry {
    /// That of an item that is due, and is being removed or replaced. Counts it if it `is_visible`.
    #[cold]
    pub(super) fn note(item: &Item, clock: Clock, shared: &Shared, is_visible: bool) -> Self {
        let is_of_key = item.deadline().is_some_and(|deadline| clock.is_due(deadline));
        if is_of_key || !shared.has(Feature::LastFieldEvents) {
            if is_visible {
                shared.removals.note_expired_key();
            }
            return Self::Key;
        }
        if is_visible {
            let fields = usize::try_from(hash::count(item.value())).unwrap_or(usize::MAX);
            shared.removals.note_expired_fields(fields);
        }
        Self::Fields
    }

    /// What Redis sends for it, in that order.
    pub(super) const fn notifications(self) -> &'static [Notification] {
        match self {
            Self::Key => &[Notification::EXPIRED],
            Self::Fields => &[Notification::FIELDS_EXPIRED, Notification::DELETED],
        }
    }
}
