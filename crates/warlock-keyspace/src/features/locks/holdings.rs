//! Keeps the [`LockHoldings`] in step with the database of locks.

use warlock_data::base::limits::LOCKS;
use warlock_data::value::string::Text;

use super::users::decode_with_user;
use super::{CLAIM, Claim, LINE, Locks, SESSION, Session, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::lock_holdings::{HoldingChange, LockHoldings};

/// Reads all records. Returns the number of names that have claims, and what each user holds.
pub fn recount(keyspace: &Keyspace) -> (u64, LockHoldings) {
    let (mut lines, mut holdings) = (0, LockHoldings::default());
    if keyspace.state.stats.databases[LOCKS].keys == 0 {
        return (lines, holdings);
    }
    let mut scope = keyspace.view(LOCKS);
    scope.lock_all().expect("the applier waits for any lock");
    for item in scope.locked().all() {
        let kind = item.key().first().copied();
        lines += u64::from(kind == Some(LINE));
        let change = match kind {
            Some(CLAIM) => decode_with_user::<Claim>(&Text::of_item(&item).bytes())
                .map(|(_, user)| HoldingChange::Claims(user, 1)),
            Some(SESSION) => decode_with_user::<Session>(&Text::of_item(&item).bytes())
                .map(|(_, user)| HoldingChange::Sessions(user, 1)),
            _ => None,
        };
        if let Some(change) = change {
            holdings.apply(change);
        }
    }
    for (id, kept) in Locks::with(&mut scope, |locks| locks.all_kept()).expect(WHOLE) {
        holdings.apply(HoldingChange::Kept(id, Some(kept)));
    }
    (lines, holdings)
}

impl Locks<'_, '_> {
    #[inline(always)]
    pub(super) fn count(&mut self, change: HoldingChange) {
        let state = self.scope.state_mut();
        let reverse = state.lock_holdings.apply(change);
        if let Some(undo) = &mut state.undo {
            undo.lock_holdings.push(reverse);
        }
    }
}
