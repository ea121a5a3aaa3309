//! Constants of the format that reading and writing share.

use crc::{CRC_64_REDIS, Crc, Table};

pub(crate) static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// First bytes of a length of 32 and of 64 bits.
pub(crate) const LENGTH_32: u8 = 0x80;
pub(crate) const LENGTH_64: u8 = 0x81;

/// Bytes before the elements of a listpack: its total length and the number of elements.
pub(crate) const LISTPACK_HEADER: usize = 6;
/// The last byte of a listpack, ziplist or zipmap.
pub(crate) const PACKED_END: u8 = 0xff;

/// How a server writes the back-length that follows a listpack element, at seven bits in a byte.
///
/// The two forms differ only for the largest length that fits into two bytes or more. A server
/// loads the other form without an error, and aborts when it reads that element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackLengths {
    /// With an extra leading zero, as before Redis 8.8 and Valkey 9.1.
    Padded,
    /// Without it.
    Short,
}

impl BackLengths {
    /// Bytes of the back-length of an element of `length` bytes.
    pub(crate) const fn bytes(self, length: usize) -> usize {
        let is_padded = matches!(self, Self::Padded) && length > 127;
        let length = if is_padded { length + 1 } else { length };
        (usize::BITS - length.leading_zeros()).div_ceil(7) as usize
    }

    /// Whether the two forms differ for an element of `length` bytes.
    pub(crate) const fn differ_for(length: usize) -> bool {
        Self::Padded.bytes(length) != Self::Short.bytes(length)
    }
}

/// The first byte of a value: its type and encoding.
pub(crate) mod tag {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SORTED_SET_AS_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_QUICKLIST: u8 = 14;
    pub(crate) const STREAM: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
    pub(crate) const LIST_QUICKLIST_2: u8 = 18;
    pub(crate) const STREAM_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_3: u8 = 21;
    /// The last tag that Valkey shares. It encodes these hashes differently from Redis.
    pub(crate) const HASH_WITH_DATES: u8 = 22;
    pub(crate) const HASH_LISTPACK_WITH_DATES: u8 = 23;
    /// The tag for which Valkey uses the same number.
    pub(crate) const PATH_HASH: u8 = 23;
    pub(crate) const HASH_EXPIRING: u8 = 24;
    pub(crate) const HASH_LISTPACK_EXPIRING: u8 = 25;
    pub(crate) const STREAM_4: u8 = 26;
    pub(crate) const STREAM_5: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
    pub(crate) const TEMPLATE_LISTPACK: u8 = 29;
    pub(crate) const TEMPLATE_LISTPACK_SHARED: u8 = 30;
    pub(crate) const TEMPLATE: u8 = 31;
    pub(crate) const TEMPLATE_SHARED: u8 = 32;
    pub(crate) const BITMAP: u8 = 33;
    pub(crate) const SET_LISTPACK_EXPIRING: u8 = 34;
    pub(crate) const SET_EXPIRING: u8 = 35;
    pub(crate) const RATE_LIMITER: u8 = 36;
}

/// The first byte of a record that is not a key.
pub(crate) mod opcode {
    /// Redis Enterprise: when the next key was last used, and its slot.
    pub(crate) const RAM_LRU: u8 = 107;
    pub(crate) const SLOT_NUMBER: u8 = 121;
    pub(crate) const NO_EVICTION: u8 = 241;
    pub(crate) const HASH_TEMPLATE: u8 = 242;
    pub(crate) const KEY_META: u8 = 243;
    /// Valkey's use of the same number.
    pub(crate) const SLOT_IMPORT: u8 = 243;
    pub(crate) const SLOT_INFO: u8 = 244;
    pub(crate) const FUNCTION: u8 = 245;
    pub(crate) const MODULE_AUX: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const RESIZE: u8 = 251;
    pub(crate) const DEADLINE_MS: u8 = 252;
    pub(crate) const DEADLINE_S: u8 = 253;
    pub(crate) const SELECT: u8 = 254;
    pub(crate) const END: u8 = 255;
}
