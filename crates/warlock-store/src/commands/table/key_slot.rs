//! The hash slots of Redis Cluster.

use crc::{CRC_16_XMODEM, Crc};

/// The hash slot of a key in Redis Cluster, below 16384: by what stands in its first braces, if
/// anything does.
#[must_use]
pub fn key_slot(key: &[u8]) -> u16 {
    const CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    let behind = memchr::memchr(b'{', key).map(|open| &key[open + 1..]);
    let tag = behind.and_then(|rest| Some(&rest[..memchr::memchr(b'}', rest)?]));
    CHECKSUM.checksum(tag.filter(|tag| !tag.is_empty()).unwrap_or(key)) % 16384
}
