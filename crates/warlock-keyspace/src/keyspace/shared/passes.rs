//! The passes as readers see them, with the indexes that bound their number.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::access::{Pass, PassKey};
use warlock_data::base::limits::PASSES_PER_USER;
use warlock_data::log::entry::User;

/// Derived from the hidden records.
#[derive(Debug, Default)]
pub struct Passes {
    by_key: BTreeMap<PassKey, Pass>,
    by_expiry: BTreeSet<Place>,
    by_holder: BTreeMap<Holder, BTreeSet<Place>>,
}

/// When a pass expires, and its key.
type Place = (u64, PassKey);

/// A user, and whether its tokens or its tickets are meant.
type Holder = (User, bool);

impl Passes {
    pub fn get(&self, key: &PassKey) -> Option<Pass> {
        self.by_key.get(key).copied()
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    pub fn insert(&mut self, key: PassKey, pass: Pass) {
        self.remove(&key);
        self.by_expiry.insert((pass.expires_us, key));
        self.by_holder.entry(holder(&key, &pass)).or_default().insert((pass.expires_us, key));
        self.by_key.insert(key, pass);
    }

    pub fn remove(&mut self, key: &PassKey) {
        let Some(pass) = self.by_key.remove(key) else { return };
        let (place, holder) = ((pass.expires_us, *key), holder(key, &pass));
        self.by_expiry.remove(&place);
        if self.by_holder.get_mut(&holder).is_some_and(|it| it.remove(&place) && it.is_empty()) {
            self.by_holder.remove(&holder);
        }
    }

    /// The keys of those that fit, in order.
    pub fn select(&self, fits: impl Fn(&Pass) -> bool) -> Vec<PassKey> {
        self.by_key.iter().filter(|(_, pass)| fits(pass)).map(|(key, _)| *key).collect()
    }

    /// The keys of those that have expired by `date_us`.
    pub fn expired(&self, date_us: u64) -> impl Iterator<Item = PassKey> {
        self.by_expiry.iter().take_while(move |it| it.0 <= date_us).map(|it| it.1)
    }

    /// The pass that has to end, so that its user can have this one.
    pub(crate) fn displaced_by(&self, key: &PassKey, pass: &Pass) -> Option<PassKey> {
        let own = self.by_holder.get(&holder(key, pass)).filter(|it| it.len() >= PASSES_PER_USER);
        own?.first().map(|it| it.1)
    }
}

fn holder(key: &PassKey, pass: &Pass) -> Holder {
    (pass.bearer.user, pass.is_token(key))
}
