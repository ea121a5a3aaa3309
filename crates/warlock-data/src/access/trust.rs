//! The public half of the cluster's keys, and how the keys are replaced (A11, A12).
//!
//! Private keys never enter the log. One node makes them and announces their fingerprints. Each
//! member fetches them from a peer and reports that it holds them. Only then do they take effect,
//! so no member is ever asked for a key that it cannot have.

use wincode::{SchemaRead, SchemaWrite};

/// The SHA-256 of a certificate or of a secret.
pub type Fingerprint = [u8; 32];

/// The certificate of a built-in certificate authority.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Authority {
    /// In PEM.
    pub pem: String,
    /// Of its DER encoding.
    pub fingerprint: Fingerprint,
}

/// Which keys are in force.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Trust {
    /// Signs the certificates of nodes.
    pub authority: Option<Authority>,
    /// Trusted as well until a rotation is finished. It signs new client certificates.
    pub next_authority: Option<Authority>,
    /// The secret that members prove. Without one it is that of the identity file.
    pub secret: Option<Fingerprint>,
    /// Keys that not every member holds yet.
    pub pending: Option<PendingKeys>,
}

/// Keys that were announced.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct PendingKeys {
    /// The first authority of the cluster, or the next one.
    pub authority: Option<Authority>,
    /// The next secret.
    pub secret: Option<Fingerprint>,
    /// The ids of the nodes that hold them, in ascending order.
    pub holders: Vec<u16>,
}

/// A change of [`Trust`]. The order of the variants is part of the log format.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum TrustChange {
    /// Announces keys, in place of any that are pending.
    Announce {
        /// The first authority of the cluster, or the next one.
        authority: Option<Authority>,
        /// The next secret.
        secret: Option<Fingerprint>,
        /// The authority that the proposer saw in force. If it has changed, the act is refused.
        after: Option<Fingerprint>,
    },
    /// A node holds the pending keys with this [id](PendingKeys::id). Ignored for others.
    Hold {
        /// Which keys.
        keys: Fingerprint,
        /// The id of the node.
        node: u16,
    },
    /// Puts the pending keys with this id into force. Ignored for others.
    Activate(Fingerprint),
    /// Makes the next authority the only one.
    FinishRotation,
    /// Drops all keys. A restored cluster does not have their private halves.
    Forget,
}

impl PendingKeys {
    /// Tells these keys from all others that are ever announced.
    #[must_use]
    pub fn id(&self) -> Fingerprint {
        let authority = self.authority.as_ref().map(|it| it.fingerprint);
        match (self.secret, authority) {
            (Some(secret), Some(authority)) => std::array::from_fn(|i| secret[i] ^ authority[i]),
            (secret, authority) => secret.or(authority).unwrap_or_default(),
        }
    }
}

impl Trust {
    /// Whether the cluster has been secured, or is about to be.
    #[must_use]
    pub const fn has_keys(&self) -> bool {
        self.authority.is_some() || self.secret.is_some() || self.pending.is_some()
    }

    /// The authorities that are trusted, oldest first.
    pub fn authorities(&self) -> impl Iterator<Item = &Authority> {
        self.authority.iter().chain(&self.next_authority)
    }

    /// Their certificates in PEM: the content of `ca.pem`.
    #[must_use]
    pub fn bundle(&self) -> String {
        self.authorities().map(|it| it.pem.as_str()).collect()
    }

    pub fn apply(&mut self, change: TrustChange) -> Result<(), String> {
        match change {
            TrustChange::Announce { authority, secret, after } => {
                if after != self.authority.as_ref().map(|it| it.fingerprint) {
                    return Err(CHANGED.to_owned());
                }
                if authority.is_some() && self.next_authority.is_some() {
                    return Err(ROTATING.to_owned());
                }
                self.pending = Some(PendingKeys { authority, secret, holders: Vec::new() });
            }
            TrustChange::Hold { keys, node } => {
                if let Some(pending) = self.pending.as_mut().filter(|it| it.id() == keys)
                    && let Err(place) = pending.holders.binary_search(&node)
                {
                    pending.holders.insert(place, node);
                }
            }
            TrustChange::Activate(keys) => {
                if let Some(pending) = self.pending.take_if(|it| it.id() == keys) {
                    self.activate(pending);
                }
            }
            TrustChange::FinishRotation => {
                self.authority = Some(self.next_authority.take().ok_or(NOT_ROTATING)?);
            }
            TrustChange::Forget => *self = Self::default(),
        }
        Ok(())
    }

    fn activate(&mut self, PendingKeys { authority, secret, .. }: PendingKeys) {
        self.secret = secret.or(self.secret);
        if self.authority.is_none() {
            self.authority = authority;
        } else if authority.is_some() {
            self.next_authority = authority;
        }
    }
}

const CHANGED: &str = "ERR the certificate authority has changed meanwhile: see `warlock-admin \
                       secure status`";
const ROTATING: &str = "ERR the certificate authority is being rotated: finish that with \
                        `warlock-admin cert rotate-ca --finish`";
const NOT_ROTATING: &str = "ERR no new certificate authority is in force: begin with \
                            `warlock-admin cert rotate-ca`";

#[cfg(test)]
mod tests {
    use super::TrustChange::*;
    use super::*;

    fn authority(number: u8) -> Option<Authority> {
        Some(Authority { pem: format!("{number}\n"), fingerprint: [number; 32] })
    }

    #[test]
    fn keys_take_effect_only_by_their_own_activation() {
        let mut trust = Trust::default();
        let first = Announce { authority: authority(1), secret: Some([2; 32]), after: None };
        trust.apply(first.clone()).unwrap();
        for (keys, node) in [(3, 3), (3, 1), (3, 3), (9, 2)] {
            trust.apply(Hold { keys: [keys; 32], node }).unwrap();
        }
        assert_eq!(trust.pending.as_ref().unwrap().holders, [1, 3]);
        trust.apply(Activate([9; 32])).unwrap();
        assert_eq!((trust.bundle().as_str(), trust.secret), ("", None));
        trust.apply(Activate([3; 32])).unwrap();
        assert_eq!((trust.bundle().as_str(), trust.secret), ("1\n", Some([2; 32])));
        assert_eq!(trust.apply(first), Err(CHANGED.to_owned()));
    }

    #[test]
    fn a_rotation_trusts_both_authorities_until_it_is_finished() {
        let mut trust = Trust { authority: authority(1), ..Trust::default() };
        let announce = |n| Announce { authority: authority(n), secret: None, after: Some([1; 32]) };
        trust.apply(announce(2)).unwrap();
        assert_eq!(trust.apply(FinishRotation), Err(NOT_ROTATING.to_owned()));
        trust.apply(Activate([2; 32])).unwrap();
        assert_eq!(trust.bundle(), "1\n2\n");
        assert_eq!(trust.apply(announce(3)), Err(ROTATING.to_owned()));
        trust.apply(FinishRotation).unwrap();
        assert_eq!(trust.bundle(), "2\n");
    }
}
