//! The certificates that no longer log in, although their authority is trusted (A13).
//!
//! Deleting a user, or resetting it with `warlockd reset-admin`, revokes the certificates that were
//! issued for its name until then. The cluster knows neither which certificates an operator's own
//! authority has issued nor how long they last, so a revocation never expires. The record is pruned
//! all the same: the oldest revocations of names without a user become one time, the *floor*, which
//! each user inherits when it is created. Pruning therefore makes no certificate valid again, and
//! concerns no user that exists.

pub(super) mod rules;

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use wincode::{SchemaRead, SchemaWrite};

use super::{Account, Users};
use crate::base::limits::{REVOCATIONS_KEPT, REVOCATIONS_MAX};

/// The key of the [`Revocations`] in their hidden database.
pub const REVOCATIONS: &[u8] = b"REVOCATIONS";

/// The certificate revocations: for each name, the Unix time in seconds before which its
/// certificates are void.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Revocations {
    /// The digest of each name and its time, ordered by the digest. Two names with one digest
    /// would share the later time.
    entries: Vec<[u64; 2]>,
    /// The latest time among the entries that were pruned.
    floor: u64,
}

impl Revocations {
    /// The revocations after an administrative change at the Unix time `date_s`, or `None` if they
    /// stay the same. The change has turned the `earlier` users into `users`, and has `named`
    /// further revocations.
    #[must_use]
    pub fn after(
        &self,
        (earlier, users): (&Users, &Users),
        named: &[(String, u64)],
        date_s: u64,
    ) -> Option<Self> {
        let is_deleted = |it: &&Account| users.numbered(it.number()).is_none();
        // A certificate is dated no earlier than the last revocation of its name.
        let deleted = earlier.iter().filter(is_deleted).map(|it| {
            [digest(it.name()), self.revoked_before(it.name()).max(date_s).saturating_add(1)]
        });
        let created = users.iter().filter(|it| self.floor > 0 && it.number() > earlier.newest());
        let created = created.map(|it| [digest(it.name()), self.floor]);
        let named = named.iter().map(|(name, time)| [digest(name), *time]);
        let mut raised = Vec::from_iter(deleted.chain(created).chain(named));
        raised.retain(|[digest, time]| *time > self.time_of(*digest));
        if raised.is_empty() {
            return None;
        }
        let mut next = self.with(raised);
        if next.entries.len() > REVOCATIONS_MAX {
            next.prune(users);
        }
        Some(next)
    }

    /// The Unix time before which the certificates of the user with this name are void.
    #[must_use]
    pub fn revoked_before(&self, name: &str) -> u64 {
        self.time_of(digest(name))
    }

    /// The value of the hidden record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wincode::serialize(self).expect("pruning keeps the record small")
    }

    fn time_of(&self, digest: u64) -> u64 {
        let position = self.entries.binary_search_by_key(&digest, |it| it[0]);
        position.map_or(0, |it| self.entries[it][1])
    }

    /// A copy in which these entries replace those with their digests.
    fn with(&self, mut raised: Vec<[u64; 2]>) -> Self {
        raised.sort_unstable();
        let mut entries = Vec::with_capacity(self.entries.len() + raised.len());
        let mut rest = &self.entries[..];
        for entry in raised {
            let (before, after) = rest.split_at(rest.partition_point(|it| it[0] <= entry[0]));
            entries.extend_from_slice(before);
            entries.pop_if(|it| it[0] == entry[0]);
            entries.push(entry);
            rest = after;
        }
        entries.extend_from_slice(rest);
        Self { entries, floor: self.floor }
    }

    /// Keeps the entries of the `users`, and the newest of the others.
    fn prune(&mut self, users: &Users) {
        let in_use = BTreeSet::from_iter(users.iter().map(|it| digest(it.name())));
        let unused = self.entries.iter().filter(|it| !in_use.contains(&it[0]));
        let mut unused = Vec::from_iter(unused.map(|[digest, time]| [*time, *digest]));
        let excess = unused.len() - REVOCATIONS_KEPT;
        let last = *unused.select_nth_unstable(excess - 1).1;
        self.entries.retain(|[digest, time]| [*time, *digest] > last || in_use.contains(digest));
        self.floor = self.floor.max(last[0]);
    }
}

/// The first 64 bits of the SHA-256.
fn digest(name: &str) -> u64 {
    u64::from_le_bytes(*Sha256::digest(name).first_chunk().expect("it has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::UsersChange;

    #[derive(Default)]
    struct Cluster {
        users: Users,
        revocations: Revocations,
    }

    impl Cluster {
        fn act(&mut self, change: UsersChange, named: &[(String, u64)], date_s: u64) {
            let earlier = self.users.clone();
            self.users.apply(change).unwrap();
            if let Some(next) = self.revocations.after((&earlier, &self.users), named, date_s) {
                self.revocations = next;
            }
        }

        fn create(&mut self, name: &str, date_s: u64) -> u64 {
            self.act(UsersChange::Set { name: name.to_owned(), rules: Vec::new() }, &[], date_s);
            self.revocations.revoked_before(name)
        }

        fn delete(&mut self, name: &str, date_s: u64) {
            self.act(UsersChange::Delete(vec![name.to_owned()]), &[], date_s);
        }

        /// Revokes the names `job-N` before the times `N`.
        fn revoke_jobs(&mut self, times: impl Iterator<Item = u64>) {
            let named = Vec::from_iter(times.map(|it| (format!("job-{it}"), it)));
            self.act(UsersChange::Delete(Vec::new()), &named, 0);
        }
    }

    #[test]
    fn a_deletion_revokes_what_was_issued_until_then_even_within_one_second() {
        let mut cluster = Cluster::default();
        for revoked_before in [0, 8, 9] {
            assert_eq!(cluster.create("app", 7), revoked_before);
            cluster.delete("app", 7);
        }
        assert_eq!(cluster.create("other", 7), 0);
    }

    #[test]
    fn a_time_only_rises() {
        let mut cluster = Cluster::default();
        let named = [5, 9, 7].map(|time| ("app".to_owned(), time));
        cluster.act(UsersChange::Delete(Vec::new()), &named, 0);
        assert_eq!(cluster.revocations.entries, [[digest("app"), 9]]);
        assert_eq!(cluster.revocations.after((&cluster.users, &cluster.users), &named, 20), None);
    }

    #[test]
    fn pruning_revives_no_certificate_and_revokes_none_of_a_user_that_exists() {
        let mut cluster = Cluster::default();
        for name in ["untouched", "returned", "leaver"] {
            cluster.create(name, 1);
        }
        ["returned", "leaver"].into_iter().for_each(|name| cluster.delete(name, 2));
        cluster.create("returned", 2);
        let last = 10 + REVOCATIONS_MAX as u64 - 2;
        cluster.revoke_jobs(10..last);
        assert_eq!(
            (cluster.revocations.entries.len(), cluster.revocations.floor),
            (REVOCATIONS_MAX, 0)
        );
        cluster.revoke_jobs(last..=last);
        assert_eq!(cluster.revocations.entries.len(), REVOCATIONS_KEPT + 1);

        let floor = last - REVOCATIONS_KEPT as u64;
        assert_eq!([cluster.create("untouched", 0), cluster.create("returned", 0)], [0, 3]);
        for name in ["leaver", "job-10", &format!("job-{floor}"), "newcomer"] {
            assert_eq!(cluster.create(name, 0), floor, "{name}");
        }
        assert_eq!(cluster.create(&format!("job-{}", floor + 1), 0), floor + 1);
        // An old users file may bring a revocation back that is older than a pruned one.
        cluster.act(UsersChange::Delete(Vec::new()), &[("job-20".to_owned(), 1)], 0);
        assert_eq!(cluster.create("job-20", 0), floor);
    }
}
