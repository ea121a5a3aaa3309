//! Decides when zeros are written ahead of the frames.
//!
//! Zeros change nothing that can be read. But a file system that has only reserved some space must
//! record its first write, and the sync waits for that. Zeros let many short frames share one such
//! wait. For long frames, writing everything twice would cost more than it saves.

use std::ops::Range;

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

    pub(crate) fn note_frame(&mut self, length: u64) {
        // One huge frame must not count for long.
        let length = length.min(FRAMES_AVERAGED * LONG_FRAME_BYTES);
        self.frame_bytes = (self.frame_bytes * (FRAMES_AVERAGED - 1) + length) / FRAMES_AVERAGED;
    }

    /// Where to write zeros now, if the next frame begins at `next`. They spare its first page,
    /// which may hold a seal, and the last page of the segment.
    pub(crate) fn take_due(&mut self, next: u64, segment_length: u64) -> Option<Range<u64>> {
        let is_enough = self.end >= next + self.frame_bytes + PAGE_BYTES;
        if is_enough || self.frame_bytes >= LONG_FRAME_BYTES {
            return None;
        }
        let start = self.end.max(next + PAGE_BYTES);
        self.end = (start + PREPARE_BYTES).min(segment_length - PAGE_BYTES);
        (start < self.end).then_some(start..self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 1 << 30;

    /// The zeros behind each of these frames.
    fn zeros(lengths: &[u64]) -> Vec<Option<Range<u64>>> {
        let (mut prepared, mut end) = (Prepared::default(), PAGE_BYTES);
        let behind = |length: &u64| {
            end += length;
            prepared.note_frame(*length);
            prepared.take_due(end, SEGMENT).inspect(|it| assert!(it.start >= end + PAGE_BYTES))
        };
        lengths.iter().map(behind).collect()
    }

    #[test]
    fn long_frames_are_written_once_even_with_short_ones_between() {
        for pair in [[2 * LONG_FRAME_BYTES; 2], [3 * LONG_FRAME_BYTES, PAGE_BYTES]] {
            assert!(zeros(&pair.repeat(60))[20..].iter().all(Option::is_none), "{pair:?}");
        }
    }

    #[test]
    fn short_frames_share_their_zeros_soon_after_long_ones() {
        let zeros = zeros(&[&[1 << 24; 20][..], &[PAGE_BYTES; 160]].concat());
        assert!(zeros[20..45].iter().any(Option::is_some), "{zeros:?}");
        let pieces = Vec::from_iter(zeros[100..].iter().flatten());
        assert_eq!(pieces.len() as u64, 80 * PAGE_BYTES / PREPARE_BYTES);
        assert!(pieces.windows(2).all(|pair| pair[0].end == pair[1].start), "{pieces:?}");
    }

    #[test]
    fn zeros_leave_the_last_page_of_a_segment_alone() {
        let (mut prepared, page) = (Prepared::default(), |last: u64| SEGMENT - last * PAGE_BYTES);
        assert_eq!(prepared.take_due(page(3), SEGMENT), Some(page(2)..page(1)));
        assert_eq!(prepared.take_due(page(2), SEGMENT), None);
    }
}
