//! The predecessors of a cluster that was created by `recover` or `restore`.
//!
//! Their nodes may start again, and would grant each lock a second time. Telling them that their
//! cluster has ended needs a proof and their addresses. The settings have neither, so both travel
//! with the state: in the identity of each member, and in each snapshot and backup.

use bytes::{Buf, BufMut};
use warlock_paxos::limits::ADDRESS_BYTES_MAX;

use crate::identity::key::ClusterKey;

/// Predecessors that are remembered; the nodes of older ones are assumed to be gone.
const ENDS_MAX: usize = 16;
/// More than any one cluster has members.
const ADDRESSES_MAX: usize = 32;

/// The predecessors of a cluster, newest first.
#[derive(Clone, Debug)]
pub struct Lineage {
    /// That it is the only one with their state.
    pub claim: Claim,
    ends: Vec<ClusterKey>,
    addresses: Vec<String>,
}

impl Lineage {
    /// That of a cluster that began with nothing.
    pub const NONE: Self = Self { claim: Claim::NONE, ends: Vec::new(), addresses: Vec::new() };

    /// Length of the longest encoding, in bytes.
    pub const LENGTH_MAX: usize =
        11 + ENDS_MAX * ClusterKey::LENGTH + ADDRESSES_MAX * (2 + ADDRESS_BYTES_MAX);

    /// The lineage of a successor to the cluster with this [end](ClusterKey::ended) and `members`.
    #[must_use]
    pub fn continued<'a>(
        &'a self,
        claim: Claim,
        end: ClusterKey,
        members: impl Iterator<Item = &'a str>,
    ) -> Self {
        // What a copy lives beside is no business of its heirs.
        let (ends, earlier) = match self.claim.rivals {
            Rivals::Nobody => (&[][..], &[][..]),
            Rivals::Anybody | Rivals::Former => (&self.ends[..], &self.addresses[..]),
        };
        let ends = [end].into_iter().chain(ends.iter().cloned()).take(ENDS_MAX).collect();
        let mut addresses: Vec<String> = Vec::new();
        for address in members.chain(earlier.iter().map(String::as_str)) {
            if address.len() <= ADDRESS_BYTES_MAX && addresses.iter().all(|it| it != address) {
                addresses.push(address.to_owned());
            }
        }
        addresses.truncate(ADDRESSES_MAX);
        Self { claim, ends, addresses }
    }

    /// The same for a cluster that begins at `address`. Unless a member was there it is somewhere
    /// else, as in a rehearsal, and the machines of the others are not for it to call.
    #[must_use]
    pub fn seen_from(mut self, address: &str) -> Self {
        if self.addresses.iter().all(|it| it != address) {
            self.addresses.clear();
        }
        self
    }

    /// Whether the cluster began with nothing.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The [ends](ClusterKey::ended) of the clusters that must not go on; none for a copy.
    #[must_use]
    pub fn ends(&self) -> &[ClusterKey] {
        if self.claim.rivals == Rivals::Nobody { &[] } else { &self.ends }
    }

    /// Where their members listened for peers.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses.iter().map(String::as_str)
    }

    /// Appends it to `out`. See `docs/internals/format-identity.md`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        const FEW: &str = "a lineage is limited";
        out.put_u8(self.claim.rivals as u8);
        out.put_u64_le(self.claim.since_micros);
        out.put_u8(u8::try_from(self.ends.len()).expect(FEW));
        self.ends.iter().for_each(|end| end.encode(out));
        out.put_u8(u8::try_from(self.addresses.len()).expect(FEW));
        for address in &self.addresses {
            out.put_u16_le(u16::try_from(address.len()).expect(FEW));
            out.put_slice(address.as_bytes());
        }
    }

    /// Takes what [`encode`](Self::encode) wrote from the front of `from`.
    pub fn decode(from: &mut &[u8]) -> Option<Self> {
        let all = [Rivals::Nobody, Rivals::Anybody, Rivals::Former];
        let rivals = *all.get(usize::from(from.try_get_u8().ok()?))?;
        let claim = Claim { rivals, since_micros: from.try_get_u64_le().ok()? };
        let within = |count: usize, most| (count <= most).then_some(count);
        let count = within(from.try_get_u8().ok()?.into(), ENDS_MAX)?;
        let ends = (0..count).map(|_| ClusterKey::decode(from)).collect::<Option<_>>()?;
        let count = within(from.try_get_u8().ok()?.into(), ADDRESSES_MAX)?;
        let address = |_| {
            let length = within(from.try_get_u16_le().ok()?.into(), ADDRESS_BYTES_MAX)?;
            String::from_utf8(from.split_off(..length)?.to_vec()).ok()
        };
        Some(Self { claim, ends, addresses: (0..count).map(address).collect::<Option<_>>()? })
    }
}

/// The clusters to which a cluster yields if they still run, since both would grant each lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rivals {
    /// It began with nothing, or lives beside the cluster whose state it has.
    Nobody = 0,
    /// Whoever is found at the addresses of members, or looks for one here.
    Anybody = 1,
    /// The cluster with whose state it began: others at those addresses mean nothing.
    Former = 2,
}

/// The claim of a cluster to be the only one with its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Against whom.
    pub rivals: Rivals,
    /// When it took the state of another one, in microseconds since the Unix epoch. If that went on
    /// later it has the better claim.
    pub since_micros: u64,
}

impl Claim {
    /// That of a cluster that began with nothing, or lives beside the one whose state it has.
    pub const NONE: Self = Self { rivals: Rivals::Nobody, since_micros: 0 };
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLAIM: Claim = Claim { rivals: Rivals::Anybody, since_micros: 7 };

    fn after(lineage: &Lineage, claim: Claim, address: &str) -> Lineage {
        lineage.continued(claim, ClusterKey::NONE, [address].into_iter())
    }

    #[test]
    fn the_longest_one_has_the_newest_and_comes_back() {
        let address = |number: usize| format!("{number:0ADDRESS_BYTES_MAX$}");
        let longest = (0..50).fold(Lineage::NONE, |it, number| after(&it, CLAIM, &address(number)));
        let mut bytes = Vec::new();
        longest.encode(&mut bytes);
        assert_eq!(bytes.len(), Lineage::LENGTH_MAX);
        let read = Lineage::decode(&mut &bytes[..]).unwrap();
        assert_eq!((read.claim, read.ends().len()), (CLAIM, ENDS_MAX));
        assert!(read.addresses().eq((0..50).rev().take(ADDRESSES_MAX).map(address)));
        assert!(Lineage::decode(&mut &bytes[..bytes.len() - 1]).is_none());
    }

    #[test]
    fn neither_a_copy_nor_its_heirs_nor_a_rehearsal_call_the_original() {
        let copy = after(&Lineage::NONE, Claim::NONE, "original:1");
        assert!(copy.ends().is_empty());
        let heir = after(&copy, CLAIM, "copy:1").seen_from("copy:1");
        assert!(heir.ends().len() == 1 && heir.addresses().eq(["copy:1"]));
        assert_eq!(heir.seen_from("elsewhere:1").addresses().count(), 0);
    }
}
