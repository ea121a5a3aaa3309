//! What a node can ask about the room that users share.

use warlock_keyspace::features::{locks, quotas};
use warlock_keyspace::keyspace::quotas::QuotaUse;
use warlock_keyspace::keyspace::shared::holdings::Holdings;
use warlock_resp::Request;

use super::applier::Applier;
use super::reader::Reader;
use crate::commands::room;
use crate::commands::spec::CommandSpec;

impl Reader {
    /// Whether `request` may take or renew a lock although the memory is full. The log decides.
    #[must_use]
    pub fn may_use_reserve(&self, spec: &CommandSpec, request: &Request<'_>) -> bool {
        room::may_pass(&self.shared, spec, *request)
    }

    /// What each user holds after the last batch.
    #[must_use]
    pub fn holdings(&self) -> Holdings {
        self.shared.holdings()
    }

    /// The quotas after the last batch, in the order of their prefixes.
    #[must_use]
    pub fn quotas(&self) -> Vec<QuotaUse> {
        self.shared.quotas()
    }
}

impl Applier {
    /// Counts quotas and locks anew, for tests. It reads the whole state.
    ///
    /// # Panics
    /// If a count differs from the one that was kept.
    pub fn assert_counts(&self) {
        let keyspace = self.keyspace();
        assert!(quotas::equal_recount(keyspace), "T8: a quota differs from a recount of its keys");
        locks::assert_invariants(keyspace);
    }
}
