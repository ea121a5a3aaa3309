//! Decides when zeros are written ahead of the frames.
//!
//! Zeros change nothing that can be read. But a file system that has only reserved some space must
//! record its first write, and the sync waits for that. Zeros let many short frames share one such
//! wait. For long frames, writing everything twice would cost more than it saves.

use crate::limits::{LONG_FRAME_BYTES, PAGE_BYTES, PREPARE_BYTES};

/// About so many frames make up the average length.
const FRAMES_AVERAGED: u64 = 8;

/// The written space behind the last frame.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    /// The zeros in the active segment end here.
    end: u64,
    /// A moving average, so that one short frame among long ones brings no zeros.
    frame_bytes: u64,
}

impl Prepared {
    pub(crate) const fn begin_segment(&mut self) {
        self.end = 0;
    }

    /// How many zeros to write behind a frame of `length` bytes that ends at `end`.
    pub(crate) fn zeros_behind(&mut self, length: u64, end: u64, segment_length: u64) -> u64 {
        // One huge frame must not count for long.
        let length = length.min(PREPARE_BYTES);
        self.frame_bytes = (self.frame_bytes * (FRAMES_AVERAGED - 1) + length) / FRAMES_AVERAGED;
        if end < self.end || self.frame_bytes.max(length) >= LONG_FRAME_BYTES {
            return 0;
        }
        let zeros = PREPARE_BYTES.min(segment_length / 4).next_multiple_of(PAGE_BYTES);
        self.end = (end + zeros).min(segment_length - PAGE_BYTES);
        self.end - end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 1 << 30;

    /// The zeros behind each of these frames.
    fn zeros(lengths: &[u64]) -> Vec<u64> {
        let (mut prepared, mut end) = (Prepared::default(), PAGE_BYTES);
        let behind = |length: &u64| {
            end += length;
            prepared.zeros_behind(*length, end, SEGMENT)
        };
        lengths.iter().map(behind).collect()
    }

    #[test]
    fn long_frames_are_written_once_even_with_short_ones_between() {
        assert_eq!(zeros(&[LONG_FRAME_BYTES; 100]), [0; 100]);
        assert_eq!(zeros(&[3 * LONG_FRAME_BYTES, PAGE_BYTES].repeat(60))[20..], [0; 100]);
    }

    #[test]
    fn short_frames_share_their_zeros_soon_after_long_ones() {
        let zeros = zeros(&[&[1 << 24; 20][..], &[PAGE_BYTES; 140]].concat());
        let carriers: Vec<usize> = (0..zeros.len()).filter(|at| zeros[*at] > 0).collect();
        assert!(matches!(carriers[..], [first @ 20..45, next] if next == first + 64), "{zeros:?}");
    }

    #[test]
    fn zeros_leave_the_last_page_of_a_segment_alone() {
        let end = SEGMENT - 3 * PAGE_BYTES;
        assert_eq!(Prepared::default().zeros_behind(PAGE_BYTES, end, SEGMENT), 2 * PAGE_BYTES);
    }
}
