//! Finds the locks and elections of etcd's recipe, where each contender has the key `NAME/LEASE`.

use super::space::{Space, WHOLE};

/// A holder or a waiter. Of those with one name, the first holds the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contender<'a> {
    pub name: &'a [u8],
    /// The revision that has created its key.
    pub created: i64,
    pub key: &'a [u8],
    pub lease: i64,
}

impl Space {
    /// The number of keys that [`Self::contenders`] looks at.
    pub fn leased_keys(&self) -> u64 {
        self.leased.summary().count
    }

    /// All contenders, in order.
    pub fn contenders(&self) -> Vec<Contender<'_>> {
        let found = self.leased.iter_from(0).filter_map(|element| {
            let (lease, key) = element.split_first_chunk().expect(WHOLE);
            let (name, suffix) = key.split_at(memchr::memrchr(b'/', key)?);
            let named = i64::from_str_radix(str::from_utf8(&suffix[1..]).ok()?, 16).ok();
            let lease = named.filter(|it| it.to_be_bytes() == *lease)?;
            Some(Contender { name, created: self.get(key)?.created, key, lease })
        });
        let mut all = Vec::from_iter(found);
        all.sort_unstable();
        all
    }
}
