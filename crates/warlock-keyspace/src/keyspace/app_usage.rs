//! The state other than keys that the visitors of an app hold (T10).
//!
//! The sums are derived from the hidden records, and are rebuilt after a snapshot is installed.
//! They decide results, so a step that is undone takes its charges back too.

use std::ops::{Index, IndexMut};

use warlock_data::log::entry::User;

use super::records::{OBJECT_CLIENTS_PREFIX, OBJECT_HISTORY_PREFIX};

/// A kind of state that the quota of an app counts beside keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Lock requests, granted or waiting.
    Locks,
    /// Sessions, without their keys, locks and replies.
    Sessions,
    /// The replies that `SESSION.ONCE` keeps.
    Replies,
    /// The scripts that `EVAL` has cached.
    Scripts,
    /// Subscriptions to channels, patterns and changes of keys.
    Subscriptions,
    /// The commands of blocked clients.
    Waits,
    /// What shared objects keep about their clients.
    ObjectClients,
    /// The recent changes of shared objects.
    ObjectHistories,
}

impl Resource {
    const ALL: [(Self, &str); 8] = [
        (Self::Locks, "locks"),
        (Self::Sessions, "sessions"),
        (Self::Replies, "replies"),
        (Self::Scripts, "scripts"),
        (Self::Subscriptions, "subscriptions"),
        (Self::Waits, "waits"),
        (Self::ObjectClients, "object_clients"),
        (Self::ObjectHistories, "object_histories"),
    ];

    /// The kind of a hidden record that belongs to a shared object, and the object's database and
    /// key.
    #[inline]
    pub(crate) fn of_object_record(name: &[u8]) -> Option<(Self, u8, &[u8])> {
        let (resource, rest) = match name.strip_prefix(OBJECT_CLIENTS_PREFIX.as_bytes()) {
            Some(rest) => (Self::ObjectClients, rest),
            None => (Self::ObjectHistories, name.strip_prefix(OBJECT_HISTORY_PREFIX.as_bytes())?),
        };
        rest.split_first().map(|(db, key)| (resource, *db, key))
    }
}

/// The accounted bytes of each [`Resource`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppUsage([u64; Resource::ALL.len()]);

impl AppUsage {
    /// The name of each resource in `WARLOCK QUOTA LIST`, with its bytes.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Resource::ALL.into_iter().map(|(resource, name)| (name, self[resource]))
    }

    /// The bytes of all resources.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The bytes of the resources that may use the app's reserve.
    pub(crate) fn reserved(&self) -> u64 {
        use Resource::{Locks, Sessions, Subscriptions, Waits};
        self[Locks] + self[Sessions] + self[Subscriptions] + self[Waits]
    }
}

impl Index<Resource> for AppUsage {
    type Output = u64;

    fn index(&self, resource: Resource) -> &u64 {
        &self.0[resource as usize]
    }
}

impl IndexMut<Resource> for AppUsage {
    fn index_mut(&mut self, resource: Resource) -> &mut u64 {
        &mut self.0[resource as usize]
    }
}

/// A change of the bytes that a user holds of a resource.
pub(crate) type Charge = (User, Resource, i64);
