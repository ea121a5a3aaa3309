//! Who may use the cluster: users, policy, certificate authorities and join tokens (A1).
//!
//! [`Access`] is one immutable value. An administrative [`Act`] makes the next value from a copy,
//! and readers get the new one whole. Nothing here is a secret: passwords and tokens are hashes,
//! and private keys are only named by their fingerprints.
//!
//! Acts also change the [`Placement`] and the [`Declarations`], which are values of their own, and
//! each [`Pass`].

mod act;
mod apps;
mod audit;
mod declarations;
#[cfg(test)]
mod growth;
mod index;
mod memo;
mod passes;
mod placement;
mod policy;
mod revocations;
mod tokens;
mod trust;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;

use wincode::{SchemaRead, SchemaWrite};

use crate::log::entry::User;

pub use act::{Act, Change};
pub use apps::{APP_PREFIX, FORMER_HOSTS, HostKeeper};
pub use audit::AuditRecord;
pub use declarations::{DECLARATIONS, Declarations, Edit, Ports};
pub use passes::{Basis, Bearer, Pass, PassChange, PassKey, Term};
pub use placement::{Placed, Placement, PlacementChange, Wishes};
pub use policy::{CertificateField, Policy, Requirement};
pub use revocations::rules::REVOKED;
pub use revocations::{REVOCATIONS, Revocations};
pub use tokens::{Token, TokenChange, Tokens};
pub use trust::{Authority, Fingerprint, PendingKeys, Trust, TrustChange};
pub use users::Rights;
pub use users::{
    Account, CATEGORIES, Catalog, CommandKind, Denial, Selector, Users, UsersChange, UsersDraft,
    without_secrets,
};

/// The key of the [`Access`] value in its hidden database.
pub const ACCESS: &[u8] = b"ACCESS";

/// The key of the record of [`Access::deleted_holders`].
pub const DELETED_HOLDERS: &[u8] = b"DELETED-HOLDERS";

/// The replicated state that decides who is let in.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Access {
    /// Rises with each change. At 0, everybody may do everything.
    pub version: u64,
    /// The users and their rights.
    pub users: Users,
    /// What the cluster requires of clients and peers.
    pub policy: Policy,
    /// The certificate authorities and the cluster's secret.
    pub trust: Trust,
    /// The join tokens.
    pub tokens: Tokens,
    /// The id of the last charter that was applied: what a founded or restored cluster begins with.
    pub founded: Option<u128>,
    /// The revoked certificates. They are stored in a record of their own.
    #[wincode(skip)]
    pub revocations: Arc<Revocations>,
    /// The names of the deleted users who had a lock or a session when a user was last deleted, by
    /// their numbers. They are stored in a record of their own.
    #[wincode(skip)]
    pub deleted_holders: Arc<BTreeMap<usize, String>>,
}

impl Access {
    /// The name of a user, for people. A client without a login is `default`.
    #[must_use]
    pub fn shown_name(&self, user: User) -> &str {
        let present = self.users.numbered(user.tenant()).map(Account::name);
        present.or_else(|| Some(self.deleted_holders.get(&user.0)?)).unwrap_or("(deleted)")
    }

    /// The Unix time before which the certificates of the user with this name are void.
    #[must_use]
    pub fn revoked_before(&self, name: &str) -> u64 {
        self.revocations.revoked_before(name).max(self.users.revoked_before(name))
    }

    /// Whether there is any user but a `default` that anybody can be, and that may do everything.
    #[must_use]
    pub fn has_users(&self) -> bool {
        let is_open = self.users.acting(User::ANONYMOUS).is_ok_and(Account::is_unrestricted);
        !is_open || self.users.iter().nth(1).is_some()
    }
}
