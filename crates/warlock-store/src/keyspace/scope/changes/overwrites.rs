//! The notifications `overwritten` and `type_changed`. Feeds do not have them.

use crate::base::limits::DATABASES;
use crate::base::placement::Key;
use crate::keyspace::notification::{Classes, Notification};
use crate::keyspace::scope::Scope;
use crate::value::Kind;

impl Scope<'_> {
    /// Tells subscribers if a value of this `kind` is about to replace that of `key`.
    #[inline]
    pub(crate) fn note_overwrite(&mut self, key: Key<'_>, kind: Kind) {
        let kinds = self.overwritten_kind(key).map(|old| [old, kind]);
        self.tell_overwrite(key, kinds);
    }

    /// The kind of what `key` holds, if the cluster tells of overwrites. It costs no work.
    #[inline]
    pub(super) fn overwritten_kind(&mut self, key: Key<'_>) -> Option<Kind> {
        if !self.state().settings.notified.has(Classes::OVERWRITES) || self.table >= DATABASES {
            return None;
        }
        let (hasher, clock) = (self.hasher, self.moment.log);
        let item = self.parts(key.hash).0.find(hasher, key)?;
        (!item.is_due(clock)).then(|| item.kind())
    }

    /// `kinds` are those of the old and the new value, if there was an old one.
    #[inline]
    pub(super) fn tell_overwrite(&mut self, key: Key<'_>, kinds: Option<[Kind; 2]>) {
        let Some([old, new]) = kinds else { return };
        let (db, state) = (self.db, self.state_mut());
        state.notify(db, key.bytes, Notification::OVERWRITTEN);
        if old != new {
            state.notify(db, key.bytes, Notification::TYPE_CHANGED);
        }
    }
}
