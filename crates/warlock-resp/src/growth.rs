//! How a buffer of replies grows.

use alloc::vec::Vec;

/// Bytes up to which a buffer doubles.
const DOUBLED_MAX: usize = 1024 * 1024;

/// The least spare capacity of a larger buffer, in bytes, for the short values that follow.
const SPARE_MIN: usize = 4096;

/// Reserves capacity for `more` bytes. A large buffer grows by an eighth instead of doubling,
/// because its capacity counts towards the memory of clients.
#[inline]
pub fn reserve(buffer: &mut Vec<u8>, more: usize) {
    if buffer.capacity() - buffer.len() < more {
        grow(buffer, more);
    }
}

/// Appends `bytes`, and grows the buffer as [`reserve`] does.
#[inline]
pub fn append(buffer: &mut Vec<u8>, bytes: &[u8]) {
    reserve(buffer, bytes.len());
    buffer.extend_from_slice(bytes);
}

#[cold]
fn grow(buffer: &mut Vec<u8>, more: usize) {
    if buffer.len() + more <= DOUBLED_MAX {
        buffer.reserve(more);
    } else {
        buffer.reserve_exact(more + (buffer.len() / 8).max(SPARE_MIN));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{Protocol, ReplyWriter};

    #[test]
    fn a_large_buffer_has_little_spare_capacity_and_grows_rarely() {
        for (length, count) in [(7_000_000, 3), (1000, 20_000)] {
            let (value, mut buffer, mut growths) = (vec![0; length], Vec::new(), 0);
            for _ in 0..count {
                let before = buffer.capacity();
                ReplyWriter::new(&mut buffer, Protocol::Resp2).bulk(&value);
                growths += usize::from(buffer.capacity() != before);
                let most = buffer.len() + buffer.len() / 8 + 2 * SPARE_MIN;
                assert!(buffer.capacity() <= most.max(2 * DOUBLED_MAX), "{}", buffer.len());
            }
            assert!(growths < 50, "{growths}");
        }
    }
}
