//! A cluster's public id, and the secret that authenticates its members (F2).

use std::fmt;

use bytes::{Buf, BufMut};
use sha2::{Digest, Sha256};

/// The random number of a cluster; public.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(u128);

impl ClusterId {
    /// Makes an id from 128 bits.
    #[must_use]
    pub const fn new(bits: u128) -> Self {
        Self(bits)
    }

    /// The 128 bits.
    #[must_use]
    pub const fn bits(self) -> u128 {
        self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Secret random bytes. They are never logged, published or compared directly.
#[derive(Clone)]
pub struct Secret([u8; Self::LENGTH]);

impl Secret {
    /// Length in bytes.
    pub const LENGTH: usize = 32;

    /// Takes random bytes.
    #[must_use]
    pub const fn new(bytes: [u8; Self::LENGTH]) -> Self {
        Self(bytes)
    }

    /// The bytes, to derive something from or to hand them to a member.
    #[must_use]
    pub const fn expose(&self) -> &[u8; Self::LENGTH] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The cluster that a node belongs to, and what proves that it does.
#[derive(Clone, Debug)]
pub struct ClusterKey {
    /// Which cluster.
    pub id: ClusterId,
    /// Known to its members only.
    pub secret: Secret,
}

impl ClusterKey {
    /// Length of the encoding in bytes.
    pub const LENGTH: usize = 16 + Secret::LENGTH;

    /// Stands for that of no cluster.
    pub(crate) const NONE: Self =
        Self { id: ClusterId::new(0), secret: Secret::new([0; Secret::LENGTH]) };

    /// The proof for members that another cluster has taken over their state, which ends theirs.
    /// Every snapshot has it, so that a restored backup can show it. It does not reveal the key.
    #[must_use]
    pub fn ended(&self) -> Self {
        let mut hash = Sha256::new_with_prefix(b"ended");
        hash.update(self.secret.expose());
        Self { id: self.id, secret: Secret::new(hash.finalize().into()) }
    }

    /// Appends the key to `out`, which nobody but members may see.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_u128_le(self.id.bits());
        out.put_slice(self.secret.expose());
    }

    /// Takes what [`encode`](Self::encode) wrote from the front of `from`.
    pub fn decode(from: &mut &[u8]) -> Option<Self> {
        let id = ClusterId::new(from.try_get_u128_le().ok()?);
        let mut secret = [0; Secret::LENGTH];
        from.try_copy_to_slice(&mut secret).ok()?;
        Some(Self { id, secret: Secret::new(secret) })
    }
}
