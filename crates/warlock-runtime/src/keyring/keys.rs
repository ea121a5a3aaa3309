//! The content of a keyring, and the rules for what it keeps.

use std::fmt;

use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use warlock_wal::{ClusterId, ClusterKey, Secret};

/// The SHA-256 of a certificate, or the [`fingerprint`] of a secret.
pub type Fingerprint = [u8; 32];

/// Most keys of one kind. The state names three at most; the others were made for an announcement
/// that is on its way, or was refused.
pub(super) const KEYS_MAX: usize = 8;

/// Longest private key in PEM, in bytes. Those of the built-in authority have about 240.
pub(super) const KEY_BYTES_MAX: usize = 512;

/// Most [warrants](Keys::warrants).
pub(super) const WARRANTS_MAX: usize = 16;

/// Names a secret, and reveals neither it nor its [end](ClusterKey::ended).
pub fn fingerprint(secret: &Secret) -> Fingerprint {
    Sha256::new_with_prefix(b"fingerprint").chain_update(secret.expose()).finalize().into()
}

/// What one version of the replicated state says about keys and peer connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub cluster: Option<ClusterId>,
    /// That of the state's `Access`.
    pub version: u64,
    /// The secret in force; `None` for that of the identity file.
    pub secret: Option<Fingerprint>,
    /// An announced secret. Other members may have put it into force already.
    pub next_secret: Option<Fingerprint>,
    /// The authorities that are in force or announced; three at most.
    pub authorities: Vec<Fingerprint>,
    /// Members dial each other with TLS.
    pub is_encrypted: bool,
    /// They also refuse plain connections.
    pub is_required: bool,
}

impl Standing {
    fn names(&self, key: &Fingerprint) -> bool {
        self.secret.iter().chain(&self.next_secret).chain(&self.authorities).any(|it| it == key)
    }
}

/// Private keys, oldest first, and which of them count.
#[derive(Clone, Default)]
pub struct Keys {
    pub(super) standing: Standing,
    pub(super) secrets: Vec<(Fingerprint, Secret)>,
    pub(super) authorities: Vec<(Fingerprint, String)>,
    /// The ends of the secrets of former clusters, newest first.
    pub(super) warrants: Vec<ClusterKey>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("standing", &self.standing).finish_non_exhaustive()
    }
}

impl Keys {
    pub(super) fn add_authority(&mut self, fingerprint: Fingerprint, key_pem: &str) {
        add(&mut self.authorities, &self.standing, fingerprint, key_pem.to_owned());
    }

    pub(super) fn add_secret(&mut self, secret: Secret) {
        add(&mut self.secrets, &self.standing, fingerprint(&secret), secret);
    }

    /// A node that has followed the same cluster further than `theirs` keeps its own keys.
    pub(super) fn adopt(&mut self, theirs: &Self) {
        let (own, other) = (&self.standing, &theirs.standing);
        if own.cluster != other.cluster || own.version < other.version {
            self.clone_from(theirs);
        }
    }

    pub(super) fn follow(&mut self, standing: &Standing) {
        let Some(next) = self.step_to(standing) else { return };
        let before = std::mem::replace(&mut self.standing, next);
        let is_kept = |key: &Fingerprint| self.standing.names(key) || !before.names(key);
        self.secrets.retain(|(key, _)| is_kept(key));
        self.authorities.retain(|(key, _)| is_kept(key));
    }

    /// Prepares keys that were read in a directory of `cluster`. If they are from another cluster,
    /// this one was recovered from it, and its state still names them.
    pub(super) fn move_to(&mut self, cluster: Option<ClusterId>) {
        let Some(former) = self.standing.cluster.filter(|it| Some(*it) != cluster) else { return };
        if cluster.is_none() {
            // The node was interrupted while it joined.
            *self = Self::default();
            return;
        }
        let end = |secret: &Secret| ClusterKey { id: former, secret: secret.clone() }.ended();
        let ends: Vec<_> = self.named_secrets().map(end).collect();
        self.warrants.splice(..0, ends);
        self.warrants.truncate(WARRANTS_MAX);
        (self.standing.cluster, self.standing.version) = (cluster, 0);
    }

    pub const fn standing(&self) -> &Standing {
        &self.standing
    }

    /// Whether [following](super::Keyring::follow) `standing` would change anything.
    pub fn is_behind(&self, standing: &Standing) -> bool {
        self.step_to(standing).is_some()
    }

    pub fn authority_key(&self, fingerprint: &Fingerprint) -> Option<&str> {
        self.authorities.iter().find(|(key, _)| key == fingerprint).map(|(_, pem)| pem.as_str())
    }

    /// Whether the keyring has the private keys of all these authorities.
    pub fn has_authorities(&self, fingerprints: &[Fingerprint]) -> bool {
        fingerprints.iter().all(|it| self.authority_key(it).is_some())
    }

    pub fn secret(&self, fingerprint: &Fingerprint) -> Option<&Secret> {
        self.secrets.iter().find(|(key, _)| key == fingerprint).map(|(_, secret)| secret)
    }

    /// The secrets that prove a member of the cluster whose identity files have `first`: the one in
    /// force, and then an announced one.
    pub fn accepted(&self, first: &ClusterKey) -> Vec<ClusterKey> {
        let original = self.standing.secret.is_none().then_some(&first.secret);
        let secrets = original.into_iter().chain(self.named_secrets());
        secrets.map(|secret| ClusterKey { id: first.id, secret: secret.clone() }).collect()
    }

    /// What proves to the members of the `former` cluster that this one was made from the directory
    /// of one of them, and not merely from a backup.
    pub fn warrants(&self, former: ClusterId) -> Vec<Secret> {
        self.warrants.iter().filter(|it| it.id == former).map(|it| it.secret.clone()).collect()
    }

    /// Whether a successor with these warrants may end this `cluster`. Every backup has the end of
    /// the first secret, so that is enough only until the secret is replaced.
    pub(crate) fn yields_to(&self, cluster: ClusterId, warrants: &[Secret]) -> bool {
        let is_shown = |secret: &Secret| {
            let end = ClusterKey { id: cluster, secret: secret.clone() }.ended().secret;
            warrants.iter().any(|it| it.expose()[..].ct_eq(&end.expose()[..]).into())
        };
        self.standing.secret.is_none() || self.named_secrets().any(is_shown)
    }

    fn named_secrets(&self) -> impl Iterator<Item = &Secret> {
        let Standing { secret, next_secret, .. } = &self.standing;
        secret.iter().chain(next_secret).filter_map(|it| self.secret(it))
    }

    /// What to record for `standing`, if that is news. A secret that this node lacks cannot replace
    /// the one that it uses.
    fn step_to(&self, standing: &Standing) -> Option<Standing> {
        let own = &self.standing;
        let is_lacking = standing.secret.is_some_and(|it| self.secret(&it).is_none());
        let secret = if is_lacking { own.secret } else { standing.secret };
        let next = Standing { secret, ..standing.clone() };
        let is_same =
            *own == Standing { cluster: own.cluster, version: own.version, ..next.clone() };
        (next.version >= own.version && !is_same).then_some(next)
    }
}

/// Adds a key that is new. If there is no room, the oldest one goes that `standing` does not name.
fn add<T>(keys: &mut Vec<(Fingerprint, T)>, standing: &Standing, name: Fingerprint, key: T) {
    if keys.iter().any(|(known, _)| *known == name) {
        return;
    }
    if keys.len() >= KEYS_MAX {
        let unnamed = keys.iter().position(|(known, _)| !standing.names(known));
        keys.remove(unnamed.expect("the state names fewer keys than a keyring holds"));
    }
    keys.push((name, key));
}
