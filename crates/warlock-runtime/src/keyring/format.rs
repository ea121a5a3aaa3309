//! The bytes of a keyring, in its file and between members.
//!
//! ```text
//! file:     "WLCKKEYS" | version u32 | keys | crc32c u32 of all before
//! keys:     cluster u128, or 0 | version of the state u64 | encrypted u8 | required u8
//!           | list of the secret in force | list of the next secret | list of authorities
//!           | list of secrets | list of: authority, length u16, private key in PEM
//!           | list of warrants: cluster u128, secret
//! list:     count u8 | items; a fingerprint and a secret have 32 bytes     (little endian)
//! ```

use bytes::{Buf as _, BufMut as _};
use warlock_wal::{ClusterId, ClusterKey, Secret};

use super::keys::{
    Fingerprint, KEY_BYTES_MAX, KEYS_MAX, Keys, Standing, WARRANTS_MAX, fingerprint,
};

const MAGIC: &[u8] = b"WLCKKEYS";
const VERSION: u32 = 1;

/// The authority in force, the next one, and an announced one.
const NAMED_AUTHORITIES_MAX: usize = 3;

const _: () = assert!(NAMED_AUTHORITIES_MAX + 2 < KEYS_MAX);

/// Why a file is not a keyring. The message follows its path.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    #[error("it is damaged: replace it by a copy of the same file from another member")]
    Damaged,
    #[error("it has format version {0}, this program knows up to {VERSION}: upgrade it")]
    NewerVersion(u32),
}

pub(super) fn file(keys: &Keys) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.put_u32_le(VERSION);
    keys.encode(&mut bytes);
    bytes.put_u32_le(crc32c::crc32c(&bytes));
    bytes
}

pub(super) fn parse(bytes: &[u8]) -> Result<Keys, Flaw> {
    let (checked, checksum) = bytes.split_last_chunk().ok_or(Flaw::Damaged)?;
    let is_whole = crc32c::crc32c(checked) == u32::from_le_bytes(*checksum);
    let mut rest = checked.strip_prefix(MAGIC).filter(|_| is_whole).ok_or(Flaw::Damaged)?;
    match rest.try_get_u32_le() {
        Ok(VERSION) => Keys::decode(&mut rest).ok_or(Flaw::Damaged),
        Ok(version) => Err(Flaw::NewerVersion(version)),
        Err(_) => Err(Flaw::Damaged),
    }
}

impl Keys {
    /// The keys in the content of a keyring file.
    pub fn from_file(bytes: &[u8]) -> Option<Self> {
        parse(bytes).ok()
    }

    /// Length of the longest encoding, in bytes.
    pub(crate) const LENGTH_MAX: usize = 32
        + (2 + NAMED_AUTHORITIES_MAX) * 32
        + KEYS_MAX * (32 + 34 + KEY_BYTES_MAX)
        + WARRANTS_MAX * ClusterKey::LENGTH;

    /// Appends the keys to `out`, which nobody but members may see.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let standing = &self.standing;
        out.put_u128_le(standing.cluster.map_or(0, ClusterId::bits));
        out.put_u64_le(standing.version);
        out.put_slice(&[standing.is_encrypted.into(), standing.is_required.into()]);
        let (secret, next) = (standing.secret.as_slice(), standing.next_secret.as_slice());
        for names in [secret, next, &standing.authorities] {
            put_list(out, names, |name, out| out.put_slice(name));
        }
        put_list(out, &self.secrets, |(_, secret), out| out.put_slice(secret.expose()));
        put_list(out, &self.authorities, |(name, pem), out| {
            out.put_slice(name);
            out.put_u16_le(u16::try_from(pem.len()).expect("private keys are limited"));
            out.put_slice(pem.as_bytes());
        });
        put_list(out, &self.warrants, ClusterKey::encode);
    }

    /// Takes what [`encode`](Self::encode) wrote from the front of `from`.
    pub fn decode(from: &mut &[u8]) -> Option<Self> {
        let cluster = from.try_get_u128_le().ok()?;
        let standing = Standing {
            cluster: (cluster != 0).then_some(ClusterId::new(cluster)),
            version: from.try_get_u64_le().ok()?,
            is_encrypted: from.try_get_u8().ok()? != 0,
            is_required: from.try_get_u8().ok()? != 0,
            secret: take_list(from, 1, take_bytes)?.pop(),
            next_secret: take_list(from, 1, take_bytes)?.pop(),
            authorities: take_list(from, NAMED_AUTHORITIES_MAX, take_bytes)?,
        };
        let secrets = take_list(from, KEYS_MAX, |from| {
            take_bytes(from).map(Secret::new).map(|secret| (fingerprint(&secret), secret))
        })?;
        let authorities = take_list(from, KEYS_MAX, take_authority)?;
        let warrants = take_list(from, WARRANTS_MAX, ClusterKey::decode)?;
        let keys = Self { standing, secrets, authorities, warrants };
        keys.standing.secret.is_none_or(|it| keys.secret(&it).is_some()).then_some(keys)
    }
}

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&T, &mut Vec<u8>)) {
    out.put_u8(u8::try_from(items.len()).expect("the lists of a keyring are limited"));
    items.iter().for_each(|item| put(item, out));
}

fn take_list<T>(
    from: &mut &[u8],
    count_max: usize,
    take: impl Fn(&mut &[u8]) -> Option<T>,
) -> Option<Vec<T>> {
    let count = Some(usize::from(from.try_get_u8().ok()?)).filter(|it| *it <= count_max)?;
    (0..count).map(|_| take(from)).collect()
}

fn take_bytes(from: &mut &[u8]) -> Option<[u8; 32]> {
    from.split_off(..32)?.try_into().ok()
}

fn take_authority(from: &mut &[u8]) -> Option<(Fingerprint, String)> {
    let name = take_bytes(from)?;
    let length =
        Some(usize::from(from.try_get_u16_le().ok()?)).filter(|it| *it <= KEY_BYTES_MAX)?;
    Some((name, String::from_utf8(from.split_off(..length)?.to_vec()).ok()?))
}
