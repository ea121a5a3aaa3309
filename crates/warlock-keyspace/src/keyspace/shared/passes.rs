//! The passes as readers see them, with the indexes that bound their number.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::access::{Pass, PassKey, Term};
use warlock_data::base::limits::{ETCD_TOKENS_MAX, ETCD_TOKENS_PER_USER, PASSES_PER_USER};
use warlock_data::log::entry::User;

/// Derived from the hidden records.
#[derive(Debug, Default)]
pub struct Passes {
    by_key: BTreeMap<PassKey, Pass>,
    by_expiry: BTreeSet<Place>,
    by_holder: BTreeMap<Holder, BTreeSet<Place>>,
    /// How many have no fixed term.
    extensible: usize,
}

/// When a pass expires, and its key.
type Place = (u64, PassKey);

/// A user, whether its tokens or its tickets are meant, and their term.
type Holder = (User, bool, Term);

impl Passes {
    pub fn get(&self, key: &PassKey) -> Option<Pass> {
        self.by_key.get(key).copied()
    }

    /// How many have a fixed term.
    pub fn fixed(&self) -> usize {
        self.by_key.len() - self.extensible
    }

    pub fn insert(&mut self, key: PassKey, pass: Pass) {
        self.remove(&key);
        self.by_expiry.insert((pass.expires_us, key));
        self.by_holder.entry(holder(&key, &pass)).or_default().insert((pass.expires_us, key));
        self.by_key.insert(key, pass);
        self.extensible += usize::from(pass.term != Term::Fixed);
    }

    pub fn remove(&mut self, key: &PassKey) {
        let Some(pass) = self.by_key.remove(key) else { return };
        let (place, holder) = ((pass.expires_us, *key), holder(key, &pass));
        self.by_expiry.remove(&place);
        self.extensible -= usize::from(pass.term != Term::Fixed);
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
        let is_fixed = pass.term == Term::Fixed;
        if !is_fixed && self.get(key).is_some_and(|old| old.term == pass.term) {
            return None;
        }
        let most = if is_fixed { PASSES_PER_USER } else { ETCD_TOKENS_PER_USER };
        let mut full = self.by_holder.get(&holder(key, pass)).filter(|it| it.len() >= most);
        if full.is_none() && !is_fixed && self.extensible >= ETCD_TOKENS_MAX {
            let all = self.by_holder.iter().filter(|((.., term), _)| *term != Term::Fixed);
            full = all.map(|(_, places)| places).max_by_key(|it| it.len());
        }
        full?.first().map(|it| it.1)
    }
}

fn holder(key: &PassKey, pass: &Pass) -> Holder {
    (pass.bearer.user, pass.is_token(key), pass.term)
}

#[cfg(test)]
mod tests {
    use warlock_data::access::{Basis, Bearer};

    use super::*;

    /// Adds the token with this number. Returns the number of the one that it displaces.
    fn add(passes: &mut Passes, number: usize, user: usize, term: Term) -> Option<u64> {
        let (mut key, expires_us) = (PassKey::default(), number as u64);
        key[..8].copy_from_slice(&expires_us.to_be_bytes());
        let bearer =
            Bearer { user: User(user), times_off: 0, basis: Basis::Nothing, token: Some(key) };
        let pass = Pass { bearer, expires_us, term };
        let displaced = passes.displaced_by(&key, &pass).inspect(|it| passes.remove(it));
        passes.insert(key, pass);
        Some(u64::from_be_bytes(*displaced?.first_chunk()?))
    }

    #[test]
    fn new_logins_displace_no_token_in_use_and_none_of_a_modest_user() {
        let passes = &mut Passes::default();
        add(passes, 0, 1, Term::Extended);
        for number in 1..=ETCD_TOKENS_PER_USER {
            assert_eq!(add(passes, number, 1, Term::Fresh), None);
        }
        assert_eq!(add(passes, 2 * ETCD_TOKENS_MAX, 1, Term::Fresh), Some(1));
        for number in ETCD_TOKENS_PER_USER + 1..ETCD_TOKENS_MAX {
            assert_eq!(add(passes, number, 2 + number % 7, Term::Fresh), None);
        }
        assert_eq!(add(passes, ETCD_TOKENS_MAX, 2, Term::Fresh), Some(2));
        assert_eq!((add(passes, ETCD_TOKENS_MAX + 1, 1, Term::Fixed), passes.fixed()), (None, 1));
    }
}
