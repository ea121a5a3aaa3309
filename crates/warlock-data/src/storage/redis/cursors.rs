//! Cursors of the `SCAN` family. Each Redis process orders its keys by a hash seed of its own, so
//! a loop that continued on another process would miss keys. Clients therefore get cursors with a
//! tag of the process. They never reach the state: scripts cannot scan.

use xxhash_rust::xxh3::xxh3_64;

/// Bits for the cursor of the server, which is less than the number of buckets of a hash table.
const PLACE_BITS: u32 = 35;
/// The number of tags. Cursors stay below 2^53, for clients in JavaScript, and no tag is 0.
const TAGS: u64 = (1 << (53 - PLACE_BITS)) - 1;

/// Marks the cursors of one Redis process. The cursor 0 is the same everywhere.
#[derive(Clone, Copy, Debug)]
pub struct CursorTag(u64);

impl CursorTag {
    pub(super) fn of(run: &[u8]) -> Self {
        Self((1 + xxh3_64(run) % TAGS) << PLACE_BITS)
    }

    /// What a client gets for a cursor of the server.
    pub const fn attach(self, cursor: u64) -> u64 {
        if cursor == 0 { 0 } else { cursor ^ self.0 }
    }

    /// What the server gets for a cursor of a client; `None` if it is from another process.
    pub fn detach(self, cursor: u64) -> Option<u64> {
        Some(self.attach(cursor)).filter(|place| *place < 1 << PLACE_BITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_valid_only_for_its_process() {
        let [own, other] = [b"one", b"two"].map(|run| CursorTag::of(run));
        assert_eq!((own.attach(0), other.detach(0)), (0, Some(0)));
        for place in [1, 4096, (1 << PLACE_BITS) - 1] {
            let cursor = own.attach(place);
            assert!(cursor < 1 << 53);
            assert_eq!(own.detach(cursor), Some(place));
            assert_eq!([other.detach(cursor), own.detach(place)], [None, None]);
        }
    }
}
