//! Divides the clients of a node's only worker into two groups, which take turns in the log.

use crate::client::limits::HALF_COMMANDS_MIN;

/// A peak counts for this many chunks at least, and for twice as many at most.
const PEAK_CHUNKS: u32 = 32;

/// Knows how many commands the clients have outstanding, and so what half of them is.
#[derive(Debug)]
pub(super) struct Halves {
    /// Several workers overlap without it.
    is_on: bool,
    /// The most commands that were in flight at once, in this period and in the one before.
    peaks: [usize; 2],
    /// The chunks of this period.
    chunks: u32,
    /// The commands of the last chunk.
    last: usize,
}

impl Halves {
    pub(super) const fn new(workers: usize) -> Self {
        Self { is_on: workers == 1, peaks: [0; 2], chunks: 0, last: 0 }
    }

    /// Records that a chunk has left, with which so many commands are `unanswered`.
    pub(super) fn note_chunk(&mut self, commands: usize, unanswered: usize) {
        self.chunks = (self.chunks + 1) % PEAK_CHUNKS;
        let [current, before] = self.peaks;
        self.peaks = if self.chunks == 0 {
            [unanswered, current]
        } else {
            [current.max(unanswered), before]
        };
        self.last = commands;
    }

    /// How many commands make a group, if one may leave while so many are `unanswered`.
    #[inline]
    pub(super) fn size(&self, unanswered: usize) -> Option<usize> {
        let half = self.peaks[0].max(self.peaks[1]) / 2;
        // Answers come in order, so no earlier chunk than the last is in flight.
        (half >= HALF_COMMANDS_MIN && self.is_on && unanswered <= self.last).then_some(half)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_third_chunk_waits() {
        let mut halves = Halves::new(1);
        halves.note_chunk(25, 25);
        halves.note_chunk(25, 50);
        assert_eq!([50, 25, 0].map(|it| halves.size(it)), [None, Some(25), Some(25)]);
    }

    #[test]
    fn a_burst_is_forgotten() {
        let mut halves = Halves::new(1);
        halves.note_chunk(300, 300);
        (0..PEAK_CHUNKS).for_each(|_| halves.note_chunk(50, 50));
        assert_eq!(halves.size(0), Some(150));
        (0..PEAK_CHUNKS).for_each(|_| halves.note_chunk(50, 50));
        assert_eq!(halves.size(0), Some(25));
    }
}
