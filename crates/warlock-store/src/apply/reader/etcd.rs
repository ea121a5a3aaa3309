//! The reads of the etcd API that are no command.

use warlock_data::base::limits::ETCD_PAGE_CHANGES;
use warlock_data::base::version::Feature;
use warlock_keyspace::features::etcd::leases::{self, Lessee};
use warlock_keyspace::features::etcd::{ChangesQuery, Space, reply_changes};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::ReplyWriter;

const INCOMPLETE: &str = "TRYAGAIN the etcd keys are not complete yet";

/// Reads the key space of the etcd API.
#[derive(Clone, Copy, Debug)]
pub struct EtcdReader<'a>(pub(super) &'a Shared);

impl<'a> EtcdReader<'a> {
    /// For whom a client at `address` may renew an etcd lease, unless that cannot be read now.
    #[must_use]
    pub fn lessee(self, id: i64, address: &[u8]) -> Option<Lessee> {
        let is_on = self.0.settings.read().renews_by_address();
        if !is_on || !self.0.has(Feature::EtcdLeaseAddresses) {
            return Some(Lessee::Other);
        }
        let mut scope = self.scope()?;
        let lessee = leases::lessee(&mut scope, id, address).ok()?;
        scope.release().ok().map(|()| lessee)
    }

    /// A hash of all etcd keys at a revision, with the newest and the compacted revision. It may
    /// take long, but holds no lock.
    ///
    /// # Errors
    /// The error reply.
    pub fn hash(self, revision: Option<i64>) -> Result<(u32, [i64; 2]), String> {
        let hash = self.look(|space| space.hash(revision));
        hash.ok_or(INCOMPLETE)?.map_err(|it| it.text(""))
    }

    /// Replies like `ETCD.CHANGES start PREV` to a user who may read all keys. It checks no right.
    pub fn changes(self, start: i64, reply: &mut ReplyWriter<'_>) {
        let query =
            ChangesQuery { start, span: None, has_previous: true, changes_max: ETCD_PAGE_CHANGES };
        let page = self.look(|space| {
            // The users are taken after the keys, and so are at least as new (E10).
            let users = self.0.security.access().version;
            reply_changes(space, &query, (&KeyVisibility::default(), users), reply);
        });
        if page.is_none() {
            reply.error(INCOMPLETE);
        }
    }

    fn look<T>(self, look: impl FnOnce(&Space) -> T) -> Option<T> {
        let mut scope = self.scope()?;
        let space = Space::of(&mut scope).ok()?;
        scope.release().ok().map(|()| look(&space))
    }

    fn scope(self) -> Option<Scope<'a>> {
        self.0.hasher().is_seeded().then(|| Scope::of_reader(self.0, 0, 0, None))
    }
}
