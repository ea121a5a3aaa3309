//! Decides which objects are deleted (V7).

use std::time::Duration;

use warlock_node::limits::BACKUP_TIME_MAX;

use super::Catalog;
use crate::format::name::{BaseName, Name};
use crate::time::Time;

/// The age at which an incomplete base counts as abandoned. No upload takes longer, because its
/// node would end it.
const ABANDONED_AFTER: Duration = Duration::from_millis(2 * BACKUP_TIME_MAX.millis());

impl Catalog {
    /// The objects that no time from `cutoff` on needs. Bases come first, so that an interrupted
    /// deletion leaves no base without its log.
    pub(crate) fn expired(&self, cutoff: Time, now: Time) -> Vec<Name> {
        let whole = Vec::from_iter(self.whole_bases());
        // This base is always kept, with everything that follows it.
        let oldest = whole.iter().rfind(|base| base.time <= cutoff).or(whole.first());
        let last_began = whole.iter().map(|base| base.began).max();
        let is_expired = |base: &BaseName| match whole.binary_search(base) {
            Ok(_) => Some(base) < oldest,
            Err(_) => Some(base.began) < last_began || now.since(base.began) > ABANDONED_AFTER,
        };
        let bases = self.bases.keys().filter(|base| is_expired(base));
        let mut names = Vec::from_iter(bases.flat_map(|it| self.parts(*it)).map(|it| it.name));

        let first_slot = oldest.map_or(0, |base| base.slot);
        let followers = self.segments.iter().skip(1).map(Some).chain([None]);
        for ((segment, _), next) in self.segments.iter().zip(followers) {
            let is_extended = segment.first == segment.end
                && segment.until < cutoff
                && next.is_some_and(|(next, _)| next.first == segment.end);
            if segment.end < first_slot || is_extended {
                names.push(Name::Log(*segment));
            }
        }

        let older = self.keyrings.keys().rev().filter(|(slot, _)| *slot <= first_slot).skip(1);
        names.extend(older.map(|&(slot, read)| Name::Keyring(slot, read)));
        names
    }
}
