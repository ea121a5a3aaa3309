//! Lets two nodes prove that they belong to the same cluster, and derives values from secrets (F2).

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use warlock_errors::Phrase;
use warlock_paxos::{Incarnation, mutant};
use warlock_wal::{ClusterId, Secret};

/// A handshake as one side has seen it so far. Each sealed message ends with an HMAC, under the
/// cluster secret, of everything that both sides have sent. Both sides begin with a nonce, so an
/// earlier handshake cannot be replayed.
#[derive(Clone)]
pub struct Transcript(Hmac<Sha256>);

impl std::fmt::Debug for Transcript {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Transcript")
    }
}

impl Transcript {
    /// Length of a proof in bytes.
    pub const PROOF_LENGTH: usize = 32;

    /// A handshake under `secret` that begins with `first`, which proves nothing yet.
    #[must_use]
    pub fn new(secret: &Secret, first: &[u8]) -> Self {
        let mac = Hmac::new_from_slice(secret.expose()).expect("a key of any length will do");
        let mut transcript = Self(mac);
        transcript.note(first);
        transcript
    }

    /// Puts the proof behind what this side says next.
    pub fn seal(&mut self, message: &mut Vec<u8>) {
        self.note(message);
        let proof = self.0.clone().finalize().into_bytes();
        message.extend_from_slice(&proof);
    }

    /// What the other side said next, if it proves that it knows the secret.
    pub fn open<'a>(&mut self, sealed: &'a [u8]) -> Option<&'a [u8]> {
        let length = sealed.len().checked_sub(Self::PROOF_LENGTH)?;
        let (message, proof) = sealed.split_at(length);
        self.note(message);
        let is_proven = self.0.clone().verify_slice(proof).is_ok();
        (is_proven || mutant!(ProofNotChecked)).then_some(message)
    }

    /// Adds a message without a proof. Its length is included, so that boundaries cannot be moved.
    pub fn note(&mut self, message: &[u8]) {
        self.0.update(&(message.len() as u64).to_le_bytes());
        self.0.update(message);
    }
}

/// How a refusal begins that names two clusters.
pub const WRONG_CLUSTER: &str = Phrase::WrongCluster.text();

/// Compares the clusters of two nodes that meet, before either tells the other anything: names, ids
/// and addresses may be the same in both. The error is the refusal for the node of `theirs`.
pub fn compare_clusters(theirs: Option<ClusterId>, own: Option<ClusterId>) -> Result<(), String> {
    match (theirs, own) {
        (Some(theirs), Some(own)) if theirs != own => {
            Err(format!("{WRONG_CLUSTER}you belong to {theirs}, the node at this address to {own}"))
        }
        (Some(_), None) => Err(Phrase::NoCluster.text().to_owned()),
        (Some(_), Some(_)) | (None, _) => Ok(()),
    }
}

/// The public number of the data directory with this seed (P7). It does not reveal the seed.
#[must_use]
pub fn incarnation_of(seed: &Secret) -> Incarnation {
    Incarnation::new(leading(&derived(b"directory", [&seed.expose()[..]])))
}

/// Bytes that follow from `parts` and tell nothing of them; others for each `purpose`.
pub(crate) fn derived<'a>(
    purpose: &'a [u8],
    parts: impl IntoIterator<Item = &'a [u8]>,
) -> [u8; Secret::LENGTH] {
    let mut hash = Sha256::new();
    for part in [purpose].into_iter().chain(parts) {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().into()
}

/// The first 128 of these bits.
pub(crate) fn leading(bytes: &[u8; Secret::LENGTH]) -> u128 {
    bytes[..16].iter().fold(0, |bits, &byte| bits << 8 | u128::from(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(byte: u8) -> Secret {
        Secret::new([byte; Secret::LENGTH])
    }

    #[test]
    fn who_knows_the_secret_is_believed_and_nobody_else() {
        let mut here = Transcript::new(&secret(1), b"first");
        let mut there = here.clone();
        let mut message = b"second".to_vec();
        there.seal(&mut message);
        let mut stranger = Transcript::new(&secret(2), b"first");
        assert_eq!(stranger.open(&message), None);
        assert_eq!(here.open(&message), Some(&b"second"[..]));
        let mut answer = Vec::new();
        here.seal(&mut answer);
        assert_eq!(there.open(&answer), Some(&b""[..]));
        assert_eq!(there.open(&answer), None, "each fits one place of one handshake");
        assert_eq!(there.open(b"short"), None);
    }

    #[test]
    fn a_changed_bit_is_noticed() {
        let here = Transcript::new(&secret(1), b"first");
        let mut message = b"second".to_vec();
        here.clone().seal(&mut message);
        for bit in 0..message.len() * 8 {
            let mut changed = message.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(here.clone().open(&changed), None, "bit {bit}");
        }
    }

    #[test]
    fn what_is_derived_depends_on_every_boundary() {
        let of = |parts: &[&'static [u8]]| derived(b"purpose", parts.iter().copied());
        assert_ne!(of(&[b"ab", b"c"]), of(&[b"a", b"bc"]));
        assert_ne!(incarnation_of(&secret(1)), incarnation_of(&secret(2)));
        assert_eq!(incarnation_of(&secret(1)), incarnation_of(&secret(1)));
    }
}
