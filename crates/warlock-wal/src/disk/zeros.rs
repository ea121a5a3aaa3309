//! Detects and supplies zero bytes, which is what unwritten space reads as.

use crate::limits::{PAGE, PREPARE_BYTES};

/// As many zeros as are needed at once.
pub(crate) static ZEROS: [u8; 16 * PAGE] = [0; 16 * PAGE];

const _: () = assert!(PREPARE_BYTES <= 16 * PAGE as u64);

/// Whether all `bytes` are zero. A comparison of memory is many times faster than a look at each.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_byte_anywhere_is_found() {
        let mut bytes = vec![0; 2 * ZEROS.len() + 3];
        assert!(is_zero(&bytes) && is_zero(&[]));
        for at in [0, 1, ZEROS.len() - 1, ZEROS.len(), bytes.len() - 1] {
            bytes[at] = 1;
            assert!(!is_zero(&bytes), "{at}");
            bytes[at] = 0;
        }
    }
}
