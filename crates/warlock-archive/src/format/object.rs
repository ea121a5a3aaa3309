//! The content of an object: a header, a body and a checksum, encrypted together.

use age::DecryptError;
use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize};
use warlock_admin::shared::Failure;

use super::description::needs_key;
use super::keys::{PrivateKeys, Sealing};
use super::{VERSION, too_new};

const MAGIC: &[u8; 8] = b"WLKarchv";
const AGE_MAGIC: &[u8] = b"age-encryption.org/";

/// The metadata of an object. Each kind of object uses some of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    /// The cluster's id and the object's name. A mismatch reveals an object that was moved.
    pub(crate) path: String,
    /// Log: a slot, and the digest that a node reported for the state before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) checkpoint: Option<(u64, u64)>,
    /// Log: the membership in force, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) membership: Option<String>,
    /// Base: the length of all parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base_bytes: Option<u64>,
    /// Base: whether its keys are those of a backing Redis.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_backing_redis: bool,
}

/// A verified object.
#[derive(Debug)]
pub(crate) struct Content {
    pub(crate) header: Header,
    pub(crate) body: Bytes,
}

/// Why an object was not read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// The object was listed, but no longer exists.
    Missing,
    /// The object is damaged or foreign. The text completes "the object ...".
    Unusable(&'static str),
    /// The failure is not specific to this object, so reading another would fail too.
    Failed(Failure),
}

const DAMAGED: ReadError = ReadError::Unusable("is damaged");

/// The bytes to store.
pub(crate) fn encode(header: &Header, body: &[u8], sealing: &Sealing) -> Vec<u8> {
    let header = serde_json::to_vec(header).expect("all keys are strings");
    let length = u32::try_from(header.len()).expect("a membership is limited");
    let head = [MAGIC, &VERSION.to_le_bytes()[..], &length.to_le_bytes(), &header].concat();
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), body);
    sealing.seal(&[&head, body, &checksum.to_le_bytes()])
}

/// Verifies the bytes that are stored at `path`.
pub(crate) fn decode(
    stored: Bytes,
    path: &str,
    keys: Option<&PrivateKeys>,
) -> Result<Content, ReadError> {
    let mut plain = match keys.map(|keys| keys.open(&stored)) {
        None if stored.starts_with(AGE_MAGIC) => return Err(ReadError::Failed(needs_key())),
        None => stored,
        Some(Ok(plain)) => plain.into(),
        Some(Err(DecryptError::NoMatchingKeys)) => {
            return Err(ReadError::Unusable("is damaged, or encrypted to another key"));
        }
        Some(Err(_)) if stored.starts_with(MAGIC) => {
            return Err(ReadError::Unusable("is not encrypted"));
        }
        Some(Err(_)) => return Err(DAMAGED),
    };
    let mut checksum = plain.split_off(plain.len().checked_sub(4).ok_or(DAMAGED)?);
    if !plain.starts_with(MAGIC) || checksum.get_u32_le() != crc32c::crc32c(&plain) {
        return Err(DAMAGED);
    }
    plain.advance(MAGIC.len());
    let version = plain.try_get_u32_le().map_err(|_| DAMAGED)?;
    if version > VERSION {
        return Err(ReadError::Failed(too_new(version)));
    }
    let length = plain.try_get_u32_le().map_err(|_| DAMAGED)? as usize;
    let header: Header =
        serde_json::from_slice(plain.get(..length).ok_or(DAMAGED)?).map_err(|_| DAMAGED)?;
    match header.path == path {
        true => Ok(Content { header, body: plain.slice(length..) }),
        false => Err(ReadError::Unusable("was written under another name or by another cluster")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        Header { path: "a/log/1".to_owned(), checkpoint: Some((7, u64::MAX)), ..Header::default() }
    }

    #[test]
    fn every_damaged_byte_and_every_cut_is_noticed() {
        let (keys, _) = PrivateKeys::generate();
        for (sealing, keys) in [(Sealing::Plain, None), (keys.sealing(), Some(&keys))] {
            let stored = encode(&header(), b"body", &sealing);
            let read = |bytes: &[u8]| decode(bytes.to_vec().into(), "a/log/1", keys);
            let content = read(&stored).unwrap();
            assert_eq!((content.header, &content.body[..]), (header(), &b"body"[..]));
            // Most of the header of age is the wrapped key.
            for place in (0..stored.len()).filter(|it| !(100..1500).contains(it) || it % 97 == 0) {
                let mut damaged = stored.clone();
                damaged[place] ^= 4;
                assert!(matches!(read(&damaged), Err(ReadError::Unusable(_))), "{place}");
                assert!(matches!(read(&stored[..place]), Err(ReadError::Unusable(_))), "{place}");
            }
        }
    }

    #[test]
    fn an_object_counts_only_under_its_own_name_and_key() {
        let [own, other] = [(); 2].map(|()| PrivateKeys::generate().0);
        let read =
            |sealing, path, keys| decode(encode(&header(), b"", &sealing).into(), path, keys);
        for refused in [
            read(own.sealing(), "b/log/1", Some(&own)),
            read(other.sealing(), "a/log/1", Some(&own)),
            read(Sealing::Plain, "a/log/1", Some(&own)),
        ] {
            assert!(matches!(refused, Err(ReadError::Unusable(_))), "{refused:?}");
        }
        assert!(matches!(read(own.sealing(), "a/log/1", None), Err(ReadError::Failed(_))));
    }

    #[test]
    fn a_later_format_asks_for_an_upgrade() {
        let mut stored = [MAGIC, &2_u32.to_le_bytes()[..], b"anything"].concat();
        stored.extend(crc32c::crc32c(&stored).to_le_bytes());
        let Err(ReadError::Failed(failure)) = decode(stored.into(), "", None) else { panic!() };
        assert!(failure.message.contains("format version 2"), "{failure:?}");
    }
}
