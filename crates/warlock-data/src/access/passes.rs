//! Passes: the bearer tokens and tickets of the gateways, which every node honours.
//!
//! They are no part of [`Access`], because each login makes one. The state has only the SHA-256 of
//! a secret.

use wincode::{SchemaRead, SchemaWrite};

use super::{Access, CertificateField};
use crate::log::entry::User;

/// The SHA-256 of a token or a ticket.
pub type PassKey = [u8; 32];

/// A login that outlasts its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Bearer {
    /// Whom it stands for.
    pub user: User,
    /// How often that user had been turned off.
    pub times_off: u64,
    /// What the user has logged in by.
    pub basis: Basis,
    /// The token with which it ends.
    pub token: Option<PassKey>,
}

/// What a user has logged in by. The order of the variants is part of the log format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum Basis {
    /// The user needs no password.
    Nothing,
    /// The password with this SHA-256.
    Password([u8; 32]),
    /// A certificate that names the user in this field.
    Certificate(CertificateField),
    /// An address that may renew an etcd lease. It allows only renewals, and is never stored.
    LeaseAddress,
}

/// A token or a ticket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Pass {
    /// That of a token names the token itself.
    pub bearer: Bearer,
    /// The date of the log at which it ends, in microseconds.
    pub expires_us: u64,
    /// It is stored behind the record, unless it is fixed.
    #[wincode(skip)]
    pub term: Term,
}

/// How the end of a pass is set. Passes displace only those with the same term, so that new logins
/// cannot end a token that is in use. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Term {
    /// When it is issued.
    #[default]
    Fixed = 0,
    /// It is a token of the etcd API that has not been extended yet.
    Fresh = 1,
    /// It is one that has been.
    Extended = 2,
}

/// A change of the passes. The order of the variants is part of the log format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum PassChange {
    /// Adds a pass.
    Issue {
        /// Its key.
        key: PassKey,
        /// Its login, which must still be valid.
        bearer: Bearer,
        /// Its life in milliseconds.
        ttl_ms: u32,
    },
    /// Ends a pass. The act replies whether it was there.
    End(PassKey),
    /// Adds a token of the etcd API.
    IssueExtensible {
        /// Its key.
        key: PassKey,
        /// Its login, which must still be valid.
        bearer: Bearer,
        /// Its life in milliseconds.
        ttl_ms: u32,
    },
    /// Extends a token of the etcd API. The act replies whether it was there.
    Extend {
        /// Its key.
        key: PassKey,
        /// Its life from now on, in milliseconds.
        ttl_ms: u32,
    },
}

impl Pass {
    /// Its record.
    ///
    /// # Panics
    /// Never: it has a fixed limit.
    pub fn encode(&self) -> Vec<u8> {
        let mut record = wincode::serialize(self).expect("a pass is small");
        record.extend((self.term != Term::Fixed).then_some(self.term as u8));
        record
    }

    /// The pass with this record.
    pub fn decode(mut record: &[u8]) -> Option<Self> {
        let pass: Self = wincode::deserialize_from(&mut record).ok()?;
        let term = [Term::Fresh, Term::Extended].into_iter().find(|it| record == [*it as u8]);
        Some(Self { term: term.unwrap_or_default(), ..pass })
    }

    pub fn is_token(&self, key: &PassKey) -> bool {
        self.bearer.token.as_ref() == Some(key)
    }
}

impl Bearer {
    /// Whether its user could still log in as it has, and has never been off since.
    #[must_use]
    pub fn is_backed_by(&self, access: &Access) -> bool {
        access.users.acting(self.user).is_ok_and(|account| {
            account.times_off() == self.times_off
                && match self.basis {
                    Basis::Nothing => account.has_no_password(),
                    Basis::Password(hash) => {
                        account.has_no_password() || account.has_password(&hash)
                    }
                    Basis::Certificate(field) => access.policy.certificate_user == field,
                    Basis::LeaseAddress => true,
                }
        })
    }

    /// Its bytes, in which a gateway hands it back to its node.
    ///
    /// # Panics
    /// Never: it has a fixed limit.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wincode::serialize(self).expect("a bearer is small")
    }

    /// The bearer that was [encoded](Self::encode) to these bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        wincode::deserialize_exact(bytes).ok()
    }
}
