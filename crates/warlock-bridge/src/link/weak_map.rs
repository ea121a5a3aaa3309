//! Finds shared values by key, for as long as somebody holds them.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// Its size stays proportional to the most values that were alive at a time.
pub struct WeakMap<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K: Eq + Hash, V> WeakMap<K, V> {
    /// Shares `value` in place of any other with this key.
    pub fn insert(&self, key: K, value: V) -> Arc<V> {
        let (mut all, value) = (self.0.lock(), Arc::new(value));
        if all.len() == all.capacity() {
            all.retain(|_, value| value.strong_count() > 0);
            // The next sweep is then as many insertions away as it costs.
            let length = all.len();
            all.shrink_to(2 * length);
            all.reserve(length);
        }
        all.insert(key, Arc::downgrade(&value));
        value
    }

    /// The value with this key, while somebody holds it.
    pub fn find(&self, key: &K) -> Option<Arc<V>> {
        self.0.lock().get(key)?.upgrade()
    }
}

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_nobody_holds_are_forgotten() {
        let map = WeakMap::default();
        let held = map.insert(0, "held");
        (1..10_000).for_each(|key| drop(map.insert(key, "dropped")));
        assert_eq!((map.find(&0), map.find(&9999)), (Some(held), None));
        assert!(map.0.lock().len() < 16);
    }
}
